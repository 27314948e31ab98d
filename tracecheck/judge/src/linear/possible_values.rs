//! Determines which values an operation could have observed, by trying every valid order of a few
//! operations.
//!
//! The explanation of a violation uses this to tell students what a wrong read (the *target*)
//! should have returned. An order is valid if it respects real time and the results of all other
//! operations.

use super::history::Operation;
use rustc_hash::FxHashMap;
use tracecheck_schema::{KvCall, KvOutcome};

/// The maximum number of operations to permute.
const MAX_OPERATIONS: usize = 20;
/// The maximum number of states to visit. A state is the set of operations that have taken effect,
/// plus the key's value.
const MAX_STATES: usize = 20_000;

/// Returns the values that the key can have when `target` takes effect, over all valid orders of
/// the other operations. A value may occur several times. Returns none if there are too many orders
/// to try. `initial` is the key's initial value.
pub(super) fn values(operations: &[&Operation], target: usize, initial: &str) -> Vec<String> {
    if operations.len() > MAX_OPERATIONS {
        return Vec::new();
    }
    let mut orders = Orders { operations, target, memo: FxHashMap::default(), values: Vec::new() };
    // Run the search for the values that it collects. Whether any order exists does not matter.
    orders.can_complete(0, initial);
    if orders.memo.len() >= MAX_STATES { Vec::new() } else { orders.values }
}

struct Orders<'a> {
    operations: &'a [&'a Operation],
    target: usize,
    /// Whether the remaining operations have a valid order, memoized by state.
    memo: FxHashMap<(u32, String), bool>,
    values: Vec<String>,
}

impl Orders<'_> {
    /// Returns the latest time at which an operation can take effect.
    fn end(&self, index: usize) -> u64 {
        let operation = self.operations[index];
        let has_outcome = operation.outcome != (KvOutcome::Unknown {});
        if has_outcome { operation.returned.unwrap_or(u64::MAX) } else { u64::MAX }
    }

    /// Whether the remaining operations have a valid order. `done` has a bit for each operation
    /// that has taken effect.
    fn can_complete(&mut self, done: u32, value: &str) -> bool {
        let count = self.operations.len();
        let is_done = |index: usize| done >> index & 1 == 1;

        if let Some(cached) = self.memo.get(&(done, value.to_owned())) {
            return *cached;
        }
        if self.memo.len() >= MAX_STATES {
            return false;
        }

        // The order is complete once only operations remain that need not take effect at all.
        let is_required = |index: usize| index == self.target || self.end(index) != u64::MAX;
        let mut is_possible = (0..count).all(|index| is_done(index) || !is_required(index));

        // Try every operation even after a success, to collect all of the target's values.
        for next in 0..count {
            let invoked = self.operations[next].invoked;
            // An operation must wait for all that returned before it was invoked.
            let must_wait = |other: usize| !is_done(other) && self.end(other) < invoked;
            if is_done(next) || (0..count).any(must_wait) {
                continue;
            }

            let after = if next == self.target {
                Some(value_after(self.operations[next], value))
            } else {
                self.effect(next, value)
            };
            if let Some(after) = after
                && self.can_complete(done | 1 << next, &after)
            {
                is_possible = true;
                if next == self.target {
                    self.values.push(value.to_owned());
                }
            }
        }

        self.memo.insert((done, value.to_owned()), is_possible);
        is_possible
    }

    /// Returns the value after an operation, or `None` if the current value contradicts its
    /// outcome.
    fn effect(&self, index: usize, current: &str) -> Option<String> {
        let operation = self.operations[index];
        let is_legal = match (&operation.call, &operation.outcome) {
            (_, KvOutcome::Failed {}) => false,
            (KvCall::Get { .. }, KvOutcome::Value { value }) => value == current,
            (KvCall::Cas { from, .. }, KvOutcome::Swapped { swapped }) => {
                *swapped == (from == current)
            }
            _ => true,
        };
        if is_legal { Some(value_after(operation, current)) } else { None }
    }
}

/// Returns the value after an operation, regardless of its outcome.
fn value_after(operation: &Operation, current: &str) -> String {
    match &operation.call {
        KvCall::Get { .. } => current.to_owned(),
        KvCall::Put { value, .. } => value.clone(),
        KvCall::Append { value, .. } => format!("{current}{value}"),
        KvCall::Cas { from, to, .. } if from == current => to.clone(),
        KvCall::Cas { .. } => current.to_owned(),
        KvCall::Delete { .. } => String::new(),
    }
}
