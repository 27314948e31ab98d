//! Former names of public items, so that code written against an earlier release still compiles.

#![allow(missing_docs, deprecated, reason = "each item names its replacement")]

use crate::protocol::{Member, NodeError, NodeStatus};
use crate::{Cluster, ClusterError, NodeClient};
use kvclient::KvClient;
use raftlab_types::Server;
use std::collections::BTreeMap;
use tarpc::client::RpcError;
use tokio::time::Instant;

pub use crate::Expiry as Ends;
pub use crate::protocol::{
    NodeError as Refused, OperationResult as Done, ReadInfo as HowRead, ReadValue as Held,
    StoreResult as Told,
};

#[deprecated(note = "use `parse_server_id`")]
pub fn id(text: &str) -> Option<Server> {
    crate::parse_server_id(text)
}

#[deprecated(note = "use `resolve_server_name`")]
pub fn named(name: &str, members: &[Member]) -> Option<Server> {
    crate::resolve_server_name(name, members)
}

#[deprecated(note = "use `describe_rpc_error`")]
pub fn reason(error: &RpcError) -> String {
    crate::describe_rpc_error(error)
}

#[doc(hidden)]
impl Cluster {
    #[deprecated(note = "use `send_once`")]
    pub async fn once<T>(
        &self,
        until: Instant,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, NodeError> {
        self.send_once(until, request).await
    }

    #[deprecated(note = "use `broadcast`")]
    pub async fn each<T>(
        &self,
        members: &BTreeMap<Server, String>,
        request: impl AsyncFn(&NodeClient) -> Result<T, RpcError>,
    ) -> BTreeMap<Server, Result<T, String>> {
        self.broadcast(members, request).await
    }

    #[deprecated(note = "use `discover`")]
    pub async fn look(&self) -> Result<(NodeStatus, BTreeMap<Server, String>), ClusterError> {
        self.discover().await
    }

    #[deprecated(note = "use `release_client`")]
    pub async fn give_back(&self, client: KvClient) {
        self.release_client(client).await
    }
}

#[deprecated(note = "use `handshake`")]
pub mod greeting {
    pub use crate::handshake::*;
    pub use crate::handshake::{
        Handshake as Greeter, ServerIdentity as Card, read_hello as be_greeted, say_hello as greet,
    };
}
