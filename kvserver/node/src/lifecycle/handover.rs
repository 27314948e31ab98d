//! Leadership transfer: on request, when the leader's disk is full, and before the leader stops.

use crate::membership::members::MAX_LAG;
use crate::requests::engine::Engine;
use crate::requests::node_service::{Components, NodeService};
use futures::future::join_all;
use kv_cluster::protocol::NodeError;
use kvclient::remote::until;
use labrpc::context;
use raft::core::{ChangeError, Role, Server};
use std::time::Duration;

/// The timeout for the successor's first heartbeat.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a server to report whether it has disk space.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

impl NodeService {
    /// Transfers leadership to `to`, or by default to the server with the most complete log. Returns the new leader.
    pub(crate) async fn hand_over(&self, to: Option<Server>) -> Result<Server, NodeError> {
        let Components { settings, host, server, wal, .. } = &*self.0;
        let (me, raft) = (settings.me, server.raft());
        if let Some(to) = to.filter(|to| *to != me && !wal.space().low && raft.state().role == Role::Leader)
            && self.has_space(to).await == Some(false)
        {
            return Err(NodeError::Invalid(format!(
                "{to}'s disk is nearly full, and a leader without free space rejects writes; free up space on that \
                 server first"
            )));
        }
        raft.transfer(to).await.map_err(|why| match why {
            ChangeError::NotLeader(_) => NodeError::NoLeader,
            why => NodeError::Invalid(why.to_string()),
        })?;
        if to == Some(me) {
            return Ok(me);
        }
        let elected = async {
            loop {
                match raft.state().leader_id {
                    Some(leader) if leader != me => return leader,
                    _ => raft.moved().await,
                }
            }
        };
        until(&**host, host.now() + ELECTION_TIMEOUT, elected).await.ok_or(NodeError::NoLeader)
    }

    /// Whether another server has disk space for writes; `None` if it does not respond.
    async fn has_space(&self, server: Server) -> Option<bool> {
        let host = &*self.0.host;
        let asked = self.peer(server).ok()?.node.status(context());
        Some(!until(host, host.now() + RESPONSE_TIMEOUT, asked).await?.ok()?.disk.nearly_full)
    }

    /// Transfers leadership to a server that has disk space for writes and is nearly caught up, if there is one. Called
    /// when this leader's disk is nearly full.
    pub(crate) async fn hand_over_for_space(&self) {
        let Components { settings, server, .. } = &*self.0;
        let (raft, members) = (server.raft(), server.raft().members());
        let (last, heard) = (raft.state().last_index, raft.heard());
        let lag = |server: &Server| last.saturating_sub(heard.get(server).map_or(0, |heard| heard.matched));
        let near = members.voters().iter().filter(|voter| **voter != settings.me && lag(voter) <= MAX_LAG);
        let with_room =
            near.map(|voter| async { self.has_space(*voter).await.filter(|room| *room).map(|_| *voter) });
        let Some(to) = join_all(with_room).await.into_iter().flatten().min_by_key(lag) else { return };
        tracing::warn!("the disk is nearly full; transferring leadership to {to}");
        if let Err(why) = raft.transfer(Some(to)).await {
            tracing::warn!("{to} has not become the leader yet: {why}");
        }
    }
}

/// Transfers leadership before this server stops, so that clients do not have to wait for an election. Takes at most
/// one election timeout.
pub(crate) async fn hand_over_before_stop(server: &Engine) {
    if server.raft().state().role == Role::Leader && server.raft().transfer(None).await.is_ok() {
        tracing::info!("transferred leadership");
    }
}
