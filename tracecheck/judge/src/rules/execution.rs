//! Compares what services execute with a replay of the log (K5).

use super::replay::{Entry, ExpectedOutcome, Reexecution, Replay};
use crate::context::{Context, PerServer};
use crate::rule::{Failure, Rule, RuleInfo, Tally, Wants};
use crate::wording::{contrast, ellipsize};
use std::collections::{BTreeMap, VecDeque};
use tracecheck_schema::{
    Action, Event, Index, KvCall, KvOutcome, Op, Record, Server, Stamp, state_digest,
};

pub(crate) const K5: RuleInfo = RuleInfo {
    id: "K5",
    lab: "1",
    sentence: "A service executes what Raft applied, in the same order. An operation takes effect \
               at most once and returns the same result each time, and a restored state matches \
               the log.",
    source: "Raft §8 (the state machine tracks the latest serial number processed for each client, \
             with its response)",
    explanation: "\
A retry may put an operation into the log twice. The second time, the service returns the first result again and
changes nothing. To do this, it remembers each client's last operation and its result. This table is
part of the service's state, and of its snapshots.
The judge replays the log with a table of its own and compares every result, and every state that was restored
from a snapshot.
Common bugs: no table of executed operations, or a single entry for all clients; snapshots without the table;
recomputing the result for a duplicate; a state machine that uses the clock or random numbers.",
    example: include_str!("examples/K5.jsonl"),
    wants: Wants::Only(&[
        Action::Apply,
        Action::Executed,
        Action::StoreExecuted,
        Action::GetResult,
        Action::StateSaved,
        Action::StateRestored,
    ]),
    make: || Box::new(Executions::default()),
};

/// The maximum number of applied entries retained before any service has executed one. Some runs
/// have no service.
const MAX_UNEXECUTED: usize = 1024;

/// Formats an operation for a message, shortening it if necessary.
fn format_call(call: &KvCall) -> String {
    ellipsize(&call.to_string(), 60)
}

#[derive(Default)]
struct Executions {
    servers: PerServer<Progress>,
    replay: Replay,
    /// Whether any service has executed anything.
    has_service: bool,
}

/// The progress of the service in one incarnation.
#[derive(Default)]
struct Progress {
    inc: u32,
    /// Entries that Raft has applied but the service has not yet executed: index, digest and Apply
    /// record.
    pending: VecDeque<(Index, u64, Stamp)>,
    /// Whether any applied entries were dropped because of the limit.
    overflowed: bool,
    /// The last index that it executed or restored.
    last_executed: Index,
    /// The index of the last snapshot that it restored.
    restored: Option<Index>,
}

/// Reports an execution that does not match the next entry that Raft applied. A service without
/// Raft may execute anything.
fn check_apply_order(
    cx: &Context,
    progress: &mut Progress,
    server: Server,
    (index, operation): (Index, u64),
) -> Option<Failure> {
    cx.server(server).and_then(|view| view.state)?;

    let first = progress.pending.front().copied();
    if first.is_some_and(|(applied, _, _)| applied <= index) {
        progress.pending.pop_front();
    }

    match first {
        Some((applied, digest, _)) if (applied, digest) == (index, operation) => None,
        Some((applied, _, at)) if applied == index => {
            let failure = Failure::new(
                format!(
                    "{server} executed a different operation at index {index} from the one that \
                     Raft had applied."
                ),
                format!(
                    "{server} should have executed the operation that Raft applied at index \
                     {index}."
                ),
            );
            Some(failure.shown_by(at, "applied"))
        }
        Some((applied, _, at)) if applied < index => {
            let failure = Failure::new(
                format!("{server} executed entry {index} before entry {applied}."),
                format!("{server} should have executed entry {applied} first."),
            );
            Some(failure.shown_by(at, format!("applied but not executed: entry {applied}")))
        }
        // The matching Apply may have been dropped from the queue.
        _ if progress.overflowed => None,
        _ => Some(Failure::new(
            format!("{server} executed entry {index} without a matching Apply from Raft."),
            format!("{server} should have executed entry {index} once, when Raft applied it."),
        )),
    }
}

/// An Executed record.
struct Execution<'a> {
    server: Server,
    at: Stamp,
    index: Index,
    operation: u64,
    op: Op,
    call: &'a KvCall,
    outcome: &'a KvOutcome,
    /// The index of the snapshot that the server restored, and the server's incarnation.
    restored: Option<(Index, u32)>,
}

