//! How a server starts, joins and becomes a candidate (S1 to S3).

use crate::context::{Context, PerServer};
use crate::rule::{Failure, Rule, RuleInfo, Tally, Wants};
use tracecheck_schema::{Action, Event, Kind, Record, Role, Server, Stamp, Term};

pub(crate) const S1: RuleInfo = RuleInfo {
    id: "S1",
    lab: "2A",
    sentence: "The first record of every incarnation is ServerStart.",
    source: "course design, strace",
    explanation: "\
A server that starts, for the first time or after a crash, records this before it does anything else.
ServerStart also contains the state that the server read from disk, which other rules rely on.
A common bug is work that happens before the start, for example in a task that is spawned too early.",
    example: include_str!("examples/S1.jsonl"),
    wants: Wants::Everything,
    make: || Box::new(ServerStarts::default()),
};

#[derive(Default)]
struct ServerStarts {
    /// Whether the incarnation has only recorded events that no rule of Raft reads.
    is_starting: PerServer<bool>,
}

impl ServerStarts {
    /// Whether this record begins an incarnation. Another recorder may log its own events first.
    fn opens(&mut self, cx: &Context, record: &Record) -> bool {
        let Some(server) = record.server().filter(|_| !cx.coverage.is_kit) else {
            return cx.now.opens;
        };
        let is_starting = self.is_starting.get_mut(server);
        let opens = cx.now.opens || *is_starting;
        *is_starting = opens && record.event.action() == Action::Logged;
        opens && !*is_starting
    }
}

impl Rule for ServerStarts {
    fn needs_ordinary_record(&self, cx: &Context, action: Action) -> bool {
        action == Action::ServerStart || !cx.coverage.is_kit
    }

    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let started = matches!(record.event, Event::ServerStart { .. });
        let opens = self.opens(cx, record);
        if !started && !opens {
            return;
        }

        let Some(server) = cx.judged(record) else { return };
        let inc = record.at.inc;

        if started && opens {
            tally.met();
        } else if started {
            let failure = Failure::new(
                format!("{server} recorded ServerStart twice in incarnation {inc}."),
                format!("{server} should start once per incarnation; a restart begins a new one."),
            );
            tally.fail(failure.shown_by(record.at, "the second start"));
        } else if cx.now.opens && record.at.seq > 1 {
            tally.unknown(|| {
                format!("the first records of incarnation {inc} of {server} are missing")
            });
        } else {
            let action = record.event.action().name();
            let failure = Failure::new(
                format!(
                    "The first record of incarnation {inc} of {server} is {action}, not \
                     ServerStart."
                ),
                format!("{server} should have recorded ServerStart first."),
            );
            tally.fail(failure.shown_by(record.at, "its first record"));
        }
    }
}

pub(crate) const S2: RuleInfo = RuleInfo {
    id: "S2",
    lab: "2A",
    sentence: "In each incarnation, ServerJoining and ServerJoined each occur at most once, in \
               that order.",
    source: "course design, strace",
    explanation: "\
A server is joining once it has read its disk. It has joined when, in this incarnation, it first reaches the
commit index that it received from a coordinator. Both events occur at most once between a start and the next
crash.
A common bug is to record them again whenever the server catches up after a partition.",
    example: include_str!("examples/S2.jsonl"),
    wants: Wants::Only(&[Action::ServerJoining, Action::ServerJoined]),
    make: || Box::new(ServerJoins::default()),
};

#[derive(Default)]
struct ServerJoins {
    /// The last ServerJoining and ServerJoined of each server.
    seen: PerServer<[Option<Stamp>; 2]>,
}

impl Rule for ServerJoins {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(server) = cx.judged(record) else { return };
        let joined = matches!(record.event, Event::ServerJoined { .. });

        let seen = self.seen.get_mut(server);
        for stamp in seen.iter_mut() {
            *stamp = stamp.filter(|at| at.inc == record.at.inc);
        }

        let inc = record.at.inc;
        if let Some(first) = seen[usize::from(joined)] {
            let action = record.event.action().name();
            let failure = Failure::new(
                format!("{server} recorded {action} twice in incarnation {inc}."),
                format!("{server} should have recorded {action} only once after starting."),
            );
            return tally.fail(failure.shown_by(first, "first").shown_by(record.at, "second"));
        }

        seen[usize::from(joined)] = Some(record.at);
        if !joined || seen[0].is_some() {
            return tally.met();
        }

