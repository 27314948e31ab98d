//! Scripted servers: their requests, their replies and their trace records.
//!
//! They react to every message the way real servers do: each has a log and replies to AppendEntries
//! accordingly. Correct leaders are therefore free to send different numbers of messages. The
//! script dictates only how a scripted server votes.

use super::message::{Message, Topic};
use super::scripted_log::ScriptedLog;
use super::step::{ScriptedRequest, Selector};
use super::words::entry;
use super::world::{Packet, World, record_send};
use labrpc::Host;
use labrpc::schema::{EntryId, Event, State};
use raft::core::{
    AppendArgs, Change, Entry, Index, InstallArgs, Rep, Req, Role, Saved, Server, Term,
    TimeoutArgs, TimeoutReply, VoteArgs, VoteReply,
};
use raft::observe::{operation, request_details};
use scenario::ScenarioResult;
use std::rc::Rc;

/// A scripted server.
pub(super) struct ScriptedServer {
    me: Server,
    host: Rc<dyn Host>,
    pub(super) log: ScriptedLog,
    /// The commit index that it claims as a leader.
    commit: Index,
    /// The snapshot chunks that it has sent.
    pub(super) chunks: Vec<InstallArgs>,
}

impl World {
    /// Sends a request from a scripted server, which is delivered immediately.
    pub(super) fn send_scripted_request(&mut self, link: &Selector, req: Req) {
        let Selector { from, to, .. } = *link;
        let term = req.term();
        let Some(server) = self.scripted.get_mut(&from) else { return };
        let recorder = server.host.recorder().clone();
        match &req {
            Req::Vote(args) => {
                server.log.term = server.log.term.max(term);
                let state = claimed_state(Role::Candidate, term, (args.last_index, args.last_term));
                recorder.record(Event::VoteRequest { server_id: from, term }, Some(state), None);
            }
            Req::Append(args) if !args.is_bare() => server.record_leader_events(to, args),
            Req::Install(args) => server.chunks.push(args.clone()),
            _ => {}
        }

        let mut packet = Packet::request(from, to, req);
        record_send(&mut packet, &recorder);
        self.deliver(packet);
    }

    /// Makes a scripted server reply to the oldest matching request.
    pub(super) fn answer(
        &mut self,
        text: &str,
        link: &Selector,
        granted: Option<bool>,
        term: Option<Term>,
    ) -> ScenarioResult {
        let (me, candidate) = (link.from, link.to);
        let request_link = Selector { from: candidate, to: me, topic: link.topic, position: 0 };
        let is_request =
            |packet: &Packet| request_link.matches(packet) && !packet.message.is_reply();
        let Some(position) = self.packets.iter().position(is_request) else {
            return Err(self.no_such_message(text, candidate, me));
        };
        let packet = self.packets.remove(position);
        if granted == Some(true) {
            self.check_vote_request(me, packet.message.request(), term)?;
        }
        if let Some(scripted) = self.scripted.get_mut(&me) {
            self.packets.extend(scripted.answer(packet, granted.unwrap_or(false), term));
        }
        Ok(())
    }

