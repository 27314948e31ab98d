//! The results that clients received are linearizable (K6).

use super::failed_writes::FailedWrites;
use crate::context::{Context, is_client};
use crate::linear::{self, Budget, Explanation, History, HistoryError, Operation};
use crate::rule::{End, Failure, Rule, RuleInfo, Tally, Wants};
use crate::wording::join_or;
use raftlab_types::sorted::sort_short;
use rustc_hash::FxHashSet;
use tracecheck_schema::{Action, Event, Record, Stamp};

pub(crate) const K6: RuleInfo = RuleInfo {
    id: "K6",
    lab: "1",
    sentence: "Linearizability: all operations on a key fit into one order that respects real time \
               and in which each result follows from the operations before it. Operations that \
               failed have no effect.",
    source: "Herlihy and Wing 1990; Raft §8 (linearizable semantics)",
    explanation: "\
To its clients, the service looks like a single map, however many servers there are: each operation appears to
take effect at one instant between its invocation and its return. An operation with an unknown outcome may take
effect at any time after its invocation, or never. An operation that failed never takes effect, so a node that
cannot be sure must report that the outcome is unknown.
This rule covers what clients observe, not how the servers work internally. If it is violated, first look for a
violation of K4 or K5 in the same run. If the search exceeds its limits, the verdict is unknown, never a pass.
Common bugs: answering a get from an outdated map; a retry that takes effect twice; reporting an error as
success.",
    example: include_str!("examples/K6.jsonl"),
    wants: Wants::Only(&[
        Action::Invoke,
        Action::Return,
        Action::PutResult,
        Action::Executed,
        Action::KvSend,
        Action::KvRecv,
    ]),
    make: || Box::new(Linearizability::default()),
};

/// The maximum number of operations shown.
const MAX_SHOWN: usize = 12;

#[derive(Default)]
struct Linearizability {
    history: History,
    /// The history's records. The history refers to them by one-based position.
    records: Vec<Stamp>,
    clients: FxHashSet<u32>,
    failed_writes: FailedWrites,
}

impl Linearizability {
    fn record(&self, at: u64) -> Option<Stamp> {
        usize::try_from(at).ok()?.checked_sub(1).and_then(|index| self.records.get(index)).copied()
    }

    /// Returns the records of the operations that cannot be ordered, in trace order.
    fn records_of(&self, operations: &[Operation]) -> Vec<(Stamp, String)> {
        let mut notes: Vec<(u64, String)> = Vec::new();
        for operation in operations.iter().take(MAX_SHOWN) {
            let Operation { call, outcome, invoked_at, returned_at, .. } = operation;
            notes.push((*invoked_at, format!("`{call}` is invoked")));
            // An operation with an unknown outcome may take effect after its Return.
            if operation.returned.is_some() {
                notes.push((*returned_at, format!("`{call}` returns: {outcome}")));
            }
        }
        sort_short(&mut notes);
        notes.into_iter().filter_map(|(at, note)| Some((self.record(at)?, note))).collect()
    }
}

/// Describes what should have happened.
fn expected(explanation: &Explanation) -> String {
    let possible_values: Vec<String> =
        explanation.could_find.iter().map(|value| format!("{value:?}")).collect();
    match possible_values.as_slice() {
        [] => "There should be an order of all operations that explains every result.".to_owned(),
        [value] => format!("The operation should have observed {value}."),
        values => format!("The operation should have observed {}.", join_or(values)),
    }
}

impl Rule for Linearizability {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        if let Some(failure) = self.failed_writes.observe(cx, record) {
            tally.fail_unless_missing(
                cx.missing(),
                "a report about the outcome of an operation",
                failure,
            );
        }

        let (Event::Invoke { op, .. } | Event::Return { op, .. }) = record.event else { return };
        if !is_client(record.at.node, op) {
            return tally.unknown(|| {
                format!("{} recorded another client's operation, {op}", record.at.node)
            });
        }

        self.records.push(record.at);
        self.clients.insert(op.client_id);
        match self.history.observe(&record.event, self.records.len() as u64) {
            Ok(()) => {}
            Err(HistoryError::Mismatch { call, outcome }) => {
                let failure = Failure::new(
                    format!(
                        "{op} (`{call}`) returned {outcome}, which is not a valid result for this \
                         operation."
                    ),
                    "An operation should return the response that its client received.",
                );
                tally.fail(failure.shown_by(record.at, "returned"));
            }
            Err(problem) => tally.unknown(|| format!("{} {problem}", record.at)),
        }
    }

    fn finish(&mut self, cx: &Context, _: End, tally: &mut Tally) {
        if self.history.is_empty() || tally.unknown.is_some() {
            return;
        }

        if cx.lost_tails && self.clients.len() > 1 {
            // Records from different processes are ordered only by messages, and clients do not
            // exchange messages.
            return tally.unknown(|| {
                "several processes wrote this trace, so it has no common real-time order".to_owned()
            });
        }

        match linear::check(&self.history, Budget::default()) {
            linear::Verdict::Linearizable { operations, .. } => tally.met = operations as u64,
            linear::Verdict::Unknown(reason) => tally.unknown(|| reason),
            linear::Verdict::Violation(explanation) => {
                let failure = Failure::new(explanation.sentence.clone(), expected(&explanation));
                let failure = failure.shown_by_all(self.records_of(&explanation.operations));
                tally.fail_unless_missing(cx.missing(), "client operations", failure);
            }
        }
    }
}
