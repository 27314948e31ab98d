//! Keeps the data within the quotas of the other members, which must store it too.
//!
//! A quota is the maximum size of the data in a server's memory. The leader learns the others'
//! quotas from their handshakes. A follower that is full also raises an *alarm*: its health check
//! for memory fails.

use crate::requests::capacity::MemberQuota;
use crate::requests::router::Router;
use kv_cluster::protocol::Check;
use std::rc::Rc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

impl Router {
    /// Updates the other members' lowest quota and their alarms, once per interval. Never returns.
    pub(crate) async fn watch_quotas(self: Rc<Self>) {
        loop {
            self.engine.capacity.member_quota.set(self.lowest_member_quota());
            self.follow_alarms().await;
        }
    }

    /// Returns the lowest quota that another member has reported, even one that is down.
    fn lowest_member_quota(&self) -> Option<MemberQuota> {
        let profiles = &self.peers.admission.profiles;
        let quotas = self.peers.members().filter_map(|(server, _)| {
            Some(MemberQuota { bytes: profiles.get(server)?.memory_quota?, server })
        });
        quotas.min()
    }

    /// Waits for one interval. Then, on the leader, asks whether a follower is full although the
    /// data is below the known quotas: its version may report no quota, or a backup may keep it
    /// from freeing memory.
    async fn follow_alarms(&self) {
        let Router { engine, peers, .. } = self;
        let commit_index = engine.raft().state().commit_index;
        tokio::time::sleep(INTERVAL).await;

        let bytes = engine.total_bytes();
        let (_, is_leader) = engine.raft().get_state();
        let alarms =
            if is_leader && bytes > 0 { peers.alarms(&[Check::MEMORY]).await } else { Vec::new() };

        // Ignore the alarm of a lagging server, which may still have data that has been deleted.
        let progress = engine.raft().heard();
        let is_current =
            |server| progress.get(server).is_some_and(|peer| peer.matched >= commit_index);
        let has_alarm = alarms.iter().any(is_current);

        // Remember the size at which the alarm began, so that writes resume once the data shrinks.
        let alarm_bytes = &engine.capacity.alarm_bytes;
        if !has_alarm {
            alarm_bytes.set(None);
        } else if alarm_bytes.get().is_none() {
            alarm_bytes.set(Some(bytes.max(engine.total_bytes())));
        }
    }
}
