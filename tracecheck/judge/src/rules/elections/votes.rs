//! Votes are cast only in reply to requests (E2), and a server votes at most once per term (E3).

use crate::context::{Context, PerServer};
use crate::rule::{Failure, Rule, RuleInfo, Tally, Wants, stateless};
use crate::wording::candidate_name;
use raftlab_types::sorted::SortedMap;
use tracecheck_schema::{Action, Event, Record, Server, Stamp, State, Term};

pub(crate) const E2: RuleInfo = RuleInfo {
    id: "E2",
    lab: "2A",
    sentence: "A server grants or refuses a vote only in reply to a RequestVote that it received \
               from that candidate for that term.",
    source: "Raft §5.2, RequestVote RPC; course design, etrace",
    explanation: "\
A vote is a reply. A server that votes in a term for a candidate that has not requested it yet, or whose request
has not arrived, is not answering the request it claims to be.
Common bugs: replying with the voter's own term instead of the request's term; counting a pre-vote as a vote.",
    example: include_str!("../examples/E2.jsonl"),
    wants: Wants::Only(&[Action::VoteConfirm, Action::VoteReject]),
    make: || Box::new(RequestedVotes),
};

struct RequestedVotes;

impl Rule for RequestedVotes {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(voter) = cx.judged(record) else { return };
        let (candidate, term) = match record.event {
            Event::VoteConfirm { candidate_server_id, term, .. }
            | Event::VoteReject { candidate_server_id, term, .. } => (candidate_server_id, term),
            _ => return,
        };
        if candidate == voter {
            return;
        }

        let request = cx.first_request(term, candidate);
        if request.is_some_and(|request| cx.order.happens_before(request.at, record.at)) {
            return tally.met();
        }

        let message = match request {
            Some(_) => format!(
                "{voter} answered a RequestVote from {candidate} for term {term} before it \
                 received one."
            ),
            None => format!(
                "{voter} answered a RequestVote from {candidate} for term {term}, but {candidate} \
                 never sent one."
            ),
        };
        let expected = format!(
            "{voter} should answer only requests that it has received, with the term of the \
             request."
        );

        let failure = Failure::new(message, expected)
            .shown_by_all(request.map(|request| {
                (request.at, format!("a request that {voter} had not received yet"))
            }))
            .shown_by(record.at, "the reply");
        let missing =
            cx.describe_missing_from(candidate).or_else(|| cx.describe_missing_from(voter));
        tally.fail_unless_missing(missing, "the RequestVote", failure);
    }
}

pub(crate) const E3: RuleInfo = RuleInfo {
    id: "E3",
    lab: "2A",
    sentence: "A server votes for at most one candidate per term, even across restarts. It may \
               repeat its vote for the same candidate.",
    source: "Raft §5.2 (each server votes for at most one candidate in a given term); §5.4.1; \
             Figure 2, votedFor",
    explanation: "\
If every server votes at most once per term, two candidates cannot both win a majority: any two majorities share
a server, and that server would have voted twice. Raft's safety depends on this.
A vote counts as soon as it is on disk or has been sent, so it must be on disk before it is sent.
Common bugs: ignoring votedFor; clearing votedFor without entering a new term, for example when becoming a
follower; losing votedFor in a crash (lab 2C). Voting for the same candidate again is correct, because the first
reply may have been lost.",
    example: include_str!("../examples/E3.jsonl"),
    wants: Wants::Only(VOTE_EVENTS),
    make: || Box::new(OneVote::default()),
};

/// The events that grant or send votes, plus enough others to see the state in most steps. Checking
/// every message would be too slow.
const VOTE_EVENTS: &[Action] = &[
    Action::VoteConfirm,
    Action::Send,
    Action::Durable,
    Action::ServerStart,
    Action::CoordFail,
    Action::CoordStepDown,
    Action::PreVoteConfirm,
    Action::PreVoteReject,
    Action::PreVoteRequest,
    Action::ProposalRejected,
    Action::VoteReject,
    Action::AppendConfirm,
    Action::AppendReject,
    Action::AppendEntry,
    Action::TimerFired,
];

#[derive(Default)]
struct OneVote {
    /// The first vote of each server in each term.
    votes: SortedMap<(Server, Term), (Server, Stamp, VoteEvidence)>,
    /// Each server's last vote, cached because the same vote is seen many times.
    last: PerServer<Option<(Term, Server)>>,
    /// The last vote in each server's state, and the first record that shows it.
    state_votes: PerServer<Option<(Term, Server, Stamp)>>,
}

/// How a vote became visible.
#[derive(Clone, Copy)]
enum VoteEvidence {
    Confirmed,
    OnDisk,
    Sent,
}

