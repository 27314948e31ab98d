//! A server in an exploration: a core, its disk, and the effects that are waiting for writes to
//! become durable.
//!
//! It drives a core the way the driver does: it passes inputs to the core, writes to the disk, and
//! sends messages once [`Release`] permits it. Unlike the driver, it keeps its complete state in a
//! single value that can be copied, compared and hashed.
//!
//! It does not depend on other servers' states, and counts no events.

use crate::language::{Message, Topic};
use crate::properties::PropertyViolation;
use raft::core::{
    Call, Config, Durability, Effect, Index, Input, Membership, Rep, Req, Saved, Server, Snap,
    Term, Timer, Write,
};
use raft::isolated_core::TestedCore;
use raft::release::Release;
use raft::{sanity, storage};
use raftlab_types::sorted::SortedMap;
use rustc_hash::FxHasher;
use std::hash::{Hash, Hasher};

/// The state of a server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ServerState {
    pub(crate) core: TestedCore,
    release: Release,
    /// The state that is guaranteed to survive a crash.
    pub(crate) disk: Saved,
    /// Writes that are not durable yet, and whether each was the last of its step.
    pub(crate) unsynced: Vec<(Write, bool)>,
    /// The timers that are running.
    pub(crate) timers: SortedMap<Timer, ()>,
    /// Requests that the server has not replied to.
    calls: SortedMap<Call, (Server, Req, Caller)>,
    /// The highest index delivered to the service since it started.
    pub(crate) delivered_index: Index,
}

/// The state of the caller that a reply is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Caller {
    /// The caller is waiting.
    Waiting,
    /// The call has timed out, but the caller still accepts the reply.
    TimedOut,
    /// No caller is waiting, because it has crashed or the request is a duplicate.
    Gone,
}

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Packet {
    pub(crate) from: Server,
    pub(crate) to: Server,
    pub(crate) message: Message,
    pub(crate) caller: Caller,
}

impl Packet {
    pub(crate) fn topic(&self) -> Topic {
        Topic::from_request(self.message.request())
    }
}

/// An event that affects one server.
#[derive(Clone, Debug)]
pub(crate) enum Event<'a> {
    /// A message arrives.
    Arrives(&'a Packet),
    /// The call that the message belongs to times out at this server.
    Fails(&'a Packet),
    Timer(Timer),
    /// The service proposes its next command.
    Propose,
    /// The service takes a snapshot of its state at the last delivered index.
    Snapshot,
    /// An administrator requests these voters.
    Change(Vec<Server>),
    /// An administrator requests a leadership transfer to the given server.
    Transfer(Server),
    /// The given number of unsynced writes become durable, oldest first.
    Sync(usize),
    /// The server crashes and restarts. The given number of unsynced writes survive.
    Crash(usize),
    /// The given peer has crashed and is no longer waiting for replies.
    PeerCrashed(Server),
}

/// The result of an event.
pub(crate) struct Outcome {
    pub(crate) server: ServerState,
    /// All messages that were sent, even if no server is waiting for them.
    pub(crate) sent: Vec<Packet>,
    /// A property that this server has violated on its own, regardless of the other servers.
    pub(crate) violation: Option<PropertyViolation>,
}

/// Returns the service's state at `index`.
pub(crate) fn snapshot_data(index: Index) -> String {
    format!("upto{index}")
}

/// The part of a server that is the same in all states.
#[derive(Clone, Copy)]
pub(crate) struct ServerContext<'a> {
    pub(crate) me: Server,
    pub(crate) config: &'a Config,
}

/// A server that is handling an event.
struct EventContext<'a> {
    context: ServerContext<'a>,
    out: Outcome,
}

impl ServerState {
    /// Starts a server from this disk.
    pub(crate) fn start(context: ServerContext<'_>, disk: Saved) -> Outcome {
        let (core, effects) = TestedCore::restore(context.me, context.config.clone(), disk.clone());
        let server = ServerState {
            core,
            release: Release::default(),
            disk,
            unsynced: Vec::new(),
            timers: SortedMap::default(),
            calls: SortedMap::default(),
            delivered_index: 0,
        };

        let mut context =
            EventContext { context, out: Outcome { server, sent: Vec::new(), violation: None } };
        context.perform(effects);
        context.out.server.core.prepare_comparison();
        context.out
    }

    /// Returns the result of an event.
    pub(crate) fn next_state(&self, context: ServerContext<'_>, event: &Event<'_>) -> Outcome {
        if let Event::Crash(keep) = event {
            let mut disk = self.disk.clone();
            for (write, _) in &self.unsynced[..*keep] {
                storage::apply(&mut disk, write);
            }
            return ServerState::start(context, disk);
        }
        let out = Outcome { server: self.clone(), sent: Vec::new(), violation: None };
        let mut context = EventContext { context, out };
        context.run(event);
        context.out.server.core.prepare_comparison();
        context.out
    }

