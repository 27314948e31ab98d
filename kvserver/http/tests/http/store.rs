//! An in-memory server, and an HTTP client for it.

use kv_cluster::auth::{AuthRequest, AuthResponse, Overview, UserInfo};
use kv_cluster::join::JoinToken;
use kv_cluster::protocol::{
    Check, Consistency, Disk, Events, Member, NodeRpcRequest, NodeRpcResponse, OperationResult,
    ReadInfo,
};
use kv_cluster::protocol::{NodeError, NodeStatus, Pairs};
use kv_http::{Backend, Forwarder, HttpServer, ServerOptions};
use kv_node::replication::{Entry, EntryResult, StoreMachine};
use kv_store::auth::AuthError;
use kv_store::{Command, Keys, Operation};
use kvclient::protocol::{KvCall, KvOutcome, Op, Request, Server};
use raftlab_types::Role;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use tarpc::client::RpcError;
use testkit::http::{self, Response};

#[derive(Default)]
struct FakeNode {
    machine: StoreMachine,
    index: u64,
    leaderless: bool,
}

impl FakeNode {
    fn handle(&mut self, request: NodeRpcRequest) -> NodeRpcResponse {
        match request {
            NodeRpcRequest::Operate { call } if call.key() == "forbidden" => {
                NodeRpcResponse::Operate(Err(AuthError::PermissionDenied.into()))
            }
            NodeRpcRequest::Execute { command: Command::Do(Operation::Put(put)) }
                if *put.key == *b"forbidden" =>
            {
                NodeRpcResponse::Execute(Err(AuthError::PermissionDenied.into()))
            }
            NodeRpcRequest::Operate { call } => NodeRpcResponse::Operate(self.operate(call)),
            NodeRpcRequest::Pairs { prefix, after, limit, consistency } => {
                let keys = if prefix.is_empty() { Keys::all() } else { Keys::with_prefix(&prefix) };
                let remaining = after.map_or(keys.clone(), |after| keys.after(&after));
                let mut pairs: Vec<_> =
                    self.machine.store.scan(&remaining).take(limit as usize + 1).collect();
                let more = pairs.len() > limit as usize;
                pairs.truncate(limit as usize);
                let revision = self.machine.store.revision();
                NodeRpcResponse::Pairs(Ok(Pairs {
                    pairs,
                    more,
                    revision,
                    how: self.read_info(consistency),
                }))
            }
            NodeRpcRequest::Status {} => NodeRpcResponse::Status(self.status()),
            NodeRpcRequest::Snapshot {} => NodeRpcResponse::Snapshot(Ok(self.index)),
            NodeRpcRequest::Lease {}
            | NodeRpcRequest::GiveBack { .. }
            | NodeRpcRequest::OperateReserved { .. } => {
                unreachable!("HTTP clients need no ID")
            }
            NodeRpcRequest::Transfer { to } => {
                NodeRpcResponse::Transfer(Ok(to.unwrap_or(Server(2))))
            }
            // Adding s5 takes longer.
            NodeRpcRequest::Join { server: Server(5), .. } => {
                NodeRpcResponse::Join(Err(NodeError::UnderWay))
            }
            NodeRpcRequest::Join { .. } => NodeRpcResponse::Join(Ok(())),
            NodeRpcRequest::Leave { server } if server.0 > 5 => NodeRpcResponse::Leave(Err(
                NodeError::Invalid(format!("{server} is not a member of this cluster")),
            )),
            NodeRpcRequest::Leave { .. } => NodeRpcResponse::Leave(Ok(())),
            NodeRpcRequest::Checks {} => {
                let leader_problem = self.leaderless.then(|| "there is no leader".to_owned());
                let expiry_problem = Some("the certificate ends in 3 days".to_owned());
                let check = |name: &str, problem, harmless| Check {
                    name: name.to_owned(),
                    problem,
                    harmless,
                };
                NodeRpcResponse::Checks(vec![
                    check("leader", leader_problem, false),
                    check("certificate", expiry_problem, true),
                ])
            }
            NodeRpcRequest::MayStop { .. }
            | NodeRpcRequest::Bootstrap { .. }
            | NodeRpcRequest::FinalizeUpgrade {}
            | NodeRpcRequest::EtcdAddress {}
            | NodeRpcRequest::Read { .. }
            | NodeRpcRequest::List { .. }
            | NodeRpcRequest::Backup { .. } => {
                unreachable!("the HTTP API does not use this call")
            }
            NodeRpcRequest::Find { read, .. } => {
                NodeRpcResponse::Find(Ok(self.machine.store.read(&read)))
            }
            NodeRpcRequest::Execute { command } => {
                self.index += 1;
                match self.machine.execute_entry(1, Entry::Command(command)) {
                    EntryResult::Store(result) => NodeRpcResponse::Execute(Ok(result)),
                    EntryResult::Call(_) => unreachable!("a command returns a store answer"),
                }
            }
            NodeRpcRequest::Events { keys, from, .. } => {
                let events = self.machine.store.events(
                    &keys,
                    from.unwrap_or(self.machine.store.revision() + 1),
                    1,
                );
                NodeRpcResponse::Events(Ok(events.map(|(events, next)| Events { events, next })))
            }
            NodeRpcRequest::Renew { leases } => {
                let ttls =
                    leases.iter().map(|lease| self.machine.store.lease_ttl(*lease).unwrap_or(0));
                NodeRpcResponse::Renew(Ok(ttls.collect()))
            }
            NodeRpcRequest::KnownCommands {}
            | NodeRpcRequest::PairsAt { .. }
            | NodeRpcRequest::Rotation { .. } => {
                unreachable!("the HTTP API has no commands of its own")
            }
            // The tests of the `kvserver` program cover what these calls do.
            NodeRpcRequest::Auth { request } => NodeRpcResponse::Auth(Ok(match request {
                AuthRequest::Overview => {
                    let users = [("ann", true), ("robot", false)].map(|(name, password)| {
                        (name.to_owned(), UserInfo { roles: Default::default(), password })
                    });
                    AuthResponse::Overview(Overview { users: users.into(), ..Overview::default() })
                }
                AuthRequest::Login => AuthResponse::Token(Default::default()),
                _ => AuthResponse::Done,
            })),
            NodeRpcRequest::JoinToken { .. } => {
                let authority =
                    serde_json::from_str(r#"{"subject":[],"public_key":[]}"#).expect("valid JSON");
                NodeRpcResponse::JoinToken(Ok(JoinToken { secret: Default::default(), authority }))
            }
            NodeRpcRequest::Leases {} => {
                NodeRpcResponse::Leases(Ok(self.machine.store.leases().collect()))
            }
            NodeRpcRequest::Remaining { lease } => NodeRpcResponse::Remaining(Ok(self
                .machine
                .store
                .lease_ttl(lease)
                .map(|seconds| (seconds, seconds)))),
        }
    }

    fn operate(&mut self, call: KvCall) -> Result<OperationResult, NodeError> {
        if self.leaderless {
            return Err(NodeError::NoLeader);
        }
        self.index += 1;
        let request = Request { op: Op { client_id: 1, op_id: self.index }, call };
        request.check_size().map_err(|error| NodeError::TooLarge(error.to_string()))?;
        let is_append = matches!(request.call, KvCall::Append { .. });
        match self.machine.execute_entry(1, Entry::Call(request.call)) {
            EntryResult::Call(KvOutcome::Swapped { .. }) if is_append => {
                Err(NodeError::TooLarge("the value would be too large".to_owned()))
            }
            EntryResult::Call(outcome) => Ok(OperationResult { outcome, index: self.index }),
            EntryResult::Store(_) => unreachable!("a call returns a call answer"),
        }
    }

    fn read_info(&self, consistency: Consistency) -> ReadInfo {
        ReadInfo { consistency, index: self.index, age_ms: Some(0) }
    }

    fn status(&self) -> NodeStatus {
        let member = |n: u8| Member {
            server: Server(n),
            address: format!("127.0.0.1:700{n}"),
            http: None,
            votes: true,
            heard_ms: Some(0),
            matched: None,
            refused: None,
        };
        NodeStatus {
            role: Role::Follower,
            term: 1,
            leader: (!self.leaderless).then_some(Server(2)),
            ready: !self.leaderless,
            last_index: self.index,
            commit_index: self.index,
            applied_index: self.index,
            snapshot_index: 0,
            log_bytes: 0,
            keys: self.machine.store.count(),
            disk: Disk { free_bytes: 1 << 30, nearly_full: false },
            members: (1..=3).map(member).collect(),
            ..crate::metrics::status()
        }
    }
}

pub(crate) struct Store {
    node: Arc<Mutex<FakeNode>>,
    server: HttpServer,
}

impl Store {
    pub(crate) fn open() -> Store {
        Store::with(ServerOptions::default())
    }

