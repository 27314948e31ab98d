//! Finds each attempt to become the leader, and follows its requests and their replies.

use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, VecDeque};
use tracecheck_schema::{Event, Kind, Record, Role, Says, Server, State, Term};

/// A round of pre-votes or an election. Numbers are positions of records.
pub(super) struct Attempt {
    pub(super) candidate: Server,
    pub(super) term: Term,
    pub(super) phase: Phase,
    pub(super) start: usize,
    /// `None` if the trace ends first.
    pub(super) end: Option<End>,
    pub(super) has_own_vote: bool,
    /// One for each request. A request that is repeated or duplicated has several.
    pub(super) exchanges: Vec<Exchange>,
}

/// What a candidate asks for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Phase {
    PreVote,
    Election,
}

impl Phase {
    /// Returns the phase to which a request for a vote, or its reply, belongs.
    fn of(kind: Kind) -> Phase {
        match kind {
            Kind::PreVoteRequest | Kind::PreVoteReply => Phase::PreVote,
            _ => Phase::Election,
        }
    }
}

/// Where and how an attempt ended.
#[derive(Clone, Copy)]
pub(super) struct End {
    pub(super) position: usize,
    pub(super) ending: Ending,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Won,
    /// The pre-vote led to an election.
    Passed,
    TimedOut,
    /// The server began another attempt, without a recorded timeout.
    Repeated,
    /// The server became a follower, of this leader if it knew one.
    Followed(Option<Server>),
    Stopped,
}

/// A request to one voter, and how far it got. Numbers are positions of records.
#[derive(Clone, Copy)]
pub(super) struct Exchange {
    pub(super) voter: Server,
    pub(super) sent: Option<usize>,
    pub(super) received: Option<usize>,
    pub(super) decision: Option<Decision>,
    pub(super) reply_sent: Option<usize>,
    pub(super) reply_received: Option<usize>,
}

/// A voter's decision, and the record that shows it.
#[derive(Clone, Copy)]
pub(super) struct Decision {
    pub(super) position: usize,
    pub(super) is_granted: bool,
}

/// The indexes of an attempt, and of one of its exchanges.
#[derive(Clone, Copy)]
struct ExchangeId {
    attempt: usize,
    exchange: usize,
}

/// The requests of one phase from a candidate to a voter, and their replies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Link {
    candidate: Server,
    voter: Server,
    phase: Phase,
}

/// An attempt that has not ended yet.
#[derive(Clone, Copy)]
struct Unfinished {
    index: usize,
    state_at_start: Option<State>,
}

#[derive(Default)]
struct Collector {
    attempts: Vec<Attempt>,
    /// Each server's current attempt.
    unfinished: BTreeMap<Server, Unfinished>,
    /// The index of the latest attempt by candidate, term and phase.
    latest: BTreeMap<(Server, Term, Phase), usize>,
    /// The exchange of each sent message, by position.
    messages: FxHashMap<usize, ExchangeId>,
    /// The request that each voter is handling.
    handling: BTreeMap<Link, ExchangeId>,
    /// Decided requests whose replies are not sent yet. They wait for the disk, and leave in order.
    unsent: BTreeMap<Link, VecDeque<ExchangeId>>,
}

/// Returns all attempts, in order.
pub(super) fn collect(records: &[Record], causes: &[Option<usize>]) -> Vec<Attempt> {
    let mut collector = Collector::default();
    for (position, record) in records.iter().enumerate() {
        if let Event::Crash { server_id } | Event::ServerStart { server_id } = record.event {
            collector.end(server_id, position, Ending::Stopped);
            collector.unsent.retain(|link, _| link.voter != server_id);
        } else if let Some(server) = record.server() {
            collector.follow_candidate(server, position, record);
            collector.follow_message(server, position, record, causes[position]);
        }
    }
    collector.attempts
}

