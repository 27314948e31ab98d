//! Terms never decrease (E1), and a server adopts any higher term that it sees in a message (E8).

use crate::context::{Context, PerServer, Trigger};
use crate::rule::{End, Failure, Rule, RuleInfo, Tally, Wants, stateless};
use crate::wording::message_name;
use tracecheck_schema::{
    Action, Event, Kind, Record, RejectReason, Role, Server, Stamp, State, Term,
};

pub(crate) const E1: RuleInfo = RuleInfo {
    id: "E1",
    lab: "2A",
    sentence: "A server's term never decreases, even across a restart, and a candidate starts each \
               election in a new term.",
    source: "Raft §5.1, Figure 2 (currentTerm increases monotonically)",
    explanation: "\
Terms are Raft's logical clock. A server that goes back to an older term can vote twice in it, or follow a
leader that was deposed long ago. So a server's term never decreases while it runs, and after a restart it is at
least the term that was on disk. A candidate always campaigns in a term that is new to it.
Common bugs: adopting the term of every message, including older ones; becoming a candidate without incrementing
the term; not writing the term to disk, so that a restart begins at term 0 (lab 2C).",
    example: include_str!("../examples/E1.jsonl"),
    wants: Wants::Everything,
    make: || Box::new(MonotonicTerms::default()),
};

#[derive(Default)]
struct MonotonicTerms {
    servers: PerServer<ServerTerms>,
}

/// The terms of one server, each with the first record that shows it.
#[derive(Default)]
struct ServerTerms {
    /// The last term seen in the current incarnation.
    last: Option<(Term, Stamp)>,
    /// The highest term that must survive a restart.
    persistent: Option<(Term, Stamp)>,
    /// The last term in which it became a candidate in this incarnation.
    proposed: Option<(Term, Stamp)>,
}

impl Rule for MonotonicTerms {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(server) = record.server() else { return };
        let durable = matches!(record.event, Event::Durable { .. });
        if (record.state.is_none() && !durable) || !cx.is_judged(server) {
            return;
        }

        let server_state = self.servers.get_mut(server);
        // A crash can lose a term that was not on disk yet. Across restarts, only the persistent
        // term is compared.
        server_state.last.take_if(|(_, at)| at.inc != record.at.inc);
        server_state.proposed.take_if(|(_, at)| at.inc != record.at.inc);

        // Within an incarnation, the term never decreases.
        if let Some(state) = record.state {
            if let Some((last, at)) = server_state.last.filter(|(last, _)| *last > state.term) {
                let failure = Failure::new(
                    format!("{server} went back from term {last} to term {}.", state.term),
                    format!("{server} should have stayed in term {last}."),
                );
                let failure = failure.shown_by(at, format!("term {last}"));
                return tally.fail(failure.shown_by(record.at, "a lower term"));
            }
            if server_state.last.is_none_or(|(last, _)| last < state.term) {
                server_state.last = Some((state.term, record.at));
                tally.met();
            }
        }

        server_state.check_persistent_term(cx, server, record, tally);
        match record.event {
            Event::Proposal { term, .. } => {
                server_state.check_new_term(cx, server, term, record, tally);
                server_state.proposed = Some((term, record.at));
            }
            Event::VoteRequest { term, .. } => {
                server_state.check_proposed(cx, server, term, record, tally)
            }
            _ => {}
        }
    }
}

impl ServerTerms {
    /// Checks that the persistent term never decreases. With real disks, a term becomes persistent
    /// when it is restored or synced; otherwise it is persistent immediately.
    fn check_persistent_term(
        &mut self,
        cx: &Context,
        server: Server,
        record: &Record,
        tally: &mut Tally,
    ) {
        let restored = matches!(record.event, Event::ServerStart { .. });
        let term = match (&record.event, record.state) {
            (Event::Durable { term, .. }, _) if cx.real_disks => *term,
            (_, Some(state)) if restored || !cx.real_disks => state.term,
            _ => return,
        };

        if let Some((highest, at)) = self.persistent.filter(|(highest, _)| *highest > term) {
            let message = if restored && cx.real_disks {
                format!(
                    "{server} restarted in term {term}, even though it had stored term {highest} \
                     on disk."
                )
            } else if restored {
                format!(
                    "{server} restarted in term {term}, even though it had already reached term \
                     {highest}."
                )
            } else {
                format!("{server} wrote term {term} to its disk, which already had term {highest}.")
            };

            let failure =
                Failure::new(message, format!("{server} should have kept term {highest}."));
            let failure = failure.shown_by(at, format!("term {highest}"));
            return tally.fail(failure.shown_by(record.at, "a lower term"));
        }

        if self.persistent.is_none_or(|(highest, _)| highest < term) {
            self.persistent = Some((term, record.at));
        }
    }