        let failure = Failure::new(
            format!(
                "{server} recorded ServerJoined in incarnation {inc} without a preceding \
                 ServerJoining."
            ),
            format!("{server} should have recorded ServerJoining first."),
        );
        let failure = failure.shown_by(record.at, "joined");
        tally.fail_unless_missing(cx.describe_missing_from(server), "its ServerJoining", failure);
    }
}

pub(crate) const S3: RuleInfo = RuleInfo {
    id: "S3",
    lab: "2A",
    sentence: "After an election timeout, a server requests pre-votes or becomes a candidate, \
               unless it crashes, the run ends, it hears from a leader, sees a higher term, grants \
               a vote, or is not a voter.",
    source: "Raft §5.2 (a follower that receives no communication over the election timeout begins \
             an election)",
    explanation: "\
A server must react to an election timeout: it requests pre-votes, or becomes a candidate in a new term. If it
does nothing, and all other servers do the same, the cluster never elects a leader again.
Common bugs: a handler that only resets the timer; a handler that returns early because the server is already a
candidate, even though this second timeout is what resolves a split vote.",
    example: include_str!("examples/S3.jsonl"),
    wants: Wants::Only(&[
        Action::CoordFail,
        Action::PreVoteRequest,
        Action::Proposal,
        Action::VoteConfirm,
        Action::VoteReject,
        Action::AppendConfirm,
        Action::AppendReject,
        Action::Recv,
        Action::Crash,
    ]),
    make: || Box::new(Candidacies::default()),
};

#[derive(Default)]
struct Candidacies {
    /// An election timeout that the server has not acted on yet, and the term in which it occurred.
    pending: PerServer<Option<(Stamp, Option<Term>)>>,
}

impl Candidacies {
    fn judge_timeout(&mut self, cx: &Context, server: Server, record: &Record, tally: &mut Tally) {
        if !cx.members.is_voter(server, server) {
            return;
        }
        // If its pre-votes are not recorded, only the server's role shows that it asked for them.
        let is_pre_candidate = record.state.is_some_and(|state| state.role == Role::PreCandidate);
        if is_pre_candidate && !cx.coverage.has(Action::PreVoteRequest) {
            return tally.met();
        }

        let pending = self.pending.get_mut(server);
        let before = pending.replace((record.at, record.state.map(|state| state.term)));
        let Some((first, _)) = before.filter(|(at, _)| at.inc == record.at.inc) else { return };

        let failure = Failure::new(
            format!(
                "{server} had two election timeouts in a row without starting an election in \
                 between."
            ),
            format!(
                "{server} should have requested pre-votes or become a candidate after the first \
                 timeout."
            ),
        )
        .shown_by(first, "no election follows this timeout")
        .shown_by(record.at, "the next timeout");
        tally.fail_unless_missing(
            cx.describe_missing_from(server),
            format_args!("a candidacy of {server}"),
            failure,
        );
    }
}

impl Rule for Candidacies {
    fn needs_ordinary_record(&self, cx: &Context, action: Action) -> bool {
        let is_answer = matches!(action, Action::AppendConfirm | Action::AppendReject);
        !is_answer || !cx.coverage.has(Action::Recv)
    }

    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        if let Event::Crash { server_id } = record.event {
            *self.pending.get_mut(server_id) = None;
            return;
        }

        let Some(server) = cx.judged(record) else { return };
        if let Event::CoordFail { .. } = record.event {
            return self.judge_timeout(cx, server, record, tally);
        }

        let pending = self.pending.get_mut(server);
        let Some((at, timeout_term)) = *pending else { return };
        if at.inc != record.at.inc {
            *pending = None;
            return;
        }

        let own_term = record.state.map(|state| state.term);
        let done = match record.event {
            Event::PreVoteRequest { .. } | Event::Proposal { .. } => true,
            Event::VoteConfirm { candidate_server_id, .. } => candidate_server_id != server,
            Event::Recv { kind: Kind::AppendRequest | Kind::InstallRequest, term, .. } => {
                own_term.is_none_or(|own_term| term >= own_term)
            }
            Event::Recv { .. } => timeout_term
                .is_none_or(|fired_term| own_term.is_none_or(|own_term| own_term > fired_term)),
            // Without Recv events, only the answers show that a leader or a higher term was heard.
            Event::VoteReject { .. } | Event::AppendConfirm { .. } | Event::AppendReject { .. } => {
                !cx.coverage.has(Action::Recv)
            }
            _ => false,
        };

        if done {
            *pending = None;
            tally.met();
        }
    }
}
