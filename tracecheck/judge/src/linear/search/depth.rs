//! Depth-first search: tries the returning operation first, and backtracks from dead ends.
//!
//! A *configuration* is a state of the search for a valid order: the next operation to return (its
//! *level*), the pending operations that have already taken effect, and the key's value. A *step*
//! is an operation, identified by its index; the parameter `steps` is the remaining budget. `W` is
//! the number of 64-bit words in the set of pending operations.

use super::Outcome;
use super::configuration::{Configuration, VisitedSet};
use super::moves::{Arrival, Moves, advance, apply, start};
use super::timeline::Timeline;

/// A configuration and its predecessor.
struct SearchNode<const W: usize> {
    configuration: Configuration<W>,
    /// The predecessor's index among the nodes.
    parent: u32,
    /// The step that leads here from the predecessor.
    step: u32,
}

/// The `parent` and the `step` of the first node.
const ROOT: u32 = u32::MAX;

/// Searches for at most `steps` steps. Returns the order, or else the attempt that got furthest.
pub(super) fn search<const W: usize>(timeline: &mut Timeline<'_>, steps: &mut u64) -> Outcome {
    // `drop` ignores the steps that take effect. `replay` recovers them for the final path only.
    let first = match advance(timeline, start::<W>(timeline), drop) {
        Arrival::Goal => return Outcome::Found(Some(replay::<W>(timeline, &[]))),
        Arrival::AtReturn(first) => first,
    };

    let mut seen = VisitedSet::new(timeline.returning_slots);
    seen.insert(&first);
    let mut moves = Moves::new(timeline);
    let mut candidates = Vec::new();
    let mut stack = vec![0_u32];
    let mut nodes = vec![SearchNode { configuration: first, parent: ROOT, step: ROOT }];
    let mut deepest_node = 0;

    while let Some(current) = stack.pop() {
        let at = nodes[current as usize].configuration;
        if at.level > nodes[deepest_node as usize].configuration.level {
            deepest_node = current;
        }

        moves.candidates(timeline, &at, &mut candidates);
        let Some(remaining) = steps.checked_sub(1 + candidates.len() as u64) else {
            *steps = 0;
            return Outcome::OutOfSteps;
        };
        *steps = remaining;

        // Push in reverse, so that the first candidate is explored first.
        for step in candidates.iter().rev() {
            let Some(to) = apply(timeline, &at, *step, drop) else { continue };
            match advance(timeline, to, drop) {
                Arrival::Goal => {
                    let mut path = path_to(&nodes, current);
                    path.push(*step);
                    return Outcome::Found(Some(replay::<W>(timeline, &path)));
                }
                Arrival::AtReturn(to) => {
                    let is_new = seen.insert(&to);
                    if is_new {
                        let index = nodes.len() as u32;
                        nodes.push(SearchNode { configuration: to, parent: current, step: *step });
                        stack.push(index);
                    }
                }
            }
        }
    }

    let path = path_to(&nodes, deepest_node);
    let stuck_at = timeline.returning_operation(nodes[deepest_node as usize].configuration.level);
    Outcome::NoOrder { attempt: Some(replay::<W>(timeline, &path)), stuck_at }
}

/// Returns the steps that were chosen on the path to a node.
fn path_to<const W: usize>(nodes: &[SearchNode<W>], mut node: u32) -> Vec<u32> {
    let mut path = Vec::new();
    while nodes[node as usize].parent != ROOT {
        path.push(nodes[node as usize].step);
        node = nodes[node as usize].parent;
    }
    path.reverse();
    path
}

/// Replays the path and records every step that took effect, including reads. After the last
/// observation, the remaining steps take effect in invocation order.
fn replay<const W: usize>(timeline: &mut Timeline<'_>, path: &[u32]) -> Vec<u32> {
    let mut order = Vec::new();
    let mut arrival = advance(timeline, start::<W>(timeline), |step| order.push(step));
    for step in path {
        let Arrival::AtReturn(at) = arrival else { break };
        let Some(to) = apply(timeline, &at, *step, |step| order.push(step)) else { break };
        arrival = advance(timeline, to, |step| order.push(step));
    }

    if matches!(arrival, Arrival::Goal) {
        let mut done = vec![false; timeline.problem.steps.len()];
        for step in &order {
            done[*step as usize] = true;
        }
        for (index, step) in (0..).zip(&timeline.problem.steps) {
            if step.returns() && !done[index as usize] {
                order.push(index);
            }
        }
    }

    order
}