impl Execution<'_> {
    /// Reports a difference from the first execution of the same entry.
    fn check_same_operation(&self, entry: &Entry) -> Option<Failure> {
        let Execution { server, index, operation, op, call, .. } = *self;
        if (entry.operation, entry.op, &entry.call) == (operation, op, call) {
            return None;
        }

        let failure = Failure::new(
            format!(
                "{server} executed {op} (`{call}`) as entry {index}, but {} had executed {} (`{}`) \
                 there.",
                entry.at.node, entry.op, entry.call
            ),
            format!(
                "{server} should have executed {} there: all services execute the same log.",
                entry.op
            ),
        );
        Some(failure.shown_by(entry.at, "executed first"))
    }

    /// Reports a wrong result.
    fn check_result(&self, entry: &Entry, replay: &Replay) -> Option<Failure> {
        let Execution { server, index, op, call, outcome, restored, .. } = *self;

        let (actual, expected) = match &entry.answer {
            answer if answer.accepts(outcome) => return None,
            ExpectedOutcome::Any => return None,
            ExpectedOutcome::Exactly(expected) => contrast(outcome, expected),
            ExpectedOutcome::Either(first, second) => {
                let (actual, first_text) = contrast(outcome, first);
                let other = contrast(outcome, second).1;
                (
                    actual,
                    if first_text == other {
                        first_text
                    } else {
                        format!("{first_text} or {other}")
                    },
                )
            }
        };

        let call_text = format_call(call);
        let action =
            format!("{server} executed entry {index}, {op} (`{call_text}`), and returned {actual}");

        if entry.first != index && !call.is_get() {
            let first = entry.first;
            let after =
                restored.filter(|(upto, _)| (first..index).contains(upto)).map(describe_restore);
            let (since, reason) = after.unwrap_or_default();
            // The write is known to have taken effect again only if a swap that failed the first
            // time now succeeds, or if a later result reveals it.
            let has_effect = *outcome == (KvOutcome::Swapped { swapped: true });
            let (repeat, causes) = if has_effect {
                let repeat = format!(
                    "executed {op} (`{call_text}`) again{since}, as entry {index}, and returned \
                     {actual}"
                );
                (repeat, "")
            } else {
                let repeat = format!(
                    "returned {actual} for a repeat of {op} (`{call_text}`){since}, as entry \
                     {index}"
                );
                let causes = " It may have returned something other than the stored result, or \
                              executed the operation again.";
                (repeat, causes)
            };
            let failure = Failure::new(
                format!(
                    "{server} {repeat}; the first time, as entry {first}, the result was \
                     {expected}."
                ),
                format!(
                    "{server} should have returned {expected} again without changing any \
                     data{reason}.{causes}"
                ),
            );
            let first = replay.entry(first).map(|first| (first.at, "executed first"));
            return Some(failure.shown_by_all(first).with_data_loss(has_effect));
        }

        if let Some(repeat) = replay.find_reexecuted_write(index - 1, call, outcome) {
            let consequence =
                format!("{op} (`{call_text}`) then returned {actual} instead of {expected}");
            return Some(repeated_write_failure(server, restored, repeat, replay, &consequence));
        }

        let message =
            format!("{action}, but the correct result at that point in the log is {expected}.");
        let failure = Failure::new(message, format!("{server} should have returned {expected}."));
        // A result of the wrong type, such as "ok" instead of a value, does not show the value of
        // the key.
        let reveals_state = matches!(outcome, KvOutcome::Value { .. } | KvOutcome::Swapped { .. });
        Some(failure.with_data_loss(reveals_state))
    }
}

/// Describes how the server obtained the snapshot up to this index, and what the snapshot should
/// have contained. `inc` is the server's incarnation.
fn describe_restore((upto, inc): (Index, u32)) -> (&'static str, String) {
    let since = if inc > 1 { " after the restart" } else { " after it had installed a snapshot" };
    (since, format!(": the snapshot up to entry {upto} should contain each client's last result"))
}

