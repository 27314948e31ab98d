//! The connection from the HTTP API to the server: any function that forwards a call.
//!
//! Decision: wrap the `kv-cluster` calls in a single type whose futures are `Send`, as axum
//! requires.
//! Rejected: making everything here generic over the client, because the compiler cannot prove that
//! its futures are `Send`.

use crate::batching;
use futures::future::BoxFuture;
use kv_cluster::auth::Client;
use kv_cluster::protocol::{NodeRpcClient, NodeRpcRequest, NodeRpcResponse};
use std::sync::Arc;
use tarpc::client::{RpcError, stub::Stub};
use tarpc::context::Context;

/// The client through which the HTTP API calls the server.
pub type Node = NodeRpcClient<Forwarder>;

type ResponseFuture = BoxFuture<'static, batching::CallResult>;

/// Forwards calls to the server.
#[derive(Clone)]
pub struct Forwarder(Arc<dyn Fn(Context, NodeRpcRequest) -> ResponseFuture + Send + Sync>);

impl Forwarder {
    /// Forwards calls through this function.
    pub fn with(
        forward: impl Fn(Context, NodeRpcRequest) -> ResponseFuture + Send + Sync + 'static,
    ) -> Node {
        Node::from(Forwarder(Arc::new(forward)))
    }
}

impl Stub for Forwarder {
    type Req = NodeRpcRequest;
    type Resp = NodeRpcResponse;

    async fn call(
        &self,
        context: Context,
        request: NodeRpcRequest,
    ) -> Result<NodeRpcResponse, RpcError> {
        batching::run((self.0)(context, request)).await
    }
}

/// Returns the server as one client sees it, so that the server can check that client's
/// permissions.
pub type Sessions = Arc<dyn Fn(Client) -> Node + Send + Sync>;
