//! One key's operations in real time: when each returns, and which others are pending at that
//! point.
//!
//! The search for a valid order advances from one return to the next; each return is a *level*. An
//! operation (a *step*) is *pending* at a level if it has been invoked but has not returned before
//! it. An *open* step has an unknown outcome, and never returns. These lists are computed once
//! here, because the search needs them at every move.

use super::upcoming::Upcoming;
use crate::linear::model::Problem;
use crate::linear::step::{Effect, Step};
use raftlab_types::sorted::sort_indexes;
use rustc_hash::FxHashMap;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A problem divided into *levels*, one per return. Steps are identified by their indexes in the
/// problem.
pub(super) struct Timeline<'a> {
    pub(super) problem: Problem<'a>,
    /// The steps that return, in return order: one per level.
    pub(super) order: Vec<u32>,
    /// Each step's bit in a mask. Steps that return use the lowest free slot; the rest get
    /// permanent slots above them.
    pub(super) slots: Vec<u32>,
    /// The number of slots for steps that return.
    pub(super) returning_slots: u32,
    /// The steps that are pending at each level and eventually return, in return order.
    pending: Vec<u32>,
    /// The start of each level in `pending`.
    level_offsets: Vec<usize>,
    /// The steps that never return, in invocation order.
    open: Vec<u32>,
    /// For each level, the number of steps in `open` that were invoked before its return.
    open_counts: Vec<u32>,
    /// The class of each step. Steps with equal effects have the same class.
    pub(super) classes: Vec<u32>,
    pub(super) class_count: usize,
    pub(super) upcoming: Upcoming,
}

impl<'a> Timeline<'a> {
    pub(super) fn new(problem: Problem<'a>) -> Timeline<'a> {
        let steps = &problem.steps;
        let (mut order, open): (Vec<u32>, Vec<u32>) =
            (0..steps.len() as u32).partition(|step| steps[*step as usize].returns());
        sort_indexes(&mut order, &|left, right| {
            steps[left as usize].returned.cmp(&steps[right as usize].returned)
        });

        let (mut slots, returning_slots) = assign_slots(steps, &order);
        for (slot, step) in (returning_slots..).zip(&open) {
            slots[*step as usize] = slot;
        }

        // Find the steps that are pending at each level.
        let (pending, level_offsets) = pending(steps, &order);
        let mut open_counts = Vec::with_capacity(order.len());
        for step in &order {
            let time = steps[*step as usize].returned;
            let count = open.partition_point(|other| steps[*other as usize].invoked < time);
            open_counts.push(count as u32);
        }

        // Number the distinct effects.
        let mut class_by_effect: FxHashMap<Effect, u32> = FxHashMap::default();
        let mut classes = Vec::with_capacity(steps.len());
        for step in steps {
            let next_class = class_by_effect.len() as u32;
            classes.push(*class_by_effect.entry(step.effect).or_insert(next_class));
        }
        let class_count = class_by_effect.len();

        let upcoming = Upcoming::new(&problem);
        Timeline {
            problem,
            order,
            slots,
            returning_slots,
            pending,
            level_offsets,
            open,
            open_counts,
            classes,
            class_count,
            upcoming,
        }
    }

    /// Returns the number of bits in a mask.
    pub(super) fn width(&self) -> usize {
        self.returning_slots as usize + self.open.len()
    }

    pub(super) fn step(&self, step: u32) -> &Step {
        &self.problem.steps[step as usize]
    }

    /// Returns a step's bit in a mask.
    pub(super) fn slot(&self, step: u32) -> u32 {
        self.slots[step as usize]
    }

    /// Returns the history index of the operation that returns at a level.
    pub(super) fn returning_operation(&self, level: u32) -> u32 {
        self.step(self.order[level as usize]).index
    }

    /// Returns the time of a level's return.
    pub(super) fn time(&self, level: u32) -> u32 {
        self.step(self.order[level as usize]).returned
    }

    /// Returns the pending steps that eventually return, starting with the one that returns at this
    /// level.
    pub(super) fn pending(&self, level: u32) -> &[u32] {
        &self.pending[self.level_offsets[level as usize]..self.level_offsets[level as usize + 1]]
    }

    /// Returns the steps that never return and were invoked before this level.
    pub(super) fn open(&self, level: u32) -> &[u32] {
        &self.open[..self.open_counts[level as usize] as usize]
    }
}

/// Assigns each returning step the lowest slot that is free at its invocation. Also returns the
/// number of slots.
fn assign_slots(steps: &[Step], order: &[u32]) -> (Vec<u32>, u32) {
    let mut slots = vec![0; steps.len()];
    let mut free = BinaryHeap::new();
    let mut slot_count = 0;
    let mut returned_count = 0;
    for (index, step) in steps.iter().enumerate().filter(|(_, step)| step.returns()) {
        // Free the slots of the steps that returned before this one was invoked.
        while steps[order[returned_count] as usize].returned < step.invoked {
            free.push(Reverse(slots[order[returned_count] as usize]));
            returned_count += 1;
        }
        if let Some(Reverse(slot)) = free.pop() {
            slots[index] = slot;
        } else {
            slots[index] = slot_count;
            slot_count += 1;
        }
    }
    (slots, slot_count)
}

/// Returns the steps that are pending at each level and eventually return, in return order, along
/// with the start offset of each level.
fn pending(steps: &[Step], order: &[u32]) -> (Vec<u32>, Vec<usize>) {
    let returned_at = |step: u32| steps[step as usize].returned;
    let mut not_invoked = (0_u32..).zip(steps).filter(|(_, step)| step.returns()).peekable();

    let mut pending = Vec::with_capacity(steps.len() * 2);
    let mut level_offsets = vec![0];
    let mut running: Vec<u32> = Vec::new();

    for &returning in order {
        // Add the steps that are invoked before this return, keeping the list in return order.
        let time = returned_at(returning);
        while let Some((index, step)) = not_invoked.next_if(|(_, step)| step.invoked < time) {
            let position = running.partition_point(|other| returned_at(*other) < step.returned);
            running.insert(position, index);
        }

        pending.extend_from_slice(&running);
        level_offsets.push(pending.len());
        // The first element is the step that returns at this level.
        running.remove(0);
    }

    (pending, level_offsets)
}
