//! Who was the leader, and when. The answers, the page and the statistics all use this.
//!
//! Other recorders need not record that a leader steps down or crashes, so each end says how
//! certain it is.

use crate::recording::Recording;
use std::collections::BTreeMap;
use tracecheck_schema::{Action, Event, GroupId, Header, Kind, Record, Role, Server, Term};

/// The position and the time of a record.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    pub position: usize,
    pub t_ns: u64,
}

/// The period in which a server considered itself the leader of a term.
#[derive(Clone, Copy, Debug)]
pub struct Leadership {
    pub server: Server,
    pub group: Option<GroupId>,
    pub term: Term,
    /// The first record that shows it. That may be the arrival of the last vote.
    pub first_sign: usize,
    /// Its CoordElected, or else its first sign.
    pub from: Moment,
    /// `None` if nothing suggests that it ended.
    pub end: Option<End>,
}

#[derive(Clone, Copy, Debug)]
pub struct End {
    pub at: Moment,
    pub sign: Sign,
}

/// What shows that a leadership has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    StepDown,
    Crash,
    /// The server does something that the leader of that term would not do.
    Behaviour,
    /// A later term has a leader, and the server never acts as the leader again. It may have
    /// stopped leading earlier or later.
    Successor,
}

/// Follows the leaders of all groups.
#[derive(Clone, Debug)]
pub struct Leaders {
    is_from_kit: bool,
    /// In the order in which they began.
    all: Vec<Leadership>,
    /// The index of each server's latest leadership, unless it has certainly ended.
    current: BTreeMap<Server, usize>,
    groups: BTreeMap<Server, GroupId>,
}

impl Leaders {
    pub fn new(header: &Header) -> Leaders {
        Leaders {
            is_from_kit: header.is_from_kit(),
            all: Vec::new(),
            current: BTreeMap::new(),
            groups: BTreeMap::new(),
        }
    }

    pub fn all(&self) -> &[Leadership] {
        &self.all
    }

    /// Returns the indexes of the leaderships that the next record may change.
    pub fn unsettled(&self) -> impl Iterator<Item = usize> {
        self.current.values().copied()
    }

    pub fn group(&self, server: Server) -> Option<GroupId> {
        self.groups.get(&server).copied()
    }

    /// Whether a leadership ended exactly at this end, and not unnoticed at another time.
    pub fn is_exact(&self, end: End, recording: &Recording) -> bool {
        match end.sign {
            Sign::StepDown => true,
            Sign::Crash => recording.has(Action::CoordStepDown),
            Sign::Behaviour => self.is_from_kit && recording.has_states(),
            Sign::Successor => false,
        }
    }

    pub fn observe(&mut self, position: usize, record: &Record) {
        let at = Moment { position, t_ns: record.t_ns };
        match (&record.event, record.server()) {
            (Event::GroupFormed { group, servers }, _) => {
                self.groups.extend(servers.iter().map(|server| (*server, *group)));
            }
            (Event::Crash { server_id }, _) => {
                self.settle(*server_id, End { at, sign: Sign::Crash });
            }
            (_, Some(server)) => match led_term(record) {
                Some(term) => self.lead(server, term, at, record),
                None => self.look_for_end(server, at, record),
            },
            _ => {}
        }
    }

    /// Ends the leadership during which a server went down without a record of it.
    pub fn add_outage(&mut self, server: Server, t_ns: u64) {
        let mut own = self.all.iter_mut().filter(|leadership| leadership.server == server);
        if let Some(leadership) = own.rfind(|leadership| leadership.from.t_ns <= t_ns)
            && leadership.end.is_none_or(|end| t_ns < end.at.t_ns || end.sign == Sign::Successor)
        {
            let at = Moment { t_ns, ..leadership.from };
            leadership.end = Some(End { at, sign: Sign::Crash });
        }
    }

    /// Notes that a server acts as the leader of a term.
    fn lead(&mut self, server: Server, term: Term, at: Moment, record: &Record) {
        // In the step in which a leader steps down, it may still commit or send entries.
        let is_election = matches!(record.event, Event::CoordElected { .. });
        let shows_role = is_election || record.state.is_some();
        if !shows_role && self.has_stopped_leading(server, term) {
            return;
        }

        // Continue the server's leadership of this term, or begin one.
        if let Some(&index) = self.current.get(&server)
            && self.all[index].term == term
        {
            if is_election {
                self.all[index].from = at;
            }
            self.all[index].end = None;
        } else {
            self.begin(server, term, at);
        }

        // The kit records every end, so there a leader without one still considers itself leader.
        let is_every_end_recorded = self.is_from_kit && record.state.is_some();
        if !is_every_end_recorded {
            self.end_predecessors(self.group(server), term, at);
        }
    }