impl VoteEvidence {
    fn note(self, name: &str, voter: Server, candidate: Server) -> String {
        let to = candidate_name(voter, candidate);
        match self {
            VoteEvidence::Confirmed => format!("{name} vote, for {to}"),
            VoteEvidence::OnDisk => format!("{name} vote, for {to}, on disk"),
            VoteEvidence::Sent => format!("{name} vote, for {to}, is sent"),
        }
    }
}

/// Returns the vote that this record makes binding. A vote is binding once it is on disk or has
/// been sent, or immediately if the trace assumes durable disks.
fn binding_vote(cx: &Context, record: &Record) -> Option<(Server, Term, VoteEvidence)> {
    match record.event {
        Event::VoteConfirm { candidate_server_id, term, .. } if !cx.real_disks => {
            Some((candidate_server_id, term, VoteEvidence::Confirmed))
        }
        Event::Durable { term, voted_for, .. } if cx.real_disks => {
            Some((voted_for?, term, VoteEvidence::OnDisk))
        }
        Event::ServerStart { .. } if cx.real_disks => {
            let state = record.state?;
            Some((state.voted_for?, state.term, VoteEvidence::OnDisk))
        }
        Event::Send { term, votes_for, .. } => Some((votes_for?, term, VoteEvidence::Sent)),
        _ => None,
    }
}

impl OneVote {
    /// Checks that the state contains a vote, for the rest of the term and incarnation.
    fn check_vote_kept(
        &mut self,
        cx: &Context,
        server: Server,
        state: State,
        record: &Record,
    ) -> Option<Failure> {
        let reported = self.state_votes.get_mut(server);
        let same_term =
            reported.filter(|(term, _, at)| *term == state.term && at.inc == record.at.inc);

        if let (Some((term, to, at)), None) = (same_term, state.voted_for) {
            let failure = Failure::new(
                format!(
                    "{server} forgot that it had voted for {} in term {term}.",
                    candidate_name(server, to)
                ),
                format!(
                    "{server} should have kept its vote until it entered a new term; otherwise, it \
                     could vote twice."
                ),
            );
            // This rule skips most records, so the vote may have been lost in an earlier step.
            let lost_at = cx.server(server).and_then(|view| view.vote_changed).unwrap_or(record.at);
            let failure = failure
                .shown_by(at, "its vote")
                .shown_by(lost_at, "the same term without the vote");
            return Some(failure.shown_by_all((lost_at != record.at).then_some((record.at, ""))));
        }

        if let (Event::VoteConfirm { candidate_server_id: to, term, .. }, None) =
            (&record.event, state.voted_for)
            && *term == state.term
        {
            let failure = Failure::new(
                format!("{server} voted for {to} in term {term}, but did not set votedFor."),
                format!(
                    "{server} should have remembered its vote; otherwise, it could vote twice."
                ),
            );
            return Some(failure.shown_by(record.at, "the vote"));
        }

        if let Some(to) = state.voted_for {
            let since =
                same_term.filter(|(_, before, _)| *before == to).map_or(record.at, |(.., at)| at);
            *reported = Some((state.term, to, since));
        }
        None
    }
}

impl Rule for OneVote {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        if let (Some(server), Some(state)) = (cx.judged(record), record.state)
            && let Some(failure) = self.check_vote_kept(cx, server, state, record)
        {
            return tally.fail(failure);
        }

        let Some((candidate, term, evidence)) = binding_vote(cx, record) else {
            let is_start =
                matches!(record.event, Event::ServerStart { .. }) && !cx.is_outside_groups();
            if is_start && cx.real_disks && record.state.is_none() {
                tally.unknown(|| stateless(record));
            }
            return;
        };

        let Some(voter) = cx.judged(record) else { return };
        let last = self.last.get_mut(voter);
        if *last == Some((term, candidate)) {
            return;
        }

        let &mut (first, at, first_evidence) =
            self.votes.get_or_insert_with((voter, term), || (candidate, record.at, evidence));
        if first == candidate {
            *last = Some((term, candidate));
            return tally.met();
        }

        let (a, b) = (candidate_name(voter, first), candidate_name(voter, candidate));
        let message = format!("{voter} voted twice in term {term}: first for {a}, then for {b}.");
        let expected = if voter == candidate {
            format!(
                "{voter} had already voted in term {term}, so it should have become a candidate in \
                 a new term."
            )
        } else {
            format!("{voter} should have refused to vote for {candidate}.")
        };

        let restart = (at.inc != record.at.inc && record.at.seq > 1)
            .then_some((Stamp { seq: 1, ..record.at }, "restarts between the votes"));
        let failure = Failure::new(message, expected)
            .shown_by(at, first_evidence.note("first", voter, first))
            .shown_by_all(restart)
            .shown_by(record.at, evidence.note("second", voter, candidate));
        tally.fail(failure);
    }
}
