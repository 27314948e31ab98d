//! Queries the servers and requests changes to their cluster.

use crate::api::StepError;
use crate::plan::Cluster as ClusterState;
use kv_cluster::join::JoinToken;
use kv_cluster::protocol::{NodeError, NodeStatus};
use kv_cluster::{Cluster, NodeClient, Options, Tls};
use labrpc::context;
use raftlab_types::{Role, Server};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tarpc::client::RpcError;

/// Timeout for a server's response. A membership change request returns within three seconds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The running servers.
pub(crate) struct Servers {
    cluster: Cluster,
    /// The status of each server that responded.
    pub(crate) statuses: BTreeMap<Server, NodeStatus>,
}

impl Servers {
    /// Queries all servers at once.
    pub(crate) async fn query(
        name: &str,
        addresses: BTreeMap<Server, String>,
        tls: Tls,
    ) -> Servers {
        let options = Options {
            cluster: Some(name.to_owned()),
            timeout: RESPONSE_TIMEOUT,
            tls: Some(tls),
            credentials: None,
        };
        let cluster = Cluster::new(addresses.values().cloned().collect(), options);
        let responses = if addresses.is_empty() {
            BTreeMap::new()
        } else {
            cluster.broadcast(&addresses, async |node| node.status(context()).await).await
        };

        let mut statuses = BTreeMap::new();
        for (server, response) in responses {
            // Check who has responded, because the address may now belong to another pod.
            if let Ok(status) = response
                && status.server == server
            {
                statuses.insert(server, status);
            }
        }
        Servers { cluster, statuses }
    }

    /// Returns the cluster as seen by the most up-to-date servers. A leader is reported only if a
    /// majority follows it: otherwise it could be a partitioned former leader that is unaware of
    /// later membership changes.
    pub(crate) fn cluster_state(&self) -> Option<ClusterState> {
        let participants = self.statuses.values().filter(|status| !status.removed);
        let latest_status = participants
            .max_by_key(|status| (status.role == Role::Leader, status.term, status.commit_index))?;

        let mut voters = BTreeSet::new();
        let mut learners = BTreeSet::new();
        for member in &latest_status.members {
            if member.votes {
                voters.insert(member.server);
            } else {
                learners.insert(member.server);
            }
        }

        let is_leader = latest_status.role == Role::Leader
            && self.is_followed_by_majority(latest_status, &voters);
        let leader = if is_leader { Some(latest_status.server) } else { None };
        Some(ClusterState { leader, voters, learners, changing: latest_status.changing })
    }

    /// Whether a majority of the voters name this server as the leader of its term.
    fn is_followed_by_majority(&self, leader: &NodeStatus, voters: &BTreeSet<Server>) -> bool {
        let statuses = voters.iter().filter_map(|voter| self.statuses.get(voter));
        let followers = statuses
            .filter(|status| status.leader == Some(leader.server) && status.term == leader.term);
        followers.count() * 2 > voters.len()
    }

    pub(crate) async fn transfer(&self, to: Server) -> Result<(), StepError> {
        self.request(async |node| node.transfer(context(), Some(to)).await).await.map(drop)
    }

    pub(crate) async fn join(
        &self,
        server: Server,
        address: String,
        replaces: Option<Server>,
    ) -> Result<(), StepError> {
        self.request(async |node| {
            node.join(context(), server, Some(address.clone()), replaces).await
        })
        .await
    }

    /// Creates a join token. Tries every server, because one may not have been restarted with the
    /// authority's key yet.
    pub(crate) async fn join_token(&self, lifetime: Duration) -> Result<JoinToken, StepError> {
        self.request(async |node| {
            let token = node.join_token(context(), lifetime.as_secs()).await?;
            // Report every refusal as `NoLeader`, which makes the request go on to the next server.
            Ok(token.map_err(|_| NodeError::NoLeader))
        })
        .await
    }

    pub(crate) async fn leave(&self, server: Server) -> Result<(), StepError> {
        self.request(async |node| node.leave(context(), server).await).await
    }

    pub(crate) async fn bootstrap(&self, excluded: &[Server]) -> Result<(), StepError> {
        self.request(async |node| node.bootstrap(context(), excluded.to_vec()).await).await
    }

    /// Asks the cluster for permission to stop a server. A server that is not a member may always
    /// be stopped.
    pub(crate) async fn request_stop_permit(&self, server: Server) -> Result<(), StepError> {
        let Some(state) = self.cluster_state().filter(|state| state.leader.is_some()) else {
            return Ok(());
        };
        if !state.voters.contains(&server) && !state.learners.contains(&server) {
            return Ok(());
        }
        match self.cluster.request(async |node| node.may_stop(context(), server).await).await {
            Ok(Ok(None)) => Ok(()),
            Ok(Ok(Some(reason))) => Err(StepError::Transient(reason)),
            Ok(Err(error @ NodeError::Invalid(_))) => Err(to_step_error(&error)),
            // A leader that runs the first release does not support this call.
            _ if self.all_ready_except(server, &state) => Ok(()),
            Ok(Err(error)) => Err(to_step_error(&error)),
            Err(error) => Err(StepError::Transient(error.to_string())),
        }
    }

    fn all_ready_except(&self, server: Server, state: &ClusterState) -> bool {
        let mut others = state.voters.iter().filter(|other| **other != server);
        others.all(|other| self.statuses.get(other).is_some_and(|status| status.ready))
    }

    /// Sends an idempotent request to each server in turn until one executes it.
    async fn request<T>(
        &self,
        call: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, StepError> {
        match self.cluster.request(call).await {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(error)) => Err(to_step_error(&error)),
            Err(error) => Err(StepError::Transient(error.to_string())),
        }
    }
}

fn to_step_error(error: &NodeError) -> StepError {
    match error {
        NodeError::Invalid(error) => StepError::refused(error.clone()),
        error => StepError::Transient(error.to_string()),
    }
}
