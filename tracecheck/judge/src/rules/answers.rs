//! When a server may respond to a client, or confirm a read (K4).
//!
//! A successful response to a write needs a commit of its operation that *happened before* the
//! response, so that the server could have known about it. A get may instead be justified by a
//! confirmation of leadership, which `Reads` checks, or by relaying another server's response.
//! *Coordinator* is the service's word for Raft's leader.

use super::reads::{Reads, Unmet, UnsafeRead};
use crate::context::{Context, ExecutedEntry, NO_OP, RecordedResponse, restores_older_log};
use crate::needs::Need::{All, Events, If, InPart, Shows};
use crate::needs::{Detail, INSTALLS, Need, Occasion, REQUESTS, STATES, VOTERS};
use crate::rule::{End, Failure, Rule, RuleInfo, Tally, Wants};
use rustc_hash::FxHashMap;
use tracecheck_schema::{Action, Event, KvOutcome, Node, Op, Record, Server, Stamp};

/// What shows whether a get that is not in the log was safe.
const READS: Need = All(&[
    Events(&[Action::Invoke, Action::ReadPoint]),
    Shows(Detail::RequestCauses),
    If(Occasion::Operation, &[Events(&[Action::Apply, Action::Executed])]),
    INSTALLS,
    If(Occasion::Snapshot, &[If(Occasion::Restart, &[Events(&[Action::SnapshotInstalled])])]),
]);

pub(crate) const K4: RuleInfo = RuleInfo {
    id: "K4",
    lab: "3A",
    sentence: "A server responds to a write only when it knows that the write is committed. The \
               same holds for a get, unless a quorum confirmed the coordinator's leadership after \
               the get was invoked and the response reflects everything committed by then. \
               Raft confirms each read under the same conditions.",
    source: "Raft §8; thesis §6.4 (ReadIndex); a common mistake is to serve a get directly from \
             the coordinator's map",
    explanation: "\
\"ok\" is a promise that cannot be withdrawn, so the operation must be committed first. If the coordinator is
deposed while it waits, it does not know the outcome and must say so.
A get that bypasses the log needs the same care, because the server may have been deposed long ago without
knowing it. So after the get was invoked, a quorum must confirm that it still follows this coordinator
(ReadPoint); the coordinator must have committed an entry of its own term; and the map must include everything
that was committed by then.
Common bugs: answering a get from the local map; using a confirmation that is older than the get; reporting an
error as success.",
    example: include_str!("examples/K4.jsonl"),
    wants: Wants::Only(&[
        Action::Restored,
        Action::Recv,
        Action::CoordCommit,
        Action::ReadPoint,
        Action::GetRecvd,
        Action::GetFwdRecvd,
        Action::PutResult,
        Action::GetResult,
    ]),
    needs: &[
        Events(&[Action::CoordCommit]),
        REQUESTS,
        STATES,
        VOTERS,
        Shows(Detail::ForwardCauses),
        If(Occasion::Any(&[Action::PutResult]), &[Events(&[Action::Executed])]),
        InPart(&[
            If(Occasion::Any(&[Action::GetResult]), &[READS]),
            Events(&[Action::ReadPoint]),
            Shows(Detail::ReadCauses),
        ]),
    ],
    make: || Box::new(SafeResponses::default()),
};

#[derive(Default)]
struct SafeResponses {
    reads: Reads,
    /// The responses to gets. This map is never iterated.
    get_responses: FxHashMap<Op, Vec<RecordedResponse>>,
    /// The first arrival at each server of each get whose client writes no trace. It takes the
    /// place of the Invoke. This map is never iterated.
    arrivals: FxHashMap<(Server, Op), Stamp>,
    /// Whether any disk already held a log when this trace started. The trace does not show which
    /// of its entries were committed.
    has_preexisting_logs: bool,
    /// The responses to writes that may be in an entry which no server had executed yet.
    early_responses: Vec<(Server, Op, RecordedResponse)>,
}

/// A response to a put or a get.
struct Response<'a> {
    server: Server,
    at: Stamp,
    op: Op,
    outcome: &'a KvOutcome,
}

/// Returns a clause that explains why no commit justifies the response, along with any commit that
/// the server could not have known about.
fn explain_uncommitted(cx: &Context, entries: &[ExecutedEntry]) -> (String, Option<Stamp>) {
    let commit = entries.iter().find_map(|entry| {
        cx.commits.at(entry.index).find(|commit| commit.operation == entry.operation)
    });

    let reason = match (commit, entries.first()) {
        (Some(commit), _) => {
            format!(
                "before it could know that {} had committed it as entry {}",
                commit.server, commit.index
            )
        }
        (None, Some(ExecutedEntry { index, .. })) => {
            format!("but no coordinator had committed the operation at index {index}")
        }
        (None, None) => {
            "but no coordinator had committed an entry containing this operation".to_owned()
        }
    };
    (reason, commit.map(|commit| commit.at))
}