    pub(crate) fn with(options: ServerOptions) -> Store {
        Store::with_faults(options, Ok)
    }

    /// Like `with`, but `deliver` decides what becomes of each of the server's responses.
    pub(crate) fn with_faults(
        options: ServerOptions,
        deliver: impl Fn(NodeRpcResponse) -> Result<NodeRpcResponse, RpcError> + Send + Sync + 'static,
    ) -> Store {
        let node = Arc::new(Mutex::new(FakeNode::default()));
        let shared_node = node.clone();
        let forwarder = Forwarder::with(move |_, request| {
            let response = shared_node.lock().expect("no thread has panicked").handle(request);
            Box::pin(std::future::ready(deliver(response)))
        });
        let socket = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let http_addresses = BTreeMap::from([(Server(2), "127.0.0.1:8081".to_owned())]);
        let backend = Backend { http_addresses, ..Backend::from(forwarder) };
        let server = HttpServer::open_early(socket, options).expect("a thread");
        server.set_backend(backend);
        Store { node, server }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.server.address()
    }

    pub(crate) fn lose_leader(&self) {
        self.node.lock().expect("no thread has panicked").leaderless = true;
    }

    pub(crate) fn stop(self) {
        self.server.stop();
    }

    pub(crate) fn get(&self, path: &str) -> Response {
        self.send("GET", path, &[], "")
    }