    /// Checks a request that the script grants, assuming that the candidate has described itself
    /// correctly. `reply_term` is the term of the reply to a pre-vote.
    fn check_vote_request(
        &self,
        me: Server,
        req: &Req,
        reply_term: Option<Term>,
    ) -> ScenarioResult {
        let (Req::PreVote(args) | Req::Vote(args)) = req else { return Ok(()) };
        let VoteArgs { term, candidate, last_index, last_term } = *args;
        let Some(voter) = self.scripted.get(&me) else { return Ok(()) };
        let fail = |message, expected: String| {
            Err(self.unmet(message, &expected, candidate, "its last event"))
        };

        let is_pre_vote = matches!(req, Req::PreVote(_));
        let own_term = reply_term.filter(|_| is_pre_vote).unwrap_or(voter.log.term);
        if term < own_term + Term::from(is_pre_vote) {
            let vote = if is_pre_vote { "pre-vote" } else { "vote" };
            return fail(
                format!(
                    "{candidate} asked {me} for its {vote} in term {term}, but {me} is in term \
                     {own_term}."
                ),
                format!(
                    "{candidate} should request votes in the term after the latest one it has seen \
                     (§5.2)."
                ),
            );
        }

        let Some(real) = self.real.get(&candidate) else { return Ok(()) };
        let state = real.core.state();
        let is_current = matches!(state.role, Role::PreCandidate | Role::Candidate)
            && state.term + Term::from(is_pre_vote) == term;
        if is_current && (last_index, last_term) != (state.last_index, state.last_term) {
            return fail(
                format!(
                    "{candidate} told {me} that its log ends with entry {last_index} of term \
                     {last_term}, but it ends with entry {} of term {}.",
                    state.last_index, state.last_term
                ),
                format!("{candidate} should have sent the last entry of its own log (§5.4.1)."),
            );
        }
        Ok(())
    }
}

impl ScriptedServer {
    /// Starts a server with the log from its `disk` line.
    pub(super) fn start(host: Rc<dyn Host>, me: Server, saved: Option<Saved>) -> ScriptedServer {
        let log = ScriptedLog::from_saved(saved.clone().unwrap_or_default());
        let state = Some(claimed_state(Role::Follower, log.term, log.last()));
        host.recorder().record(Event::ServerStart { server_id: me }, state, None);
        if let Some(saved) = saved {
            let term = saved.hard.term;
            let voted_for = saved.hard.vote;
            let entries = ids(saved.log.entries(), 1);
            let restored =
                Event::Restored { term, voted_for, snap_index: 0, snap_term: 0, entries };
            host.recorder().record(restored, state, None);
        }
        ScriptedServer { me, host, log, commit: 0, chunks: Vec::new() }
    }

    /// Replies to a request. `granted` is the reply to a vote request. `term` sets the term of the
    /// reply, which defaults to the request's term or a later one that the server has seen.
    pub(super) fn answer(
        &mut self,
        packet: Packet,
        granted: bool,
        term: Option<Term>,
    ) -> Option<Packet> {
        let Message::Request(req) = &packet.message else { return None };
        let (rep, change) = self.handle(req, granted, term);
        self.record_follower_events(&packet, &rep, change);

        let mut reply = packet.into_reply(rep);
        reply.tag.late = false;
        record_send(&mut reply, self.host.recorder());
        Some(reply)
    }

    /// Updates the term and the log for a request. Returns the reply and the change to the log.
    fn handle(&mut self, req: &Req, granted: bool, term: Option<Term>) -> (Rep, Option<Change>) {
        let reply_term = term.unwrap_or(req.term());
        match req {
            Req::PreVote(_) => (Rep::PreVote(VoteReply { term: reply_term, granted }), None),
            Req::Vote(args) | Req::VoteNow(args) => {
                self.log.term = self.log.term.max(if granted { args.term } else { reply_term });
                (Rep::Vote(VoteReply { term: reply_term, granted }), None)
            }
            Req::Append(args) => {
                self.log.term = self.log.term.max(term.unwrap_or(0));
                let (rep, change) = self.log.append(args);
                (Rep::Append(rep), change)
            }
            Req::Install(args) => {
                self.log.term = self.log.term.max(term.unwrap_or(0));
                (Rep::Install(self.log.install(args)), None)
            }
            Req::TimeoutNow(_) => (Rep::TimeoutNow(TimeoutReply { term: reply_term }), None),
        }
    }

