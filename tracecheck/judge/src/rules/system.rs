//! The system as a whole: when clients may start (C1), and which server may report failures (C2).

use crate::context::{Context, PerServer};
use crate::needs::Need::{Events, If, InPart, Shows};
use crate::needs::{CAUSES, Detail, Occasion, STATES, VOTERS};
use crate::rule::{End, Failure, Rule, RuleInfo, Tally, Wants, stateless};
use crate::wording::role_name;
use raftlab_types::sorted::SortedMap;
use tracecheck_schema::{Action, Event, Node, Record, Role, Server, Stamp, Term};

pub(crate) const C1: RuleInfo = RuleInfo {
    id: "C1",
    lab: "3A",
    sentence: "The run's controller records SystemReady once, after every server has reported that \
               it has joined and one has reported a coordinator. No client operation is invoked \
               before that.",
    source: r#"Event reference, "ctrace""#,
    explanation: "\
Clients start when every server has joined and there is a coordinator. The controller knows this because the
servers reported it, so every ServerJoined, and a CoordElected, happened before SystemReady. This order follows
from messages, not from a clock.
Whether clients find a working system is then not a matter of timing, and everything after this point tests the
service.
Common bugs: recording SystemReady after a fixed time; counting servers that have started instead of servers
that have joined; reporting that a server has joined before it has.
SystemReady may be missing, unless the header lists it among its events.",
    example: include_str!("examples/C1.jsonl"),
    wants: Wants::Only(&[
        Action::ServerStart,
        Action::ServerJoined,
        Action::CoordElected,
        Action::Told,
        Action::SystemReady,
        Action::Invoke,
        Action::PutRecvd,
        Action::GetRecvd,
    ]),
    needs: &[
        Events(&[Action::SystemReady, Action::ServerJoined, Action::CoordElected]),
        VOTERS,
        CAUSES,
        If(Occasion::Unordered, &[Shows(Detail::ReportCauses)]),
        InPart(&[
            Shows(Detail::ReportCauses),
            If(Occasion::Any(&[Action::SystemReady]), &[Events(&[Action::Invoke])]),
        ]),
    ],
    make: || Box::new(Readiness::default()),
};

#[derive(Default)]
struct Readiness {
    started: PerServer<bool>,
    joined: PerServer<Option<Stamp>>,
    /// The first CoordElected of each server.
    elected: SortedMap<Server, Stamp>,
    /// The record in which each server first reported to the controller that it had joined.
    join_reports: PerServer<Option<Stamp>>,
    ready: Option<Stamp>,
    /// Each node's first client operation before SystemReady, in the order of the trace.
    early_operations: Vec<Stamp>,
}

/// Whether the controller could have known of an earlier line of the trace at its record `at`. If
/// its records name no causes, it could have known of any.
fn is_known_at(cx: &Context, earlier: Stamp, at: Stamp) -> bool {
    !cx.coverage.shows(Detail::ReportCauses) || cx.order.happens_before(earlier, at)
}

impl Readiness {
    /// Remembers a client operation if it is its node's first one and precedes SystemReady.
    fn note_operation(&mut self, at: Stamp) {
        if self.ready.is_none() && self.early_operations.iter().all(|other| other.node != at.node) {
            self.early_operations.push(at);
        }
    }

    /// Reports a server if the controller could not have known that it had joined.
    fn check_all_joined(&self, cx: &Context, ready: Stamp) -> Option<Failure> {
        let expected =
            "The controller should have waited until every server had reported that it had joined.";
        let is_required = |server: &Server| {
            let started = self.started.get(*server).is_some_and(|started| *started);
            cx.is_judged(*server) && (started || cx.members.is_voter(*server, *server))
        };

        for server in cx.all_servers.iter().copied().filter(is_required) {
            // Find the server's report. If the trace records none, it only matters that the server
            // joined before SystemReady.
            let joined = self.joined.get(server).copied().flatten();
            let report = if cx.coverage.has(Action::Told) {
                self.join_reports.get(server).copied().flatten()
            } else if joined.is_some_and(|joined| is_known_at(cx, joined, ready)) {
                Some(ready)
            } else {
                None
            };
            let Some(report) = report else {
                let message = format!(
                    "The controller recorded SystemReady, but {server} had not reported that it \
                     had joined."
                );
                let failure = Failure::new(message, expected);
                return Some(
                    failure.shown_by_all(joined.map(|at| (at, "not reported to the controller"))),
                );
            };

            if joined.is_none_or(|joined| !is_known_at(cx, joined, report)) {
                let message = format!(
                    "The controller recorded SystemReady, but {server} had reported joining before \
                     it actually joined."
                );
                return Some(Failure::new(message, expected).shown_by(report, "the report"));
            }
        }

        None
    }

