//! The interface between the protocol and the server.

use crate::etcd::encoded::EventCache;
use crate::etcd::messages::ResponseHeader;
use crate::etcd::status::Status;
use crate::replication::{Machine, Replica, StoreMachine};
use kv_cluster::auth::Credentials;
use kv_cluster::protocol::{Consistency, NodeError, NodeRpc, NodeStatus};
use kv_http::metrics::{MethodMetrics, Metrics};
use kv_store::auth::Caller;
use kv_store::{Answer, Command, Operation, Read, Refusal, Requirement, Revision, Store};
use labrpc::context;
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Deref;
use std::rc::Rc;
use tokio::sync::{Semaphore, watch};

const TOKEN: http::HeaderName = http::HeaderName::from_static("token");

/// A cluster member, running on its own thread, as one client sees it. Its calls check that client's permissions.
pub trait Node: NodeRpc + Clone + 'static {
    /// The state machine that Raft replicates on this server.
    type Machine: Machine + AsMut<StoreMachine>;

    /// Returns the server's replica of the store.
    ///
    /// # Errors
    /// Returns an error if the cluster runs a different service, or the server has been removed from it.
    fn replica(&self) -> Result<&Replica<Self::Machine>, NodeError>;

    /// Returns the server as the same client sees it with these credentials.
    fn with_credentials(&self, credentials: Credentials) -> Self;

    /// Whether the client has connected with TLS, but without a certificate that is enough on its own.
    fn lacks_certificate(&self) -> bool;

    /// Returns a function that tells whether the client has to be identified again since this call.
    fn watch_identity(&self) -> impl Fn() -> bool {
        || false
    }

    /// Returns the caller if it meets a requirement.
    fn authorize(&self, requirement: Requirement<'_>) -> impl Future<Output = Result<Caller, NodeError>>;

    /// Waits until this server has applied everything that was committed before this call.
    fn catch_up(&self) -> impl Future<Output = Result<(), NodeError>>;

    /// Returns the server's metrics.
    fn metrics(&self) -> &Metrics;

    /// Returns all current and former members.
    fn known_servers(&self) -> Vec<Server>;

    /// Returns the scheme of the cluster's URLs: `http` or `https`.
    fn scheme(&self) -> &'static str;

    /// Returns the known etcd client addresses of all servers.
    fn addresses(&self) -> impl Future<Output = BTreeMap<Server, String>>;

    /// Returns the servers that report a nearly full disk.
    fn full_disks(&self) -> impl Future<Output = Vec<Server>>;
}

/// A server as one client sees it.
#[derive(Clone)]
pub(crate) struct ServerContext<N> {
    pub(crate) node: N,
    pub(crate) shared: Rc<Shared>,
}

impl<N> Deref for ServerContext<N> {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

/// What all clients share.
pub(crate) struct Shared {
    pub(crate) cluster: u64,
    pub(crate) me: Server,
    pub(crate) cache: EventCache,
    /// The metrics of each known method.
    pub(crate) methods: BTreeMap<&'static str, MethodMetrics>,
    /// Limits the calls that read the whole history.
    pub(crate) scans: Semaphore,
    pub(crate) is_stopping: watch::Sender<bool>,
}

impl Shared {
    /// Completes when the server has begun to shut down.
    pub(crate) async fn stopping(&self) {
        // Cannot fail, because this holds the sender.
        let _ = self.is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }
}

impl<N: Node> ServerContext<N> {
    pub(crate) fn replica(&self) -> Result<&Replica<N::Machine>, Status> {
        Ok(self.node.replica()?)
    }

    /// Calls `f` with the current state of the store on this server.
    pub(crate) fn with_store<T>(&self, f: impl FnOnce(&Store) -> T) -> Result<T, Status> {
        Ok(self.replica()?.with_log(|log| f(&log.machine.as_mut().store)))
    }

    pub(crate) fn header(&self, revision: Revision) -> Option<ResponseHeader> {
        let raft_term = self.node.replica().map_or(0, |replica| replica.raft().state().term);
        Some(ResponseHeader { cluster_id: self.cluster, member_id: self.me.0.into(), revision, raft_term })
    }

    /// Returns the header for a response that has no revision of its own.
    pub(crate) fn current_header(&self) -> Option<ResponseHeader> {
        self.header(self.with_store(Store::revision).unwrap_or_default())
    }

    pub(crate) async fn node_status(&self) -> NodeStatus {
        self.node.clone().status(context()).await
    }

    /// Waits until this server has applied everything that was committed before this call.
    pub(crate) async fn catch_up(&self) -> Result<(), Status> {
        Ok(self.node.catch_up().await?)
    }

    pub(crate) async fn authorize(&self, requirement: Requirement<'_>) -> Result<Caller, Status> {
        Ok(self.node.authorize(requirement).await?)
    }

    /// Uses the credentials in a request's headers, if there are any.
    pub(crate) fn for_request(self, headers: &http::HeaderMap) -> Self {
        let Some(header) = headers.get(TOKEN).or_else(|| headers.get(http::header::AUTHORIZATION)) else {
            return self;
        };
        ServerContext {
            node: self.node.with_credentials(Credentials::from_header(header.as_bytes())),
            ..self
        }
    }

    pub(crate) async fn execute(&self, command: Command) -> Result<Answer, Status> {
        Ok(self.node.clone().execute(context(), command).await??)
    }

    pub(crate) async fn perform(&self, operation: Operation) -> Result<Answer, Status> {
        // Earlier versions do not know the second command, so it is used only where it is needed.
        if operation.check() == Err(Refusal::ChangedTwice) {
            operation.check_like_etcd()?;
            return self.execute(Command::DoOverlapping(operation)).await;
        }
        self.execute(Command::Do(operation)).await
    }

    pub(crate) async fn find(&self, read: Read, serializable: bool) -> Result<Answer, Status> {
        let consistency = if serializable { Consistency::Stale } else { Consistency::Strong };
        Ok(self.node.clone().find(context(), read, consistency).await??)
    }
}