impl Response<'_> {
    /// Whether an entry with the operation was committed and the server could have known about the
    /// commit.
    fn is_committed(&self, cx: &Context) -> bool {
        cx.clients.entries(self.op).iter().any(|entry| {
            cx.commits.at(entry.index).any(|commit| {
                commit.operation == entry.operation && cx.order.happens_before(commit.at, self.at)
            })
        })
    }

    /// Whether the server knew of a committed entry whose operation no execution has revealed.
    fn may_be_committed(&self, cx: &Context) -> bool {
        let unexecuted = cx.clients.last_executed.saturating_add(1)..u64::MAX;
        let mut commits = unexecuted.map_while(|index| cx.commits.at(index).next());
        commits.any(|commit| {
            commit.operation != NO_OP
                && cx.commits.committed_before(commit.index, self.at, &cx.order)
        })
    }

    /// Whether only a later execution can show if the write was committed. The labs' services
    /// always execute a write before they respond.
    fn is_undecided(&self, cx: &Context) -> bool {
        !cx.properties().records_service
            && cx.clients.entries(self.op).is_empty()
            && self.may_be_committed(cx)
    }

    /// Builds the failure. `reason` completes the sentence, and `witness` is an earlier witness.
    fn failure(
        &self,
        cx: &Context,
        reason: &str,
        witness: Option<(Stamp, &str)>,
        expected: String,
    ) -> Failure {
        let Response { server, at, op, outcome } = self;
        let call = cx
            .clients
            .invocation(*op)
            .map_or(String::new(), |invoked| format!(" (`{}`)", invoked.call));
        let message = format!("{server} responded to {op}{call} with {outcome}, {reason}.");
        Failure::new(message, expected).shown_by_all(witness).shown_by(*at, "the response")
    }
}

impl SafeResponses {
    /// Whether another server gave the same response earlier in causal order, in which case this
    /// server is only relaying it.
    fn is_relayed(&self, cx: &Context, response: &Response<'_>) -> bool {
        let responses = self.get_responses.get(&response.op).map_or(&[][..], Vec::as_slice);
        responses.iter().any(|earlier| {
            earlier.outcome == *response.outcome && cx.order.happens_before(earlier.at, response.at)
        })
    }

    /// Remembers a response that another server may go on to relay.
    fn allow_relaying(&mut self, response: &Response<'_>) {
        let recorded = RecordedResponse { at: response.at, outcome: response.outcome.clone() };
        self.get_responses.entry(response.op).or_default().push(recorded);
    }

    fn judge_put(&self, cx: &Context, response: &Response<'_>, tally: &mut Tally) {
        if response.is_committed(cx) {
            return tally.met();
        }
        let (reason, commit) = explain_uncommitted(cx, cx.clients.entries(response.op));
        let witness = commit.map(|at| (at, "a commit that it could not have known about"));
        let expected = format!(
            "{} should have waited for the commit, or reported that the outcome is unknown.",
            response.server
        );
        self.fail(cx, response.failure(cx, &reason, witness, expected), tally);
    }

    fn judge_get(
        &mut self,
        cx: &Context,
        response: &Response<'_>,
        invoked_at: Stamp,
        tally: &mut Tally,
    ) {
        let is_safe = self.is_relayed(cx, response) || response.is_committed(cx);
        let failure = if is_safe {
            None
        } else {
            self.reads.check_get(cx, response.server, invoked_at, response.at)
        };

        match failure {
            None => {
                self.allow_relaying(response);
                tally.met();
            }
            Some(UnsafeRead::Undecided(reason)) => tally.unknown(|| reason),
            Some(UnsafeRead::Violation(Unmet { reason, witness, expected })) => {
                self.fail(cx, response.failure(cx, &reason, witness, expected), tally);
            }
        }
    }

    /// Reports the violation, unless the commit or confirmation may simply be missing from the
    /// trace.
    fn fail(&self, cx: &Context, failure: Failure, tally: &mut Tally) {
        let is_complete = cx.missing().is_none();
        if is_complete && self.has_preexisting_logs {
            return tally.unknown(|| {
                "the servers' logs predate this trace, so it does not show what was committed"
                    .to_owned()
            });
        }

        // A scripted coordinator records nothing.
        if is_complete && cx.has_scripted_server() {
            return;
        }

        tally.fail_unless_missing(
            cx.missing(),
            "the commit or leadership confirmation that justifies a response",
            failure,
        );
    }
}

impl Rule for SafeResponses {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(server) = record.server() else { return };
        let at = record.at;
        let (op, outcome) = match &record.event {
            Event::PutResult { op, outcome } | Event::GetResult { op, outcome } => (*op, outcome),
            Event::GetRecvd { op } | Event::GetFwdRecvd { op, .. } => {
                if cx.is_untraced_client(Node::Client(op.client_id)) {
                    self.arrivals.entry((server, *op)).or_insert(at);
                }
                return;
            }
            Event::Restored { .. } => {
                self.has_preexisting_logs |= restores_older_log(record, &cx.order);
                return;
            }
            _ => return self.reads.observe(cx, server, record, tally),
        };

        // Without Raft there are no commits. K5 judges what an unreplicated service executes.
        let runs_raft = cx.state(server).is_some();
        if !outcome.is_ok() || !runs_raft {
            return;
        }

        let response = Response { server, at, op, outcome };
        if !cx.is_judged(server) {
            // Trust a scripted server's response.
            self.allow_relaying(&response);
        } else if let Event::PutResult { .. } = record.event {
            if response.is_undecided(cx) {
                let recorded = RecordedResponse { at, outcome: outcome.clone() };
                self.early_responses.push((server, op, recorded));
            } else {
                self.judge_put(cx, &response, tally);
            }
        } else if !cx.coverage.meets(READS) {
            if response.is_committed(cx) {
                tally.met();
            }
        } else if let Some(invocation) = cx.clients.invocation(op) {
            self.judge_get(cx, &response, invocation.at, tally);
        } else if let Some(&arrival) = self.arrivals.get(&(server, op)) {
            self.judge_get(cx, &response, arrival, tally);
        } else {
            tally.unknown(|| format!("the trace does not show when {op} was invoked"));
        }
    }

    fn finish(&mut self, cx: &Context, _: End, tally: &mut Tally) {
        for &(server, op, RecordedResponse { at, ref outcome }) in &self.early_responses {
            let response = Response { server, at, op, outcome };
            if response.is_undecided(cx) {
                tally.unknown(|| format!("no Executed shows whether {op} is in a committed entry"));
            } else {
                self.judge_put(cx, &response, tally);
            }
        }
    }
}
