//! Keeps the data within the quotas of the other members, which must store it too.

use crate::requests::capacity::MemberQuota;
use crate::requests::router::Router;
use kv_cluster::protocol::Check;
use std::rc::Rc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

impl Router {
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

    /// Waits a moment. Then, on the leader, checks whether a follower is full anyway: its version
    /// may report no quota, or a backup may keep it from freeing memory.
    async fn follow_alarms(&self) {
        let Router { engine, peers, .. } = self;
        let commit_index = engine.raft().state().commit_index;
        tokio::time::sleep(INTERVAL).await;

        let bytes = engine.total_bytes();
        let is_asking = engine.raft().get_state().1 && bytes > 0;
        let alarms = if is_asking { peers.alarms(&[Check::MEMORY]).await } else { Vec::new() };

        // A lagging server may still have data that has been deleted.
        let progress = engine.raft().heard();
        let is_current =
            |server| progress.get(server).is_some_and(|peer| peer.matched >= commit_index);
        // Remembering a size lets writes resume as soon as the data shrinks.
        let alarm_bytes = &engine.capacity.alarm_bytes;
        let size = alarm_bytes.get().unwrap_or(bytes.max(engine.total_bytes()));
        alarm_bytes.set(alarms.iter().any(is_current).then_some(size));
    }
}
