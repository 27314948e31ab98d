//! `/cluster`: the state of the cluster and its membership.

use crate::App;
use crate::answer::{ApiError, add_index_header, json};
use crate::body::collect;
use crate::conditions::NoBody;
use crate::query::{Names, Query};
use axum::body::Body;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use kv_cluster::protocol::{Member, NodeError, NodeStatus};
use labrpc::context;
use raftlab_types::{Index, Role, Server, Term};
use serde::{Deserialize, Serialize};

/// Returns the server's complete status.
pub(crate) async fn status(app: App, uri: Uri) -> Result<Response, ApiError> {
    #[derive(Serialize)]
    struct Status<'a> {
        index: Index,
        #[serde(flatten)]
        status: &'a NodeStatus,
    }
    Query::parse(&uri, &[])?;
    let status = app.status().await?;
    Ok(json_with_index(
        StatusCode::OK,
        status.applied_index,
        &Status { index: status.applied_index, status: &status },
    ))
}

/// Returns the leader and its address.
pub(crate) async fn leader(app: App, uri: Uri) -> Result<Response, ApiError> {
    #[derive(Serialize)]
    struct Leader {
        leader: Server,
        term: Term,
        address: Option<String>,
        http: Option<String>,
        index: Index,
    }
    Query::parse(&uri, &[])?;
    let status = app.status().await?;
    let Some(leader) = status.leader else { return Err(NodeError::NoLeader.into()) };
    let member = status.members.into_iter().find(|member| member.server == leader);
    let (address, http) = match member {
        Some(Member { address, http, .. }) => (Some(address), http),
        None => (None, None),
    };
    let index = status.applied_index;
    Ok(json_with_index(
        StatusCode::OK,
        index,
        &Leader { leader, term: status.term, address, http, index },
    ))
}

/// Returns the members of the cluster with their roles and lag.
pub(crate) async fn peers(app: App, uri: Uri) -> Result<Response, ApiError> {
    #[derive(Serialize)]
    struct Peers {
        peers: Vec<Peer>,
        index: Index,
    }
    #[derive(Serialize)]
    struct Peer {
        #[serde(flatten)]
        member: Member,
        /// The member's role, as far as this server knows.
        role: Role,
        /// The member's lag in log entries. Only the leader knows this.
        lag: Option<u64>,
    }
    Query::parse(&uri, &[])?;
    let status = app.status().await?;
    let leader = status.leader;
    let last_index = status.last_index;
    let index = status.applied_index;
    let to_peer = |member: Member| Peer {
        role: match member.server {
            server if server == status.server => status.role,
            server if Some(server) == leader => Role::Leader,
            _ => Role::Follower,
        },
        lag: member.matched.map(|matched| last_index.saturating_sub(matched)),
        member,
    };
    let peers = status.members.into_iter().map(to_peer).collect();
    Ok(json_with_index(StatusCode::OK, index, &Peers { peers, index }))
}

/// Adds a server.
pub(crate) async fn join(app: App, uri: Uri, body: Body) -> Result<Response, ApiError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct JoinRequest {
        #[serde(alias = "id")]
        node_id: String,
        address: Option<String>,
        instead_of: Option<String>,
    }
    Query::parse(&uri, &[])?;
    let body = collect(&app, body).await?;
    let JoinRequest { node_id, address, instead_of } = serde_json::from_slice(&body).map_err(|error| {
        ApiError::bad_request(format!(
            r#"expected {{"node_id":"s4","address":"10.0.0.4:7001"}}, with "instead_of":"s3" to replace a server: {error}"#
        ))
    })?;
    let new_server = resolve_server(&app, &node_id).await?;
    let replaced = match &instead_of {
        Some(replaced) => Some(resolve_server(&app, replaced).await?),
        None => None,
    };
    let call = app.node.join(context(), new_server, address, replaced);
    change_response(&app, app.await_response(call).await?).await
}