    /// Checks that a server requesting votes has started a new term for this election.
    fn check_proposed(
        &self,
        cx: &Context,
        server: Server,
        term: Term,
        record: &Record,
        tally: &mut Tally,
    ) {
        if self.proposed.is_some_and(|(proposed, _)| proposed == term) {
            return;
        }

        let failure = Failure::new(
            format!(
                "{server} requested votes in term {term} without starting a new term for the \
                 election."
            ),
            format!("{server} should have incremented its term and become a candidate first."),
        );
        let before = cx.step(server).before.filter(|(state, _)| state.term == term);
        let failure = failure.shown_by_all(before.map(|(_, at)| (at, format!("in term {term}"))));
        let failure = failure.shown_by(record.at, "requests votes");
        tally.fail_unless_missing(cx.describe_missing_from(server), "a Proposal", failure);
    }

    /// Checks that a candidate's term is new: the server entered it in this step, and not because
    /// of a message with that term.
    fn check_new_term(
        &mut self,
        cx: &Context,
        server: Server,
        term: Term,
        record: &Record,
        tally: &mut Tally,
    ) {
        let step = cx.step(server);

        // Look for a record that shows that the server already knew the term.
        let (at, note) = if let Some((proposed_term, at)) = self.proposed
            && proposed_term >= term
        {
            (at, "had been a candidate in this or a later term")
        } else if let Some((before, at)) = step.before
            && before.term >= term
        {
            (at, "was already in this or a later term")
        } else if let Trigger::Message { kind, term: message_term, .. } = step.trigger
            && message_term >= term
            && !matches!(kind, Kind::PreVoteRequest | Kind::PreVoteReply)
        {
            (record.at, "learned of this term from the message it was handling")
        } else {
            return tally.met();
        };

        let mut failure = Failure::new(
            format!("{server} became a candidate in term {term}, which was not a new term for it."),
            format!("{server} should have incremented the highest term it had seen."),
        )
        .shown_by(at, note);
        if at != record.at {
            failure = failure.shown_by(record.at, "becomes a candidate");
        }
        tally.fail(failure);
    }
}

pub(crate) const E8: RuleInfo = RuleInfo {
    id: "E8",
    lab: "2A",
    sentence: "A server that receives a message with a higher term adopts that term. The \
               exceptions are pre-votes, and vote requests that it refuses because of a live \
               leader.",
    source: "Raft §5.1; Figure 2, Rules for Servers; thesis §4.2.3 for the exception",
    explanation: "\
A higher term in any message, request or reply, means that the receiver is out of date: it adopts the term and
becomes a follower. A leader that does not do this keeps acting as the leader of an obsolete term.
There is one exception: a server that hears from a live leader refuses a RequestVote without adopting its term,
so that a server that was partitioned for a while cannot depose a working leader.
A common bug is to check the term of requests but not of replies.",
    example: include_str!("../examples/E8.jsonl"),
    wants: Wants::Only(&[
        Action::Recv,
        Action::CoordFail,
        Action::VoteReject,
        Action::ServerStart,
        Action::Crash,
    ]),
    make: || Box::new(AdoptsHigherTerms::default()),
};

#[derive(Default)]
struct AdoptsHigherTerms {
    /// A vote request whose higher term the server did not adopt. This is valid only if the server
    /// then refuses the vote because it has a live leader.
    ignored: PerServer<Option<IgnoredTerm>>,
}

