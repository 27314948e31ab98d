//! Determines which commands all members of the cluster can decode.
//!
//! Invariant: a command introduced in this version is appended to the log only when no member runs
//! an earlier version, which would halt on that entry.

use crate::peers::connections::RESPONSE_TIMEOUT;
use crate::requests::router::Router;
use crate::storage::cluster_files::format_servers;
use futures::future::join_all;
use kv_cluster::protocol::NodeError;
use kv_store::Command;
use labrpc::context;
use raft::core::Server;
use tokio::time::timeout;

impl Router {
    /// Rejects a command if any member might not support it.
    pub(crate) async fn check_supported(&self, command: &Command) -> Result<(), NodeError> {
        let required_kinds = command.needs();
        // What the cluster has already executed must keep working while a server is down.
        if required_kinds <= self.store()?.with_store(kv_store::Store::proven_kinds) {
            return Ok(());
        }

        let known = &self.known_commands;
        let is_supported = |server: &Server| {
            known.borrow().get(server).is_some_and(|kinds| *kinds >= required_kinds)
        };
        let members = self.engine.raft().members().all();
        let others = || members.iter().copied().filter(|member| *member != self.peers.me);
        join_all(others().filter(|member| !is_supported(member)).map(async |member| {
            let Ok(peer) = self.peers.get(member) else { return };
            if let Ok(Ok(kinds)) =
                timeout(RESPONSE_TIMEOUT, peer.node.known_commands(context())).await
            {
                known.borrow_mut().insert(member, kinds);
            }
        }))
        .await;

        let unconfirmed_members: Vec<Server> =
            others().filter(|member| !is_supported(member)).collect();
        if unconfirmed_members.is_empty() {
            return Ok(());
        }
        Err(NodeError::Invalid(format!(
            "this request requires all servers to run this version. Start or upgrade the servers \
             that are unresponsive or running an earlier version ({}), then retry",
            format_servers(&unconfirmed_members)
        )))
    }
}