    /// Sends a request as curl does by default.
    pub(crate) fn send_form(&self, method: &str, path: &str, body: &str) -> Response {
        self.send(method, path, &[("content-type", "application/x-www-form-urlencoded")], body)
    }

    pub(crate) fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Response {
        self.send_bytes(method, path, headers, body.as_bytes())
    }

    pub(crate) fn send_bytes(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Response {
        let request = http::Request::new(method, path).headers(headers.iter().copied()).body(body);
        request.send(self.address()).expect("the server responds")
    }

    /// Sends requests sequentially over one connection, and returns the number of responses.
    pub(crate) fn send_on_one_connection(&self, count: usize) -> usize {
        let mut stream =
            TcpStream::connect(self.server.address()).expect("the server is listening");
        // Each request is sent in two writes. Without this, the second would be delayed until the
        // first is acknowledged.
        stream.set_nodelay(true).expect("the socket is valid");
        let mut reader = BufReader::new(stream.try_clone().expect("the socket can be cloned"));
        let successes = (0..count).filter(|n| {
            let request = "PUT /kv/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n\r\n";
            write!(stream, "{request}{}", n % 10).expect("the connection is open");
            let mut head = Vec::new();
            let mut length = 0;
            while head.last().is_none_or(|line| line != "\r\n") {
                let mut line = String::new();
                reader.read_line(&mut line).expect("the connection is open");
                if let Some(value) = line.strip_prefix("content-length: ") {
                    length = value.trim().parse().expect("a number");
                }
                head.push(line);
            }
            reader.read_exact(&mut vec![0; length]).expect("the response is complete");
            head[0].contains("200")
        });
        successes.count()
    }
}

/// Returns the first lines of a never-ending streaming response.
pub(crate) fn first_lines(address: SocketAddr, path: &str, count: usize) -> Vec<Value> {
    let (_, body) = http::Request::new("GET", path).open(address).expect("the server responds");
    let lines = body.lines().map(|line| line.expect("the stream continues"));
    let events = lines.filter(|line| line.starts_with('{'));
    events
        .take(count)
        .map(|line| serde_json::from_str(&line).expect("every line is valid JSON"))
        .collect()
}
