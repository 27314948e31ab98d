//! Finds the write whose second execution explains a wrong result.
//!
//! The search works backwards from the result through the writes that produced it, undoing each
//! write's contribution to the value. For a duplicate write, it tries both cases: with and without
//! an effect. Simply blaming the first duplicate write to the key would not work, because a server
//! with this bug re-executes many writes, and most of them do not affect the result.

use super::{Entry, ExpectedOutcome, Replay, perform};
use std::collections::BTreeMap;
use tracecheck_schema::{Index, KvCall, KvOutcome};

/// A write to one key, with its index.
type Write<'a> = (Index, &'a Entry);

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
    /// Given a server that executed the entries up to `last` and then returned `answer` for `call`,
    /// returns the first write that it has executed twice. Returns `None` if no repeated write
    /// explains the result.
    pub(in crate::rules) fn find_reexecuted_write(
        &self,
        last: Index,
        call: &KvCall,
        answer: &KvOutcome,
    ) -> Option<Reexecution<'_>> {
        let mut writes: Vec<Write<'_>> = Vec::new();
        let mut last_correct = 0;
        for (&index, entry) in self.entries.range(..=last) {
            if entry.call.key() != call.key() {
                continue;
            }
            if reveals_value((index, entry)) {
                last_correct = index;
            }
            if !entry.call.is_get() {
                writes.push((index, entry));
            }
        }
        // The key still had the right value at that entry, so no earlier repeat is the cause.
        writes.retain(|write| !is_repeated(*write) || write.0 > last_correct);

        let write = explain(&writes, call, answer)?;
        writes.retain(|other| other.0 != write.0);
        let alternative = explain(&writes, call, answer).map(|(index, _)| index);
        Some(Reexecution { write, alternative })
    }
}

fn explain<'a>(writes: &[Write<'a>], call: &KvCall, answer: &KvOutcome) -> Option<Write<'a>> {
    match (answer, call) {
        (KvOutcome::Value { value }, _) => explain_value(writes, value),
        (KvOutcome::Swapped { swapped: true }, KvCall::Cas { from, .. }) => {
            explain_value(writes, from)
        }
        (KvOutcome::Swapped { swapped: false }, _) => explain_result(writes, call, answer),
        _ => None,
    }
}

/// Whether the entry's result, which has been judged correct, shows the value of its key.
fn reveals_value(write: Write<'_>) -> bool {
    let ExpectedOutcome::Exactly(outcome) = &write.1.answer else { return false };
    !is_repeated(write)
        && matches!(outcome, KvOutcome::Value { .. } | KvOutcome::Swapped { swapped: true })
}

fn is_repeated((index, entry): Write<'_>) -> bool {
    entry.first != index
}

/// Returns the first repeated write that must have taken effect for the key to end up with this
/// value.
fn explain_value<'a>(writes: &[Write<'a>], value: &str) -> Option<Write<'a>> {
    // Each stack item holds the number of writes left, the value that they must produce, and the
    // earliest re-executed write found so far.
    let mut stack: Vec<(usize, &str, Option<Write<'a>>)> = vec![(writes.len(), value, None)];
    for _ in 0..MAX_STEPS {
        let (remaining, value, repeated_write) = stack.pop()?;
        let Some(&write) = writes[..remaining].last() else {
            if value.is_empty() && repeated_write.is_some() {
                return repeated_write;
            }
            continue;
        };

        let remaining = remaining - 1;
        let repeated = is_repeated(write);
        let executed = if repeated { Some(write) } else { repeated_write };
        let swapped = matches!(
            write.1.answer,
            ExpectedOutcome::Exactly(KvOutcome::Swapped { swapped: true })
        );

        match &write.1.call {
            KvCall::Append { value: end, .. } => {
                stack.extend(
                    value.strip_suffix(end.as_str()).map(|before| (remaining, before, executed)),
                );
            }
            KvCall::Cas { from, to, .. } if repeated || swapped => {
                stack.extend((value == to).then_some((remaining, from.as_str(), executed)));
            }
            // These operations set the key regardless of its previous value.
            KvCall::Put { .. } | KvCall::Delete { .. } => {
                let put_value =
                    if let KvCall::Put { value, .. } = &write.1.call { value } else { "" };
                stack.extend(
                    (value == put_value && executed.is_some()).then_some((0, "", executed)),
                );
            }
            KvCall::Get { .. } | KvCall::Cas { .. } => {
                stack.push((remaining, value, repeated_write))
            }
        }

        if repeated {
            // The server may also have recognized the retry and skipped it.
            stack.push((remaining, value, repeated_write));
        }
    }
    None
}

/// Returns the first repeated write whose second execution alone makes this result correct.
fn explain_result<'a>(
    writes: &[Write<'a>],
    call: &KvCall,
    answer: &KvOutcome,
) -> Option<Write<'a>> {
    let explains_result = |repeat: &Write<'a>| {
        let mut keys = BTreeMap::new();
        for write in writes.iter().filter(|write| !is_repeated(**write) || write.0 == repeat.0) {
            perform(&mut keys, &write.1.call);
        }
        perform(&mut keys, call) == *answer
    };

    writes
        .iter()
        .copied()
        .filter(|write| is_repeated(*write))
        .take(MAX_REPEATS)
        .find(explains_result)
}
