//! Breadth-first search: visits all configurations at one return before moving on to the next,
//! skipping dominated configurations.
//!
//! A *configuration* is a state of the search for a valid order: the next operation to return (its
//! *level*), the pending operations that have already taken effect, and the key's value. One
//! configuration *dominates* another if every continuation of the other is also possible from it.
//! `W` is the number of 64-bit words in the set of pending operations.

use super::Outcome;
use super::configuration::{Configuration, VisitedSet};
use super::moves::{Arrival, Moves, advance, apply, start};
use super::timeline::Timeline;
use raftlab_types::sorted::SortedMap;

/// The configurations at one return.
struct Level<const W: usize> {
    seen: VisitedSet<W>,
    queue: Vec<Configuration<W>>,
}

impl<const W: usize> Level<W> {
    /// Queues a configuration, unless an earlier one dominates it.
    fn add(&mut self, configuration: Configuration<W>) {
        let is_new = self.seen.insert(&configuration);
        if is_new {
            self.queue.push(configuration);
        }
    }
}

/// Searches for at most `steps` steps. Only the verdict is returned, because the search keeps no
/// paths.
pub(super) fn search<const W: usize>(timeline: &mut Timeline<'_>, steps: &mut u64) -> Outcome {
    // `drop` ignores the steps that take effect, because this search keeps no paths.
    let first = match advance(timeline, start::<W>(timeline), drop) {
        Arrival::Goal => return Outcome::Found(None),
        Arrival::AtReturn(first) => first,
    };

    let mut moves = Moves::new(timeline);
    let mut candidates = Vec::new();
    let mut levels: SortedMap<u32, Level<W>> = SortedMap::default();
    add(&mut levels, timeline.returning_slots, first);
    let mut max_level = first.level;

    // Expand one level at a time. A step adds to the queue of this level or of a later one.
    while let Some((number, mut level)) = levels.pop_first() {
        max_level = number;
        let mut next = 0;
        while let Some(current) = level.queue.get(next).copied() {
            next += 1;
            if level.seen.is_dominated(&current) {
                continue;
            }

            moves.candidates(timeline, &current, &mut candidates);
            let Some(remaining) = steps.checked_sub(1 + candidates.len() as u64) else {
                *steps = 0;
                return Outcome::OutOfSteps;
            };
            *steps = remaining;

            for step in &candidates {
                let Some(to) = apply(timeline, &current, *step, drop) else { continue };
                match advance(timeline, to, drop) {
                    Arrival::Goal => return Outcome::Found(None),
                    Arrival::AtReturn(to) if to.level == number => level.add(to),
                    Arrival::AtReturn(to) => add(&mut levels, timeline.returning_slots, to),
                }
            }
        }
    }

    Outcome::NoOrder { attempt: None, stuck_at: timeline.returning_operation(max_level) }
}

/// Adds a configuration to its level, creating the level if necessary.
fn add<const W: usize>(
    levels: &mut SortedMap<u32, Level<W>>,
    returning_slots: u32,
    at: Configuration<W>,
) {
    let new_level = || Level { seen: VisitedSet::new(returning_slots), queue: Vec::new() };
    levels.get_or_insert_with(at.level, new_level).add(at);
}
