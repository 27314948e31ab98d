//! Determines which commands all members of the cluster can decode, and which calls the leader can.
//!
//! Invariant: a command introduced in this version is appended to the log only when no member runs an earlier version,
//! which would halt on that entry.

use crate::requests::engine::Backend;
use crate::requests::node_service::NodeService;
use crate::requests::store_server::StoreServer;
use crate::storage::cluster_files::format_servers;
use futures::future::join_all;
use kv_cluster::protocol::NodeError;
use kv_store::Command;
use labrpc::context;
use raft::core::Server;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for a response from another server.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_PROBE_DELAY: Duration = Duration::from_secs(600);

impl NodeService {
    /// Finds out in each term whether the leader knows this version's calls. A leader cannot be replaced by another
    /// version within its term. Never returns.
    pub(crate) async fn watch_leader_version(self) {
        let Backend::Store(StoreServer { replica, .. }) = &self.0.server.backend else { return };
        let mut delay = RESPONSE_TIMEOUT;
        loop {
            let (moved, state) = (replica.raft().moved(), replica.raft().state());
            let leader = state.leader_id.filter(|leader| *leader != self.0.settings.me);
            let Some(peer) = leader.and_then(|leader| self.peer(leader).ok()) else {
                moved.await;
                continue;
            };
            if let Ok(Ok(_)) = timeout(RESPONSE_TIMEOUT, peer.node.known_commands(context())).await {
                replica.limit_new_calls_to(state.term);
                delay = RESPONSE_TIMEOUT;
                moved.await;
            } else {
                // Ask less and less often, because an earlier version closes the connection each time.
                let _ = timeout(delay, moved).await;
                delay = (2 * delay).min(MAX_PROBE_DELAY);
            }
        }
    }

    /// Rejects a command if any member might not support it.
    pub(crate) async fn check_supported(&self, command: &Command) -> Result<(), NodeError> {
        let needs = command.needs();
        // What the cluster has already executed must keep working while a server is down.
        if needs <= self.store()?.replica.with_machine(|machine| machine.store.store.proven_kinds()) {
            return Ok(());
        }
        let known = &self.0.known_commands;
        let knows = |server: &Server| known.borrow().get(server).is_some_and(|kinds| *kinds >= needs);
        let members = self.0.server.raft().members().all();
        let others = || members.iter().copied().filter(|member| *member != self.0.settings.me);
        join_all(others().filter(|member| !knows(member)).map(async |member| {
            let Ok(peer) = self.peer(member) else { return };
            if let Ok(Ok(kinds)) = timeout(RESPONSE_TIMEOUT, peer.node.known_commands(context())).await {
                known.borrow_mut().insert(member, kinds);
            }
        }))
        .await;
        let unknown: Vec<Server> = others().filter(|member| !knows(member)).collect();
        if unknown.is_empty() {
            return Ok(());
        }
        Err(NodeError::Invalid(format!(
            "this request requires all servers to run this version. Start or upgrade the servers that are \
             unresponsive or running an earlier version ({}), then retry",
            format_servers(&unknown)
        )))
    }
}