    /// Whether a server has led this term, and certainly leads no more.
    fn has_stopped_leading(&self, server: Server, term: Term) -> bool {
        !self.current.contains_key(&server)
            && self.all.iter().any(|past| past.server == server && past.term == term)
    }

    /// Begins a leadership, which ends the server's previous one.
    fn begin(&mut self, server: Server, term: Term, at: Moment) {
        if let Some(previous) = self.current.insert(server, self.all.len()) {
            self.all[previous].end.get_or_insert(End { at, sign: Sign::Behaviour });
        }
        let group = self.group(server);
        let first_sign = at.position;
        self.all.push(Leadership { server, group, term, first_sign, from: at, end: None });
    }

    /// Ends a group's leaderships of earlier terms, unless they already have an end.
    fn end_predecessors(&mut self, group: Option<GroupId>, term: Term, at: Moment) {
        for index in self.current.values() {
            let other = &mut self.all[*index];
            if other.group == group && other.term < term {
                other.end.get_or_insert(End { at, sign: Sign::Successor });
            }
        }
    }

    /// Handles a record in which a server does not act as a leader.
    fn look_for_end(&mut self, server: Server, at: Moment, record: &Record) {
        let Some(&index) = self.current.get(&server) else { return };
        let leadership = &mut self.all[index];
        let end = End { at, sign: Sign::Behaviour };
        match record.event {
            Event::CoordStepDown { .. } if !self.is_from_kit || leadership.end.is_none() => {
                leadership.end = Some(End { at, sign: Sign::StepDown });
                self.current.remove(&server);
            }
            Event::CoordStepDown { .. } | Event::ServerStart { .. } => self.settle(server, end),
            // This stays open to correction: a faulty leader may go on leading.
            _ if record.state.is_some() || contradicts_leading(&record.event, leadership.term) => {
                leadership.end_by(end);
            }
            _ => {}
        }
    }

    /// Ends a server's leadership for good.
    fn settle(&mut self, server: Server, end: End) {
        if let Some(index) = self.current.remove(&server) {
            self.all[index].end_by(end);
        }
    }
}

impl Leadership {
    /// Sets the end, unless the server itself has already shown an earlier one.
    fn end_by(&mut self, end: End) {
        if self.end.is_none_or(|earlier| earlier.sign == Sign::Successor) {
            self.end = Some(end);
        }
    }
}

/// Returns the term that a record shows its server to lead.
pub fn led_term(record: &Record) -> Option<Term> {
    match (&record.event, record.state) {
        (Event::CoordElected { term, .. }, _) => Some(*term),
        (_, Some(state)) if state.role == Role::Leader => Some(state.term),
        (
            Event::ProposalAccepted { term, .. }
            | Event::AppendEntry { term, .. }
            | Event::CoordCommit { term, .. },
            None,
        ) => Some(*term),
        _ => None,
    }
}

/// Whether an event shows that its server no longer leads this term.
fn contradicts_leading(event: &Event, led: Term) -> bool {
    match *event {
        Event::CoordFail { .. } | Event::PreVoteRequest { .. } => true,
        // A leader may ignore the term of a request for a vote (thesis §4.2.3).
        Event::Recv { kind: Kind::PreVoteRequest | Kind::VoteRequest, .. }
        | Event::Send { kind: Kind::PreVoteReply, .. } => false,
        // It may also ignore a reply to a request of an earlier term.
        Event::Recv { kind: Kind::PreVoteReply | Kind::VoteReply, .. } => false,
        Event::Recv { term, .. }
        | Event::Send { term, .. }
        | Event::Proposal { term, .. }
        | Event::VoteRequest { term, .. }
        | Event::VoteConfirm { term, .. }
        | Event::AppendConfirm { term, .. }
        | Event::AppendReject { term, .. }
        | Event::ServerCommit { term, .. }
        | Event::LogWrite { term, .. } => term > led,
        _ => false,
    }
}