/// Transfers leadership.
pub(crate) async fn transfer(app: App, uri: Uri, body: Body) -> Result<Response, ApiError> {
    #[derive(Default, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct TransferRequest {
        to: Option<String>,
    }
    #[derive(Serialize)]
    struct TransferResponse {
        success: bool,
        leader: Server,
        index: Index,
    }
    Query::parse(&uri, &[])?;
    let body = collect(&app, body).await?;
    let request = if body.is_empty() {
        Ok(TransferRequest::default())
    } else {
        serde_json::from_slice(&body)
    };
    let TransferRequest { to } = request.map_err(|error| {
        ApiError::bad_request(format!(r#"expected {{"to":"s2"}} or an empty body: {error}"#))
    })?;
    let to = match &to {
        Some(to) => Some(resolve_server(&app, to).await?),
        None => None,
    };
    let leader = app.await_response(app.node.transfer(context(), to)).await??;
    let index = app.index_after_change().await?;
    Ok(json_with_index(StatusCode::OK, index, &TransferResponse { success: true, leader, index }))
}

/// Removes a server.
pub(crate) async fn leave(
    app: App,
    Names(name): Names<String>,
    _: NoBody,
) -> Result<Response, ApiError> {
    let call = app.node.leave(context(), resolve_server(&app, &name).await?);
    change_response(&app, app.await_response(call).await?).await
}

/// Resolves a server name.
async fn resolve_server(app: &App, name: &str) -> Result<Server, ApiError> {
    kv_cluster::resolve_server_name(name, &app.status().await?.members).ok_or_else(|| {
        ApiError::bad_request(format!(
            "unknown server {name:?}; expected a name from GET /cluster/peers, for example s4"
        ))
    })
}

/// Reports that a membership change is complete, or that it is still in progress and the client
/// should retry.
async fn change_response(app: &App, outcome: Result<(), NodeError>) -> Result<Response, ApiError> {
    #[derive(Serialize)]
    struct ChangeResponse {
        success: bool,
        done: bool,
        index: Index,
    }
    let done = match outcome {
        Ok(()) => true,
        Err(NodeError::UnderWay) => false,
        Err(error) => return Err(error.into()),
    };
    let index = app.index_after_change().await?;
    let status = if done { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok(json_with_index(status, index, &ChangeResponse { success: true, done, index }))
}

/// Takes a snapshot now.
pub(crate) async fn snapshot(app: App, uri: Uri, _: NoBody) -> Result<Response, ApiError> {
    #[derive(Serialize)]
    struct SnapshotResponse {
        success: bool,
        index: Index,
    }
    Query::parse(&uri, &[])?;
    let index = app.await_response(app.node.snapshot(context())).await??;
    Ok(json_with_index(StatusCode::OK, index, &SnapshotResponse { success: true, index }))
}

/// Returns a JSON response with the applied index in a header.
fn json_with_index(status: StatusCode, index: Index, body: &impl Serialize) -> Response {
    let mut response = json(status, body);
    add_index_header(&mut response, index);
    response
}

impl App {
    /// Returns the server's status. Missing HTTP addresses are filled in from the settings.
    pub(crate) async fn status(&self) -> Result<NodeStatus, ApiError> {
        let mut status = self.await_response(self.node.status(context())).await?;
        for member in status.members.iter_mut().filter(|member| member.http.is_none()) {
            member.http = self.backend.http_addresses.get(&member.server).cloned();
        }
        Ok(status)
    }

    /// Returns the applied index for the response to a request that has been executed. An error must
    /// not say that it was not.
    pub(crate) async fn index_after_change(&self) -> Result<Index, NodeError> {
        let status = self.await_response(self.node.status(context())).await;
        Ok(status.map_err(|_| NodeError::Unknown)?.applied_index)
    }
}

/// Creates a join token.
pub(crate) async fn token(app: App, uri: Uri, _: NoBody) -> Result<Response, ApiError> {
    const TOKEN_TTL_SECONDS: u64 = 3_600;
    Query::parse(&uri, &[])?;
    let token = app.await_response(app.node.join_token(context(), TOKEN_TTL_SECONDS)).await??;
    Ok(json(
        StatusCode::OK,
        &serde_json::json!({"token": token.to_text(), "seconds": TOKEN_TTL_SECONDS}),
    ))
}
