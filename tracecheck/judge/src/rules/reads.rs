//! Confirmed reads: when a get may be served without being written to the log (for K4).
//!
//! A coordinator's ReadPoint record is valid for a request if all of these conditions hold:
//! - After the request was made, a quorum of voters was still in the coordinator's term, so no
//!   other server can have been elected and committed anything before it. The evidence is an
//!   AppendReply in that term that was sent after the request.
//! - The coordinator had committed an entry from its own term, so it knows what its predecessors
//!   committed.
//! - The ReadPoint's index is at least the commit index that the coordinator had when it could
//!   first have known about the request.
//!
//! Each ReadPoint must be valid for the read that Raft was given. A response to a get needs one
//! that is valid for the get's Invoke, and the server must have applied the log up to its index.

use crate::context::{Context, NO_OP, PerServer};
use crate::quorum::ServerSet;
use crate::rule::{Failure, Tally};
use crate::wording::in_parentheses;
use tracecheck_schema::{Event, Index, Kind, Record, Server, Stamp, Term};

/// A position in a node's sequence of records.
type Position = u64;

/// A ReadPoint record.
struct ReadPoint {
    at: Stamp,
    position: Position,
    term: Term,
    index: Index,
    /// The Send of each server's last reply in this term.
    replies: Box<[Stamp]>,
}

/// What one server did as coordinator.
#[derive(Default)]
struct Coordinator {
    points: Vec<ReadPoint>,
    /// The incarnation and the term that `replies` belong to.
    reply_inc: u32,
    reply_term: Term,
    /// The Send of each server's last reply.
    replies: Vec<Stamp>,
    /// For each term that it led, the first commit of an entry from that term.
    first_own_commits: Vec<Commit>,
    commits: Vec<Commit>,
}

/// A CoordCommit record.
#[derive(Clone, Copy)]
struct Commit {
    position: Position,
    term: Term,
    index: Index,
}

/// How close a ReadPoint came to justifying a read. The conditions are checked in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    NoQuorum,
    NoOwnCommit,
    OldIndex,
    NotApplied,
    /// The trace does not show whether the server had applied enough.
    AppliedUnknown,
}

/// The request that a ReadPoint is judged for.
struct Request {
    /// What happened at `at`, as a clause.
    event: &'static str,
    /// Only replies that were sent after this record count.
    at: Stamp,
    /// The coordinator's first record that did not precede the request.
    first_position: Position,
    /// The coordinator's last record that precedes the answer.
    last_position: Position,
}

/// A condition that does not hold.
pub(super) struct Unmet {
    /// Completes the sentence.
    pub(super) reason: String,
    pub(super) witness: Option<(Stamp, &'static str)>,
    pub(super) expected: String,
}

/// Why a get is not safe.
pub(super) enum UnsafeRead {
    Violation(Unmet),
    /// The trace does not contain enough information.
    Undecided(String),
}

/// A ReadPoint that does not justify a get.
struct FailedAttempt {
    stage: Stage,
    problem: UnsafeRead,
}

impl FailedAttempt {
    fn violation(stage: Stage, unmet: Unmet) -> FailedAttempt {
        FailedAttempt { stage, problem: UnsafeRead::Violation(unmet) }
    }
}

/// The ReadPoints of all coordinators.
#[derive(Default)]
pub(super) struct Reads {
    servers: PerServer<Coordinator>,
}

impl Reads {
    /// Processes a coordinator's replies and commits, and judges its ReadPoints.
    pub(super) fn observe(
        &mut self,
        cx: &Context,
        server: Server,
        record: &Record,
        tally: &mut Tally,
    ) {
        let position = cx.now.position;
        match record.event {
            Event::CoordCommit { term, index, entry_term, .. } => {
                let coordinator = self.servers.get_mut(server);
                let commit = Commit { position, term, index };
                coordinator.commits.push(commit);
                if entry_term == term
                    && coordinator.first_own_commits.last().is_none_or(|last| last.term != term)
                {
                    coordinator.first_own_commits.push(commit);
                }
            }
            // Any reply in the coordinator's own term confirms its leadership.
            Event::Recv { kind: Kind::AppendReply | Kind::InstallReply, term, .. } => {
                if let Some(sent) = record.cause
                    && record.state.is_some_and(|state| state.term == term)
                {
                    self.servers.get_mut(server).note_reply(record.at.inc, term, sent);
                }
            }
            Event::ReadPoint { index, .. } => {
                let Some(state) = cx.state(server) else { return };

                let coordinator = self.servers.get_mut(server);
                let replies = coordinator.replies_in(record.at.inc, state.term).into();
                let point = ReadPoint { at: record.at, position, term: state.term, index, replies };
                // Judge it if its cause shows when the read arrived. Earlier kits recorded none.
                if let Some(cause) = record.cause
                    && cx.is_judged(server)
                {
                    coordinator.judge_point(cx, server, &point, cause, tally);
                }
                coordinator.points.push(point);
            }
            _ => {}
        }
    }

