//! Determines which values an operation could have observed, by trying every valid order of a few operations.

use super::history::Operation;
use rustc_hash::FxHashMap;
use tracecheck_schema::{KvCall, KvOutcome};

/// The maximum number of operations to permute.
const MAX_OPERATIONS: usize = 20;
/// The maximum number of states to visit. A state is the set of operations that have taken effect, plus the key's
/// value.
const MAX_STATES: usize = 20_000;

/// Returns the values that the key can have when `which` takes effect, over all valid orders of the other operations.
/// A value may occur several times. Returns none if there are too many orders to try. `initial` is the key's initial value.
pub(super) fn values(operations: &[&Operation], which: usize, initial: &str) -> Vec<String> {
    if operations.len() > MAX_OPERATIONS {
        return Vec::new();
    }
    let mut orders = Orders { operations, which, memo: FxHashMap::default(), found: Vec::new() };
    orders.can_complete(0, initial);
    if orders.memo.len() >= MAX_STATES { Vec::new() } else { orders.found }
}

struct Orders<'a> {
    operations: &'a [&'a Operation],
    which: usize,
    /// Whether the remaining operations have a valid order, memoized by state.
    memo: FxHashMap<(u32, String), bool>,
    found: Vec<String>,
}

impl Orders<'_> {
    /// Returns the latest time at which an operation can take effect.
    fn end(&self, index: usize) -> u64 {
        let operation = self.operations[index];
        let known = operation.outcome != (KvOutcome::Unknown {});
        if known { operation.returned.unwrap_or(u64::MAX) } else { u64::MAX }
    }

    /// Whether the remaining operations have a valid order. `done` has a bit for each operation that has taken effect.
    fn can_complete(&mut self, done: u32, held: &str) -> bool {
        let all = self.operations.len();
        let is_done = |index: usize| done >> index & 1 == 1;
        if let Some(known) = self.memo.get(&(done, held.to_owned())) {
            return *known;
        }
        if self.memo.len() >= MAX_STATES {
            return false;
        }
        let must = |index: usize| index == self.which || self.end(index) != u64::MAX;
        let mut possible = (0..all).all(|index| is_done(index) || !must(index));
        for next in 0..all {
            let invoked = self.operations[next].invoked;
            if is_done(next) || (0..all).any(|other| !is_done(other) && self.end(other) < invoked) {
                continue;
            }
            let after = if next == self.which {
                Some(value_after(self.operations[next], held))
            } else {
                self.effect(next, held)
            };
            if let Some(after) = after
                && self.can_complete(done | 1 << next, &after)
            {
                possible = true;
                if next == self.which {
                    self.found.push(held.to_owned());
                }
            }
        }
        self.memo.insert((done, held.to_owned()), possible);
        possible
    }

    /// Returns the value after an operation, or `None` if the current value contradicts its outcome.
    fn effect(&self, index: usize, held: &str) -> Option<String> {
        let operation = self.operations[index];
        let legal = match (&operation.call, &operation.outcome) {
            (_, KvOutcome::Failed {}) => false,
            (KvCall::Get { .. }, KvOutcome::Value { value }) => value == held,
            (KvCall::Cas { from, .. }, KvOutcome::Swapped { swapped }) => *swapped == (from == held),
            _ => true,
        };
        legal.then(|| value_after(operation, held))
    }
}

/// Returns the value after an operation, regardless of its outcome.
fn value_after(operation: &Operation, held: &str) -> String {
    match &operation.call {
        KvCall::Get { .. } => held.to_owned(),
        KvCall::Put { value, .. } => value.clone(),
        KvCall::Append { value, .. } => format!("{held}{value}"),
        KvCall::Cas { from, to, .. } => if from == held { to } else { held }.to_owned(),
        KvCall::Delete { .. } => String::new(),
    }
}
