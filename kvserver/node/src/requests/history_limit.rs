//! Keeps the size limit of the history in line with the members' settings.
//!
//! The limit decides which revisions are compacted, and so which reads succeed. It is therefore
//! part of the replicated state, and only a log entry changes it.
//!
//! Decision: the limit rises once all members ask for more, and falls once all ask for less. Reason:
//! compaction cannot be undone, so neither an election nor one new server may lower it. Rejected:
//! the leader's setting, and the lowest one.

use crate::replication::Entry;
use crate::requests::router::Router;
use crate::requests::store_server::StoreServer;
use bytesize::ByteSize;
use kv_cluster::protocol::NodeError;
use kv_store::{DEFAULT_HISTORY_BYTES, MAX_OPERATIONS, Store};
use raft::core::{Role, Server};
use std::rc::Rc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(250);
/// The number of intervals after which a server reports that its setting has no effect.
const INTERVALS_BEFORE_WARNING: u32 = 40;

impl Router {
    /// Changes the limit when the members' settings call for it, while this server is the leader.
    pub(crate) async fn follow_history_limit(self: Rc<Self>, own_setting: u64) {
        let mut intervals_without_effect = 0;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Ok(server) = self.store() else { continue };
            let limit = server.with_store(Store::history_limit);
            let state = self.engine.raft().state();
            if limit == own_setting || state.leader_id.is_none() {
                intervals_without_effect = 0;
                continue;
            }

            intervals_without_effect += 1;
            if intervals_without_effect == INTERVALS_BEFORE_WARNING {
                tracing::warn!(
                    "history.max-size is {}, but the cluster keeps {}. To change that, set it on \
                     every member, and upgrade those that run an earlier version",
                    ByteSize(own_setting).display().iec(),
                    ByteSize(limit).display().iec()
                );
            }

            if state.role == Role::Leader && self.agreed_history_limit(server).is_some() {
                self.change_history_limit(server).await;
            }
        }
    }

    /// Proposes the agreed limit. If that fails, the next round tries again.
    async fn change_history_limit(&self, server: &StoreServer) {
        // A new leader may not have applied the last change yet.
        let Ok(()) = server.replica.catch_up(self.deadline()).await else { return };
        let Some(bytes) = self.agreed_history_limit(server) else { return };
        let entry = labrpc::encode(&Entry::HistoryLimit(bytes));
        if server.replica.execute(&entry, self.deadline()).await.is_ok() {
            tracing::info!("the cluster now keeps {} of history", ByteSize(bytes).display().iec());
        }
    }

    /// Returns the limit between the members' settings that is closest to the current one, if it is
    /// another. Returns `None` if a member has reported no setting, because it may not know the entry.
    fn agreed_history_limit(&self, server: &StoreServer) -> Option<u64> {
        let mut settings = Vec::new();
        for member in self.engine.raft().members().all() {
            settings.push(self.peers.admission.profiles.history_setting(member)?);
        }
        let current = server.with_store(Store::history_limit);
        let agreed = current.clamp(*settings.iter().min()?, *settings.iter().max()?);
        (agreed != current).then_some(agreed)
    }

    /// Refuses a new server of an earlier version if the log or the snapshot may have what it
    /// cannot decode.
    pub(super) fn check_new_version(&self, server: Server) -> Result<(), NodeError> {
        let limit = self.store().map(|server| server.with_store(Store::history_limit));
        let has_own_limit = limit.is_ok_and(|bytes| bytes != DEFAULT_HISTORY_BYTES);
        let allows_large_txns = self.engine.capacity.request_limits.max_txn_ops > MAX_OPERATIONS;
        if (has_own_limit || allows_large_txns)
            && self.peers.admission.profiles.predates_limits(server)
        {
            return Err(NodeError::Invalid(format!(
                "cannot add {server}: it runs an earlier version, which does not support this \
                 cluster's history.max-size or limits.max-txn-ops. Upgrade it"
            )));
        }
        Ok(())
    }
}
