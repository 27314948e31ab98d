//! Network faults in scripts: disconnected links and calls that time out.
//!
//! While a leader is waiting for the reply to a replication message, it sends little else. If that
//! reply can no longer arrive, only a timeout unblocks the leader: `timeout s1->s2`.

use super::step::{LinkSet, Selector};
use super::world::{Packet, World};
use scenario::ScenarioResult;

impl World {
    /// Times out the oldest matching call, so that its sender considers the message lost. If a
    /// reply still arrives, it is late.
    pub(super) fn time_out(&mut self, link: &Selector) -> ScenarioResult {
        self.require_running(link.from)?;
        let awaited =
            &mut self.real.get_mut(&link.from).expect("the server is running").awaited_calls;
        let mut matching = awaited.iter().enumerate().filter(|(_, call)| link.matches(call));
        let Some((position, _)) = matching.nth(link.position) else {
            let message =
                format!("{} is not waiting for such a reply from {}.", link.from, link.to);
            let advice = "Only a leader waits for replies, after it has sent entries, a commit \
                          index or a snapshot.";
            return Err(self.impossible_step(message, advice, link.from));
        };

        let request = awaited.remove(position);
        let call = request.tag.call;
        for packet in self.packets.iter_mut().filter(|packet| packet.tag.call == call) {
            packet.tag.late = true;
        }
        if let Some(callee) = self.real.get_mut(&link.to) {
            callee.mark_timed_out(call);
        }
        self.step(link.from, request.into_failure(), None);
        Ok(())
    }

    /// Returns whether a reply can still arrive: the message or the reply is in flight, or the
    /// other server has not replied yet.
    pub(super) fn can_be_answered(&self, request: &Packet) -> bool {
        let call = request.tag.call;
        self.packets.iter().any(|packet| packet.tag.call == call)
            || self.real.get(&request.to).is_some_and(|callee| callee.owes_reply(call))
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
