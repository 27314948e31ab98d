//! Clients for the servers of a case, and the requests that many cases send.

use super::servers::{Servers, wait_until};
use kv_cluster::protocol::{Consistency, NodeError, NodeStatus};
use kv_cluster::{Cluster, NodeClient, Options};
use kv_fixture::etcd::{CallError, Client};
use kvclient::{KvClient, Patience};
use labrpc::context;
use labrpc::schema::Node;
use serde_json::Value;
use std::time::Duration;
use tarpc::client::RpcError;
use tokio::time::{Instant, sleep};

/// Returns the output of `kv backup` without its header and trailer.
pub(crate) async fn back_up(node: &NodeClient) -> Result<Vec<u8>, NodeError> {
    let mut bytes = Vec::new();
    let mut cursor = None;
    while let Some(part) =
        node.backup(context(), cursor).await.map_err(|_| NodeError::Unknown)??
    {
        cursor = Some((part.number, cursor.map_or(1, |(_, count)| count + 1)));
        bytes.extend(part.bytes);
    }
    Ok(bytes)
}

impl Servers {
    pub(crate) fn cluster(&self) -> Cluster {
        Cluster::new(self.addresses(), self.options())
    }

    pub(crate) async fn client(&self) -> KvClient {
        self.client_for_cluster(&self.cluster()).await
    }

    /// Like `Cluster::client`, but the client appears in the trace if the servers do. Their records
    /// refer to each other.
    pub(crate) async fn client_for_cluster(&self, cluster: &Cluster) -> KvClient {
        if !self.world.machines().iter().any(|machine| machine.is_judged.get()) {
            return cluster.client(Patience::default()).await.expect("the servers answer");
        }
        let members = cluster.members().await.expect("the servers answer");
        let lease = cluster
            .ask(async |node| node.lease(context()).await)
            .await
            .expect("the servers answer");
        let host = self.world.sim.start(Node::Client(lease.client_id));
        cluster.client_on(host, lease, &members, Patience::default())
    }

    /// Sends a request to whichever server answers first.
    pub(crate) async fn request<T>(
        &self,
        request: impl AsyncFn(&NodeClient) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, NodeError> {
        self.cluster().request(request).await.expect("a server answers")
    }

    /// Returns a new connection to one server.
    pub(crate) fn node(&self, server: u8) -> NodeClient {
        let options = Options { timeout: Duration::from_secs(60), ..self.options() };
        Cluster::new(vec![self.address(server)], options).nodes()[0].1.clone()
    }

    pub(crate) async fn put(&self, key: &str) {
        self.client().await.put(key, "x").await.expect("the write succeeds");
    }

    pub(crate) async fn read(
        &self,
        server: u8,
        key: &str,
        consistency: Consistency,
    ) -> Result<String, NodeError> {
        let read = self.node(server).read(context(), key.to_owned(), consistency).await;
        read.expect("the server is running").map(|read| read.value)
    }

    /// Waits if the server is restarting by itself.
    pub(crate) async fn status(&self, server: u8) -> NodeStatus {
        loop {
            match self.node(server).status(context()).await {
                Ok(status) => return status,
                Err(error) => assert!(self.machine(server).is_up(), "s{server}: {error}"),
            }
        }
    }

    /// Waits until a server reports a problem that contains `expected`.
    pub(crate) async fn wait_for_problem(&self, server: u8, expected: &str) {
        let node = self.node(server);
        let start = Instant::now();
        loop {
            let checks = node.checks(context()).await.expect("the server is running");
            let problems: Vec<_> = checks.into_iter().filter_map(|check| check.problem).collect();
            if problems.iter().any(|problem| problem.contains(expected)) {
                return;
            }
            assert!(
                start.elapsed() < Duration::from_secs(60),
                "{expected:?} is missing from {problems:?}"
            );
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Waits until the leader's status satisfies a condition, and returns that status.
    pub(crate) async fn wait_for_status(
        &self,
        condition: impl Fn(&NodeStatus) -> bool,
    ) -> NodeStatus {
        loop {
            for server in self.running_machines() {
                let status = self.status(server).await;
                if status.leader == Some(status.server) && condition(&status) {
                    return status;
                }
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Waits until exactly these servers are voting members.
    pub(crate) async fn wait_for_members(&self, servers: &[u8]) {
        let has_members = |status: &NodeStatus| {
            !status.changing && status.members.iter().map(|member| &member.server.0).eq(servers)
        };
        self.wait_for_status(has_members).await;
    }

    /// Waits until a server has applied the [`put`](Self::put) of this key.
    pub(crate) async fn wait_for_key(&self, server: u8, key: &str) {
        let has_key =
            async || self.read(server, key, Consistency::Stale).await.as_deref() == Ok("x");
        wait_until(&format!("s{server} has the write"), has_key).await;
    }

    /// Waits until a server knows of at least this many voters.
    pub(crate) async fn wait_for_voters(&self, server: u8, count: usize) {
        let count_voters =
            async || self.status(server).await.members.iter().filter(|member| member.votes).count();
        wait_until("the new server votes", async || count_voters().await >= count).await;
    }

    pub(crate) async fn wait_for_leader_loss(&self, server: u8) {
        wait_until("the loss of the leader", async || self.status(server).await.leader.is_none())
            .await;
    }

    /// Returns a new connection to a server's etcd port.
    pub(crate) async fn etcd(&self, server: u8) -> Client {
        Client::connect(self.settings(server).etcd.expect("every server has one")).await
    }

    /// Makes an etcd call as JSON, over HTTP/2.
    pub(crate) async fn json(
        &self,
        server: u8,
        path: &str,
        request: &Value,
    ) -> Result<Value, CallError> {
        self.json_with_token(server, path, None, request).await
    }

    /// Like `json`, with a login token.
    pub(crate) async fn json_with_token(
        &self,
        server: u8,
        path: &str,
        token: Option<&str>,
        request: &Value,
    ) -> Result<Value, CallError> {
        let path = format!("/v3/{path}");
        let auth_header = token.map(|token| ("authorization", token));
        let (_, body) =
            self.etcd(server).await.http(&path, auth_header.as_slice(), &request.to_string()).await;
        let response: Value =
            serde_json::from_str(&body).unwrap_or_else(|error| panic!("{error}: {body}"));
        match response["message"].as_str() {
            Some(message) => {
                Err((response["code"].as_u64().unwrap_or_default() as u16, message.to_owned()))
            }
            None => Ok(response),
        }
    }
}
