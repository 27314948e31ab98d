//! Queries the servers and requests changes to their cluster.

use crate::plan::Cluster as Seen;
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

/// Why the servers did not execute a request.
#[derive(Debug, thiserror::Error)]
pub enum ServerRequestError {
    /// A temporary error.
    #[error("{0}")]
    Transient(String),
    /// The request cannot be executed right now.
    #[error("{0}")]
    Rejected(String),
}

impl Servers {
    /// Queries all servers at once.
    pub(crate) async fn query(name: &str, addresses: BTreeMap<Server, String>, tls: Tls) -> Servers {
        let options = Options {
            cluster: Some(name.to_owned()),
            timeout: RESPONSE_TIMEOUT,
            tls: Some(tls),
            credentials: None,
        };
        let cluster = Cluster::new(addresses.values().cloned().collect(), options);
        let told = if addresses.is_empty() {
            BTreeMap::new()
        } else {
            cluster.broadcast(&addresses, async |node| node.status(context()).await).await
        };
        let told = told.into_iter().filter_map(|(server, told)| Some((server, told.ok()?)));
        // The address may now belong to another pod.
        let told = told.filter(|(server, status)| status.server == *server).collect();
        Servers { cluster, statuses: told }
    }

    /// Returns the cluster as seen by the most up-to-date servers. A leader is reported only if a majority follows it:
    /// otherwise it could be a partitioned former leader that is unaware of later membership changes.
    pub(crate) fn cluster_state(&self) -> Option<Seen> {
        let take_part = self.statuses.values().filter(|status| !status.removed);
        let latest =
            take_part.max_by_key(|status| (status.role == Role::Leader, status.term, status.commit_index))?;
        let members = |votes: bool| -> BTreeSet<Server> {
            let members = latest.members.iter().filter(|member| member.votes == votes);
            members.map(|member| member.server).collect()
        };
        let voters = members(true);
        let follows = |voter: &&Server| {
            let status = self.statuses.get(voter);
            status.is_some_and(|status| status.leader == Some(latest.server) && status.term == latest.term)
        };
        let followed =
            latest.role == Role::Leader && voters.iter().filter(follows).count() * 2 > voters.len();
        Some(Seen {
            leader: followed.then_some(latest.server),
            learners: members(false),
            voters,
            changing: latest.changing,
        })
    }

    pub(crate) async fn transfer(&self, to: Server) -> Result<(), ServerRequestError> {
        self.request(async |node| node.transfer(context(), Some(to)).await).await.map(drop)
    }

    pub(crate) async fn join(
        &self,
        server: Server,
        address: String,
        instead_of: Option<Server>,
    ) -> Result<(), ServerRequestError> {
        self.request(async |node| node.join(context(), server, Some(address.clone()), instead_of).await).await
    }

    /// Creates a join token. Tries every server, because one may not have been restarted with the authority's key yet.
    pub(crate) async fn join_token(&self, lifetime: Duration) -> Result<JoinToken, ServerRequestError> {
        self.request(async |node| {
            let token = node.join_token(context(), lifetime.as_secs()).await?;
            Ok(token.map_err(|_| NodeError::NoLeader))
        })
        .await
    }

    pub(crate) async fn leave(&self, server: Server) -> Result<(), ServerRequestError> {
        self.request(async |node| node.leave(context(), server).await).await
    }

    pub(crate) async fn bootstrap(&self, without: &[Server]) -> Result<(), ServerRequestError> {
        self.request(async |node| node.bootstrap(context(), without.to_vec()).await).await
    }

    /// Asks the cluster for permission to stop a server. A server that is not a member may always be stopped.
    pub(crate) async fn request_stop_permit(&self, server: Server) -> Result<(), ServerRequestError> {
        let Some(seen) = self.cluster_state().filter(|seen| seen.leader.is_some()) else { return Ok(()) };
        if !seen.voters.contains(&server) && !seen.learners.contains(&server) {
            return Ok(());
        }
        match self.cluster.request(async |node| node.may_stop(context(), server).await).await {
            Ok(Ok(None)) => Ok(()),
            Ok(Ok(Some(why))) => Err(ServerRequestError::Transient(why)),
            Ok(Err(why @ NodeError::Invalid(_))) => Err(to_request_error(&why)),
            // A leader that runs the first release does not support this call.
            _ if self.all_ready_except(server, &seen) => Ok(()),
            Ok(Err(why)) => Err(to_request_error(&why)),
            Err(why) => Err(ServerRequestError::Transient(why.to_string())),
        }
    }

    fn all_ready_except(&self, server: Server, seen: &Seen) -> bool {
        let mut others = seen.voters.iter().filter(|other| **other != server);
        others.all(|other| self.statuses.get(other).is_some_and(|status| status.ready))
    }

    /// Sends an idempotent request to each server in turn until one executes it.
    async fn request<T>(
        &self,
        question: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, ServerRequestError> {
        match self.cluster.request(question).await {
            Ok(Ok(done)) => Ok(done),
            Ok(Err(why)) => Err(to_request_error(&why)),
            Err(why) => Err(ServerRequestError::Transient(why.to_string())),
        }
    }
}

fn to_request_error(why: &NodeError) -> ServerRequestError {
    match why {
        NodeError::Invalid(why) => ServerRequestError::Rejected(why.clone()),
        why => ServerRequestError::Transient(why.to_string()),
    }
}
