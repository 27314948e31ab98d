//! Leadership transfer: on request, when the leader's disk is full, and before the leader stops.

use crate::membership::members::{MAX_LAG, Members};
use crate::peers::connections::is_forwarded;
use futures::future::join_all;
use kv_cluster::protocol::NodeError;
use labrpc::context;
use raft::core::{ChangeError, Role, Server};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The timeout for the successor's first heartbeat.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

impl Members {
    /// Transfers leadership to `to`, or by default to the server with the most complete log.
    /// Returns the new leader.
    pub(crate) async fn hand_over(&self, to: Option<Server>) -> Result<Server, NodeError> {
        let me = self.settings.me;
        let raft = &self.raft;

        // Forward a client's request to the leader.
        if let Some(leader) = raft.state().leader_id
            && leader != me
            && !is_forwarded()
        {
            let response = self.peers.get(leader)?.node.transfer(context(), to).await;
            return response.unwrap_or(Err(NodeError::NoLeader));
        }

        // Refuse a successor without disk space, unless this leader has none either.
        if let Some(to) = to
            && to != me
            && !self.router.engine.wal.space().low
            && raft.state().role == Role::Leader
            && self.has_space(to).await == Some(false)
        {
            return Err(NodeError::Invalid(format!(
                "{to}'s disk is nearly full, and a leader without free space rejects writes; free \
                 up space on that server first"
            )));
        }

        raft.transfer(to.or(self.successors().next())).await.map_err(|error| match error {
            ChangeError::NotLeader(_) => NodeError::NoLeader,
            error => NodeError::Invalid(error.to_string()),
        })?;
        if to == Some(me) {
            return Ok(me);
        }

        // Wait until this server has heard from its successor.
        let election = async {
            loop {
                match raft.state().leader_id {
                    Some(leader) if leader != me => return leader,
                    _ => raft.moved().await,
                }
            }
        };
        timeout(ELECTION_TIMEOUT, election).await.map_err(|_| NodeError::NoLeader)
    }

    /// Returns the other voters, starting with the most complete log. Among equals, the last one to
    /// respond comes first, because in an idle cluster a server that is down lacks nothing either.
    fn successors(&self) -> impl Iterator<Item = Server> {
        let members = self.raft.members();
        let mut voters = Vec::from_iter(self.raft.heard());
        voters.retain(|(server, _)| *server != self.settings.me && members.is_voter(*server));
        voters.sort_by_key(|(_, progress)| (progress.matched, progress.at));
        voters.into_iter().rev().map(|(server, _)| server)
    }

    /// Whether another server has disk space for writes; `None` if it does not respond.
    async fn has_space(&self, server: Server) -> Option<bool> {
        Some(!self.peers.status(server).await?.disk.nearly_full)
    }

    /// Transfers leadership to a server that has disk space for writes and is nearly caught up, if
    /// there is one. Called when this leader's disk is nearly full.
    async fn hand_over_for_space(&self) {
        // Ask the voters that are nearly caught up, and choose the most up-to-date one with space.
        let candidates = self.successors().filter(|voter| self.lag_of(*voter) <= MAX_LAG);
        let space_checks =
            candidates.map(async |voter| self.has_space(voter).await?.then_some(voter));
        let Some(to) = join_all(space_checks).await.into_iter().flatten().next() else { return };

        tracing::warn!("the disk is nearly full; transferring leadership to {to}");
        if let Err(error) = self.raft.transfer(Some(to)).await {
            tracing::warn!("{to} has not become the leader yet: {error}");
        }
    }

    /// Periodically checks whether the leader has disk space, so that requests do not have to wait
    /// for that check.
    pub(crate) async fn watch_space(self: Rc<Self>) {
        loop {
            let is_full = self.router.is_leader_full().await;
            self.router.engine.meter.leader_disk_full.set(is_full);
            if is_full && self.raft.state().role == Role::Leader {
                self.hand_over_for_space().await;
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Transfers leadership before this server stops, so that clients do not have to wait for an
    /// election. Takes at most one election timeout.
    pub(crate) async fn hand_over_before_stop(&self) {
        let successor = self.successors().next();
        if self.raft.state().role == Role::Leader && self.raft.transfer(successor).await.is_ok() {
            tracing::info!("transferred leadership");
        }
    }
}