    /// Explains why the get invoked at `invoked_at` and answered by `server` at `at` is not safe;
    /// returns `None` if it is safe. If there are several ReadPoints, the explanation describes the
    /// one that meets the most conditions.
    pub(super) fn check_get(
        &self,
        cx: &Context,
        server: Server,
        invoked_at: Stamp,
        at: Stamp,
    ) -> Option<UnsafeRead> {
        let mut closest_attempt: Option<FailedAttempt> = None;
        for coordinator in cx.servers_seen() {
            let Some(history) = self.servers.get(coordinator) else { continue };
            let Some(first_position) = cx.order.first_after(invoked_at, coordinator.into()) else {
                continue;
            };
            let last_position = cx.order.seen(at, coordinator.into());
            let request = Request {
                event: "the get was invoked",
                at: invoked_at,
                first_position,
                last_position,
            };

            // Try the ReadPoints that precede the answer, latest first. Stop at those from before
            // the coordinator could have known about the get, which belong to other gets.
            let count = history.points.partition_point(|point| point.position <= last_position);
            let points = history.points[..count].iter().rev();
            for point in points.take_while(|point| point.position >= first_position) {
                let attempt = match history.check(cx, coordinator, point, &request) {
                    Some((stage, unmet)) => FailedAttempt::violation(stage, unmet),
                    // One ReadPoint that meets every condition makes the get safe: return `None`.
                    None => check_applied(cx, server, point)?,
                };
                if closest_attempt.as_ref().is_none_or(|closest| closest.stage < attempt.stage) {
                    closest_attempt = Some(attempt);
                }
            }
        }

        if let Some(attempt) = closest_attempt {
            return Some(attempt.problem);
        }
        Some(UnsafeRead::Violation(Unmet {
            reason: "but no entry containing this operation was committed, and no quorum had \
                     confirmed the coordinator's leadership since the get was invoked"
                .to_owned(),
            witness: None,
            expected: format!(
                "{server} should have responded only after a quorum had confirmed the \
                 coordinator's leadership, or after the get was committed as a log entry."
            ),
        }))
    }
}

impl Coordinator {
    /// Returns the last replies that the coordinator has received in this incarnation and term.
    fn replies_in(&self, inc: u32, term: Term) -> &[Stamp] {
        if self.reply_inc == inc && self.reply_term == term { &self.replies } else { &[] }
    }

    fn note_reply(&mut self, inc: u32, term: Term, sent: Stamp) {
        if self.reply_inc != inc || self.reply_term != term {
            self.reply_inc = inc;
            self.reply_term = term;
            self.replies.clear();
        }
        match self.replies.iter_mut().find(|last| last.node == sent.node) {
            // Replies can be reordered, so keep the one that was sent last.
            Some(last) => *last = sent.max(*last),
            None => self.replies.push(sent),
        }
    }

    /// Judges a ReadPoint of this coordinator for a read that arrived after the record `cause`.
    fn judge_point(
        &self,
        cx: &Context,
        server: Server,
        point: &ReadPoint,
        cause: Stamp,
        tally: &mut Tally,
    ) {
        let at = Stamp { seq: cause.seq.saturating_add(1), ..cause };
        let Some(first_position) = cx.order.position(at) else {
            return tally.unknown(|| format!("the read that {} answers is missing", point.at));
        };
        let request = Request {
            event: "the read arrived",
            at,
            first_position,
            last_position: point.position,
        };
        let Some((_, Unmet { reason, witness, expected })) =
            self.check(cx, server, point, &request)
        else {
            return tally.met();
        };

        let failure = Failure::new(format!("{server} allowed a read, {reason}."), expected)
            .shown_by(cause, "the read arrives after this event")
            .shown_by_all(witness);
        tally.fail_unless_missing(cx.missing(), "a reply or a commit", failure);
    }

