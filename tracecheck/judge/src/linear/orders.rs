//! Finds the valid orders (linearizations) of a linearizable history.

use super::history::History;
use super::keys::{KeyOperation, Keys};
use super::model::{Mode, Problem};
use super::search::{Outcome, Strategy, search};

/// Returns one valid order for each key, as operation indexes in the history, or `None` if none was
/// found within `steps` steps. Operations that had no effect, or need not have had one, may be
/// omitted.
pub fn orders(history: &History, steps: u64) -> Vec<Option<Vec<usize>>> {
    Keys::new(history).iter().map(|operations| find_order(history, operations, steps)).collect()
}

fn find_order(
    history: &History,
    operations: &[KeyOperation],
    mut steps: u64,
) -> Option<Vec<usize>> {
    let selected = operations.iter().map(|operation| (operation.index, Mode::AsRecorded));
    let problem = Problem::new(history, selected);

    // The search returns positions among the problem's steps. Convert them to history indexes.
    let indexes: Vec<usize> = problem.steps.iter().map(|step| step.index as usize).collect();
    let Outcome::Found(Some(order)) = search(problem, Strategy::Depth, &mut steps) else {
        return None;
    };
    Some(order.iter().map(|step| indexes[*step as usize]).collect())
}
