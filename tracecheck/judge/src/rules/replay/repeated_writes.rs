//! Finds the write whose second execution explains a wrong result.
//!
//! The search works backwards from the result through the writes that produced it, undoing each
//! write's contribution to the value. For a duplicate write, it tries both cases: with and without
//! an effect. Simply blaming the first duplicate write to the key would not work, because a server
//! with this bug re-executes many writes, and most of them do not affect the result.

use super::{Entry, ExpectedOutcome, Replay, perform};
use std::collections::BTreeMap;
use tracecheck_schema::{Index, KvCall, KvOutcome};

/// A log entry with an operation on the key that is being searched.
#[derive(Clone, Copy)]
pub(in crate::rules) struct Write<'a> {
    pub(in crate::rules) index: Index,
    pub(in crate::rules) entry: &'a Entry,
}

impl Write<'_> {
    /// Whether the entry should have had no effect, being a retry or an outdated request.
    fn is_repeated(&self) -> bool {
        self.entry.first_index != self.index
    }

    /// Whether the entry's result, which has been judged correct, shows the value of its key.
    fn reveals_value(&self) -> bool {
        let ExpectedOutcome::Exactly(outcome) = &self.entry.expected else { return false };
        !self.is_repeated()
            && matches!(outcome, KvOutcome::Value { .. } | KvOutcome::Swapped { swapped: true })
    }
}

/// What remains to be explained: the first `count` writes must produce `value`.
#[derive(Clone, Copy)]
struct Goal<'a, 'v> {
    count: usize,
    value: &'v str,
    /// The earliest repeated write that this explanation assumes to have taken effect.
    reexecuted: Option<Write<'a>>,
}

/// The maximum number of search steps.
const MAX_STEPS: u32 = 100_000;
/// The maximum number of repeated writes to try when the result does not reveal the key's value.
/// Each attempt replays the key's writes.
const MAX_REPEATS: usize = 100;

/// A repeated write whose second execution explains a wrong result.
pub(in crate::rules) struct Reexecution<'a> {
    pub(in crate::rules) write: Write<'a>,
    /// The index of another repeated write, if the result can also be explained without the first.
    pub(in crate::rules) alternative: Option<Index>,
}

impl Replay {
    /// Given a server that executed the entries up to `last` and then returned `outcome` for
    /// `call`, returns the first write that it has executed twice. Returns `None` if no repeated
    /// write explains the result.
    pub(in crate::rules) fn find_reexecuted_write(
        &self,
        last: Index,
        call: &KvCall,
        outcome: &KvOutcome,
    ) -> Option<Reexecution<'_>> {
        // Collect the writes to the key, and find the last entry that shows its value.
        let mut writes = Vec::new();
        let mut last_correct = 0;
        for (&index, entry) in self.entries.range(..=last) {
            if entry.call.key() != call.key() {
                continue;
            }
            let write = Write { index, entry };
            if write.reveals_value() {
                last_correct = index;
            }
            if !entry.call.is_get() {
                writes.push(write);
            }
        }
        // The key still had the right value at that entry, so no earlier repeat is the cause.
        writes.retain(|write| !write.is_repeated() || write.index > last_correct);

        // Find an explanation, and then try to find another one without its write.
        let write = explain(&writes, call, outcome)?;
        writes.retain(|other| other.index != write.index);
        let alternative = explain(&writes, call, outcome).map(|other| other.index);
        Some(Reexecution { write, alternative })
    }
}

fn explain<'a>(writes: &[Write<'a>], call: &KvCall, outcome: &KvOutcome) -> Option<Write<'a>> {
    match (outcome, call) {
        (KvOutcome::Value { value }, _) => explain_value(writes, value),
        (KvOutcome::Swapped { swapped: true }, KvCall::Cas { from, .. }) => {
            explain_value(writes, from)
        }
        (KvOutcome::Swapped { swapped: false }, _) => explain_result(writes, call, outcome),
        _ => None,
    }
}

/// Returns the first repeated write that must have taken effect for the key to end up with this
/// value.
fn explain_value<'a>(writes: &[Write<'a>], value: &str) -> Option<Write<'a>> {
    let mut stack = vec![Goal { count: writes.len(), value, reexecuted: None }];
    for _ in 0..MAX_STEPS {
        let goal = stack.pop()?;

        // With no writes left, the key is empty. The explanation must also involve a repeat.
        let Some(&write) = writes[..goal.count].last() else {
            if goal.value.is_empty() && goal.reexecuted.is_some() {
                return goal.reexecuted;
            }
            continue;
        };

        // Assume that the write was executed. If it is a repeat, the server may instead have
        // recognized and skipped it. That case is pushed last, so it is tried first.
        if let Some(earlier_goal) = undo(write, goal) {
            stack.push(earlier_goal);
        }
        if write.is_repeated() {
            stack.push(Goal { count: goal.count - 1, ..goal });
        }
    }
    None
}

/// Returns what the earlier writes must produce if `write`, the last one of a goal, was executed.
/// Returns `None` if it cannot have left the goal's value.
fn undo<'a: 'v, 'v>(write: Write<'a>, goal: Goal<'a, 'v>) -> Option<Goal<'a, 'v>> {
    let count = goal.count - 1;
    let reexecuted = if write.is_repeated() { Some(write) } else { goal.reexecuted };
    let has_swapped =
        write.entry.expected == ExpectedOutcome::Exactly(KvOutcome::Swapped { swapped: true });

    // A put or a delete ignores the previous value, so it ends the explanation, which must involve
    // a repeat by then.
    let explained = reexecuted.map(|write| Goal { count: 0, value: "", reexecuted: Some(write) });
    match &write.entry.call {
        KvCall::Put { value, .. } if goal.value == value => explained,
        KvCall::Delete { .. } if goal.value.is_empty() => explained,
        KvCall::Put { .. } | KvCall::Delete { .. } => None,
        KvCall::Append { value: suffix, .. } => {
            Some(Goal { count, value: goal.value.strip_suffix(suffix.as_str())?, reexecuted })
        }
        KvCall::Cas { from, to, .. } if write.is_repeated() || has_swapped => {
            if goal.value == to {
                Some(Goal { count, value: from, reexecuted })
            } else {
                None
            }
        }
        KvCall::Get { .. } | KvCall::Cas { .. } => Some(Goal { count, ..goal }),
    }
}

/// Returns the first repeated write whose second execution alone makes this result correct.
fn explain_result<'a>(
    writes: &[Write<'a>],
    call: &KvCall,
    outcome: &KvOutcome,
) -> Option<Write<'a>> {
    for repeat in writes.iter().filter(|write| write.is_repeated()).take(MAX_REPEATS) {
        let mut keys = BTreeMap::new();
        for write in writes {
            if !write.is_repeated() || write.index == repeat.index {
                perform(&mut keys, &write.entry.call);
            }
        }
        if perform(&mut keys, call) == *outcome {
            return Some(*repeat);
        }
    }
    None
}
