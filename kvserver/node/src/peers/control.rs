//! Requests about the cluster itself, which servers can exchange even before they belong to one:
//! whether it has been created, and which servers are about to stop.
//!
//! Decision: a separate purpose in the handshake. Rejected: adding calls to
//! [`PeerRpc`](crate::peers::peer_rpc::PeerRpc), because an older server closes the connection on
//! an unknown call, and all other in-flight requests on it would be lost.

use crate::peers::disk_history::{DiskHistory, DiskIdentity, PeerRefusal};
use crate::settings::Service;
use kv_cluster::handshake::ServerIdentity;
use kv_cluster::protocol::NodeStatus;
use kv_cluster::{ClusterError, describe_rpc_error};
use kv_store::auth::Secret;
use labrpc::tcp::Unreachable;
use labrpc::{End, context};
use raft::core::{Index, Server};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use tarpc::client::RpcError;

/// What a server knows about its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterView {
    /// Whether the cluster has been created, as far as this server knows.
    pub(crate) created: bool,
    /// The initial members of the cluster, or the configured ones if it has not been created yet.
    pub(crate) initial_members: Vec<Server>,
    /// The addresses of servers.
    pub(crate) addresses: BTreeMap<Server, String>,
    /// The disk identity of this server and of every server that it has seen.
    pub(crate) disks: BTreeMap<Server, DiskIdentity>,
    /// The cluster name that the servers use internally.
    pub(crate) cluster: String,
}

impl From<NodeStatus> for ClusterView {
    /// Converts an older server's status. Older servers do not report the disk IDs they have on
    /// record, but they do reject servers whose disk has changed.
    fn from(status: NodeStatus) -> ClusterView {
        ClusterView {
            created: true,
            initial_members: status.founders,
            addresses: status
                .members
                .into_iter()
                .map(|member| (member.server, member.address))
                .collect(),
            disks: BTreeMap::new(),
            cluster: status.cluster,
        }
    }
}

/// What a server knows about its cluster, and the service that it runs.
pub(crate) struct ClusterInfo {
    pub(crate) view: ClusterView,
    pub(crate) service: Service,
}

/// Why a server could not be asked about its cluster.
#[derive(Debug, thiserror::Error)]
pub(crate) enum QueryError {
    #[error("{}", describe_rpc_error(.0))]
    Rpc(RpcError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("request timed out")]
    TimedOut,
}

/// Whether a server closed the connection during the handshake without a response.
fn was_closed(error: &RpcError) -> bool {
    let RpcError::Send(error) = error else { return false };
    error
        .downcast_ref::<Unreachable>()
        .is_some_and(|unreachable| unreachable.why.kind() == ErrorKind::ConnectionAborted)
}

/// A client for one server.
pub(crate) type ControlClient = ControlRpcClient<End<ControlRpcRequest, ControlRpcResponse>>;

/// Returns what a server knows about its cluster, and which service it runs. `fetch_status` fetches
/// the server's status, a call that all versions support. `connect_control` returns a connection to
/// the same server; it must open a new one each time if the address can route to different servers.
///
/// # Errors
/// Returns an error if any of the requests fails, in which case the caller must not assume anything
/// about the server.
pub(crate) async fn query_server(
    connect_control: impl Fn() -> ControlClient,
    fetch_status: impl AsyncFn() -> Result<NodeStatus, QueryError>,
) -> Result<ClusterInfo, QueryError> {
    let mut legacy_view = None;
    loop {
        let control = connect_control();
        match control.view(context()).await {
            Ok(view) => {
                let service = control.service(context()).await.map_err(QueryError::Rpc)?;
                return Ok(ClusterInfo { view, service });
            }
            Err(error) if was_closed(&error) => {}
            Err(error) => return Err(QueryError::Rpc(error)),
        }

        // Older servers close the connection on this request, but so does a server that is shutting
        // down. A server counts as older if it reports its status and then closes it again.
        if let Some(view) = legacy_view {
            return Ok(ClusterInfo { view, service: Service::Lab });
        }
        legacy_view = Some(ClusterView::from(fetch_status().await?));
    }
}

/// The control RPCs.
#[tarpc::service]
pub(crate) trait ControlRpc {
    /// Returns what this server knows about its cluster.
    async fn view() -> ClusterView;
    /// Records that a server has permission to stop within `within_ms`; 0 revokes the permission.
    /// Returns the other servers that have permission to stop.
    async fn stops(server: Server, within_ms: u64) -> BTreeSet<Server>;
    /// Returns the service that this server runs.
    async fn service() -> Service;
    /// Returns the reason, if any, why this server cannot migrate from the lab service to the
    /// store.
    async fn cannot_migrate() -> Option<String>;
    /// Asks whether a restarted server with existing data may rejoin the cluster. Nothing is
    /// stored.
    async fn may_return(
        server: Server,
        identity: ServerIdentity,
        past: DiskHistory,
    ) -> Result<(), PeerRefusal>;
    /// Reports that a server's log is committed, and durable on that server, up to this entry.
    async fn confirmed(server: Server, identity: DiskIdentity, index: Index);
    /// Returns the reason, if any, why this server cannot take part in replacing the CA.
    async fn cannot_rotate() -> Option<String>;
    /// Returns the key of the CA, if this server has it and raftlab generated it.
    async fn authority_key() -> Option<Secret<String>>;
}
