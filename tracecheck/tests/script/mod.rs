//! A concise way to write traces by hand: `Script::started(3).timeout(1).timeout(1).end()`.
//!
//! A `Script` numbers each node's records and adds the node's state, so tests contain only the
//! relevant details. It does not validate anything, because tests also need inconsistent traces.

mod clients;
mod logs;
mod shards;

pub(crate) use clients::{append, c, cas, done, get, op, put, swapped, value};
pub(crate) use logs::Entry;
pub(crate) use shards::{absent, frozen, served};

use std::collections::BTreeMap;
use tracecheck::schema::{
    Action, Durability, Event, Header, Index, Kind, Node, Record, RejectReason, Role, RunId,
    SCHEMA, Says, Server, Stamp, State, Term, Timer, write_header, write_record,
};

pub(crate) const INITIAL_STATE: State = State {
    term: 0,
    role: Role::Follower,
    voted_for: None,
    leader_id: None,
    commit_index: 0,
    last_index: 0,
    last_term: 0,
};

#[derive(Clone)]
pub(crate) struct Script {
    pub(crate) header: Header,
    pub(crate) records: Vec<Record>,
    /// The incarnation and sequence number of each node's next record.
    next: BTreeMap<Node, (u32, u64)>,
    states: BTreeMap<u8, State>,
}

pub(crate) fn s(number: u8) -> Server {
    Server(number)
}

impl Script {
    /// Returns a script with `servers` voters that have not started. Their disks are assumed to be
    /// durable.
    pub(crate) fn of(servers: u8) -> Script {
        let voters: Vec<Server> = (1..=servers).map(Server).collect();
        let header = Header {
            schema: SCHEMA,
            run: RunId { name: "example".to_owned(), seed: 1 },
            kit: "0.1.0".to_owned(),
            servers: voters.clone(),
            voters,
            scripted: vec![],
            durability: Durability::Assumed,
        };
        Script { header, records: vec![], next: BTreeMap::new(), states: BTreeMap::new() }
    }

    /// Like `of`, with all servers started.
    pub(crate) fn started(servers: u8) -> Script {
        let mut script = Script::of(servers);
        script.each(1..=servers, |script, number| script.start(number));
        script
    }

    pub(crate) fn with_real_disks(mut self) -> Script {
        self.header.durability = Durability::Real;
        self
    }

    /// Counts the times from 1970, as real processes do.
    pub(crate) fn on_real_clocks(mut self) -> Script {
        for record in &mut self.records {
            record.t_ns += 1_800_000_000_000_000_000;
        }
        self
    }

    /// Adds records whose times are this many seconds later.
    pub(crate) fn later(&mut self, seconds: u64, add: impl FnOnce(&mut Script)) {
        let first = self.records.len();
        add(self);
        for record in &mut self.records[first..] {
            record.t_ns += seconds * 1_000_000_000;
        }
    }

    /// Returns a script in which the leader s1 is killed, without a record of it. Five seconds
    /// later, s2 is the leader.
    pub(crate) fn with_killed_leader(restarts: bool) -> Script {
        let mut script = Script::with_leader();
        script.later(5, |script| {
            script.election(2, 3, 2);
            if restarts {
                script.new_incarnation(s(1)).set(1, |state| state.role = Role::Follower).start(1);
                script.heartbeat(2, 3, 2);
            }
        });
        script
    }

    /// Marks this server as simulated by the test.
    pub(crate) fn scripted(mut self, number: u8) -> Script {
        self.header.scripted.push(Server(number));
        self
    }

    /// Applies an arbitrary change that has no dedicated method.
    pub(crate) fn then(&mut self, change: impl FnOnce(&mut Script)) -> &mut Script {
        change(self);
        self
    }

