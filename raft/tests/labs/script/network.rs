//! Network faults in scripts: disconnected links and calls that time out.
//!
//! While a leader is waiting for the reply to a replication message, it sends little else. If that
//! reply can no longer arrive, only a timeout unblocks the leader: `timeout s1->s2`.

use super::message::Topic;
use super::step::{LinkSet, Selector};
use super::world::World;
use labrpc::schema::Stamp;
use raft::core::{Input, Req, Server};
use scenario::ScenarioResult;

/// A replication message whose sender has not received a reply yet.
pub(super) struct OpenCall {
    /// The trace record of the message.
    pub(super) stamp: Option<Stamp>,
    pub(super) to: Server,
    pub(super) req: Req,
}

impl OpenCall {
    fn matches(&self, link: &Selector) -> bool {
        self.to == link.to
            && link.topic.is_none_or(|topic| topic.includes(Topic::from_request(&self.req)))
    }

    /// Returns the call's name in scripts, which depends on the sender's other pending calls.
    pub(super) fn link(&self, from: Server, calls: &[OpenCall]) -> String {
        let topic = Topic::from_request(&self.req);
        let is_same_kind =
            |other: &&OpenCall| other.to == self.to && Topic::from_request(&other.req) == topic;
        let earlier_count =
            calls.iter().take_while(|other| other.stamp != self.stamp).filter(is_same_kind).count();
        let ordinal =
            if earlier_count == 0 { String::new() } else { format!(" {}", earlier_count + 1) };
        format!("{from}->{} {}{ordinal}", self.to, topic.word())
    }
}

impl World {
    /// Times out the oldest matching call, so that its sender considers the message lost. If a
    /// reply still arrives, it is late.
    pub(super) fn time_out(&mut self, link: &Selector) -> ScenarioResult {
        self.require_running(link.from)?;
        let awaited =
            &mut self.real.get_mut(&link.from).expect("the server is running").awaited_calls;
        let mut matching = awaited.iter().enumerate().filter(|(_, call)| call.matches(link));
        let Some((position, _)) = matching.nth(link.position) else {
            let message =
                format!("{} is not waiting for such a reply from {}.", link.from, link.to);
            let advice = "Only a leader waits for replies, after it has sent entries, a commit \
                          index or a snapshot.";
            return Err(self.impossible_step(message, advice, link.from));
        };
        let OpenCall { stamp, to, req } = awaited.remove(position);
        for packet in self.packets.iter_mut().filter(|packet| packet.call == stamp) {
            packet.late = true;
        }
        if let Some(callee) = self.real.get_mut(&to) {
            callee.mark_timed_out(stamp);
        }
        self.step(link.from, Input::Reply { from: to, req, rep: None, late: false }, None);
        Ok(())
    }

    /// Returns whether a reply can still arrive: the message or the reply is in flight, or the
    /// other server has not replied yet.
    pub(super) fn can_be_answered(&self, call: &OpenCall) -> bool {
        self.packets.iter().any(|packet| packet.call == call.stamp)
            || self.real.get(&call.to).is_some_and(|callee| callee.owes_reply(call.stamp))
    }

    /// Disconnects or heals these links.
    pub(super) fn set_cut(&mut self, link_set: LinkSet, is_cut: bool) {
        let servers = self.servers.clone();
        let links = servers.iter().flat_map(|from| servers.iter().map(|to| (*from, *to)));
        for link in links.filter(|(from, to)| from != to && link_set.includes(*from, *to)) {
            if is_cut {
                self.cuts.insert(link);
            } else {
                self.cuts.remove(&link);
            }
        }
    }

    /// Drops the messages on disconnected links.
    pub(super) fn drop_on_cut_links(&mut self) {
        let cuts = &self.cuts;
        self.packets.retain(|packet| !cuts.contains(&(packet.from, packet.to)));
    }
}
