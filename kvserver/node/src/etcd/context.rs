//! The interface between the protocol and the server.

use crate::access::session::Session;
use crate::etcd::messages::ResponseHeader;
use crate::etcd::status::Status;
use crate::replication::Replica;
use crate::requests::node_machine::NodeMachine;
use kv_cluster::auth::Credentials;
use kv_cluster::protocol::{Check, Consistency, NodeRpc, NodeStatus};
use kv_http::metrics::MethodMetrics;
use kv_store::auth::Caller;
use kv_store::{Answer, Command, CommandError, Operation, Read, Requirement, Revision, Store};
use labrpc::context;
use raftlab_types::Server;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::rc::Rc;
use tokio::sync::{Semaphore, watch};

const TOKEN: http::HeaderName = http::HeaderName::from_static("token");

impl Session {
    /// Whether the client has connected with TLS, but without a certificate that is enough on its
    /// own.
    pub(super) fn lacks_certificate(&self) -> bool {
        self.client.channel.is_unproven()
    }

    /// Returns the scheme of the cluster's URLs: `http` or `https`.
    pub(super) fn scheme(&self) -> &'static str {
        if self.node.admission.tls.is_some() { "https" } else { "http" }
    }

    /// Returns the servers that report a nearly full disk, or have reached their memory quota.
    pub(super) async fn full_servers(&self) -> Vec<Server> {
        const CHECKS: [&str; 2] = ["disk", Check::MEMORY];
        let health = &self.node.health;
        let is_full =
            health.checks().iter().any(|check| CHECKS.iter().any(|name| check.fails(name)));
        let mut servers = if is_full { vec![self.node.settings.me] } else { Vec::new() };
        servers.extend(health.peers.alarms(&CHECKS).await);

        // A member that is down cannot report its own alarm.
        let engine = &self.node.router.engine;
        if let Some(member) = engine.capacity.full_member(engine.data_bytes())
            && !servers.contains(&member.server)
        {
            servers.push(member.server);
        }
        servers
    }

    /// Returns the known etcd client URLs of all servers.
    pub(super) async fn client_urls(&self) -> BTreeMap<Server, String> {
        let mut addresses = self.node.health.peers.etcd_addresses().await;
        addresses.insert(self.node.settings.me, self.node.settings.etcd.clone());

        let mut urls = BTreeMap::new();
        for (server, address) in addresses {
            if let Some(address) = address {
                urls.insert(server, format!("{}://{address}", self.scheme()));
            }
        }
        urls
    }
}

/// A server as one client sees it.
#[derive(Clone)]
pub(crate) struct ServerContext {
    pub(crate) session: Session,
    pub(crate) shared: Rc<Shared>,
    pub(crate) connection: Rc<ConnectionLimits>,
}

/// Limits what the pipelined calls of a connection hold if their responses are not read.
pub(crate) struct ConnectionLimits {
    /// For ranges and read-only transactions, until they are answered.
    pub(crate) ranges: Semaphore,
    /// For all but small answers, until they have left the server.
    pub(crate) senders: std::sync::Arc<Semaphore>,
}

impl Deref for ServerContext {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

/// What all clients share.
pub(crate) struct Shared {
    pub(crate) cluster: u64,
    pub(crate) me: Server,
    /// The metrics of each known method.
    pub(crate) methods: BTreeMap<&'static str, MethodMetrics>,
    /// Limits the calls that read the whole history.
    pub(crate) scans: Semaphore,
    /// The size of the large requests that are being received.
    pub(crate) upload_bytes: Rc<Cell<usize>>,
    pub(crate) is_stopping: watch::Sender<bool>,
}

impl Shared {
    /// Completes when the server has begun to shut down.
    pub(crate) async fn wait_for_shutdown(&self) {
        // Cannot fail, because this holds the sender.
        let _ = self.is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }
}

impl ServerContext {
    pub(crate) fn replica(&self) -> Result<&Replica<NodeMachine>, Status> {
        Ok(&self.session.node.router.store()?.replica)
    }

    /// Calls `f` with the current state of the store on this server.
    pub(crate) fn with_store<T>(&self, f: impl FnOnce(&Store) -> T) -> Result<T, Status> {
        Ok(self.replica()?.with_log(|log| f(&log.machine.store.store)))
    }

    pub(crate) fn header(&self, revision: Revision) -> Option<ResponseHeader> {
        let raft_term = self.replica().map_or(0, |replica| replica.raft().state().term);
        Some(ResponseHeader {
            cluster_id: self.cluster,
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

    pub(crate) async fn authorize(&self, requirement: Requirement<'_>) -> Result<Caller, Status> {
        Ok(self.session.authorize(requirement).await?)
    }

    /// Uses the credentials in a request's headers, if there are any.
    pub(crate) fn for_request(self, headers: &http::HeaderMap) -> Self {
        let Some(header) = headers.get(TOKEN).or_else(|| headers.get(http::header::AUTHORIZATION))
        else {
            return self;
        };
        ServerContext {
            session: self.session.with_credentials(Credentials::from_header(header.as_bytes())),
            ..self
        }
    }

    pub(crate) async fn execute(&self, command: Command) -> Result<Answer, Status> {
        Ok(self.session.clone().execute(context(), command).await??)
    }

    pub(crate) async fn perform(&self, operation: Operation) -> Result<Answer, Status> {
        // Earlier versions do not know the second command, so it is used only where it is needed.
        if operation.check() == Err(CommandError::ChangedTwice) {
            operation.check_like_etcd()?;
            return self.execute(Command::DoOverlapping(operation)).await;
        }
        self.execute(Command::Do(operation)).await
    }

    pub(crate) async fn find(
        &self,
        read: Read,
        consistency: Consistency,
    ) -> Result<Answer, Status> {
        Ok(self.session.clone().find(context(), read, consistency).await??)
    }
}