/// A message whose higher term the receiving server did not adopt.
#[derive(Clone, Copy)]
struct IgnoredTerm {
    server: Server,
    kind: Kind,
    from: Server,
    term: Term,
    own_term: Term,
    at: Stamp,
}

impl IgnoredTerm {
    fn failure(self) -> Failure {
        let IgnoredTerm { server, kind, from, term, own_term, at } = self;
        let message = format!(
            "{server} received {} with the higher term {term} from {from}, but stayed in term \
             {own_term}.",
            message_name(kind)
        );
        Failure::new(message, format!("{server} should have become a follower in term {term}."))
            .shown_by(at, format!("{server} receives term {term} and stays in term {own_term}"))
    }
}

/// Describes a leader or candidate that adopted the higher term of a message without becoming a
/// follower.
fn check_stepped_down(
    cx: &Context,
    server: Server,
    from: Server,
    term: Term,
    now: State,
) -> Option<Failure> {
    let (before, _) = cx.step(server).before.filter(|(before, _)| before.term < term)?;
    let actual = match now.role {
        Role::Leader => "leader",
        Role::Candidate => "candidate",
        Role::Follower | Role::PreCandidate => return None,
    };

    if now.term != term || now.role != before.role {
        return None;
    }
    let failure = Failure::new(
        format!(
            "{server}, the {actual} of term {}, received the higher term {term} from {from}, but \
             remained {actual} in that term.",
            before.term
        ),
        format!("{server} should have become a follower in term {term}."),
    );
    // The term could then have two leaders.
    Some(failure.with_data_loss(now.role == Role::Leader))
}

impl Rule for AdoptsHigherTerms {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        if let Event::Crash { server_id } = record.event {
            *self.ignored.get_mut(server_id) = None;
            return;
        }

        let Some(server) = cx.judged(record) else { return };
        let ignored = self.ignored.get_mut(server);

        // A refusal because of a live leader excuses the ignored request. Another recorder need not
        // state the reason.
        if let Event::VoteReject { candidate_server_id, term, reason, .. } = record.event {
            let is_answer = ignored
                .is_some_and(|message| message.from == candidate_server_id && message.term == term);
            let is_unstated = reason.is_none() && !cx.coverage.is_kit;
            if is_answer && (reason == Some(RejectReason::LiveLeader) || is_unstated) {
                *ignored = None;
                tally.met();
            }
            return;
        }

        // Any other record means that the request's step has ended without such a refusal.
        let unexcused = ignored.take();
        if let Some(message) = unexcused
            && message.at.inc == record.at.inc
        {
            tally.fail_unless_missing(
                cx.describe_missing_from(server),
                "a refusal",
                message.failure(),
            );
        }

        let Event::Recv { kind, from, term, .. } = record.event else { return };
        // A pre-vote can carry a term that no server has entered, so it need not be adopted.
        if matches!(kind, Kind::PreVoteRequest | Kind::PreVoteReply) {
            return;
        }

        let Some(state) = record.state else { return tally.unknown(|| stateless(record)) };
        if state.term >= term {
            return match check_stepped_down(cx, server, from, term, state) {
                Some(failure) => {
                    tally.fail(failure.shown_by(record.at, format!("receives term {term}")))
                }
                None => tally.met(),
            };
        }

        let message = IgnoredTerm { server, kind, from, term, own_term: state.term, at: record.at };
        if kind == Kind::VoteRequest {
            // A server with a live leader may ignore the term, so wait for its reply.
            *ignored = Some(message);
        } else {
            tally.fail(message.failure());
        }
    }

    fn finish(&mut self, cx: &Context, end: End, tally: &mut Tally) {
        if end != End::Complete {
            return;
        }
        let unresolved = self.ignored.iter().flatten().find(|message| !cx.was_killed(message.at));
        let Some(message) = unresolved else { return };
        if cx.lost_tails {
            tally.unknown(|| {
                format!("{} may have lost its last records, possibly a VoteReject", message.server)
            });
        } else {
            tally.fail(message.failure());
        }
    }
}
