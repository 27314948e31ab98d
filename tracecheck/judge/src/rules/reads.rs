//! Confirmed reads: when a get may be served without being written to the log (for K4).
//!
//! A coordinator's ReadPoint record makes a get safe if all of these conditions hold:
//! - After the get was invoked, a quorum of voters was still in the coordinator's term, so no other
//!   server can have been elected and committed anything before the get was invoked. The evidence
//!   is an AppendReply in that term that was sent after the Invoke.
//! - The coordinator had committed an entry from its own term, so it knows what its predecessors
//!   committed.
//! - The ReadPoint's index is at least the commit index that the coordinator had when it could
//!   first have known about the get.
//! - The server that responds has applied the log up to that index.

use crate::context::{Context, PerServer};
use crate::quorum::{Configuration, ServerSet};
use crate::wording::join_and;
use tracecheck_schema::{Event, Index, Kind, Record, Server, Stamp, Term};

/// A position in a node's sequence of records.
type Position = u64;

/// A ReadPoint record.
struct ReadPoint {
    at: Stamp,
    position: Position,
    term: Term,
    index: Index,
    /// The servers that had replied in this term, each with the position of its last reply.
    replies: Box<[(Server, Position)]>,
    /// The coordinator's configuration at that time; `None` for the initial one.
    configuration: Option<Box<Configuration>>,
}

/// What one server did as coordinator.
#[derive(Default)]
struct Coordinator {
    points: Vec<ReadPoint>,
    /// The current incarnation and term. `replies` is valid only for this pair.
    now: (u32, Term),
    replies: Vec<(Server, Position)>,
    /// For each term that it led, the first commit of an entry from that term.
    first_own_commits: Vec<(Term, Index, Position)>,
    commits: Vec<(Position, Index)>,
}

