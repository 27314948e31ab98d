//! Hand-written traces: a builder that numbers the records, and an election among three servers.

use super::{S1, S2, S3, stamp};
use std::collections::BTreeMap;
use tracecheck_schema::{
    Durability, Event, Header, Kind, Record, Role, RunId, SCHEMA, Server, Stamp, State, Term, Timer,
};

pub(crate) struct Trace {
    pub(crate) records: Vec<Record>,
    last_seq: BTreeMap<Server, u64>,
    t_ns: u64,
}

pub(crate) fn header(name: &str, seed: u64) -> Header {
    Header {
        schema: SCHEMA,
        run: RunId { name: name.to_owned(), seed },
        kit: "0.1.0".to_owned(),
        servers: vec![S1, S2, S3],
        voters: vec![S1, S2, S3],
        scripted: vec![],
        durability: Durability::Assumed,
    }
}

pub(crate) fn follower(term: Term, voted_for: Option<Server>, leader_id: Option<Server>) -> State {
    State {
        term,
        role: Role::Follower,
        voted_for,
        leader_id,
        commit_index: 0,
        last_index: 0,
        last_term: 0,
    }
}

pub(crate) fn leader(term: Term, me: Server) -> State {
    State { role: Role::Leader, ..follower(term, Some(me), Some(me)) }
}

impl Trace {
    /// Appends a record shortly after the last one and returns its stamp.
    pub(crate) fn push(
        &mut self,
        server: Server,
        event: Event,
        state: State,
        cause: Option<Stamp>,
    ) -> Stamp {
        let last = self.last_seq.entry(server).or_insert(0);
        *last += 1;
        let at = stamp(server, *last);
        self.t_ns += 20_000_000;
        self.records.push(Record {
            at,
            t_ns: self.t_ns,
            event,
            state: Some(state),
            cause,
            clock: None,
        });
        at
    }

    /// s1 becomes leader of term 1 with s2's vote. s3 receives nothing.
    pub(crate) fn elected(seed: u64) -> Trace {
        let mut trace = Trace {
            records: vec![],
            last_seq: BTreeMap::new(),
            t_ns: 100_000_000 + 1_000 * (seed % 64),
        };
        let initial = follower(0, None, None);
        let term = 1;
        for server in [S1, S2, S3] {
            trace.push(server, Event::ServerStart { server_id: server }, initial, None);
        }
        let candidate = State { role: Role::Candidate, ..follower(term, Some(S1), None) };
        trace.push(S1, Event::CoordFail { server_id: S1 }, initial, None);
        trace.push(S1, Event::Proposal { server_id: S1, term }, candidate, None);
        trace.push(S1, Event::VoteRequest { server_id: S1, term }, candidate, None);
        trace.push(
            S1,
            Event::VoteConfirm { server_id: S1, candidate_server_id: S1, term },
            candidate,
            None,
        );
        let sent_at = trace.push(S1, send(Kind::VoteRequest, S2, term, None), candidate, None);
        let voter = follower(term, Some(S1), None);
        trace.push(
            S2,
            recv(Kind::VoteRequest, S1, term, vec![Timer::Election]),
            voter,
            Some(sent_at),
        );
        trace.push(
            S2,
            Event::VoteConfirm { server_id: S2, candidate_server_id: S1, term },
            voter,
            None,
        );
        let sent_at = trace.push(S2, send(Kind::VoteReply, S1, term, Some(S1)), voter, None);
        let leader_state = leader(term, S1);
        trace.push(
            S1,
            recv(Kind::VoteReply, S2, term, vec![Timer::Heartbeat]),
            leader_state,
            Some(sent_at),
        );
        trace.push(S1, Event::ProposalAccepted { server_id: S1, term }, leader_state, None);
        trace.push(S1, Event::CoordElected { server_id: S1, term }, leader_state, None);
        trace
    }
}

pub(crate) fn send(kind: Kind, to: Server, term: Term, votes_for: Option<Server>) -> Event {
    Event::Send { kind, to, term, votes_for, match_index: None, says: None }
}

pub(crate) fn recv(kind: Kind, from: Server, term: Term, armed: Vec<Timer>) -> Event {
    Event::Recv { kind, from, term, armed, says: None }
}
