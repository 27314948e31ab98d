//! The messages and the disk of a core that a test steps directly, without a driver. Used by the
//! explorer, the scripts, the tables and the quiz.
//!
//! Each of them keeps its own timers, network and service, because each chooses the next event in
//! its own way. They also differ in these ways:
//! - The explorer reuses the lowest free call number, so that equivalent states compare equal.
//! - Scripts also write to a simulated disk, which the judge observes, and hold answers back like
//!   messages, so that an `expect` line sees an answer only after the `sync` line.
//! - The tables use only [`Packet`]: a cluster's copies share one disk, so writes apply at once.
//! - The quiz does not check steps, because it shows what a core does, right or wrong.

use crate::core::{Call, Durable, Effect, Input, Rep, Req, Saved, Server, Write};
use crate::isolated_core::AnyCore;
use crate::observe::{reply_sent, request_sent};
use crate::release::Release;
use crate::{sanity, storage};
use labrpc::schema::Event;
use raftlab_types::sorted::SortedMap;
use std::ops::Deref;

/// A message between two cores. A reply contains the request that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    Request(Req),
    Reply(Req, Rep),
}

impl Message {
    /// Returns the request: either the message itself or the one that it replies to.
    pub fn request(&self) -> &Req {
        let (Message::Request(req) | Message::Reply(req, _)) = self;
        req
    }

    pub fn is_reply(&self) -> bool {
        matches!(self, Message::Reply(..))
    }

    /// Returns whether the message asks a server to change its log or snapshot.
    pub fn is_replication(&self) -> bool {
        matches!(self, Message::Request(Req::Append(_) | Req::Install(_)))
    }
}

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Packet<T> {
    pub from: Server,
    pub to: Server,
    pub message: Message,
    /// The test's own data. A reply starts with the tag of its request.
    pub tag: T,
}

impl<T: Default> Packet<T> {
    pub fn request(from: Server, to: Server, req: Req) -> Self {
        Packet { from, to, message: Message::Request(req), tag: T::default() }
    }

    /// Converts a `Send` or a `Reply` of server `me`. `take_call` returns the request that a reply
    /// answers. Returns `None` if there is no such request, and for all other effects.
    pub fn from_effect(
        me: Server,
        effect: Effect,
        take_call: impl FnOnce(Call) -> Option<Self>,
    ) -> Option<Self> {
        match effect {
            Effect::Send { to, req, .. } => Some(Packet::request(me, to, req)),
            Effect::Reply { call, rep } => Some(take_call(call)?.into_reply(rep)),
            _ => None,
        }
    }

    /// Returns the server that sent the request.
    pub fn caller(&self) -> Server {
        if self.message.is_reply() { self.to } else { self.from }
    }

    /// Returns the server that the request was sent to.
    pub fn callee(&self) -> Server {
        if self.message.is_reply() { self.from } else { self.to }
    }

    /// Converts a request to the reply to it.
    pub fn into_reply(self, rep: Rep) -> Self {
        let (Message::Request(req) | Message::Reply(req, _)) = self.message;
        Packet { from: self.to, to: self.from, message: Message::Reply(req, rep), tag: self.tag }
    }

    /// Returns the receiver's input. A request gets the number `call`, and a reply may be `late`.
    pub fn into_input(self, call: Call, late: bool) -> Input {
        match self.message {
            Message::Request(req) => Input::Request { from: self.from, call, req },
            Message::Reply(req, rep) => Input::Reply { from: self.from, req, rep: Some(rep), late },
        }
    }

    /// Returns the input that tells the [caller](Packet::caller) that the call has failed.
    pub fn into_failure(self) -> Input {
        let from = self.callee();
        let (Message::Request(req) | Message::Reply(req, _)) = self.message;
        Input::Reply { from, req, rep: None, late: false }
    }

    /// Returns the event that the sender records.
    pub fn send_event(&self) -> Event {
        match &self.message {
            Message::Request(req) => request_sent(self.from, self.to, req),
            Message::Reply(req, rep) => reply_sent(self.to, req, rep),
        }
    }
}

/// A server's disk and its unfinished calls. `T` is the tag of its packets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ServerIo<T> {
    /// The state that is guaranteed to survive a crash.
    pub disk: Saved,
    /// The writes that are not durable yet, oldest first.
    unsynced: Vec<Write>,
    /// The messages that wait for those writes.
    pub release: Release,
    /// The requests that the server has received but not answered.
    pub calls: SortedMap<Call, Packet<T>>,
}

impl<T: Clone + Default> ServerIo<T> {
    pub fn new(disk: Saved) -> Self {
        ServerIo { disk, ..ServerIo::default() }
    }

    /// Like [`Packet::into_input`], but also stores a request until it is answered.
    pub fn receive(&mut self, packet: Packet<T>, call: Call, late: bool) -> Input {
        if !packet.message.is_reply() {
            self.calls.insert(call, packet.clone());
        }
        packet.into_input(call, late)
    }

    /// Runs `step` on the core of server `me`, and returns the effects that it has appended.
    ///
    /// # Panics
    /// Panics if [`sanity::check`] rejects them.
    #[track_caller]
    pub fn checked_step<C: Deref<Target = dyn AnyCore>>(
        &self,
        me: Server,
        core: &mut C,
        step: impl FnOnce(&mut C, &mut Vec<Effect>),
    ) -> Vec<Effect> {
        // A leader may send a message to a server in the same step in which it adds or removes that
        // server, so the members from before and after the step all count as peers.
        let mut peers = core.membership().others(me);
        let mut effects = Vec::new();
        step(core, &mut effects);
        peers.extend(core.membership().others(me));

        let request_of = |call| Some(self.calls.get(&call)?.message.request());
        sanity::assert_valid(me, &effects, |to| peers.contains(&to), request_of);
        effects
    }

    /// Converts a released effect to a packet. A reply finishes its call.
    pub fn packet(&mut self, me: Server, effect: Effect) -> Option<Packet<T>> {
        Packet::from_effect(me, effect, |call| self.calls.remove(&call))
    }

    /// Queues a write. Messages that are offered to `release` from now on wait for it.
    pub fn write(&mut self, write: Write) {
        self.unsynced.push(write);
        self.release.wrote();
    }

    pub fn unsynced(&self) -> &[Write] {
        &self.unsynced
    }

    /// Makes the oldest `count` writes durable, which releases the messages that wait for them.
    pub fn sync(&mut self, count: usize) -> Durable {
        for write in self.unsynced.drain(..count) {
            storage::apply(&mut self.disk, &write);
        }
        // Rebasing keeps the oldest unsynced write at number 1.
        self.release.synced(count as u64);
        self.release.rebase();
        storage::durable(&self.disk)
    }

    /// Returns the disk after a crash that the oldest `count` unsynced writes survive.
    pub fn disk_after_crash(&self, count: usize) -> Saved {
        let mut disk = self.disk.clone();
        for write in &self.unsynced[..count] {
            storage::apply(&mut disk, write);
        }
        disk
    }
}