/// Reports a server that executed a write twice. `consequence` describes the later result that
/// reveals this, and `restored` is the snapshot that the server's state came from.
fn repeated_write_failure(
    server: Server,
    restored: Option<(Index, u32)>,
    Reexecution { write: (repeated_at, write), alternative }: Reexecution<'_>,
    replay: &Replay,
    consequence: &str,
) -> Failure {
    let op = write.op;
    let call = format_call(&write.call);
    let newer_op =
        replay.entry(write.first).map(|entry| entry.op).filter(|newer_op| *newer_op != op);
    let first = replay.first_execution(op).filter(|(first, _)| *first != repeated_at);
    let restored = restored
        .filter(|(upto, _)| first.is_some_and(|(first, _)| (first..repeated_at).contains(upto)));
    let (since, reason) = restored.map(describe_restore).unwrap_or_default();

    let executed = if alternative.is_some() { "may have executed" } else { "executed" };
    let mut message = match first {
        Some((first, _)) if restored.is_some() => format!(
            "{server} {executed} {op} (`{call}`) again{since}, as entry {repeated_at}, even though \
             it had already been executed as entry {first}: {consequence}."
        ),
        Some((first, _)) => {
            format!(
                "{server} {executed} {op} (`{call}`) twice, as entries {first} and {repeated_at}: \
                 {consequence}."
            )
        }
        None => format!(
            "{server} {executed} {op} (`{call}`) as entry {repeated_at}, after a newer operation \
             from the same client: {consequence}."
        ),
    };

    if let Some(other) = alternative {
        message += &format!(" Executing the repeat at entry {other} would also explain that.");
    }
    let note = if alternative.is_some() { "may be executed again" } else { "is executed again" };

    let expected = match newer_op {
        Some(newer_op) if restored.is_none() => format!(
            "{server} should have changed nothing at entry {repeated_at}: it had already executed \
             {newer_op}, a newer operation from the same client."
        ),
        _ => format!(
            "{server} should have returned the first result again at entry {repeated_at} without \
             changing any data{reason}."
        ),
    };

    // Whatever overwrote the client's session was executed in between.
    let gap_indexes =
        first.filter(|_| restored.is_none()).map_or(0..0, |(first, _)| first + 1..repeated_at);
    let others = gap_indexes.filter_map(|index| replay.entry(index)).filter(|entry| entry.op != op);
    let suspect = others
        .max_by_key(|entry| (entry.op.client_id == op.client_id, !entry.call.is_get()))
        .map(|entry| {
            let client = if entry.op.client_id == op.client_id {
                "the same client"
            } else {
                "another client"
            };
            (entry.at, format!("in between: `{}` from {client}", format_call(&entry.call)))
        });

    Failure::new(message, expected)
        .shown_by_all(first.map(|(_, at)| (at, format!("{op} is first executed"))))
        .shown_by_all(suspect)
        .shown_by(write.at, format!("{op} {note}"))
}

impl Executions {
    fn judge_execution(&mut self, cx: &Context, execution: &Execution<'_>, tally: &mut Tally) {
        let progress = self.servers.get_mut(execution.server);
        let last_executed = std::mem::replace(&mut progress.last_executed, execution.index);
        let failure = check_apply_order(
            cx,
            progress,
            execution.server,
            (execution.index, execution.operation),
        );

        self.has_service = true;
        let index = execution.index;
        if failure.is_none() && self.replay.entry(index).is_none() {
            // A service executes its entries in order, so nothing lies between two consecutive
            // executions. Before its first execution, only the commits can show that nothing is
            // missing.
            let can_skip_gap = last_executed > 0 || cx.has_scripted_server();
            let is_known = self.replay.catch_up_to(cx, index.saturating_sub(1))
                || (can_skip_gap && self.replay.catch_up_to(cx, last_executed));
            if !is_known || self.replay.upto() >= index {
                return tally.unknown(|| {
                    format!("the trace does not show what was executed before entry {index}")
                });
            }

            self.replay.replay_entry(
                index,
                execution.operation,
                execution.op,
                execution.call,
                execution.outcome.is_ok(),
                execution.at,
            );
        }

        let entry = self.replay.entry(index);
        let failure = failure.or_else(|| execution.check_same_operation(entry?));
        let entry = entry.filter(|_| !cx.clients.is_opaque(execution.call.key()));
        let failure = failure.or_else(|| execution.check_result(entry?, &self.replay));
        let is_repeat = entry.is_some_and(|entry| entry.op == execution.op && entry.first != index)
            && !execution.call.is_get();
        let note = if is_repeat { "the repeat" } else { "executed" };
        report(
            cx,
            execution.server,
            failure.map(|failure| failure.shown_by(execution.at, note)),
            tally,
        );
    }

    /// Judges a get that a server served from its local state. The trace does not show which state
    /// that was, but it must be a state produced by the log.
    fn judge_read(
        &mut self,
        cx: &Context,
        server: Server,
        op: Op,
        value: &str,
        at: Stamp,
        tally: &mut Tally,
    ) {
        let &mut Progress { inc, last_executed, restored, .. } = self.servers.get_mut(server);
        let Some(invoked) = cx.clients.invocation(op) else { return };
        let call = &invoked.call;

        // Without execution records, there is nothing to compare against.
        if !self.has_service
            || cx.clients.is_opaque(call.key())
            || self.replay.ever_had_value(call.key(), value)
            || !self.replay.catch_up_to(cx, last_executed)
        {
            return;
        }

        let outcome = KvOutcome::Value { value: value.to_owned() };
        let expected = KvOutcome::Value { value: self.replay.value(call.key()).to_owned() };
        let (actual, expected) = contrast(&outcome, &expected);
        let call_text = format_call(call);
        let restored = restored.map(|index| (index, inc));

        let failure = match self.replay.find_reexecuted_write(self.replay.upto(), call, &outcome) {
            Some(repeat) => {
                let consequence =
                    format!("{op} (`{call_text}`) then returned {actual} instead of {expected}");
                repeated_write_failure(server, restored, repeat, &self.replay, &consequence)
            }
            None => Failure::new(
                format!(
                    "{server} responded to {op} (`{call_text}`) with {actual}, a value that {} has \
                     never had.",
                    call.key()
                ),
                format!(
                    "{server} should have returned the value produced by the operations in the \
                     log: {expected}."
                ),
            ),
        };
        report(cx, server, Some(failure.shown_by(at, "the response")), tally);
    }

