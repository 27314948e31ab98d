//! Explains why a history is not linearizable: a few operations, the closest valid order, and one
//! sentence.

use super::history::{History, Operation};
use super::possible_values;
use super::search::{Outcome, Strategy, search};
use super::sentence::{Case, summarize};
use super::shrink::{ConflictSet, Shrinker};
use crate::wording::escape_control;
use raftlab_types::sorted::{distinct, sort_indexes};
use tracecheck_schema::{KvCall, KvOutcome};

/// An explanation of why a history is not linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The key.
    pub key: String,
    /// The contradiction in one sentence.
    pub sentence: String,
    /// The smallest conflicting set found, plus other operations for context, in invocation order.
    pub operations: Vec<Operation>,
    /// Whether each operation belongs to that set. The set has no valid order no matter when the
    /// other operations, which are all writes, took effect.
    pub needed: Vec<bool>,
    /// The operations' indexes in the history.
    pub numbers: Vec<usize>,
    /// Whether the set is minimal, meaning that removing any one operation would allow a valid
    /// order. If not, a smaller set may exist.
    pub minimal: bool,
    /// The number of writes that are not shown. The set has no valid order no matter when they took
    /// effect.
    pub others: usize,
    /// Whether the contradiction holds regardless of what happened before the first of these
    /// operations was invoked.
    pub is_last_part: bool,
    /// The closest valid order, as indexes in `operations`.
    pub order: Vec<usize>,
    /// The operations that are missing from that order, as indexes in `operations`.
    pub left_out: Vec<usize>,
    /// If exactly one operation is left out: the values that it could have returned for a valid
    /// order to exist.
    pub could_find: Vec<String>,
}

/// If more operations than this remain after shrinking, no order is shown, because it would be
/// unreadable.
const MAX_NEEDED: usize = 200;
/// The maximum number of additional writes to show. If there are more, none are shown.
const MAX_WRITES: usize = 3;

/// Explains why a key's operations cannot be ordered. `from` is a subset that cannot be ordered.
pub(super) fn explain(
    history: &History,
    key: u32,
    (operations, from): (&[u32], &[u32]),
    steps: u64,
) -> Explanation {
    let mut shrinker = Shrinker::new(history, operations, steps);
    let core = shrinker.shrink(from);
    let is_short = steps > 0 && core.needed.len() <= MAX_NEEDED;
    let (left_out, order) =
        if is_short { closest_order(history, &shrinker, &core) } else { (vec![], vec![]) };

    let mut relevant: Vec<u32> = core.needed.iter().chain(&order).copied().collect();
    if core.forgotten.len() <= MAX_WRITES {
        relevant.extend(&core.forgotten);
    }
    let mut relevant = distinct(relevant);
    if relevant.len() == 1 {
        relevant.extend(find_late_write(history, operations, &core.needed));
        relevant = distinct(relevant);
    }

    let get = |index: &u32| history.get(*index as usize);
    let hidden: Vec<Operation> = core
        .forgotten
        .iter()
        .filter(|index| relevant.binary_search(index).is_err())
        .filter_map(get)
        .collect();

    let invoked_at = |index: u32| history.operations[index as usize].invoked;
    sort_indexes(&mut relevant, &|left, right| invoked_at(left).cmp(&invoked_at(right)));
    let position_of = |index: &u32| relevant.iter().position(|other| other == index);
    let operations: Vec<Operation> = relevant.iter().filter_map(get).collect();
    let sorted_needed = distinct(core.needed.clone());
    let needed: Vec<bool> =
        relevant.iter().map(|index| sorted_needed.binary_search(index).is_ok()).collect();

    let left: Vec<usize> = left_out.iter().filter_map(position_of).collect();
    let could_find = valid_results(history, &mut shrinker, &core, (&operations, &hidden), &left);

    let case = Case {
        key: &escape_control(history.key(key)),
        initial: history.value(history.initial),
        operations: operations.iter().zip(needed.iter().copied()).collect(),
        hidden: &hidden,
        left_out: left.first().copied(),
        possible_values: &could_find,
    };

    Explanation {
        key: history.key(key).to_owned(),
        sentence: summarize(&case),
        numbers: relevant.iter().map(|index| *index as usize).collect(),
        minimal: core.minimal,
        others: hidden.len(),
        is_last_part: shrinker.cutoff > 0,
        order: order.iter().filter_map(position_of).collect(),
        left_out: left,
        could_find,
        needed,
        operations,
    }
}

/// A placeholder for a value that no operation observed.
const UNOBSERVED_VALUE: &str = "\0";

