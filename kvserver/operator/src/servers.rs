//! Queries the servers and requests changes to their cluster.

use crate::api::StepError;
use crate::plan::{Cluster as ClusterState, Erased, Record};
use kv_cluster::handshake::{Handshake, Hello, Purpose};
use kv_cluster::join::JoinToken;
use kv_cluster::last_entry::LastEntry;
use kv_cluster::protocol::{NodeError, NodeRpcClient, NodeStatus};
use kv_cluster::{Cluster, NodeClient, Options, Tls};
use labrpc::schema::Node;
use labrpc::tcp::{self, Connection};
use labrpc::{End, context};
use raftlab_types::{Role, Server};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tarpc::client::RpcError;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Timeout for a server's response. A membership change request returns within three seconds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for each further status, once one server has responded.
const NEXT_STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// The version that the first three releases report.
const FIRST_VERSION: &str = "0.1.0";

/// The running servers.
pub(crate) struct Servers {
    /// The connections to the servers in `statuses`.
    cluster: Cluster,
    /// The status of each server that responded and is not erased.
    pub(crate) statuses: BTreeMap<Server, NodeStatus>,
    /// The disk IDs of those servers.
    disks: BTreeMap<Server, u64>,
    pub(crate) erased: BTreeMap<Server, Erased>,
    /// The end of each log that is known. Only a server without a leader reports it.
    pub(crate) last_entries: BTreeMap<Server, LastEntry>,
}

/// A server's status, and its disk ID from the handshake of the same connection.
struct Report {
    status: NodeStatus,
    disk: u64,
    last_entry: Option<LastEntry>,
}

async fn query_server(server: Server, address: String, options: Options) -> Option<Report> {
    let from = Node::Client(0);
    let hello =
        Hello { cluster: options.cluster, from, to: None, purpose: Purpose::Node, card: None };
    let mut handshake = Handshake::new(hello, options.tls).for_client(None);
    let disk = Rc::new(Cell::new(0));
    let reported_disk = disk.clone();
    handshake.check = Rc::new(move |welcome| {
        reported_disk.set(welcome.card.disk);
        Ok(())
    });

    let timeouts = tcp::Options {
        connect_timeout: options.timeout,
        call_timeout: options.timeout,
        ..tcp::Options::default()
    };
    let connection = Connection::through(address, timeouts, Rc::new(handshake));
    let node = NodeRpcClient::from(End::over_tcp(from, Rc::new(|| None), connection));
    let status = node.status(context()).await.ok()?;
    // Check who has responded, because the address may now belong to another pod.
    if status.server != server {
        return None;
    }

    let mut report = Report { status, disk: disk.get(), last_entry: None };
    if report.status.leader.is_none()
        && let Ok(checks) = node.checks(context()).await
    {
        report.last_entry =
            checks.iter().find_map(|check| LastEntry::find_in(check.problem.as_ref()?));
    }
    Some(report)
}

fn leads_alone(status: &NodeStatus) -> bool {
    status.role == Role::Leader && status.members.len() == 1
}

impl Servers {
    /// Queries all servers at once.
    pub(crate) async fn query(
        name: &str,
        mut addresses: BTreeMap<Server, String>,
        tls: Tls,
        record: Option<&Record>,
    ) -> Servers {
        let options = Options {
            cluster: Some(name.to_owned()),
            timeout: RESPONSE_TIMEOUT,
            tls: Some(tls),
            credentials: None,
        };
        let mut queries = JoinSet::new();
        for (server, address) in &addresses {
            queries.spawn_local(query_server(*server, address.clone(), options.clone()));
        }

        let mut statuses = BTreeMap::new();
        let mut disks = BTreeMap::new();
        let mut erased = BTreeMap::new();
        let mut last_entries = BTreeMap::new();
        let mut limit = RESPONSE_TIMEOUT;
        while let Ok(Some(result)) = timeout(limit, queries.join_next()).await {
            let Ok(Some(Report { status, disk, last_entry })) = result else { continue };
            let server = status.server;
            last_entries.extend(last_entry.map(|entry| (server, entry)));
            if !record.is_some_and(|record| record.is_erased(server, disk)) {
                limit = NEXT_STATUS_TIMEOUT;
                disks.insert(server, disk);
                statuses.insert(server, status);
            } else if leads_alone(&status) {
                erased.insert(server, Erased::LeadsAlone);
            } else {
                erased.insert(server, Erased::NeedsOthers);
            }
        }

        // A request must not reach a second cluster.
        addresses.retain(|server, _| statuses.contains_key(server));
        let cluster = Cluster::new(addresses.into_values().collect(), options);
        Servers { cluster, statuses, disks, erased, last_entries }
    }

    /// Returns the cluster as seen by the most up-to-date servers. A leader is reported only if a
    /// majority follows it: otherwise it could be a partitioned former leader that is unaware of
    /// later membership changes.
    pub(crate) fn cluster_state(&self) -> Option<ClusterState> {
        let participants = self.statuses.values().filter(|status| !status.removed);
        // Prefer a leader that is its only member: it may have created a second cluster. Without a
        // leader, the most up-to-date log has the latest members.
        let log_of = |status: &NodeStatus| self.last_entries.get(&status.server);
        let are_logs_known = participants.clone().all(|status| log_of(status).is_some());
        let latest_status = participants.max_by_key(|status| {
            let is_leader = status.role == Role::Leader;
            let log = if are_logs_known { log_of(status) } else { None };
            (leads_alone(status), is_leader, log, status.term, status.commit_index)
        })?;

        let mut voters = BTreeSet::new();
        let mut learners = BTreeSet::new();
        for member in &latest_status.members {
            if member.votes {
                voters.insert(member.server);
            } else {
                learners.insert(member.server);
            }
        }

        // Find the voters that name this server as the leader of its term.
        let mut disks = self.disks.clone();
        disks.retain(|server, _| {
            let status = &self.statuses[server];
            voters.contains(server)
                && status.leader == Some(latest_status.server)
                && status.term == latest_status.term
        });
        let is_leader = latest_status.role == Role::Leader && disks.len() * 2 > voters.len();
        let leader = if is_leader { Some(latest_status.server) } else { None };
        Some(ClusterState { leader, voters, learners, changing: latest_status.changing, disks })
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
            // `NoLeader` makes the request go on to the next server.
            Ok(match token {
                Err(NodeError::Invalid(_) | NodeError::Auth(_)) => Err(NodeError::NoLeader),
                token => token,
            })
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
            // The first release lacks this call. From a later one, only a permit is a permission.
            _ if self.has_first_version() && self.all_ready_except(server, &state) => Ok(()),
            Ok(Err(error)) => Err(to_step_error(&error)),
            Err(error) => Err(StepError::Transient(error.to_string())),
        }
    }

    fn has_first_version(&self) -> bool {
        self.statuses.values().any(|status| status.version == FIRST_VERSION)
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
        // This is one server's response. Another one may have applied the request.
        NodeError::NoLeader => {
            StepError::Transient("no leader has confirmed the request".to_owned())
        }
        error => StepError::Transient(error.to_string()),
    }
}
