//! Finds the valid orders (linearizations) of a linearizable history.

use super::history::History;
use super::keys::{KeyOperation, Keys};
use super::model::{Mode, Problem};
use super::search::{Outcome, Strategy, search};

/// Returns one valid order for each key, as operation indexes in the history, or `None` if none was
/// found within `steps` steps. Operations that had no effect, or need not have had one, may be
/// omitted.
pub fn orders(history: &History, steps: u64) -> Vec<Option<Vec<usize>>> {
    let keys = Keys::new(history);
    let find_order = |operations: &[KeyOperation]| {
        let indexes = operations.iter().map(|operation| (operation.index, Mode::AsRecorded));
        let problem = Problem::new(history, indexes);
        let numbers: Vec<usize> = problem.steps.iter().map(|step| step.index as usize).collect();
        match search(problem, Strategy::Depth, &mut steps.clone()) {
            Outcome::Found(Some(find_order)) => {
                Some(find_order.iter().map(|step| numbers[*step as usize]).collect())
            }
            _ => None,
        }
    };
    keys.iter().map(find_order).collect()
}