/// Returns the values that could have been observed by the operation omitted from the closest
/// order.
fn valid_results(
    history: &History,
    shrinker: &mut Shrinker<'_>,
    core: &ConflictSet,
    (visible, hidden): (&[Operation], &[Operation]),
    left: &[usize],
) -> Vec<String> {
    match left {
        [only_operation] if hidden.is_empty() => {
            let operations: Vec<&Operation> = visible.iter().collect();
            let first = shrinker.initial_values().into_iter();
            let first =
                first.map(|first| first.map_or(UNOBSERVED_VALUE, |number| history.value(number)));

            let values = distinct(
                first
                    .flat_map(|first| possible_values::values(&operations, *only_operation, first))
                    .collect(),
            );
            if values.iter().any(|value| value == UNOBSERVED_VALUE) { Vec::new() } else { values }
        }
        _ if shrinker.cutoff > 0 => Vec::new(),
        [only_operation]
            if history.get(core.prefix.last().map_or(0, |last| *last as usize)).as_ref()
                == visible.get(*only_operation) =>
        {
            let values = shrinker.valid_results(&core.prefix);
            let mut values: Vec<String> =
                values.iter().map(|value| history.value(*value).to_owned()).collect();
            values.sort_unstable();
            values
        }
        _ => Vec::new(),
    }
}

/// The maximum number of steps in a search for the closest order.
const MAX_STEPS: u64 = 50_000;

/// The maximum number of operations to try leaving out. If the set is minimal, the first attempt
/// succeeds.
const MAX_CANDIDATES: usize = 4;

/// Returns the operations to omit (just one, if possible) and a valid order of the rest.
fn closest_order(
    history: &History,
    shrinker: &Shrinker<'_>,
    core: &ConflictSet,
) -> (Vec<u32>, Vec<u32>) {
    let first_values = shrinker.initial_values();

    let mut candidates = core.needed.clone();
    candidates.reverse();
    // Try reads first, because a bad read result is a more likely culprit than a bad write.
    let is_write =
        |index: u32| history.get(index as usize).is_some_and(|operation| !observes(&operation));
    sort_indexes(&mut candidates, &|left, right| is_write(left).cmp(&is_write(right)));

    // If possible, the order should include the outcomes of all writes that are shown.
    let listed_writes: &[u32] =
        if core.forgotten.len() <= MAX_WRITES { &core.forgotten } else { &[] };
    for extra_writes in [listed_writes, &[]] {
        for left_out in candidates.iter().take(MAX_CANDIDATES) {
            let rest =
                core.needed.iter().chain(extra_writes).copied().filter(|index| index != left_out);
            if let Ok(mut order) = find_order(shrinker, &first_values, &rest.collect::<Vec<u32>>())
            {
                order.retain(|index| index != left_out);
                return (vec![*left_out], order);
            }
        }
    }

    let (Ok(order) | Err(order)) = find_order(shrinker, &first_values, &core.needed);
    (core.needed.iter().copied().filter(|index| !order.contains(index)).collect(), order)
}

/// Orders these operations, starting with any of the values that the key may have had. If there is
/// no valid order, the error contains the partial order for the first value.
fn find_order(
    shrinker: &Shrinker<'_>,
    first_values: &[Option<u32>],
    subset: &[u32],
) -> Result<Vec<u32>, Vec<u32>> {
    for first in first_values.iter().rev() {
        if let Ok(order) = find_order_from(shrinker, *first, subset) {
            return Ok(order);
        }
    }
    find_order_from(shrinker, first_values[0], subset)
}

fn find_order_from(
    shrinker: &Shrinker<'_>,
    first: Option<u32>,
    subset: &[u32],
) -> Result<Vec<u32>, Vec<u32>> {
    let problem = shrinker.problem(subset, first);
    let numbers: Vec<u32> = problem.steps.iter().map(|step| step.index).collect();
    let to_numbers = |order: Vec<u32>| order.iter().map(|step| numbers[*step as usize]).collect();

    let mut steps_left = MAX_STEPS;
    match search(problem, Strategy::Depth, &mut steps_left) {
        Outcome::Found(Some(order)) => Ok(to_numbers(order)),
        Outcome::NoOrder(Some(order), _) => Err(to_numbers(order)),
        _ => Err(Vec::new()),
    }
}

/// Whether the result of an operation depends on the value of the key.
fn observes(operation: &Operation) -> bool {
    matches!(operation.outcome, KvOutcome::Value { .. } | KvOutcome::Swapped { .. })
}

/// For a single operation that contradicts the history, returns the first write of the observed
/// value that was invoked after the operation had returned.
fn find_late_write(history: &History, operations: &[u32], needed: &[u32]) -> Option<u32> {
    let first_needed = needed.first().and_then(|index| history.get(*index as usize))?;
    let value = match (&first_needed.outcome, &first_needed.call) {
        (KvOutcome::Value { value }, _) => value,
        (_, KvCall::Cas { from, .. }) => from,
        _ => return None,
    };
    operations.iter().copied().find(|index| {
        let Some(operation) = history.get(*index as usize) else { return false };
        let writes_value = match &operation.call {
            KvCall::Put { value: written, .. } | KvCall::Cas { to: written, .. } => {
                written == value
            }
            _ => false,
        };
        writes_value && Some(operation.invoked) > first_needed.returned
    })
}
