//! The general search for an order of one key's operations that explains every result.
//!
//! Time is divided into intervals at each return. By each return, the returning operation must have
//! taken effect, and other pending operations may have. A *configuration* consists of the next
//! return, the set of pending operations that have taken effect, and the key's value. Trying one
//! operation in one configuration costs one step of the budget.
//!
//! A search starts depth first, with a budget a few hundred steps above the shortest path, which is
//! enough for most histories. It then continues breadth first, one return at a time, discarding
//! dominated configurations.

mod breadth;
mod configuration;
mod depth;
mod moves;
mod timeline;
mod upcoming;

use super::model::Problem;
use timeline::Timeline;

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// There is a valid order. A depth-first search returns it, as the steps that took effect.
    Found(Option<Vec<u32>>),
    /// There is no valid order.
    NoOrder {
        /// A depth-first search's best attempt: the steps up to the last return that it got past.
        attempt: Option<Vec<u32>>,
        /// The history index of the operation where the search got stuck.
        stuck_at: u32,
    },
    /// The step limit was reached.
    OutOfSteps,
    /// This many operations are pending at once, which is more than a mask can represent.
    TooWide(usize),
}

/// The search strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strategy {
    /// Alternate between the two strategies, starting with depth-first search. Its initial budget
    /// is two steps per operation plus this number.
    Both(u64),
    /// Breadth first only.
    Breadth,
    /// Depth first only, which returns an order.
    Depth,
}

/// The maximum number of operations that can be pending at once.
const MAX_PENDING: usize = 64 * 64;

/// Searches for at most `steps` steps, and subtracts the number used from `steps`.
pub(crate) fn search(problem: Problem<'_>, strategy: Strategy, steps: &mut u64) -> Outcome {
    let timeline = Timeline::new(problem);
    // Use the narrowest mask that fits. There are only three widths, because each is a copy of the
    // search, and adds to every first build.
    match timeline.width() {
        0..=64 => search_with_mask::<1>(timeline, strategy, steps),
        65..=256 => search_with_mask::<4>(timeline, strategy, steps),
        257..=MAX_PENDING => search_with_mask::<64>(timeline, strategy, steps),
        width => Outcome::TooWide(width),
    }
}

fn search_with_mask<const W: usize>(
    mut timeline: Timeline<'_>,
    strategy: Strategy,
    steps: &mut u64,
) -> Outcome {
    let mut round_budget = match strategy {
        Strategy::Depth => return depth::search::<W>(&mut timeline, steps),
        Strategy::Breadth => return breadth::search::<W>(&mut timeline, steps),
        Strategy::Both(extra_steps) => {
            extra_steps.saturating_add(2 * timeline.problem.steps.len() as u64)
        }
    };

    // With many pending operations, breadth-first search can exhaust its budget on a single return
    // where depth-first search quickly finds a path. On other histories, depth-first search is
    // hopeless, so the two alternate, with a larger budget each round.
    while *steps > 0 {
        let outcome = run_with_budget(round_budget, steps, |budget| {
            depth::search::<W>(&mut timeline, budget)
        });
        if outcome != Outcome::OutOfSteps {
            return outcome;
        }

        let outcome = run_with_budget(round_budget, steps, |budget| {
            breadth::search::<W>(&mut timeline, budget)
        });
        if outcome != Outcome::OutOfSteps {
            return outcome;
        }

        round_budget = round_budget.saturating_mul(4);
    }
    Outcome::OutOfSteps
}

/// Runs a search with at most `requested` of the remaining `steps`, and subtracts those it uses.
fn run_with_budget(
    requested: u64,
    steps: &mut u64,
    search: impl FnOnce(&mut u64) -> Outcome,
) -> Outcome {
    let mut budget = requested.min(*steps);
    *steps -= budget;
    let outcome = search(&mut budget);
    *steps += budget;
    outcome
}
