//! Leadership transfer: on request, when the leader's disk is full or has stalled, and before the
//! leader stops.

use crate::membership::members::Members;
use futures::future::join_all;
use kv_cluster::protocol::{Check, NodeError};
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

        if let Some(leader) = self.peers.remote_leader()? {
            return leader.forward(async |node| node.transfer(context(), to).await).await;
        }

        if let Some(to) = to
            && to != me
        {
            self.check_disk_of_successor(to).await?;
        }

        // On slow disks, a client repeats its request while the transfer is still running.
        let is_repeated = match raft.transfer(to.or(self.successors().next())).await {
            Ok(()) if to == Some(me) => return Ok(me),
            Ok(()) => false,
            Err(ChangeError::Busy) => true,
            Err(ChangeError::NotLeader(_)) => return Err(NodeError::NoLeader),
            Err(error) => return Err(NodeError::Invalid(error.to_string())),
        };

        // Wait until this server has heard from its successor, which may be leading even if it
        // stays silent.
        let election = async {
            loop {
                match raft.state().leader_id {
                    Some(leader) if leader != me => return leader,
                    _ => raft.moved().await,
                }
            }
        };
        let limit = ELECTION_TIMEOUT + self.router.engine.meter.syncs.allowance();
        let leader = timeout(limit, election).await.map_err(|_| NodeError::Unknown)?;
        if is_repeated && to.is_some_and(|to| to != leader) {
            return Err(NodeError::Invalid(format!(
                "another transfer was in progress, and {leader} is now the leader; try again"
            )));
        }
        Ok(leader)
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

    /// Refuses a successor whose disk has stalled, or is nearly full while this leader's is not.
    async fn check_disk_of_successor(&self, to: Server) -> Result<(), NodeError> {
        let Some((status, checks)) = self.peers.health(to).await else { return Ok(()) };
        let sync_check = checks.into_iter().find(|check| check.name == Check::SYNC);
        if let Some(problem) = sync_check.and_then(|check| check.problem) {
            return Err(NodeError::Invalid(format!("{to} cannot lead: {problem}")));
        }
        if status.disk.nearly_full && !self.router.engine.wal.space().low {
            return Err(NodeError::Invalid(format!(
                "{to}'s disk is nearly full, and a leader without free space rejects writes; free \
                 up space on that server first"
            )));
        }
        Ok(())
    }

    /// Transfers leadership to the most up-to-date server that is healthy and has disk space for
    /// writes, if there is one.
    async fn hand_over_because(&self, reason: &str) {
        let queries = self.successors().map(async |voter| {
            let (status, checks) = self.peers.health(voter).await?;
            let can_lead =
                !status.disk.nearly_full && self.health_problem(&status, checks).is_none();
            can_lead.then_some(voter)
        });
        let Some(to) = join_all(queries).await.into_iter().flatten().next() else { return };

        tracing::warn!("{reason}; transferring leadership to {to}");
        if let Err(error) = self.raft.transfer(Some(to)).await {
            tracing::warn!("{to} has not become the leader yet: {error}");
        }
    }

    /// Periodically checks whether the leader has disk space, so that requests do not have to wait
    /// for that check. A leader whose disk is nearly full or has stalled hands over.
    pub(crate) async fn watch_disk(self: Rc<Self>) {
        let meter = &self.router.engine.meter;
        loop {
            let is_full = self.router.is_leader_full().await;
            meter.leader_disk_full.set(is_full);
            let is_leader = self.raft.state().role == Role::Leader;
            if is_leader && meter.syncs.is_stalled() {
                self.hand_over_because("a disk sync has not finished").await;
            } else if is_leader && is_full {
                self.hand_over_because("the disk is nearly full").await;
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Transfers leadership before this server stops, so that clients do not have to wait for an
    /// election. Takes at most one election timeout, and a few syncs.
    pub(crate) async fn hand_over_before_stop(&self) {
        let successor = self.successors().next();
        if self.raft.state().role == Role::Leader && self.raft.transfer(successor).await.is_ok() {
            tracing::info!("transferred leadership");
        }
    }
}
