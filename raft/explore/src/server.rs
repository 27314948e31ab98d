//! A server in an exploration: a core, its disk, and the effects that are waiting for writes to
//! become durable.
//!
//! It drives a core the way the driver does: it passes inputs to the core, writes to the disk, and
//! sends messages once the writes before them are durable. Unlike the driver, it keeps its complete
//! state in a single value that can be copied, compared and hashed.
//!
//! It does not depend on other servers' states, and counts no events.

use crate::language::Message;
use crate::properties::PropertyViolation;
use raft::core::{
    Config, Durability, Effect, Index, Input, Membership, Rep, Req, Saved, Server, Snap, Term,
    Timer,
};
use raft::isolated_core::TestedCore;
use raft::stepping::{self, ServerIo};
use raft::storage;
use raftlab_types::sorted::SortedMap;
use rustc_hash::FxHasher;
use std::hash::{Hash, Hasher};

/// The state of a server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ServerState {
    pub(crate) core: TestedCore,
    pub(crate) io: ServerIo<Caller>,
    /// The numbers of unsynced writes that a sync can cover. A sync always ends with a whole step.
    pub(crate) sync_points: Vec<usize>,
    /// The timers that are running.
    pub(crate) timers: SortedMap<Timer, ()>,
    /// The highest index delivered to the service since it started.
    pub(crate) delivered_index: Index,
}

/// The state of the caller that a reply is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Caller {
    /// The caller is waiting.
    #[default]
    Waiting,
    /// The call has timed out, but the caller still accepts the reply.
    TimedOut,
    /// No caller is waiting, because it has crashed or the request is a duplicate.
    Gone,
}

/// A message in flight, tagged with the state of its caller.
pub(crate) type Packet = stepping::Packet<Caller>;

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
    /// Whether the server answered a membership change or leadership transfer with an error.
    pub(crate) has_refused: bool,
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
struct EventHandler<'a> {
    context: ServerContext<'a>,
    outcome: Outcome,
}

impl ServerState {
    /// Starts a server from this disk.
    pub(crate) fn start(context: ServerContext<'_>, disk: Saved) -> Outcome {
        let (core, effects) = TestedCore::restore(context.me, context.config.clone(), disk.clone());
        let server = ServerState {
            core,
            io: ServerIo::new(disk),
            sync_points: Vec::new(),
            timers: SortedMap::default(),
            delivered_index: 0,
        };

        let mut handler = EventHandler::new(context, server);
        handler.perform(effects);
        handler.into_outcome()
    }

    /// Returns the result of an event.
    pub(crate) fn next_state(&self, context: ServerContext<'_>, event: &Event<'_>) -> Outcome {
        if let Event::Crash(keep) = event {
            return ServerState::start(context, self.io.disk_after_crash(*keep));
        }
        let mut handler = EventHandler::new(context, self.clone());
        handler.run(event);
        handler.into_outcome()
    }

    /// Returns the callers that are still waiting for a reply from this server.
    pub(crate) fn callers(&self) -> Vec<Server> {
        let awaited = self.io.calls.values().filter(|request| request.tag != Caller::Gone);
        awaited.map(|request| request.from).collect()
    }

    /// Returns a hash of everything that is observable: the state, log, disk and deliveries.
    pub(crate) fn observable(&self) -> u64 {
        let mut hasher = FxHasher::default();
        let core = (self.core.state(), self.core.log());
        let disk = (&self.io.disk, self.io.unsynced(), &self.sync_points);
        (core, disk, self.delivered_index).hash(&mut hasher);
        hasher.finish()
    }
}

impl<'a> EventHandler<'a> {
    fn new(context: ServerContext<'a>, server: ServerState) -> Self {
        let outcome = Outcome { server, sent: Vec::new(), violation: None, has_refused: false };
        EventHandler { context, outcome }
    }

    fn into_outcome(self) -> Outcome {
        self.outcome.server.core.prepare_comparison();
        self.outcome
    }