    /// Checks the SystemReady record at `at`.
    fn check_ready(&self, cx: &Context, at: Stamp) -> Option<Failure> {
        if at.node != Node::Run && cx.coverage.has(Action::Told) {
            let message = format!("{} recorded SystemReady.", at.node);
            return Some(Failure::new(
                message,
                "Only the run's controller should record SystemReady.",
            ));
        }

        if let Some(first) = self.ready {
            let expected = "The controller should have recorded it only once.";
            return Some(
                Failure::new("The controller recorded SystemReady twice.", expected)
                    .shown_by(first, "first"),
            );
        }

        // No operation may come first. The order of the lines decides that, unless several
        // processes wrote the trace: their records are ordered only by messages.
        let follows_lines = cx.coverage.is_ordered() && !cx.lost_tails;
        let mut operations = self.early_operations.iter().copied();
        if let Some(early_invoke) =
            operations.find(|operation| follows_lines || cx.order.happens_before(*operation, at))
        {
            let message =
                format!("An operation was invoked on {} before SystemReady.", early_invoke.node);
            let expected = "No operation should be invoked before SystemReady.";
            return Some(
                Failure::new(message, expected).shown_by(early_invoke, "the operation is invoked"),
            );
        }

        self.check_all_joined(cx, at).or_else(|| self.check_coordinator(cx, at))
    }

    /// Checks that the controller could have known of a coordinator at `at`. A scripted one need
    /// not record its election.
    fn check_coordinator(&self, cx: &Context, at: Stamp) -> Option<Failure> {
        if cx.has_scripted_server()
            || self.elected.values().any(|elected| is_known_at(cx, *elected, at))
        {
            return None;
        }

        let first = self.elected.values().next().copied();
        let message = match first {
            None => "The controller recorded SystemReady, but no coordinator had been elected.",
            Some(_) => {
                "The controller recorded SystemReady before it could know that a coordinator had \
                 been elected."
            }
        };
        let expected = "The controller should have waited until a server reported a coordinator.";
        let witness = first.map(|at| (at, "elected, but not reported to the controller"));
        Some(Failure::new(message, expected).shown_by_all(witness))
    }
}

impl Rule for Readiness {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let at = record.at;
        match (&record.event, record.server()) {
            (Event::ServerStart { .. }, Some(server)) => *self.started.get_mut(server) = true,
            (Event::ServerJoined { .. }, Some(server)) => {
                self.joined.get_mut(server).get_or_insert(at);
            }
            (Event::CoordElected { .. }, Some(server)) => {
                self.elected.get_or_insert_with(server, || at);
            }
            (Event::Told { from, joined: true, .. }, _) if at.node == Node::Run => {
                self.join_reports.get_mut(*from).get_or_insert(at);
            }
            (Event::Invoke { .. } | Event::PutRecvd { .. } | Event::GetRecvd { .. }, _) => {
                self.note_operation(at);
            }
            (Event::SystemReady {}, _) => {
                let failure = self.check_ready(cx, at);
                self.ready.get_or_insert(at);
                let Some(failure) = failure else { return tally.met() };
                let failure = failure.shown_by(at, "SystemReady is recorded");
                tally.fail_unless_missing(cx.missing(), "a report to the controller", failure);
            }
            _ => {}
        }
    }

    fn finish(&mut self, cx: &Context, end: End, tally: &mut Tally) {
        if !cx.coverage.promises_readiness || self.ready.is_some() {
            return;
        }
        let (at, note) = match (self.early_operations.first(), cx.run_end) {
            (Some(operation), _) if end != End::Truncated => (*operation, "a client operation"),
            (None, Some(run_end)) if end == End::Complete => (run_end.at, "the run completes"),
            _ => return,
        };

        let failure = Failure::new(
            "The header lists SystemReady, but the run went on without recording it.",
            "SystemReady should have been recorded before the first client operation.",
        );
        let failure = failure.shown_by(at, note);
        tally.fail_unless_missing(cx.missing(), "SystemReady", failure);
    }
}

pub(crate) const C2: RuleInfo = RuleInfo {
    id: "C2",
    lab: "3A",
    sentence: "Only the current coordinator records ServerFail.",
    source: r#"Event reference, "ctrace""#,
    explanation: "\
Only the coordinator decides that a server has failed, because it alone sends messages to all servers and
notices missing replies. A follower hears only from the coordinator.
A client that cannot reach a server records Unavailable, which does not mean that the server has failed.
A common bug is a coordinator that has been deposed but continues to declare servers failed because they no
longer reply to it.",
    example: include_str!("examples/C2.jsonl"),
    wants: Wants::Only(&[Action::ServerFail]),
    needs: &[STATES],
    make: || Box::new(ReportsFailures),
};

struct ReportsFailures;

/// Whether the server led this term until its current step. Outside the labs, a leader may give up
/// on its followers and on its leadership at once.
fn resigns(cx: &Context, server: Server, term: Term) -> bool {
    !cx.properties().follows_handouts && cx.led_before_step(server, term)
}

impl Rule for ReportsFailures {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Event::ServerFail { server_id } = record.event else { return };
        let node = record.at.node;
        let at = record.at;
        if record.server().is_some_and(|server| !cx.is_judged(server)) {
            return;
        }

        let actual = match (record.server(), record.state) {
            (None, _) => "not a server".to_owned(),
            (Some(_), None) => return tally.unknown(|| stateless(record)),
            (Some(_), Some(state)) if state.role == Role::Leader => return tally.met(),
            (Some(server), Some(state)) if resigns(cx, server, state.term) => return tally.met(),
            (Some(_), Some(state)) => format!("a {} in term {}", role_name(state.role), state.term),
        };

        let failure = Failure::new(
            format!("{node} declared that {server_id} had failed, but {node} was {actual}."),
            format!("{node} should have left this decision to the coordinator."),
        );
        tally.fail(failure.shown_by(at, format!("declares that {server_id} has failed")));
    }
}
