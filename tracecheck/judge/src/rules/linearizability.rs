//! The results that clients received are linearizable (K6).

use super::failed_writes::FailedWrites;
use crate::context::{Context, is_client, restores_older_log};
use crate::linear::{self, Budget, Explanation, History, HistoryError, Operation};
use crate::needs::Need::{Events, InPart};
use crate::rule::{End, Failure, Rule, RuleInfo, Tally, Wants};
use crate::wording::join_or;
use raftlab_types::sorted::sort_short;
use rustc_hash::FxHashSet;
use tracecheck_schema::{Action, Event, Node, Record, Stamp};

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
        Action::Restored,
        Action::Invoke,
        Action::Return,
        Action::PutResult,
        Action::Executed,
        Action::KvSend,
        Action::KvRecv,
    ]),
    needs: &[Events(&[Action::Invoke, Action::Return]), InPart(&[Events(&[Action::Executed])])],
    make: || Box::new(Linearizability::default()),
};

/// The maximum number of operations shown.
const MAX_SHOWN: usize = 12;

#[derive(Default)]
struct Linearizability {
    history: History,
    /// The Invoke and Return records. The history refers to them by their *location*, which counts
    /// from 1.
    records: Vec<ClientRecord>,
    clients: FxHashSet<u32>,
    /// The keys that clients without a trace have written.
    untraced_keys: FxHashSet<String>,
    failed_writes: FailedWrites,
    has_preexisting_logs: bool,
}

struct ClientRecord {
    at: Stamp,
    /// The time on the client's clock.
    t_ns: u64,
}

impl Linearizability {
    /// Returns the record at a location. Location 0 means that there is none.
    fn record(&self, location: u64) -> Option<&ClientRecord> {
        let index = usize::try_from(location.checked_sub(1)?).ok()?;
        self.records.get(index)
    }

    /// Returns the time of the record at a location, which must exist.
    fn time(&self, location: u64) -> u64 {
        self.records[location as usize - 1].t_ns
    }

    /// Judges clients whose records need not be in the order in which they happened, so that only
    /// their times can order them. In a real cluster, other clients may have written as well.
    fn finish_by_time(&self, cx: &Context, tally: &mut Tally) {
        // Copy the history without the keys that have untraced values, and with the clients' clocks
        // in place of the order of the records if there are several clients.
        let uses_clocks = self.clients.len() > 1;
        let mut history = History::new();
        for mut operation in (0..self.history.len()).filter_map(|index| self.history.get(index)) {
            let key = operation.call.key();
            if cx.clients.is_opaque(key) || self.untraced_keys.contains(key) {
                continue;
            }
            if uses_clocks {
                operation.invoked = self.time(operation.invoked_at);
                if operation.returned.is_some() {
                    operation.returned = Some(self.time(operation.returned_at));
                }
            }
            if let Err(problem) = history.push(&operation) {
                return tally.unknown(|| format!("the history {problem}; check the clocks"));
            }
        }

        // A trace without the commit of entry 1 began after the cluster did.
        let doubt = if !cx.is_real {
            None
        } else if self.has_preexisting_logs || cx.commits.at(1).next().is_none() {
            Some("the key had a value before the trace began")
        } else if uses_clocks && !cx.coverage.has(Action::Executed) {
            Some("the clients' clocks differ, or a client has no trace")
        } else if uses_clocks {
            Some("the clients' clocks differ")
        } else {
            None
        };
        self.judge(cx, &history, doubt, tally);
    }

    /// `doubt` is a clause about what, other than a bug, could explain a violation.
    fn judge(&self, cx: &Context, history: &History, doubt: Option<&str>, tally: &mut Tally) {
        match (linear::check(history, Budget::default()), doubt) {
            (linear::Verdict::Linearizable { operations, .. }, _) => tally.met = operations as u64,
            (linear::Verdict::Unknown(reason), _) => tally.unknown(|| reason),
            (linear::Verdict::Violation(explanation), Some(doubt)) => {
                tally.unknown(|| format!("violated unless {doubt}: {}", explanation.sentence));
            }
            (linear::Verdict::Violation(explanation), None) => {
                let failure = Failure::new(explanation.sentence.clone(), expected(&explanation));
                let failure = failure.shown_by_all(self.records_of(&explanation.operations));
                tally.fail_unless_missing(cx.missing(), "client operations", failure);
            }
        }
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
        notes
            .into_iter()
            .filter_map(|(location, note)| Some((self.record(location)?.at, note)))
            .collect()
    }
}

/// Describes what should have happened.
fn expected(explanation: &Explanation) -> String {
    let possible_values: Vec<String> =
        explanation.could_find.iter().map(|value| format!("{value:?}")).collect();
    match possible_values.as_slice() {
        [] => "There should be an order of all operations that explains every result.".to_owned(),
        // Writes that the proof does not need are left out, and may allow other values.
        values => {
            format!("Given only the operations shown, it should have observed {}.", join_or(values))
        }
    }
}

impl Rule for Linearizability {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        self.has_preexisting_logs |= restores_older_log(record, &cx.order);
        if let Some(failure) = self.failed_writes.observe(cx, record) {
            tally.fail_unless_missing(
                cx.missing(),
                "a report about the outcome of an operation",
                failure,
            );
        }

        if let Event::Executed { op, call, .. } = &record.event
            && !call.is_get()
            && cx.is_untraced_client(Node::Client(op.client_id))
        {
            self.untraced_keys.insert(call.key().to_owned());
        }

        let (Event::Invoke { op, .. } | Event::Return { op, .. }) = record.event else { return };
        if !is_client(record.at.node, op) {
            return tally.unknown(|| {
                format!("{} recorded another client's operation, {op}", record.at.node)
            });
        }

        self.records.push(ClientRecord { at: record.at, t_ns: record.t_ns });
        self.clients.insert(op.client_id);
        let location = self.records.len() as u64;
        match self.history.observe(&record.event, location) {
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

        if cx.lost_tails && cx.is_real {
            return self.finish_by_time(cx, tally);
        }
        if cx.lost_tails && self.clients.len() > 1 {
            // Records from different processes are ordered only by messages, and clients do not
            // exchange messages.
            return tally.unknown(|| {
                "several processes wrote this trace, so it has no common real-time order".to_owned()
            });
        }

        if !cx.properties().records_everything
            && !self.records.is_sorted_by_key(|record| record.t_ns)
        {
            return self.finish_by_time(cx, tally);
        }
        self.judge(cx, &self.history, None, tally);
    }
}
