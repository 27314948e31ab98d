//! Gives the handlers of etcd's methods access to the server.
//!
//! Every call receives a [`ServerContext`]. Its methods run requests through the client's
//! [`Session`], which checks permissions, and convert errors to gRPC's [`Status`]. Sibling modules
//! add the handlers themselves as further methods.

use crate::access::audit::Attempt;
use crate::access::session::Session;
use crate::access::usage::{OpenCall, Usage};
use crate::etcd::messages::ResponseHeader;
use crate::etcd::status::Status;
use crate::replication::Replica;
use crate::requests::node_machine::NodeMachine;
use crate::settings::RequestLimits;
use kv_cluster::auth::Credentials;
use kv_cluster::protocol::{Check, Consistency, Member, NodeRpc, NodeStatus};
use kv_http::metrics::MethodMetrics;
use kv_store::auth::Caller;
use kv_store::{Answer, Command, CommandError, Operation, Read, Revision, Store};
use labrpc::context;
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::rc::Rc;
use tokio::sync::{Semaphore, watch};

/// The headers in which etcd's clients send their login token. The last two are the gateway's.
static TOKEN_HEADERS: [http::HeaderName; 4] = [
    http::HeaderName::from_static("token"),
    http::header::AUTHORIZATION,
    http::HeaderName::from_static("grpc-metadata-token"),
    http::HeaderName::from_static("grpc-metadata-authorization"),
];

/// What only etcd's protocol needs to know about a session and its server.
impl Session {
    /// Whether the client uses TLS, but must still be identified before it may learn anything: it
    /// has no certificate, or a server's certificate, which may belong to a removed member.
    pub(super) fn lacks_certificate(&self) -> bool {
        self.client.channel.is_unproven()
    }

    /// Returns the scheme of the cluster's URLs: `http` or `https`.
    pub(super) fn scheme(&self) -> &'static str {
        if self.node.admission.tls.is_some() { "https" } else { "http" }
    }

    /// Returns the servers that report a nearly full disk, or have reached their memory quota.
    pub(super) async fn full_servers(&self) -> Vec<Server> {
        const SPACE_CHECKS: [&str; 2] = ["disk", Check::MEMORY];

        // Check this server, and ask the others.
        let health = &self.node.health;
        let is_full =
            health.checks().iter().any(|check| SPACE_CHECKS.iter().any(|name| check.fails(name)));
        let mut servers = if is_full { vec![self.node.settings.me] } else { Vec::new() };
        servers.extend(health.peers.alarms(&SPACE_CHECKS).await);

        // A member that is down cannot report its own alarm, so compare the size of the data with
        // the members' known quotas too.
        let engine = &self.node.router.engine;
        if let Some(member) = engine.capacity.full_member(engine.data_bytes())
            && !servers.contains(&member.server)
        {
            servers.push(member.server);
        }
        servers
    }

    /// Returns a member's last known URL for etcd clients, unless it serves none.
    pub(super) fn client_url(&self, member: &Member) -> Option<String> {
        let address = match self.node.admission.profiles.etcd_address(member.server) {
            Some(known) => known.address?,
            // `etcdctl endpoint health --cluster` would skip a member without a URL, and succeed.
            None => member.address.clone(),
        };
        Some(format!("{}://{address}", self.scheme()))
    }
}

/// Everything that a call needs: the client's session, and the state that it shares with all
/// clients and with the other calls on its connection.
#[derive(Clone)]
pub(crate) struct ServerContext {
    pub(crate) session: Session,
    pub(crate) shared: Rc<Shared>,
    pub(crate) connection: Rc<ConnectionLimits>,
    /// Set in the context of a request.
    pub(crate) call: Option<OpenCall>,
}

/// Limits the memory that one connection can tie up. A client may send many calls without reading
/// the responses, which would otherwise pile up in the server.
pub(crate) struct ConnectionLimits {
    pub(crate) usage: Usage,
    /// Each call that may return many pairs holds a permit from before it reads the store until its
    /// response has been handed to the connection.
    pub(crate) range_permits: Semaphore,
    /// Each response that is not small holds a permit until its last byte has left the server.
    pub(crate) send_permits: std::sync::Arc<Semaphore>,
}