    /// Judges a snapshot that a service created. Its data must match the state after the entry at
    /// the snapshot's index.
    fn judge_snapshot(
        &mut self,
        cx: &Context,
        server: Server,
        index: Index,
        digest: u64,
        at: Stamp,
        tally: &mut Tally,
    ) {
        let last_executed = self.servers.get_mut(server).last_executed;
        if !self.replay.catch_up_to(cx, index.max(last_executed)) {
            return report_unknown_history(index, tally);
        }

        let failure = (self.replay.digest(index) != digest).then(|| {
            let candidates = [last_executed, index + 1, index.saturating_sub(1)];
            let actual_index = candidates
                .into_iter()
                .find(|other| *other <= last_executed && self.replay.digest(*other) == digest);
            let contents_text = match actual_index {
                Some(other) => format!("but it contains the state after entry {other}"),
                None if digest == state_digest(&BTreeMap::new()) => {
                    "but restoring it yields no keys".to_owned()
                }
                None => format!("but its data is not the state after entry {index}"),
            };

            let expected = match actual_index {
                Some(other) => {
                    format!(
                        "{server} should have used index {other}, the index of the last entry that \
                         the snapshot includes."
                    )
                }
                None => {
                    format!("Restoring the snapshot should yield the state after entry {index}.")
                }
            };

            Failure::new(
                format!("{server} created a snapshot with index {index}, {contents_text}."),
                expected,
            )
            .shown_by(at, format!("a snapshot with index {index}"))
        });

        report(cx, server, failure, tally);
    }

    fn judge_restore(
        &mut self,
        cx: &Context,
        server: Server,
        index: Index,
        digest: u64,
        at: Stamp,
        tally: &mut Tally,
    ) {
        let progress = self.servers.get_mut(server);
        progress.last_executed = index;
        progress.restored = Some(index);
        while progress.pending.front().is_some_and(|(applied, _, _)| *applied <= index) {
            progress.pending.pop_front();
        }

        if !self.replay.catch_up_to(cx, index) {
            return report_unknown_history(index, tally);
        }

        let failure = (self.replay.digest(index) != digest).then(|| {
            let failure = Failure::new(
                format!(
                    "{server} restored a snapshot with index {index}, but the restored data is not \
                     the state after entry {index}."
                ),
                format!("The snapshot should contain exactly the state after entry {index}."),
            );
            failure.shown_by(at, "restored")
        });

        report(cx, server, failure, tally);
    }
}

fn report_unknown_history(index: Index, tally: &mut Tally) {
    tally.unknown(|| format!("the trace does not show what was executed up to entry {index}"));
}

fn report(cx: &Context, server: Server, failure: Option<Failure>, tally: &mut Tally) {
    match failure {
        None => tally.met(),
        Some(failure) => {
            let claim = format!("an operation that {server} executed");
            tally.fail_unless_missing(cx.missing(), claim, failure);
        }
    }
}

impl Rule for Executions {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(server) = cx.judged(record) else { return };
        let at = record.at;

        let progress = self.servers.get_mut(server);
        if progress.inc != at.inc {
            *progress = Progress { inc: at.inc, ..Progress::default() };
        }

        match &record.event {
            Event::Apply { index, operation } => {
                progress.pending.push_back((*index, *operation, at));
                if !self.has_service && progress.pending.len() > MAX_UNEXECUTED {
                    progress.pending.pop_front();
                    progress.overflowed = true;
                }
            }
            &Event::Executed { index, operation, op, ref call, ref outcome } => {
                let restored = progress.restored.map(|index| (index, at.inc));
                let execution =
                    Execution { server, at, index, operation, op, call, outcome, restored };
                self.judge_execution(cx, &execution, tally);
            }
            Event::StoreExecuted { index, operation } => {
                progress.last_executed = *index;
                let failure = check_apply_order(cx, progress, server, (*index, *operation));
                self.replay.skip(cx, *index);
                report(cx, server, failure.map(|failure| failure.shown_by(at, "executed")), tally);
            }
            Event::GetResult { op, outcome: KvOutcome::Value { value } } => {
                self.judge_read(cx, server, *op, value, at, tally);
            }
            Event::StateSaved { index, digest } => {
                self.judge_snapshot(cx, server, *index, *digest, at, tally)
            }
            Event::StateRestored { index, digest } => {
                self.judge_restore(cx, server, *index, *digest, at, tally)
            }
            _ => {}
        }
    }
}
