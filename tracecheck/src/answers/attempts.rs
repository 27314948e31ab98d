//! Finds each attempt to become the leader, and follows its requests and their replies.

use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, VecDeque};
use tracecheck_schema::{Event, Kind, Record, Role, Says, Server, State, Term};

/// A round of pre-votes or an election. Numbers are positions of records.
pub(super) struct Attempt {
    pub(super) candidate: Server,
    pub(super) term: Term,
    pub(super) is_pre_vote: bool,
    pub(super) start: usize,
    /// `None` if the trace ends first.
    pub(super) end: Option<(usize, Ending)>,
    pub(super) has_own_vote: bool,
    /// A request that is repeated or duplicated has several.
    pub(super) exchanges: Vec<Exchange>,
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

/// A request to one voter, and how far it got.
#[derive(Clone, Copy)]
pub(super) struct Exchange {
    pub(super) voter: Server,
    pub(super) sent: Option<usize>,
    pub(super) received: Option<usize>,
    /// The record of the voter's decision, and whether it granted the request.
    pub(super) decision: Option<(usize, bool)>,
    pub(super) reply_sent: Option<usize>,
    pub(super) reply_received: Option<usize>,
}

/// The indexes of an attempt, and of one of its exchanges.
type ExchangeId = (usize, usize);
/// A candidate, a voter, and whether they exchange pre-votes.
type Link = (Server, Server, bool);

#[derive(Default)]
struct Collector {
    attempts: Vec<Attempt>,
    /// Each server's unfinished attempt, and its state when that began.
    open: BTreeMap<Server, (usize, Option<State>)>,
    /// The latest attempt by candidate, term, and whether it is a pre-vote.
    latest: BTreeMap<(Server, Term, bool), usize>,
    /// The exchange of each sent message, by position.
    messages: FxHashMap<usize, ExchangeId>,
    /// The request that each voter is handling.
    handling: BTreeMap<Link, ExchangeId>,
    /// Replies wait for the disk, and then leave in order.
    unsent: BTreeMap<Link, VecDeque<ExchangeId>>,
}

/// Returns all attempts, in order.
pub(super) fn collect(records: &[Record], causes: &[Option<usize>]) -> Vec<Attempt> {
    let mut collector = Collector::default();
    for (position, record) in records.iter().enumerate() {
        if let Event::Crash { server_id } | Event::ServerStart { server_id } = record.event {
            collector.end(server_id, position, Ending::Stopped);
            collector.unsent.retain(|(_, voter, _), _| *voter != server_id);
        } else if let Some(server) = record.server() {
            collector.follow_candidate(server, position, record);
            collector.follow_message(server, position, record, causes[position]);
        }
    }
    collector.attempts
}

impl Collector {
    fn follow_candidate(&mut self, server: Server, position: usize, record: &Record) {
        let open = self.open.get(&server).map(|(index, state)| (&self.attempts[*index], *state));
        let election = open.filter(|(open, _)| !open.is_pre_vote).map(|(open, _)| open.term);
        let state_at_start = open.and_then(|(_, state)| state);
        match record.event {
            Event::PreVoteRequest { term, .. } => self.begin(server, position, record, term, true),
            Event::Proposal { term, .. } | Event::VoteRequest { term, .. } => {
                if election != Some(term) {
                    self.begin(server, position, record, term, false);
                }
            }
            Event::CoordElected { term, .. } | Event::ProposalAccepted { term, .. } => {
                if !self.latest.contains_key(&(server, term, false)) {
                    self.begin(server, position, record, term, false);
                }
                self.open.remove(&server);
                let attempt = &mut self.attempts[self.latest[&(server, term, false)]];
                attempt.end = Some((position, Ending::Won));
            }
            Event::CoordFail { .. } => self.end(server, position, Ending::TimedOut),
            _ => {
                // In some designs, a server remains a follower while it asks for pre-votes.
                if let (Some(before), Some(now)) = (state_at_start, record.state)
                    && now.role == Role::Follower
                    && (before.role != now.role || before.term != now.term)
                {
                    self.end(server, position, Ending::Followed(now.leader_id));
                }
            }
        }
    }

    fn begin(
        &mut self,
        candidate: Server,
        start: usize,
        record: &Record,
        term: Term,
        is_pre_vote: bool,
    ) {
        let open = self.open.get(&candidate).map(|(index, _)| &self.attempts[*index]);
        let has_passed = !is_pre_vote && open.is_some_and(|open| open.is_pre_vote);
        self.end(candidate, start, if has_passed { Ending::Passed } else { Ending::Repeated });

        let voted_for = record.state.and_then(|state| state.voted_for);
        self.open.insert(candidate, (self.attempts.len(), record.state));
        self.latest.insert((candidate, term, is_pre_vote), self.attempts.len());
        self.attempts.push(Attempt {
            candidate,
            term,
            is_pre_vote,
            start,
            end: None,
            has_own_vote: is_pre_vote || voted_for == Some(candidate),
            exchanges: Vec::new(),
        });
    }