impl Deref for ServerContext {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

/// The state that all etcd clients of this server share.
pub(crate) struct Shared {
    /// The cluster ID in response headers, unless the cluster has a random one.
    pub(crate) name_hash: u64,
    pub(crate) me: Server,
    /// The metrics of each known method.
    pub(crate) method_metrics: BTreeMap<&'static str, MethodMetrics>,
    /// Limits the number of snapshots and hashes in progress, which read the whole history.
    pub(crate) scan_permits: Semaphore,
    /// Each call that waits for one of those permits holds a reference.
    pub(crate) scan_waiters: Rc<()>,
    pub(crate) is_stopping: watch::Sender<bool>,
}

impl Shared {
    /// Completes when the server has begun to shut down.
    pub(crate) async fn wait_for_shutdown(&self) {
        // Waiting fails only if the sender is dropped, and `self` owns the sender.
        let _ = self.is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }
}

impl ServerContext {
    /// Returns this server's replica of the store. Fails if the server has been removed from the
    /// cluster, or runs the lab service.
    pub(crate) fn replica(&self) -> Result<&Replica<NodeMachine>, Status> {
        Ok(&self.session.node.router.store()?.replica)
    }

    pub(crate) fn limits(&self) -> RequestLimits {
        self.session.node.settings.request_limits
    }

    /// Calls `f` with the current state of the store on this server.
    pub(crate) fn with_store<T>(&self, f: impl FnOnce(&Store) -> T) -> Result<T, Status> {
        Ok(self.replica()?.with_log(|log| f(&log.machine.inner.store)))
    }

    /// Returns the `header` field for a response at this revision. It is always set; the `Option`
    /// is the type that protobuf gives to a field that is itself a message.
    pub(crate) fn header(&self, revision: Revision) -> Option<ResponseHeader> {
        let raft_term = self.replica().map_or(0, |replica| replica.raft().state().term);
        Some(ResponseHeader {
            cluster_id: self.session.node.admission.etcd_cluster_id().unwrap_or(self.name_hash),
            member_id: self.me.0.into(),
            revision,
            raft_term,
        })
    }

    /// Returns the header for a response that has no revision of its own.
    pub(crate) fn current_header(&self) -> Option<ResponseHeader> {
        self.header(self.with_store(Store::revision).unwrap_or_default())
    }

    pub(crate) async fn node_status(&self) -> NodeStatus {
        self.session.clone().status(context()).await
    }

    /// Waits until this server has applied everything that was committed before this call.
    pub(crate) async fn catch_up(&self) -> Result<(), Status> {
        Ok(self.session.catch_up().await?)
    }

    pub(crate) async fn authorize<'a>(
        &self,
        attempt: impl Into<Attempt<'a>>,
    ) -> Result<Caller, Status> {
        Ok(self.session.authorize(attempt).await?)
    }

    /// Returns the context for one request. If its headers contain a token or a password, the
    /// request runs with these credentials instead of the connection's identity.
    pub(crate) fn for_request(mut self, headers: &http::HeaderMap) -> Self {
        self.call = Some(self.connection.usage.begin_call());
        if let Some(header) = TOKEN_HEADERS.iter().find_map(|name| headers.get(name)) {
            let credentials = Credentials::from_header(header.as_bytes());
            self.session = self.session.with_credentials(credentials);
        }
        self
    }

    /// Executes any command of the store, such as a compaction, and waits for its result.
    pub(crate) async fn execute(&self, command: Command) -> Result<Answer, Status> {
        Ok(self.session.clone().execute(context(), command).await??)
    }

    /// Executes a put, a deletion or a transaction, wrapped in the command that it needs.
    pub(crate) async fn execute_operation(&self, operation: Operation) -> Result<Answer, Status> {
        // `Command::Do` refuses a transaction that changes a key twice, but etcd allows a few of
        // those. They need `Command::DoOverlapping`. Servers of earlier versions cannot decode that
        // command, so it is not used for anything else.
        let max_txn_ops = self.limits().max_txn_ops;
        if operation.check_within(max_txn_ops) == Err(CommandError::ChangedTwice) {
            operation.check_like_etcd_within(max_txn_ops)?;
            return self.execute(Command::DoOverlapping(operation)).await;
        }
        self.execute(Command::Do(operation)).await
    }

    /// Reads a key or a range, without writing to the Raft log.
    pub(crate) async fn read_keys(
        &self,
        read: Read,
        consistency: Consistency,
    ) -> Result<Answer, Status> {
        Ok(self.session.clone().find(context(), read, consistency).await??)
    }
}