impl Collector {
    /// Begins or ends the server's attempt, if this record shows either.
    fn follow_candidate(&mut self, server: Server, position: usize, record: &Record) {
        match record.event {
            Event::PreVoteRequest { term, .. } => {
                self.begin(server, position, record, term, Phase::PreVote);
            }
            // An election begins with whichever of these two events comes first.
            Event::Proposal { term, .. } | Event::VoteRequest { term, .. } => {
                let has_begun = self.current_attempt(server).is_some_and(|attempt| {
                    attempt.phase == Phase::Election && attempt.term == term
                });
                if !has_begun {
                    self.begin(server, position, record, term, Phase::Election);
                }
            }
            // If the records lack the start of a successful election, it begins here too.
            Event::CoordElected { term, .. } | Event::ProposalAccepted { term, .. } => {
                let election = (server, term, Phase::Election);
                if !self.latest.contains_key(&election) {
                    self.begin(server, position, record, term, Phase::Election);
                }
                self.unfinished.remove(&server);
                let attempt = &mut self.attempts[self.latest[&election]];
                attempt.end = Some(End { position, ending: Ending::Won });
            }
            Event::CoordFail { .. } => self.end(server, position, Ending::TimedOut),
            // End the attempt if the server has become a follower since it began. The role alone
            // does not show that: in some designs, a follower asks for pre-votes.
            _ => {
                if let Some(unfinished) = self.unfinished.get(&server)
                    && let (Some(before), Some(now)) = (unfinished.state_at_start, record.state)
                    && now.role == Role::Follower
                    && (before.role != now.role || before.term != now.term)
                {
                    self.end(server, position, Ending::Followed(now.leader_id));
                }
            }
        }
    }

    fn current_attempt(&self, server: Server) -> Option<&Attempt> {
        Some(&self.attempts[self.unfinished.get(&server)?.index])
    }

    /// Ends the candidate's current attempt, if it has one, and begins the next.
    fn begin(
        &mut self,
        candidate: Server,
        start: usize,
        record: &Record,
        term: Term,
        phase: Phase,
    ) {
        let previous_phase = self.current_attempt(candidate).map(|attempt| attempt.phase);
        if previous_phase == Some(Phase::PreVote) && phase == Phase::Election {
            self.end(candidate, start, Ending::Passed);
        } else {
            self.end(candidate, start, Ending::Repeated);
        }

        let index = self.attempts.len();
        let voted_for = record.state.and_then(|state| state.voted_for);
        self.unfinished.insert(candidate, Unfinished { index, state_at_start: record.state });
        self.latest.insert((candidate, term, phase), index);
        self.attempts.push(Attempt {
            candidate,
            term,
            phase,
            start,
            end: None,
            has_own_vote: phase == Phase::PreVote || voted_for == Some(candidate),
            exchanges: Vec::new(),
        });
    }

    fn end(&mut self, server: Server, position: usize, ending: Ending) {
        if let Some(unfinished) = self.unfinished.remove(&server) {
            self.attempts[unfinished.index].end = Some(End { position, ending });
        }
    }

    /// Advances the exchange to which this record belongs, if any.
    fn follow_message(
        &mut self,
        server: Server,
        position: usize,
        record: &Record,
        cause: Option<usize>,
    ) {
        let delivered = cause.and_then(|cause| self.messages.get(&cause)).copied();
        match record.event {
            // The request travels to the voter.
            Event::Send {
                kind: kind @ (Kind::PreVoteRequest | Kind::VoteRequest),
                to,
                term,
                ..
            } => {
                let link = Link { candidate: server, voter: to, phase: Phase::of(kind) };
                self.send_request(link, term, position);
            }
            Event::Recv {
                kind: kind @ (Kind::PreVoteRequest | Kind::VoteRequest), from, ..
            } => {
                let link = Link { candidate: from, voter: server, phase: Phase::of(kind) };
                self.receive_request(link, position, delivered);
            }

            // The voter decides.
            Event::PreVoteConfirm { candidate_server_id: candidate, term, .. }
            | Event::PreVoteReject { candidate_server_id: candidate, term, .. } => {
                let link = Link { candidate, voter: server, phase: Phase::PreVote };
                let is_granted = matches!(record.event, Event::PreVoteConfirm { .. });
                self.decide(link, term, Decision { position, is_granted });
            }
            Event::VoteConfirm { candidate_server_id: candidate, term, .. }
            | Event::VoteReject { candidate_server_id: candidate, term, .. } => {
                let link = Link { candidate, voter: server, phase: Phase::Election };
                let is_granted = matches!(record.event, Event::VoteConfirm { .. });
                self.decide(link, term, Decision { position, is_granted });
            }

            // The reply travels back.
            Event::Send {
                kind: kind @ (Kind::PreVoteReply | Kind::VoteReply), to, says, ..
            } => {
                let link = Link { candidate: to, voter: server, phase: Phase::of(kind) };
                self.send_reply(link, position, says);
            }
            Event::Recv { kind: Kind::PreVoteReply | Kind::VoteReply, .. } => {
                if let Some(id) = delivered {
                    self.exchange(id).reply_received.get_or_insert(position);
                }
            }
            _ => {}
        }
    }

