//! Steps that deliver several messages. Scripts use them where correct solutions may send different
//! numbers of messages.

use super::message::Message;
use super::mismatch::Mismatch;
use super::step::{Expected, Selector};
use super::world::{Packet, World};
use raft::core::{AppendReply, Index, Rep, Req, Server};
use scenario::{Expectation, ScenarioResult, list};

/// The maximum number of messages that one script line delivers. A longer exchange is considered
/// endless.
pub(super) const MAX_DELIVERIES: usize = 1_000;

impl World {
    /// Delivers everything currently in flight on a link, but not the messages sent in response.
    pub(super) fn deliver_all(&mut self, link: &Selector) {
        let now = std::mem::take(&mut self.packets);
        let (matching, rest) = now.into_iter().partition(|packet| packet.matches(link));
        self.packets = rest;
        for packet in matching {
            self.deliver(packet);
        }
    }

    /// Delivers all messages between these real servers, or between all real servers, until none
    /// are in flight.
    pub(super) fn settle(&mut self, servers: &[Server]) -> ScenarioResult {
        let real: Vec<Server> = self.real.keys().copied().collect();
        let servers = if servers.is_empty() { &real[..] } else { servers };
        let is_involved =
            |packet: &Packet| servers.contains(&packet.from) && servers.contains(&packet.to);
        self.deliver_until(is_involved, |_| false)
    }

    /// Delivers all messages between these two servers, except those for calls that timed out,
    /// until one of the servers meets the expectation. Without an expectation, continues until no
    /// messages are in flight. One of the two servers may be scripted.
    pub(super) fn exchange(
        &mut self,
        (first, second): (Server, Server),
        until: Option<&(Server, Expected)>,
        reason: &str,
    ) -> ScenarioResult {
        let is_involved = |packet: &Packet| {
            !packet.late && [(first, second), (second, first)].contains(&(packet.from, packet.to))
        };
        let mismatch = |world: &World| {
            let (server, expected) = until?;
            world.mismatch(*server, expected).map(|mismatch| (*server, mismatch))
        };
        self.deliver_until(is_involved, |world| until.is_some() && mismatch(world).is_none())?;
        match mismatch(self) {
            Some((server, mismatch)) => Err(self.stalled_exchange(
                server,
                if server == first { second } else { first },
                mismatch,
                reason,
            )),
            None => Ok(()),
        }
    }

    /// Creates the failure for a server that still does not meet the expectation when no more
    /// messages are in flight, which means that the other server has not sent what it needs.
    fn stalled_exchange(
        &self,
        server: Server,
        other: Server,
        mismatch: Mismatch,
        reason: &str,
    ) -> Expectation {
        let message =
            format!("{other} has stopped sending messages to {server}, but {}", mismatch.actual);
        self.unmet(message, reason, other, "its last event")
    }

    /// Delivers matching messages, oldest first, until there are none or `is_done` returns true.
    pub(super) fn deliver_until(
        &mut self,
        is_match: impl Fn(&Packet) -> bool,
        is_done: impl Fn(&World) -> bool,
    ) -> ScenarioResult {
        let mut last_rejection = None;
        for _ in 0..MAX_DELIVERIES {
            let is_arrival = |Packet { to, message, .. }: &Packet| {
                self.real.contains_key(to)
                    || self.scripted.contains_key(to) && message.is_replication()
            };
            let next =
                self.packets.iter().position(|packet| is_match(packet) && is_arrival(packet));
            let Some(next) = next.filter(|_| !is_done(self)) else { return Ok(()) };
            let packet = self.packets.remove(next);
            if let Message::Reply(
                Req::Append(args),
                Rep::Append(AppendReply { success: false, .. }),
            ) = &packet.message
            {
                last_rejection = Some((packet.to, packet.from, args.prev_index));
            }
            self.deliver(packet);
        }
        Err(self.endless_exchange(last_rejection))
    }

    /// Creates the failure for an endless exchange. `refused` describes the last rejected
    /// AppendEntries message: its leader, its follower, and the index of the entry before the new
    /// ones.
    fn endless_exchange(&self, refused: Option<(Server, Server, Index)>) -> Expectation {
        if let Some((leader, follower, index)) = refused {
            let message = format!(
                "{leader} repeatedly sends {follower} the entries after index {index}, and \
                 {follower} rejects them each time."
            );
            let log = self.real.get(&follower).map(|real| &real.disk.log);
            let expected = match log.filter(|log| log.base().0 > 0 && log.entries().is_empty()) {
                Some(log) => format!(
                    "{follower} has acknowledged only the snapshot up to {}. {leader} should set \
                     matchIndex to that index, even if it has a newer snapshot, and be able to \
                     back up to it (Figure 13).",
                    log.base().0
                ),
                None => format!(
                    "After a rejection, {leader} should back up until it finds an entry that both \
                     logs contain (§5.3)."
                ),
            };
            return self.unmet(message, &expected, leader, "here");
        }
        let real: Vec<Server> = self.real.keys().copied().collect();
        let message =
            format!("After {MAX_DELIVERIES} messages, {} are still sending new ones.", list(&real));
        self.unmet(
            message,
            "Servers should stop sending messages once all requests have been answered.",
            real[0],
            "here",
        )
    }
}