/// Why a get is not safe.
pub(super) enum UnsafeRead {
    /// A condition is violated. `reason` completes the sentence.
    Violation { reason: String, witness: Option<(Stamp, &'static str)>, expected: String },
    /// The trace does not contain enough information.
    Undecided(String),
}

/// For each server, the position of its first record after the get's Invoke, in the happened-before
/// order.
struct InvokePositions(Vec<(Server, Position)>);

impl InvokePositions {
    fn position(&self, server: Server) -> Option<Position> {
        self.0.iter().find(|(other, _)| *other == server).map(|(_, position)| *position)
    }
}

/// The ReadPoints of all coordinators.
#[derive(Default)]
pub(super) struct Reads {
    servers: PerServer<Coordinator>,
}

impl Reads {
    /// Processes a coordinator's replies, commits and confirmations.
    pub(super) fn observe(&mut self, cx: &Context, server: Server, record: &Record) {
        let position = cx.now.position;
        match record.event {
            Event::CoordCommit { term, index, entry_term, .. } => {
                let coordinator = self.servers.get_mut(server);
                if !cx.clients.any_invoked() {
                    // Before the first client operation, only the latest commit matters.
                    coordinator.commits.clear();
                }
                coordinator.commits.push((position, index));
                if entry_term == term
                    && coordinator.first_own_commits.last().is_none_or(|(last, _, _)| *last != term)
                {
                    coordinator.first_own_commits.push((term, index, position));
                }
            }
            // Before the first client operation, there is nothing to confirm.
            Event::Recv { kind: Kind::AppendReply | Kind::InstallReply, from, term, .. }
                if cx.clients.any_invoked() =>
            {
                let sent = record.cause.and_then(|cause| cx.order.position(cause));
                let own_term = record.state.map(|state| state.term);
                if let Some(sent) = sent.filter(|_| own_term == Some(term)) {
                    self.servers.get_mut(server).note_reply((record.at.inc, term), from, sent);
                }
            }
            Event::ReadPoint { index, .. } => {
                let state = cx.server(server).and_then(|view| view.state);
                let Some(term) =
                    record.state.or(state.map(|(state, _)| state)).map(|state| state.term)
                else {
                    return;
                };

                let coordinator = self.servers.get_mut(server);
                let replies = if coordinator.now == (record.at.inc, term) {
                    coordinator.replies.clone()
                } else {
                    vec![]
                };
                let (entry, configuration) = cx.members.configuration_of(server);
                let configuration = (entry > 0).then(|| Box::new(configuration.clone()));
                coordinator.points.push(ReadPoint {
                    at: record.at,
                    position,
                    term,
                    index,
                    replies: replies.into(),
                    configuration,
                });
            }
            _ => {}
        }
    }

    /// Explains why the get invoked at `invoked_at` and answered by `server` at `at` is not safe;
    /// returns `None` if it is safe. If there are several ReadPoints, the explanation describes the
    /// one that meets the most conditions.
    pub(super) fn judge(
        &self,
        cx: &Context,
        server: Server,
        invoked_at: Stamp,
        at: Stamp,
    ) -> Option<UnsafeRead> {
        let position_of =
            |server: Server| Some((server, cx.order.first_after(invoked_at, server.into())?));
        let invoked = InvokePositions(cx.servers_seen().filter_map(position_of).collect());

        let mut closest_attempt: Option<(u32, UnsafeRead)> = None;
        for coordinator in cx.servers_seen() {
            let Some(history) = self.servers.get(coordinator) else { continue };
            let seen = cx.order.seen(at, coordinator.into());
            let count = history.points.partition_point(|point| point.position <= seen);
            let Some(first) = invoked.position(coordinator) else { continue };
            // A ReadPoint recorded before the coordinator could have known about the get belongs to
            // a different get.
            for point in
                history.points[..count].iter().rev().take_while(|point| point.position >= first)
            {
                // `?` returns early because one ReadPoint that meets every condition is enough.
                let (conditions, unsafe_read) =
                    history.judge(cx, coordinator, point, &invoked, (server, seen))?;
                if closest_attempt.as_ref().is_none_or(|(best, _)| *best < conditions) {
                    closest_attempt = Some((conditions, unsafe_read));
                }
            }
        }

        let no_quorum_violation = || UnsafeRead::Violation {
            reason: "but no entry containing this operation was committed, and no quorum had \
                     confirmed the coordinator's leadership since the get was invoked"
                .to_owned(),
            witness: None,
            expected: format!(
                "{server} should have responded only after a quorum had confirmed the \
                 coordinator's leadership, or after the get was committed as a log entry."
            ),
        };
        Some(closest_attempt.map_or_else(no_quorum_violation, |(_, unsafe_read)| unsafe_read))
    }
}

impl Coordinator {
    fn note_reply(&mut self, now: (u32, Term), from: Server, sent: Position) {
        if self.now != now {
            self.now = now;
            self.replies.clear();
        }
        match self.replies.iter_mut().find(|(other, _)| *other == from) {
            // Replies can be reordered, so keep the one that was sent last.
            Some((_, last)) => *last = sent.max(*last),
            None => self.replies.push((from, sent)),
        }
    }

    /// Checks whether a ReadPoint of the coordinator `me` makes the response safe. Returns the
    /// number of the first condition that fails, and the reason. The last argument holds the
    /// responding server and the number of the coordinator's records that it could have known
    /// about.
    fn judge(
        &self,
        cx: &Context,
        me: Server,
        point: &ReadPoint,
        invoked: &InvokePositions,
        (server, seen): (Server, u64),
    ) -> Option<(u32, UnsafeRead)> {
        let unmet_condition =
            |condition: u32, reason: String, note: &'static str, expected: String| {
                Some((
                    condition,
                    UnsafeRead::Violation { reason, witness: Some((point.at, note)), expected },
                ))
            };

        if let Some((reason, expected)) = explain_unconfirmed(cx, me, point, invoked) {
            return unmet_condition(1, reason, "treats its leadership as confirmed", expected);
        }

        let own_commit = self
            .first_own_commits
            .iter()
            .find(|(term, _, position)| *term == point.term && *position <= seen);
        let Some((_, own_index, _)) =
            own_commit.filter(|(_, own_index, _)| *own_index <= point.index)
        else {
            let reason = format!(
                "but {me} had not yet committed an entry from its current term {}",
                point.term
            );
            let expected = format!(
                "{me} should have committed an entry from term {} first, because only then does it \
                 know what is committed.",
                point.term
            );
            return unmet_condition(2, reason, "confirms the read too early", expected);
        };

        let first = invoked.position(me).unwrap_or(0);
        let before = self.commits.partition_point(|(position, _)| *position < first);
        let committed =
            self.commits[..before].last().map_or(*own_index, |(_, index)| (*index).max(*own_index));
        if point.index < committed {
            let reason = format!(
                "but {me} confirmed the read only up to entry {}, even though it had committed \
                 entries up to {committed} when the get was invoked",
                point.index
            );
            let expected = format!("{me} should have confirmed the read up to entry {committed}.");
            return unmet_condition(3, reason, "confirms the read for an older index", expected);
        }

        match applied_index(cx, server, point.index) {
            Some(applied) if applied >= point.index => None,
            Some(applied) => {
                let reason = format!(
                    "but it had applied entries only up to {applied}, even though entries up to {} \
                     were committed",
                    point.index
                );
                let expected = format!(
                    "{server} should have waited until it had applied entry {}.",
                    point.index
                );
                unmet_condition(4, reason, "confirms the read up to this index", expected)
            }
            None => {
                let reason = format!(
                    "the trace does not show what {server} had applied up to entry {}",
                    point.index
                );
                Some((5, UnsafeRead::Undecided(reason)))
            }
        }
    }
}

/// Checks whether a quorum confirmed the leadership of `me` after the get was invoked. If not,
/// returns the reason and what should have happened.
fn explain_unconfirmed(
    cx: &Context,
    me: Server,
    point: &ReadPoint,
    invoked: &InvokePositions,
) -> Option<(String, String)> {
    let is_confirmation = |(from, sent): &&(Server, Position)| {
        invoked.position(*from).is_some_and(|first| *sent >= first)
    };
    let confirming_servers = || point.replies.iter().filter(is_confirmation).map(|(from, _)| *from);
    let mut followers = ServerSet::from_slice(&[me]);
    for from in confirming_servers() {
        followers.insert(from);
    }

    // A confirmation stays valid if the members change before the response.
    point.configuration.as_deref().unwrap_or(cx.members.initial()).shortfall(&followers)?;
    let shortfall = cx.members.shortfall(me, &followers)?;

    let names: Vec<String> = std::iter::once(me)
        .chain(confirming_servers())
        .filter(|from| shortfall.counts(*from))
        .map(|from| from.to_string())
        .collect();
    let reason = format!(
        "but since the get was invoked, only {} ({}) had confirmed that {me} is the coordinator of \
         term {}; a quorum is {}",
        shortfall.format_count("server", "servers"),
        join_and(&names),
        point.term,
        shortfall.required
    );
    let expected = format!(
        "{me} should have waited until a quorum had replied to messages that it sent after the get \
         arrived."
    );
    Some((reason, expected))
}

/// Returns the index up to which a server has applied the log. Leaders' no-ops up to `index` count
/// as applied, because they are never passed to a service. Returns `None` if the trace does not
/// show which entries are in between.
fn applied_index(cx: &Context, server: Server, index: Index) -> Option<Index> {
    let mut applied = cx.server(server).map_or(0, |view| view.applied);
    while applied < index {
        match cx.commits.at(applied + 1).next() {
            Some(commit) if commit.operation == 0 => applied += 1,
            Some(_) => return Some(applied),
            None => return None,
        }
    }
    Some(applied)
}