    /// Checks whether a ReadPoint of this coordinator is valid for a request. Returns the first
    /// condition that fails.
    fn check(
        &self,
        cx: &Context,
        server: Server,
        point: &ReadPoint,
        request: &Request,
    ) -> Option<(Stage, Unmet)> {
        if let Some(unmet) = check_quorum(cx, server, point, request) {
            return Some((Stage::NoQuorum, unmet));
        }

        // The ReadPoint must include a committed entry of the coordinator's own term.
        let own_commit = self
            .first_own_commits
            .iter()
            .rfind(|commit| commit.term == point.term && commit.position <= request.last_position);
        let Some(own_commit) = own_commit.filter(|commit| commit.index <= point.index) else {
            let reason = format!(
                "but {server} had not yet committed an entry from its current term {}",
                point.term
            );
            let expected = format!(
                "{server} should have committed an entry from term {} first, because only then \
                 does it know what is committed.",
                point.term
            );
            let witness = Some((point.at, "confirms the read too early"));
            return Some((Stage::NoOwnCommit, Unmet { reason, witness, expected }));
        };

        // It must also include everything that was committed before the request.
        let before =
            self.commits.partition_point(|commit| commit.position < request.first_position);
        let committed = match self.commits[..before].last() {
            Some(commit) => commit.index.max(own_commit.index),
            None => own_commit.index,
        };
        if point.index >= committed {
            return None;
        }

        let reason = format!(
            "but {server} confirmed the read only up to entry {}, even though it had committed \
             entries up to {committed} when {}",
            point.index, request.event
        );
        let expected = format!("{server} should have confirmed the read up to entry {committed}.");
        let witness = Some((point.at, "confirms the read for an older index"));
        Some((Stage::OldIndex, Unmet { reason, witness, expected }))
    }
}

/// Checks that a quorum confirmed the leadership of `server` after the request.
fn check_quorum(
    cx: &Context,
    server: Server,
    point: &ReadPoint,
    request: &Request,
) -> Option<Unmet> {
    let replies = point.replies.iter().filter(|sent| cx.order.happens_before(request.at, **sent));
    let confirming = std::iter::once(server).chain(replies.filter_map(|sent| sent.node.server()));
    let confirmed: ServerSet = confirming.clone().collect();

    // A quorum of any configuration between the request and the answer is enough, because a
    // confirmation stays valid if the members change.
    let periods = cx.members.used_between(server, request.first_position, request.last_position);
    let (latest, earlier) = periods.split_last()?;
    if earlier.iter().any(|period| period.configuration.shortfall(&confirmed).is_none()) {
        return None;
    }
    let shortfall = latest.configuration.shortfall(&confirmed)?;

    let names: Vec<String> =
        confirming.filter(|from| shortfall.counts(*from)).map(|from| from.to_string()).collect();
    let names = in_parentheses(&names);
    let reason = format!(
        "but since {}, only {}{names} had confirmed that {server} is the coordinator of term {}; \
         a quorum is {}",
        request.event,
        shortfall.format_count("server", "servers"),
        point.term,
        shortfall.required
    );
    let expected = format!(
        "{server} should have waited until a quorum had replied to messages that it sent after \
         the request arrived."
    );
    Some(Unmet {
        reason,
        witness: Some((point.at, "treats its leadership as confirmed")),
        expected,
    })
}

/// Checks that a server has applied the log up to a ReadPoint. Leaders' no-ops count as applied,
/// because they are never passed to a service.
fn check_applied(cx: &Context, server: Server, point: &ReadPoint) -> Option<FailedAttempt> {
    let ReadPoint { at, index, .. } = *point;
    let mut applied = cx.server(server).map_or(0, |view| view.applied);
    while applied < index {
        let Some(commit) = cx.commits.at(applied + 1).next() else {
            let reason =
                format!("the trace does not show what {server} had applied up to entry {index}");
            let problem = UnsafeRead::Undecided(reason);
            return Some(FailedAttempt { stage: Stage::AppliedUnknown, problem });
        };
        if commit.operation != NO_OP {
            let reason = format!(
                "but it had applied entries only up to {applied}, even though entries up to \
                 {index} were committed"
            );
            let expected =
                format!("{server} should have waited until it had applied entry {index}.");
            let witness = Some((at, "confirms the read up to this index"));
            let unmet = Unmet { reason, witness, expected };
            return Some(FailedAttempt::violation(Stage::NotApplied, unmet));
        }
        applied += 1;
    }
    None
}
