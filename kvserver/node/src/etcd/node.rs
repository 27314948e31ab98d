//! The interface between the protocol and the server.

use crate::etcd::encoded::EventCache;
use crate::etcd::messages::ResponseHeader;
use crate::etcd::status::Status;
use crate::replication::{Machine, Replica, StoreMachine};
use kv_cluster::protocol::{Consistency, NodeError, NodeRpc};
use kv_store::{Answer, Command, Keys, Operation, Read, Revision, Store};
use labrpc::context;
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::future::Future;

/// A cluster member, running on its own thread.
pub trait Node: NodeRpc + Clone + 'static {
    /// The state machine that Raft replicates on this server.
    type Machine: Machine + AsMut<StoreMachine>;

    /// Returns the server's replica of the store.
    ///
    /// # Errors
    /// Returns an error if the cluster runs a different service, or the server has been removed from it.
    fn replica(&self) -> Result<&Replica<Self::Machine>, NodeError>;

    /// Returns the known etcd client addresses of all servers.
    fn addresses(&self) -> impl Future<Output = BTreeMap<Server, String>>;

    /// Returns the servers that report a nearly full disk.
    fn full_disks(&self) -> impl Future<Output = Vec<Server>>;
}

/// A server, together with the IDs that go in its response headers.
#[derive(Clone)]
pub(crate) struct ServerContext<N> {
    pub(crate) node: N,
    pub(crate) cluster: u64,
    pub(crate) me: Server,
    pub(crate) cache: EventCache,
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

    /// Waits until this server has applied everything that was committed before this call.
    pub(crate) async fn catch_up(&self) -> Result<(), Status> {
        let nothing = Read { only_count: true, ..Read::of(Keys::One([0].as_ref().into())) };
        self.find(nothing, false).await.map(drop)
    }

    pub(crate) async fn execute(&self, command: Command) -> Result<Answer, Status> {
        Ok(self.node.clone().execute(context(), command).await??)
    }

    pub(crate) async fn perform(&self, operation: Operation) -> Result<Answer, Status> {
        self.execute(Command::Do(operation)).await
    }

    pub(crate) async fn find(&self, read: Read, serializable: bool) -> Result<Answer, Status> {
        let consistency = if serializable { Consistency::Stale } else { Consistency::Strong };
        Ok(self.node.clone().find(context(), read, consistency).await??)
    }
}