    /// Applies a change for each of these items.
    pub(crate) fn each<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut step: impl for<'a> FnMut(&'a mut Script, T) -> &'a mut Script,
    ) -> &mut Script {
        for item in items {
            step(self, item);
        }
        self
    }

    /// Turns the server's records from `actions` into one step: all carry its final state.
    pub(crate) fn step(
        &mut self,
        number: u8,
        actions: impl for<'a> FnOnce(&'a mut Script) -> &'a mut Script,
    ) -> &mut Script {
        let first = self.records.len();
        let state = actions(self).state(number);
        for record in &mut self.records[first..] {
            if record.server() == Some(s(number)) && record.state.is_some() {
                record.state = Some(state);
            }
        }
        self
    }

    /// Keeps only s1 to `count` as the initial voters.
    pub(crate) fn with_voters(mut self, count: usize) -> Script {
        self.header.voters.truncate(count);
        self
    }

    /// Changes the state that the server's subsequent records carry.
    pub(crate) fn set(&mut self, number: u8, change: impl FnOnce(&mut State)) -> &mut Script {
        change(self.states.entry(number).or_insert(INITIAL_STATE));
        self
    }

    /// Returns the state that the server's subsequent records will carry.
    pub(crate) fn state(&mut self, number: u8) -> State {
        *self.states.entry(number).or_insert(INITIAL_STATE)
    }

    pub(crate) fn term(&mut self, number: u8, term: Term) -> &mut Script {
        self.set(number, |state| state.term = term)
    }

    pub(crate) fn vote(&mut self, number: u8, term: Term, voted_for: u8) -> &mut Script {
        self.set(number, |state| (state.term, state.voted_for) = (term, Some(s(voted_for))))
    }

    /// Sets the last entry of the server's log.
    pub(crate) fn log(&mut self, number: u8, last_index: Index, last_term: Term) -> &mut Script {
        self.set(number, |state| (state.last_index, state.last_term) = (last_index, last_term))
    }

    /// The server considers itself a candidate in its term.
    pub(crate) fn stands(&mut self, number: u8) -> &mut Script {
        self.set(number, |state| state.role = Role::Candidate)
    }

    /// The server considers itself the leader of its term.
    pub(crate) fn leads(&mut self, number: u8) -> &mut Script {
        self.set(number, |state| (state.role, state.leader_id) = (Role::Leader, Some(s(number))))
    }

    /// Starts a new incarnation of the node.
    pub(crate) fn new_incarnation(&mut self, node: impl Into<Node>) -> &mut Script {
        let next = self.next.entry(node.into()).or_insert((1, 1));
        *next = (next.0 + 1, 1);
        self
    }

    /// Skips sequence numbers, as if the node had written further records that are missing.
    pub(crate) fn skip(&mut self, node: impl Into<Node>, records: u64) -> &mut Script {
        self.next.entry(node.into()).or_insert((1, 1)).1 += records;
        self
    }

    pub(crate) fn push(
        &mut self,
        node: impl Into<Node>,
        event: Event,
        state: Option<State>,
        cause: Option<Stamp>,
    ) -> &mut Script {
        let node = node.into();
        let next = self.next.entry(node).or_insert((1, 1));
        let at = Stamp { node, inc: next.0, seq: next.1 };
        next.1 += 1;
        let t_ns = (self.records.len() as u64 + 1) * 1_000_000;
        self.records.push(Record { at, t_ns, event, state, cause, clock: None });
        self
    }

    /// Returns the last record.
    pub(crate) fn last(&mut self) -> &mut Record {
        self.records.last_mut().expect("the script has a record")
    }

    /// Adds a record with the server's state.
    pub(crate) fn record(&mut self, number: u8, event: Event) -> &mut Script {
        let state = self.state(number);
        self.push(s(number), event, Some(state), None)
    }

    /// Adds a record without a state.
    pub(crate) fn emit(&mut self, node: impl Into<Node>, event: Event) -> &mut Script {
        self.push(node, event, None, None)
    }

    pub(crate) fn start(&mut self, number: u8) -> &mut Script {
        self.record(number, Event::ServerStart { server_id: s(number) })
    }

    pub(crate) fn joining(&mut self, number: u8) -> &mut Script {
        self.record(number, Event::ServerJoining { server_id: s(number) })
    }

    pub(crate) fn joined(&mut self, number: u8) -> &mut Script {
        self.record(number, Event::ServerJoined { server_id: s(number) })
    }

    pub(crate) fn crash(&mut self, number: u8) -> &mut Script {
        self.emit(Node::Net, Event::Crash { server_id: s(number) })
    }

    /// The server crashes and restarts with this state. With real disks, a record shows that the
    /// disk held the same state and no entries.
    pub(crate) fn restart(&mut self, number: u8, restored: State) -> &mut Script {
        self.restart_without_disk_record(number, restored);
        if self.header.durability == Durability::Real {
            let State { term, voted_for, .. } = restored;
            self.restored(number, (term, voted_for), (0, 0), &[]);
        }
        self
    }

    /// The server crashes and restarts with this state. No record shows the contents of the disk.
    pub(crate) fn restart_without_disk_record(
        &mut self,
        number: u8,
        restored: State,
    ) -> &mut Script {
        self.crash(number)
            .new_incarnation(s(number))
            .set(number, |state| *state = restored)
            .start(number)
    }

    pub(crate) fn timeout(&mut self, number: u8) -> &mut Script {
        self.record(number, Event::CoordFail { server_id: s(number) })
    }

    pub(crate) fn proposal(&mut self, number: u8, term: Term) -> &mut Script {
        self.record(number, Event::Proposal { server_id: s(number), term })
    }

    pub(crate) fn request_votes(&mut self, number: u8, term: Term) -> &mut Script {
        self.record(number, Event::VoteRequest { server_id: s(number), term })
    }

    pub(crate) fn confirm(&mut self, voter: u8, candidate: u8, term: Term) -> &mut Script {
        self.record(
            voter,
            Event::VoteConfirm { server_id: s(voter), candidate_server_id: s(candidate), term },
        )
    }

    pub(crate) fn refuse(
        &mut self,
        voter: u8,
        candidate: u8,
        term: Term,
        reason: Option<RejectReason>,
    ) -> &mut Script {
        let (server_id, candidate_server_id) = (s(voter), s(candidate));
        self.record(voter, Event::VoteReject { server_id, candidate_server_id, term, reason })
    }

    pub(crate) fn accepted(&mut self, number: u8, term: Term) -> &mut Script {
        self.record(number, Event::ProposalAccepted { server_id: s(number), term })
    }

    pub(crate) fn elected(&mut self, number: u8, term: Term) -> &mut Script {
        self.leads(number).record(number, Event::CoordElected { server_id: s(number), term })
    }

    /// A sync completes: the disk now has the server's state.
    pub(crate) fn sync(&mut self, number: u8) -> &mut Script {
        let State { term, voted_for, last_index, last_term, .. } = self.state(number);
        self.emit(
            s(number),
            Event::Durable { term, voted_for, last_index, last_term, snap_index: 0 },
        )
    }

    pub(crate) fn sync_if_real(&mut self, number: u8) -> &mut Script {
        if self.header.durability == Durability::Real { self.sync(number) } else { self }
    }

    pub(crate) fn send(&mut self, from: u8, kind: Kind, to: u8, term: Term) -> &mut Script {
        let votes_for = (kind == Kind::VoteRequest).then_some(s(from));
        self.send_with(from, kind, to, term, votes_for, None)
    }

    pub(crate) fn send_with(
        &mut self,
        from: u8,
        kind: Kind,
        to: u8,
        term: Term,
        votes_for: Option<Server>,
        match_index: Option<Index>,
    ) -> &mut Script {
        let details = match kind {
            Kind::VoteReply => Some(Says::Granted(votes_for.is_some())),
            Kind::AppendReply => Some(match_index.map_or(Says::Refused, Says::Agree)),
            _ => None,
        };
        self.emit(
            s(from),
            Event::Send { kind, to: s(to), term, votes_for, match_index, says: details },
        )
    }

    /// Sends the reply that grants a vote.
    pub(crate) fn send_vote(&mut self, voter: u8, candidate: u8, term: Term) -> &mut Script {
        self.send_with(voter, Kind::VoteReply, candidate, term, Some(s(candidate)), None)
    }

    /// The last message from `from` to this server arrives.
    pub(crate) fn recv(&mut self, number: u8, from: u8) -> &mut Script {
        self.recv_resetting_timers(number, from, &[])
    }

    /// Like `recv`, but the server also resets timers.
    pub(crate) fn recv_resetting_timers(
        &mut self,
        number: u8,
        from: u8,
        armed: &[Timer],
    ) -> &mut Script {
        self.recv_earlier(number, from, 0, armed)
    }

    /// Like `recv`, but for an earlier message; `skip` is the number of messages sent after it.
    pub(crate) fn recv_earlier(
        &mut self,
        number: u8,
        from: u8,
        skip: usize,
        armed: &[Timer],
    ) -> &mut Script {
        let mut sent = self.records.iter().rev().filter_map(|record| match record.event {
            Event::Send { kind, to, term, .. }
                if record.at.node == s(from).into() && to == s(number) =>
            {
                Some((record.at, kind, term))
            }
            _ => None,
        });
        let (message, kind, term) = sent.nth(skip).expect("the message was sent");
        let event = Event::Recv { kind, from: s(from), term, armed: armed.to_vec(), says: None };
        let state = self.state(number);
        self.push(s(number), event, Some(state), Some(message))
    }

    /// An election timeout and the candidacy that follows it. With real disks, the candidate's vote
    /// is synced.
    pub(crate) fn campaign(&mut self, number: u8, term: Term) -> &mut Script {
        self.set(number, |state| {
            (state.term, state.role, state.voted_for) = (term, Role::Candidate, Some(s(number)));
            state.leader_id = None;
        });
        self.timeout(number)
            .proposal(number, term)
            .confirm(number, number, term)
            .request_votes(number, term);
        self.sync_if_real(number)
    }

    /// A pre-vote is requested and granted. The reply has not arrived yet.
    pub(crate) fn pre_vote(&mut self, candidate: u8, voter: u8, term: Term) -> &mut Script {
        let (server_id, candidate_server_id) = (s(voter), s(candidate));
        self.send(candidate, Kind::PreVoteRequest, voter, term).recv(voter, candidate);
        self.record(voter, Event::PreVoteConfirm { server_id, candidate_server_id, term });
        self.send(voter, Kind::PreVoteReply, candidate, term)
    }

    /// The last message from `from` arrives, and makes the server a candidate.
    pub(crate) fn campaign_after(&mut self, number: u8, from: u8, term: Term) -> &mut Script {
        self.vote(number, term, number).stands(number).recv(number, from).proposal(number, term)
    }

    /// Adds the answer to a request that arrived after the record `arrival`.
    pub(crate) fn answers_request(
        &mut self,
        number: u8,
        event: Event,
        arrival: u64,
    ) -> &mut Script {
        let at = self.record(number, event).last().at;
        self.last().cause = Some(Stamp { seq: arrival, ..at });
        self
    }

    /// Returns the sequence number of the server's last record.
    pub(crate) fn seq(&self, number: u8) -> u64 {
        self.next.get(&s(number).into()).map_or(0, |(_, next)| next - 1)
    }

    /// A vote request arrives, and the voter adopts its term.
    pub(crate) fn recv_vote(&mut self, candidate: u8, voter: u8, term: Term) -> &mut Script {
        self.send(candidate, Kind::VoteRequest, voter, term);
        self.set(voter, |state| {
            if state.term < term {
                (state.term, state.role, state.voted_for, state.leader_id) =
                    (term, Role::Follower, None, None);
            }
        });
        self.recv(voter, candidate)
    }

    /// A vote is requested and granted. The reply has not arrived yet.
    pub(crate) fn grant(&mut self, candidate: u8, voter: u8, term: Term) -> &mut Script {
        self.set(voter, |state| (state.role, state.leader_id) = (Role::Follower, None));
        self.vote(voter, term, candidate);
        self.send(candidate, Kind::VoteRequest, voter, term).recv(voter, candidate);
        self.confirm(voter, candidate, term).sync_if_real(voter).send_vote(voter, candidate, term)
    }

    /// The server declares itself the winner, regardless of the votes.
    pub(crate) fn wins(&mut self, number: u8, term: Term) -> &mut Script {
        self.leads(number).accepted(number, term).elected(number, term)
    }

    /// A complete election that `number` wins with `voter`'s vote.
    pub(crate) fn election(&mut self, number: u8, voter: u8, term: Term) -> &mut Script {
        self.campaign(number, term).grant(number, voter, term).leads(number).recv(number, voter);
        self.wins(number, term)
    }

    /// A leader's heartbeat arrives at a follower, which adopts its term.
    pub(crate) fn heartbeat(&mut self, leader: u8, follower: u8, term: Term) -> &mut Script {
        self.send(leader, Kind::AppendRequest, follower, term).appended(leader, follower, term)
    }

    /// Removes the state from the last record with this action.
    pub(crate) fn strip_state(&mut self, action: Action) -> &mut Script {
        let last = self.records.iter_mut().rev().find(|record| record.event.action() == action);
        last.expect("the script has such a record").state = None;
        self
    }

    /// Removes the last record with this action, as if it had been lost or never written.
    pub(crate) fn lose(&mut self, action: Action) -> &mut Script {
        let last = self.records.iter().rposition(|record| record.event.action() == action);
        self.records.remove(last.expect("the script has such a record"));
        self
    }

    /// Ends the run and returns the script.
    pub(crate) fn end(&mut self) -> Script {
        let records = self.records.len() as u64;
        self.emit(Node::Run, Event::RunEnd { records, completed: true }).clone()
    }

    /// Ends the run as stopped early and returns the script.
    pub(crate) fn stopped(&mut self) -> Script {
        let records = self.records.len() as u64;
        self.emit(Node::Run, Event::RunEnd { records, completed: false }).clone()
    }

    /// Returns the trace as file contents.
    pub(crate) fn text(&self) -> String {
        let mut out = Vec::new();
        write_header(&self.header, &mut out);
        for record in &self.records {
            write_record(record, &mut out);
        }
        String::from_utf8(out).expect("a trace is valid UTF-8")
    }
}

/// Returns a run in which three servers elect a leader.
pub(crate) fn passing_trace() -> Script {
    Script::started(3).election(1, 2, 1).heartbeat(1, 2, 1).end()
}