    /// Returns the callers that are still waiting for a reply from this server.
    pub(crate) fn callers(&self) -> Vec<Server> {
        let pending_calls = self.calls.values().filter(|(_, _, caller)| *caller != Caller::Gone);
        pending_calls.map(|(from, ..)| *from).collect()
    }

    /// Returns a hash of everything that is observable: the state, log, disk and deliveries.
    pub(crate) fn observable(&self) -> u64 {
        let mut hasher = FxHasher::default();
        let core = (self.core.state(), self.core.log());
        (core, &self.disk, &self.unsynced, self.delivered_index).hash(&mut hasher);
        hasher.finish()
    }

    /// Returns the possible numbers of writes that a sync can cover. A sync always ends on a step
    /// boundary.
    pub(crate) fn sync_points(&self) -> impl Iterator<Item = usize> + '_ {
        self.unsynced.iter().zip(1..).filter(|((_, last), _)| *last).map(|(_, number)| number)
    }
}

impl EventContext<'_> {
    fn run(&mut self, event: &Event<'_>) {
        let server = &mut self.out.server;
        match event {
            Event::Arrives(packet) => self.receive(packet),
            Event::Fails(packet) => {
                let from = if packet.from == self.context.me { packet.to } else { packet.from };
                let req = packet.message.request().clone();
                self.step(Input::Reply { from, req, rep: None, late: false });
            }
            Event::Timer(timer) => {
                server.timers.remove(timer);
                self.step(Input::Timer(*timer));
            }
            Event::Propose => {
                let command = format!("x{}", server.core.log().last_index() + 1).into_bytes();
                self.step(Input::Propose { id: 0, command });
            }
            Event::Snapshot => {
                let index = server.delivered_index;
                self.step(Input::Snapshot { index, data: snapshot_data(index).into_bytes() });
            }
            Event::Change(voters) => {
                let members = Membership::of(voters.iter().copied());
                self.step(Input::Change { id: 0, members });
            }
            Event::Transfer(to) => self.step(Input::Transfer { id: 0, to: Some(*to) }),
            Event::Sync(writes) => self.sync(*writes),
            Event::PeerCrashed(peer) => {
                let peer_calls = server.calls.values_mut().filter(|(from, ..)| from == peer);
                for (_, _, caller) in peer_calls {
                    *caller = Caller::Gone;
                }
            }
            // Already handled in `next_state`.
            Event::Crash(_) => {}
        }
    }

    fn receive(&mut self, packet: &Packet) {
        let from = packet.from;
        match packet.message.clone() {
            Message::Request(req) => {
                let calls = &mut self.out.server.calls;
                let call = (0..).find(|call| !calls.contains_key(call)).unwrap_or(0);
                calls.insert(call, (from, req.clone(), packet.caller));
                self.step(Input::Request { from, call, req });
            }
            Message::Reply(req, rep) => {
                let late = packet.caller == Caller::TimedOut;
                self.step(Input::Reply { from, req, rep: Some(rep), late });
            }
        }
    }

    fn step(&mut self, input: Input) {
        let ServerContext { me, .. } = self.context;
        let server = &mut self.out.server;
        let mut effects = Vec::new();
        let before = server.core.state();
        // A leader may send a message to a server in the same step in which it removes that server.
        let mut peers = server.core.membership().others(me);
        server.core.step(input, &mut effects);
        let after = server.core.state();

        let request_of = |call: Call| server.calls.get(&call).map(|(_, req, _)| req);
        peers.extend(server.core.membership().others(me));
        if let Err(problem) = sanity::check(me, &effects, |to| peers.contains(&to), request_of) {
            panic!("the core of {me} returned invalid output: {problem}");
        }
        if after.term < before.term || after.commit_index < before.commit_index {
            let message = format!(
                "{me} regressed from term {} and commit index {} to term {} and commit index {}",
                before.term, before.commit_index, after.term, after.commit_index
            );
            self.report_violation("State Machine Safety", "Figure 2", message);
        }

        self.perform(effects);
    }

    fn perform(&mut self, effects: Vec<Effect>) {
        let first = self.out.server.unsynced.len();
        for effect in effects {
            let server = &mut self.out.server;
            match effect {
                Effect::SetTimer(timer, _) => drop(server.timers.insert(timer, ())),
                Effect::StopTimer(timer) => drop(server.timers.remove(&timer)),
                Effect::Write(write) if self.context.config.durability == Durability::Assumed => {
                    storage::apply(&mut server.disk, &write);
                }
                Effect::Write(write) => {
                    server.release.wrote();
                    server.unsynced.push((write, false));
                }
                Effect::Apply { index, .. } => self.record_delivery(index),
                Effect::Restore(snap) => self.record_restore(&snap),
                effect @ (Effect::Send { .. } | Effect::Reply { .. }) => {
                    if let Some(effect) = server.release.offer(effect) {
                        self.send(effect);
                    }
                }
                Effect::Answer { .. }
                | Effect::ReadAt { .. }
                | Effect::Changed(_)
                | Effect::Settled { .. } => {}
            }
        }

        // Mark the step's last write, because a sync ends only at the end of a step.
        let unsynced = &mut self.out.server.unsynced;
        if unsynced.len() > first
            && let Some((_, last)) = unsynced.last_mut()
        {
            *last = true;
        }
    }

    fn record_delivery(&mut self, index: Index) {
        let before = self.out.server.delivered_index;
        if index > before {
            self.out.server.delivered_index = index;
        } else {
            let message =
                format!("{} delivered entry {index} after entry {before}", self.context.me);
            self.report_violation("State Machine Safety", "Figure 2", message);
        }
    }

    fn record_restore(&mut self, snap: &Snap) {
        let index = snap.index;
        self.out.server.delivered_index = index;
        if snap.data != snapshot_data(index).as_bytes() {
            let me = self.context.me;
            let data = String::from_utf8_lossy(&snap.data);
            let message =
                format!("{me} delivered the state {data:?} as a snapshot at index {index}");
            self.report_violation("State Machine Safety", "§7", message);
        }
    }

    /// Completes a sync of the first `writes` writes.
    fn sync(&mut self, writes: usize) {
        let server = &mut self.out.server;
        for (write, _) in server.unsynced.drain(..writes) {
            storage::apply(&mut server.disk, &write);
        }
        server.release.synced(writes as u64);
        let durable = storage::durable(&server.disk);
        self.step(Input::Written(durable));
        while let Some(effect) = self.out.server.release.pop() {
            self.send(effect);
        }
        self.out.server.release.rebase();
    }

    fn send(&mut self, effect: Effect) {
        let from = self.context.me;
        let packet = match effect {
            Effect::Send { to, req, .. } => {
                Packet { from, to, message: Message::Request(req), caller: Caller::Waiting }
            }
            Effect::Reply { call, rep } => {
                let Some((to, req, caller)) = self.out.server.calls.remove(&call) else { return };
                Packet { from, to, message: Message::Reply(req, rep), caller }
            }
            _ => return,
        };
        if self.context.config.durability == Durability::Real
            && let Some(message) = unsupported_claim(&self.out.server.disk, &packet)
        {
            self.report_violation("honest messages", "Figure 2", message);
        }
        self.out.sent.push(packet);
    }

    fn report_violation(&mut self, property: &'static str, source: &'static str, message: String) {
        self.out.violation.get_or_insert(PropertyViolation { property, source, message });
    }
}

