//! Keeps the data within the quotas of the other voters, which must store it too.
//!
//! A quota is the maximum size of the data in a server's memory. The leader learns the others'
//! quotas from their handshakes. A follower that is full also raises an *alarm*: its health check
//! for memory fails.

use crate::requests::capacity::MemberQuota;
use crate::requests::router::Router;
use bytesize::ByteSize;
use kv_cluster::protocol::{Check, NodeError};
use raft::core::Server;
use std::rc::Rc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// How much of a new server's quota the data may take. It keeps growing while the server catches up.
const MAX_PERCENT_AT_JOIN: u64 = 90;

impl Router {
    /// Updates the other voters' lowest quota and their alarms, once per interval. Never returns.
    pub(crate) async fn watch_quotas(self: Rc<Self>) {
        loop {
            let me = self.peers.me;
            let capacity = &self.engine.capacity;
            capacity.is_voter.set(self.engine.raft().members().is_voter(me));
            capacity.member_quota.set(self.voter_quotas().filter(|quota| quota.server != me).min());
            self.follow_alarms().await;
        }
    }

    /// Returns the quota that a server has reported, even if it is down.
    fn quota_of(&self, server: Server) -> Option<MemberQuota> {
        let bytes = self.peers.admission.profiles.get(server)?.memory_quota?;
        Some(MemberQuota { bytes, server })
    }

    fn voter_quotas(&self) -> impl Iterator<Item = MemberQuota> {
        let members = self.engine.raft().members();
        let voters = members.all().into_iter().filter(move |server| members.is_voter(*server));
        voters.filter_map(|server| self.quota_of(server))
    }

    /// Refuses a new server that could not follow the cluster, or would stop its writes.
    pub(crate) fn check_new_server(&self, server: Server) -> Result<(), NodeError> {
        self.check_new_version(server)?;
        self.check_new_quota(server)
    }

    /// Refuses a new server whose quota would stop the cluster's writes. One that does not lower
    /// the cluster's limit is accepted, so that a full cluster can still replace its servers.
    fn check_new_quota(&self, server: Server) -> Result<(), NodeError> {
        let Some(MemberQuota { bytes: quota, .. }) = self.quota_of(server) else { return Ok(()) };
        let bytes = self.engine.data_bytes();
        let lowers_limit = self.voter_quotas().all(|voter| quota < voter.bytes);
        if !lowers_limit || bytes <= quota / 100 * MAX_PERCENT_AT_JOIN {
            return Ok(());
        }
        Err(NodeError::Invalid(format!(
            "cannot add {server}: the data and its history take {}, which is more than \
             {MAX_PERCENT_AT_JOIN}% of its memory quota of {}. Restart it with more memory or a \
             higher storage.memory-quota, or delete keys and then run `kv compact`",
            ByteSize(bytes).display().iec(),
            ByteSize(quota).display().iec()
        )))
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
            |server: &Server| progress.get(server).is_some_and(|peer| peer.matched >= commit_index);
        let members = engine.raft().members();
        let full_voter =
            alarms.into_iter().filter(is_current).find(|server| members.is_voter(*server));

        // Remember the size at which the alarm began, so that writes resume once the data shrinks.
        let alarm = &engine.capacity.alarm;
        let bytes = alarm.get().map_or(bytes.max(engine.total_bytes()), |alarm| alarm.bytes);
        alarm.set(full_voter.map(|server| MemberQuota { bytes, server }));
    }
}