    fn send_request(&mut self, link: Link, term: Term, position: usize) {
        let Some(id) = self.add_exchange(link, term) else { return };
        self.exchange(id).sent = Some(position);
        self.messages.insert(position, id);
    }

    fn receive_request(&mut self, link: Link, position: usize, delivered: Option<ExchangeId>) {
        self.handling.remove(&link);
        let Some(mut id) = delivered else { return };

        // Give a duplicate its own exchange, because the voter decides and replies again.
        let original = *self.exchange(id);
        if original.received.is_some() {
            let exchanges = &mut self.attempts[id.attempt].exchanges;
            id.exchange = exchanges.len();
            exchanges.push(Exchange { sent: original.sent, ..Exchange::new(original.voter) });
        }

        self.exchange(id).received = Some(position);
        self.handling.insert(link, id);
    }

    fn decide(&mut self, link: Link, term: Term, decision: Decision) {
        // A candidate's vote for itself needs no messages.
        if link.candidate == link.voter {
            if let Some(index) = self.latest.get(&(link.candidate, term, link.phase)) {
                self.attempts[*index].has_own_vote |= decision.is_granted;
            }
            return;
        }

        // Add an exchange if no request was seen. Other recorders write only the decision.
        let handled = self.handling.remove(&link);
        let Some(id) = handled.or_else(|| self.add_exchange(link, term)) else { return };
        self.exchange(id).decision = Some(decision);
        self.unsent.entry(link).or_default().push_back(id);
    }

    fn send_reply(&mut self, link: Link, position: usize, says: Option<Says>) {
        // The reply belongs to the oldest decision, or else to the request that is being handled.
        let decided = self.unsent.get_mut(&link).and_then(VecDeque::pop_front);
        let Some(id) = decided.or_else(|| self.handling.remove(&link)) else { return };
        self.messages.insert(position, id);

        // Take a missing decision from the reply. A server that the test plays records only its
        // messages.
        let exchange = self.exchange(id);
        exchange.reply_sent = Some(position);
        if let Some(Says::Granted(is_granted)) = says {
            exchange.decision.get_or_insert(Decision { position, is_granted });
        }
    }

    /// Adds an exchange to the candidate's latest attempt for this term, if there is one.
    fn add_exchange(&mut self, link: Link, term: Term) -> Option<ExchangeId> {
        let attempt = *self.latest.get(&(link.candidate, term, link.phase))?;
        let exchanges = &mut self.attempts[attempt].exchanges;
        exchanges.push(Exchange::new(link.voter));
        Some(ExchangeId { attempt, exchange: exchanges.len() - 1 })
    }

    fn exchange(&mut self, id: ExchangeId) -> &mut Exchange {
        &mut self.attempts[id.attempt].exchanges[id.exchange]
    }
}

impl Exchange {
    fn new(voter: Server) -> Exchange {
        Exchange {
            voter,
            sent: None,
            received: None,
            decision: None,
            reply_sent: None,
            reply_received: None,
        }
    }

    pub(super) fn is_granted(&self) -> bool {
        self.decision.is_some_and(|decision| decision.is_granted)
    }
}

impl Attempt {
    /// Whether the record at this position comes before the attempt's end.
    pub(super) fn is_in_time(&self, position: usize) -> bool {
        self.end.is_none_or(|end| position <= end.position)
    }

    /// Whether the candidate received this voter's grant before the attempt ended.
    pub(super) fn counts(&self, exchange: &Exchange) -> bool {
        exchange.is_granted() && exchange.reply_received.is_some_and(|reply| self.is_in_time(reply))
    }

    /// Returns the exchange with this voter that got furthest; the earliest one if several did.
    pub(super) fn best_exchange(&self, voter: Server) -> Option<&Exchange> {
        // Search backwards, because `max_by_key` returns the last of equal items.
        let exchanges = self.exchanges.iter().rev().filter(|exchange| exchange.voter == voter);
        exchanges.max_by_key(|exchange| {
            let steps = [exchange.received, exchange.reply_sent, exchange.reply_received];
            let progress = steps.iter().flatten().count();
            (self.counts(exchange), exchange.is_granted(), exchange.decision.is_some(), progress)
        })
    }

    pub(super) fn ending(&self) -> Option<Ending> {
        self.end.map(|end| end.ending)
    }
}