    fn run(&mut self, event: &Event<'_>) {
        let server = &mut self.outcome.server;
        match event {
            Event::Arrives(packet) => self.receive(packet),
            Event::Fails(packet) => self.step(Packet::clone(packet).into_failure()),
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
                for request in server.io.calls.values_mut().filter(|request| request.from == *peer)
                {
                    request.tag = Caller::Gone;
                }
            }
            // Already handled in `next_state`.
            Event::Crash(_) => {}
        }
    }

    /// Passes a message to the core. A request gets the lowest call number that is not in use.
    fn receive(&mut self, packet: &Packet) {
        let io = &mut self.outcome.server.io;
        let free_call = (0..).find(|call| !io.calls.contains_key(call)).unwrap_or(0);
        let input = io.receive(packet.clone(), free_call, packet.tag == Caller::TimedOut);
        self.step(input);
    }

    fn step(&mut self, input: Input) {
        let me = self.context.me;
        let ServerState { core, io, .. } = &mut self.outcome.server;
        let before = core.state();
        let effects = io.checked_step(me, core, |core, effects| core.step(input, effects));
        let after = core.state();

        if after.term < before.term || after.commit_index < before.commit_index {
            let message = format!(
                "{me} regressed from term {} and commit index {} to term {} and commit index {}",
                before.term, before.commit_index, after.term, after.commit_index
            );
            self.report_violation("State Machine Safety", "Figure 2", message);
        }

        self.perform(effects);
    }

    /// Performs a step's effects. Messages are held back until the writes before them are durable.
    fn perform(&mut self, effects: Vec<Effect>) {
        let earlier_writes = self.outcome.server.io.unsynced().len();
        for effect in effects {
            let server = &mut self.outcome.server;
            match effect {
                Effect::SetTimer(timer, _) => drop(server.timers.insert(timer, ())),
                Effect::StopTimer(timer) => drop(server.timers.remove(&timer)),
                Effect::Write(write) if self.context.config.durability == Durability::Assumed => {
                    storage::apply(&mut server.io.disk, &write);
                }
                Effect::Write(write) => server.io.write(write),
                Effect::Apply { index, .. } => self.record_delivery(index),
                Effect::Restore(snap) => self.record_restore(&snap),
                effect @ (Effect::Send { .. } | Effect::Reply { .. }) => {
                    if let Some(effect) = server.io.release.offer(effect) {
                        self.send(effect);
                    }
                }
                Effect::Settled { result, .. } => self.outcome.has_refused |= result.is_err(),
                Effect::Answer { .. } | Effect::ReadAt { .. } | Effect::Changed(_) => {}
            }
        }

        let writes = self.outcome.server.io.unsynced().len();
        if writes > earlier_writes {
            self.outcome.server.sync_points.push(writes);
        }
    }

    fn record_delivery(&mut self, index: Index) {
        let before = self.outcome.server.delivered_index;
        if index > before {
            self.outcome.server.delivered_index = index;
        } else {
            let message =
                format!("{} delivered entry {index} after entry {before}", self.context.me);
            self.report_violation("State Machine Safety", "Figure 2", message);
        }
    }

    fn record_restore(&mut self, snap: &Snap) {
        let index = snap.index;
        self.outcome.server.delivered_index = index;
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
        let server = &mut self.outcome.server;
        let durable = server.io.sync(writes);
        server.sync_points.retain(|point| *point > writes);
        for point in &mut server.sync_points {
            *point -= writes;
        }

        self.step(Input::Written(durable));
        while let Some(effect) = self.outcome.server.io.release.pop() {
            self.send(effect);
        }
    }

    fn send(&mut self, effect: Effect) {
        let io = &mut self.outcome.server.io;
        let Some(packet) = io.packet(self.context.me, effect) else { return };
        if self.context.config.durability == Durability::Real
            && let Some(message) = unsupported_claim(&io.disk, &packet)
        {
            self.report_violation("honest messages", "Figure 2", message);
        }
        self.outcome.sent.push(packet);
    }

    fn report_violation(&mut self, property: &'static str, source: &'static str, message: String) {
        self.outcome.violation.get_or_insert(PropertyViolation { property, source, message });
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
