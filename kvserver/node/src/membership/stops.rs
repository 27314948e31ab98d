//! Decides, on the leader, whether a server may be stopped without costing the cluster its
//! majority.
//!
//! A server that may be stopped gets a *permit*. It then counts as down in later decisions, until
//! it restarts or the permit expires.

use crate::membership::members::{HealthReport, Members};
use crate::peers::connections::RESPONSE_TIMEOUT;
use futures::future::join_all;
use kv_cluster::protocol::NodeError;
use labrpc::context;
use raft::core::Server;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// How long a stop permit is valid.
const PERMIT_TTL: Duration = Duration::from_secs(60);

impl Members {
    /// Permits a server to stop if a majority remains without it and without every other server
    /// that holds a stop permit. Otherwise returns the reason for the refusal.
    pub(crate) async fn permit_stop(&self, server: Server) -> Result<Option<String>, NodeError> {
        if let Some(leader) = self.peers.remote_leader()? {
            return leader.forward(async |node| node.may_stop(context(), server).await).await;
        }

        let members = self.raft.members();
        if !members.all().contains(&server) {
            return Err(NodeError::Invalid(format!("{server} is not a member of this cluster")));
        }
        if self.is_changing(&members) {
            return Ok(Some(
                "a membership change is in progress; try again when it has completed".to_owned(),
            ));
        }

        // Check the health of the other voters.
        let voter_count = members.voters().len();
        let quorum = members.voters().len() / 2 + 1;
        let others = members.voters().iter().copied().filter(|voter| *voter != server);
        let HealthReport { health, problems } = self.check_health(others.collect()).await;
        let mut reasons: Vec<String> = problems.into_values().collect();

        // If they form a majority, record the permit, which also reveals the other permits.
        if health.can_write_without(&BTreeSet::new(), voter_count) {
            let stopping_servers = self.record_stop_permit(&health.up, server, PERMIT_TTL).await;
            if health.can_write_without(&stopping_servers, voter_count) {
                return Ok(None);
            }

            // Revoke the permit that was just recorded, because the request is refused.
            self.record_stop_permit(&health.up, server, Duration::ZERO).await;
            let permit_holders = health.up.intersection(&stopping_servers);
            reasons.extend(
                permit_holders.map(|other| format!("{other} was just given permission to stop")),
            );
        }

        // Ignore refused connections that involve a server that is down anyway.
        for (first, second) in &health.conflicts {
            if health.up.contains(first) && health.up.contains(second) {
                reasons.push(format!("{first} and {second} are refusing each other's connections"));
            }
        }

        Ok(Some(if reasons.is_empty() {
            format!(
                "writes require {quorum} of {voter_count} servers, and no other server is available"
            )
        } else {
            format!("there would be no majority without {server}. {}", reasons.join("; "))
        }))
    }

    /// Records on a majority that `server` may be stopped for `duration`. Returns the other servers
    /// that hold a stop permit.
    async fn record_stop_permit(
        &self,
        majority: &BTreeSet<Server>,
        server: Server,
        duration: Duration,
    ) -> BTreeSet<Server> {
        let within_ms = duration.as_millis() as u64;
        let requests =
            majority.iter().filter(|other| **other != self.settings.me).map(|other| async {
                let request =
                    self.peers.get(*other).ok()?.control.stops(context(), server, within_ms);
                // Earlier versions do not support the call and store nothing.
                timeout(RESPONSE_TIMEOUT, request).await.ok()?.ok()
            });

        // Combine the permits that the others know of with those that this server knows of.
        let mut holders = BTreeSet::new();
        for reported in join_all(requests).await.into_iter().flatten() {
            holders.extend(reported);
        }
        holders.extend(self.permits.record(server, duration, &self.peers.admission.disks));
        holders.remove(&server);
        holders
    }
}