/// Describes anything that a message claims but that is not on its sender's disk (Figure 2:
/// "updated on stable storage before responding to RPCs").
fn unsupported_claim(disk: &Saved, packet: &Packet) -> Option<String> {
    let (me, to) = (packet.from, packet.to);
    match &packet.message {
        Message::Request(Req::Vote(args)) if !has_vote(disk, args.term, me) => Some(format!(
            "{me} requested a vote from {to} in term {}, but has not persisted that candidacy",
            args.term
        )),
        Message::Reply(Req::Vote(args), Rep::Vote(rep))
            if rep.granted && !has_vote(disk, args.term, args.candidate) =>
        {
            let term = args.term;
            Some(format!("{me} voted for {to} in term {term}, but has not persisted that vote"))
        }
        // Once a later term is on the disk, its leader may have replaced what was acknowledged.
        Message::Reply(Req::Append(args), Rep::Append(rep))
            if rep.success && disk.hard.term <= args.term =>
        {
            let mut entries = args.entries.iter().zip(args.prev_index + 1..);
            let (_, index) = entries.find(|(entry, index)| !has_entry(disk, *index, entry.term))?;
            Some(format!("{me} acknowledged entry {index} to {to}, but has not persisted it"))
        }
        Message::Reply(Req::Install(args), Rep::Install(rep))
            if rep.installed
                && disk.hard.term <= args.term
                && !has_entry(disk, args.last_index, args.last_term) =>
        {
            let upto = args.last_index;
            Some(format!(
                "{me} acknowledged the snapshot up to {upto} to {to}, but has not persisted it"
            ))
        }
        _ => None,
    }
}

/// Returns whether the disk prevents any other vote in `term`.
fn has_vote(disk: &Saved, term: Term, vote: Server) -> bool {
    disk.hard.term > term || (disk.hard.term == term && disk.hard.vote == Some(vote))
}

/// Returns whether the disk has this entry, in its log or in its snapshot.
fn has_entry(disk: &Saved, index: Index, term: Term) -> bool {
    disk.snap.as_ref().is_some_and(|snap| snap.index >= index)
        || disk.log.entry(index).is_some_and(|entry| entry.term == term)
}