    fn end(&mut self, server: Server, position: usize, ending: Ending) {
        if let Some((index, _)) = self.open.remove(&server) {
            self.attempts[index].end = Some((position, ending));
        }
    }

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
                self.send_request((server, to, kind == Kind::PreVoteRequest), term, position);
            }
            Event::Recv {
                kind: kind @ (Kind::PreVoteRequest | Kind::VoteRequest), from, ..
            } => {
                let link = (from, server, kind == Kind::PreVoteRequest);
                self.receive_request(link, position, delivered);
            }

            // The voter decides.
            Event::PreVoteConfirm { candidate_server_id: candidate, term, .. } => {
                self.decide((candidate, server, true), term, (position, true));
            }
            Event::PreVoteReject { candidate_server_id: candidate, term, .. } => {
                self.decide((candidate, server, true), term, (position, false));
            }
            Event::VoteConfirm { candidate_server_id: candidate, term, .. } => {
                self.decide((candidate, server, false), term, (position, true));
            }
            Event::VoteReject { candidate_server_id: candidate, term, .. } => {
                self.decide((candidate, server, false), term, (position, false));
            }

            // The reply travels back.
            Event::Send {
                kind: kind @ (Kind::PreVoteReply | Kind::VoteReply), to, says, ..
            } => {
                self.send_reply((to, server, kind == Kind::PreVoteReply), position, says);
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
        let first = *self.exchange(id);
        if first.received.is_some() {
            let exchanges = &mut self.attempts[id.0].exchanges;
            id.1 = exchanges.len();
            exchanges.push(Exchange { sent: first.sent, ..Exchange::new(first.voter) });
        }
        self.exchange(id).received = Some(position);
        self.handling.insert(link, id);
    }

    fn decide(&mut self, link: Link, term: Term, decision: (usize, bool)) {
        let (candidate, voter, is_pre_vote) = link;
        if candidate == voter {
            if let Some(index) = self.latest.get(&(candidate, term, is_pre_vote)) {
                self.attempts[*index].has_own_vote |= decision.1;
            }
            return;
        }

        // Other recorders write only the decision, not the messages.
        let handled = self.handling.remove(&link);
        let Some(id) = handled.or_else(|| self.add_exchange(link, term)) else { return };
        self.exchange(id).decision = Some(decision);
        self.unsent.entry(link).or_default().push_back(id);
    }

    fn send_reply(&mut self, link: Link, position: usize, says: Option<Says>) {
        let decided = self.unsent.get_mut(&link).and_then(VecDeque::pop_front);
        let Some(id) = decided.or_else(|| self.handling.remove(&link)) else { return };
        self.messages.insert(position, id);

        // A server that the test plays records only its messages.
        let exchange = self.exchange(id);
        exchange.reply_sent = Some(position);
        if let Some(Says::Granted(is_granted)) = says {
            exchange.decision.get_or_insert((position, is_granted));
        }
    }

    fn add_exchange(&mut self, link: Link, term: Term) -> Option<ExchangeId> {
        let (candidate, voter, is_pre_vote) = link;
        let index = *self.latest.get(&(candidate, term, is_pre_vote))?;
        let exchanges = &mut self.attempts[index].exchanges;
        exchanges.push(Exchange::new(voter));
        Some((index, exchanges.len() - 1))
    }

    fn exchange(&mut self, (attempt, exchange): ExchangeId) -> &mut Exchange {
        &mut self.attempts[attempt].exchanges[exchange]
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
        self.decision.is_some_and(|(_, is_granted)| is_granted)
    }
}

impl Attempt {
    /// Whether the record at this position comes before the attempt's end.
    pub(super) fn is_in_time(&self, position: usize) -> bool {
        self.end.is_none_or(|(end, _)| position <= end)
    }

    /// Whether the candidate received this voter's grant before the attempt ended.
    pub(super) fn counts(&self, exchange: &Exchange) -> bool {
        exchange.is_granted() && exchange.reply_received.is_some_and(|reply| self.is_in_time(reply))
    }

    /// Returns the exchange with this voter that got furthest.
    pub(super) fn best_exchange(&self, voter: Server) -> Option<&Exchange> {
        // Of equal ones, `max_by_key` returns the last.
        let exchanges = self.exchanges.iter().rev().filter(|exchange| exchange.voter == voter);
        exchanges.max_by_key(|exchange| {
            let steps = [exchange.received, exchange.reply_sent, exchange.reply_received];
            let progress = steps.iter().flatten().count();
            (self.counts(exchange), exchange.is_granted(), exchange.decision.is_some(), progress)
        })
    }

    pub(super) fn ending(&self) -> Option<Ending> {
        self.end.map(|(_, ending)| ending)
    }
}