    /// Records the events that a real follower would have recorded before sending this reply:
    /// receiving the request, voting or writing the entries, and accepting or rejecting them.
    fn record_follower_events(&self, request: &Packet, rep: &Rep, change: Option<Change>) {
        let (from, req) = (request.from, request.message.request());
        let term = req.term();
        let recorder = self.host.recorder();
        let state = Some(claimed_state(Role::Follower, rep.term(), self.log.last()));

        let says = request_details(req);
        let received = Event::Recv { kind: req.kind(), from, term, armed: vec![], says };
        recorder.record(received, state, request.tag.stamp);

        if let Rep::Vote(VoteReply { granted: true, .. }) = rep {
            let event = Event::VoteConfirm { server_id: self.me, candidate_server_id: from, term };
            recorder.record(event, state, None);
        }
        if let Some(change) = change {
            let entries = ids(&change.entries, change.from);
            let event =
                Event::LogWrite { term: rep.term(), voted_for: None, from: change.from, entries };
            recorder.record(event, state, None);
        }
        if let (Req::Append(args), Rep::Append(rep)) = (req, rep) {
            let match_index = args.prev_index + args.entries.len() as Index;
            let event = if rep.success {
                Event::AppendConfirm { to: from, term, match_index }
            } else {
                Event::AppendReject { to: from, term }
            };
            recorder.record(event, state, None);
        }
    }

    /// Records the events that a real leader would have recorded before sending this message:
    /// writing the entries, committing them, and AppendEntry.
    fn record_leader_events(&mut self, to: Server, args: &AppendArgs) {
        let recorder = self.host.recorder();
        let term = args.term;
        if let Some(change) = self.log.announce(self.me, args) {
            let state = Some(claimed_state(Role::Leader, term, self.log.last()));
            let entries = ids(&change.entries, change.from);
            let event = Event::LogWrite { term, voted_for: None, from: change.from, entries };
            recorder.record(event, state, None);
        }
        let state = Some(State {
            commit_index: args.commit,
            ..claimed_state(Role::Leader, term, self.log.last())
        });
        while self.commit < args.commit.min(self.log.last().0) {
            self.commit += 1;
            let index = self.commit;
            if let Some(entry) = self.log.history.get(&index) {
                let entry_term = entry.term;
                let operation = operation(entry);
                recorder.record(
                    Event::CoordCommit { term, index, entry_term, operation },
                    state,
                    None,
                );
            }
        }
        let event = Event::AppendEntry {
            to,
            term,
            prev_index: args.prev_index,
            prev_term: args.prev_term,
            entries: ids(&args.entries, args.prev_index + 1),
            leader_commit: args.commit,
        };
        recorder.record(event, state, None);
    }
}

fn ids(entries: &[Entry], first: Index) -> Vec<EntryId> {
    let entries = entries.iter().zip(first..);
    entries.map(|(entry, index)| EntryId(index, entry.term, operation(entry))).collect()
}

/// Returns the state that a scripted server claims to have.
fn claimed_state(role: Role, term: Term, (last_index, last_term): (Index, Term)) -> State {
    State { term, role, voted_for: None, leader_id: None, commit_index: 0, last_index, last_term }
}

/// Returns the message that an `ask` line describes.
pub(super) fn request(request: &ScriptedRequest) -> Req {
    let from = request.link.from;
    let term = request.term;
    let vote =
        VoteArgs { term, candidate: from, last_index: request.last.0, last_term: request.last.1 };
    match request.link.topic {
        Some(Topic::PreVote) => Req::PreVote(vote),
        Some(Topic::Vote) | None => Req::Vote(vote),
        Some(Topic::Append | Topic::Heartbeat | Topic::Entries) => Req::Append(AppendArgs {
            round: 0,
            term,
            leader: from,
            prev_index: request.prev.0,
            prev_term: request.prev.1,
            entries: request
                .entries
                .iter()
                .zip(request.prev.0 + 1..)
                .map(|(term, index)| entry(*term, index))
                .collect(),
            commit: request.commit,
        }),
        Some(Topic::Install) => Req::Install(InstallArgs {
            term,
            leader: from,
            last_index: request.last.0,
            last_term: request.last.1,
            offset: request.offset,
            data: request.data.clone().into_bytes(),
            done: request.done,
        }),
        Some(Topic::TimeoutNow) => Req::TimeoutNow(TimeoutArgs { term, leader: from }),
    }
}
