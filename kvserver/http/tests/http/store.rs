//! An in-memory server, and an HTTP client for it.

use kv_cluster::auth::{AuthRequest, AuthResponse, Overview};
use kv_cluster::join::JoinToken;
use kv_cluster::protocol::{
    Check, Consistency, Disk, Events, Member, NodeRpcRequest, NodeRpcResponse, OperationResult, ReadInfo,
};
use kv_cluster::protocol::{NodeError, NodeStatus, Pairs};
use kv_http::{Backend, Forwarder, HttpServer, ServerOptions};
use kv_node::replication::{Entry, EntryResult, StoreMachine};
use kv_store::Keys;
use kvclient::protocol::{KvCall, KvOutcome, Op, Request, Server};
use raftlab_types::Role;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

#[derive(Default)]
struct FakeNode {
    machine: StoreMachine,
    index: u64,
    leaderless: bool,
}

impl FakeNode {
    fn answer(&mut self, request: NodeRpcRequest) -> NodeRpcResponse {
        match request {
            NodeRpcRequest::Operate { call } => NodeRpcResponse::Operate(self.operate(call)),
            NodeRpcRequest::Pairs { prefix, after, limit, consistency } => {
                let all = if prefix.is_empty() { Keys::all() } else { Keys::with_prefix(&prefix) };
                let rest = after.map_or(all.clone(), |after| all.after(&after));
                let mut pairs: Vec<_> = self.machine.store.scan(&rest).take(limit as usize + 1).collect();
                let more = pairs.len() > limit as usize;
                pairs.truncate(limit as usize);
                let revision = self.machine.store.revision();
                NodeRpcResponse::Pairs(Ok(Pairs { pairs, more, revision, how: self.read_info(consistency) }))
            }
            NodeRpcRequest::Status {} => NodeRpcResponse::Status(self.status()),
            NodeRpcRequest::Snapshot {} => NodeRpcResponse::Snapshot(Ok(self.index)),
            NodeRpcRequest::Lease {}
            | NodeRpcRequest::GiveBack { .. }
            | NodeRpcRequest::OperateReserved { .. } => {
                unreachable!("HTTP clients need no ID")
            }
            NodeRpcRequest::Transfer { to } => NodeRpcResponse::Transfer(Ok(to.unwrap_or(Server(2)))),
            // Adding s5 takes longer.
            NodeRpcRequest::Join { server: Server(5), .. } => NodeRpcResponse::Join(Err(NodeError::UnderWay)),
            NodeRpcRequest::Join { .. } => NodeRpcResponse::Join(Ok(())),
            NodeRpcRequest::Leave { server } if server.0 > 5 => NodeRpcResponse::Leave(Err(
                NodeError::Invalid(format!("{server} is not a member of this cluster")),
            )),
            NodeRpcRequest::Leave { .. } => NodeRpcResponse::Leave(Ok(())),
            NodeRpcRequest::Checks {} => {
                let no_leader = self.leaderless.then(|| "there is no leader".to_owned());
                let ends = Some("the certificate ends in 3 days".to_owned());
                let check =
                    |name: &str, problem, harmless| Check { name: name.to_owned(), problem, harmless };
                NodeRpcResponse::Checks(vec![
                    check("leader", no_leader, false),
                    check("certificate", ends, true),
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
            NodeRpcRequest::Find { read, .. } => NodeRpcResponse::Find(Ok(self.machine.store.read(&read))),
            NodeRpcRequest::Execute { command } => {
                self.index += 1;
                match self.machine.execute_entry(1, Entry::Command(command)) {
                    EntryResult::Store(answer) => NodeRpcResponse::Execute(Ok(answer)),
                    EntryResult::Call(_) => unreachable!("a command returns a store answer"),
                }
            }
            NodeRpcRequest::Events { keys, from, .. } => {
                let told =
                    self.machine.store.events(&keys, from.unwrap_or(self.machine.store.revision() + 1), 1);
                NodeRpcResponse::Events(Ok(told.map(|(events, next)| Events { events, next })))
            }
            NodeRpcRequest::Renew { leases } => {
                let lasts = leases.iter().map(|lease| self.machine.store.lease_ttl(*lease).unwrap_or(0));
                NodeRpcResponse::Renew(Ok(lasts.collect()))
            }
            NodeRpcRequest::KnownCommands {}
            | NodeRpcRequest::PairsAt { .. }
            | NodeRpcRequest::Rotation { .. } => {
                unreachable!("the HTTP API has no commands of its own")
            }
            // The tests of the `kvserver` program cover what these calls do.
            NodeRpcRequest::Auth { request } => NodeRpcResponse::Auth(Ok(match request {
                AuthRequest::Overview => AuthResponse::Overview(Overview::default()),
                AuthRequest::Login => AuthResponse::Token(Default::default()),
                _ => AuthResponse::Done,
            })),
            NodeRpcRequest::JoinToken { .. } => {
                let authority =
                    serde_json::from_str(r#"{"subject":[],"public_key":[]}"#).expect("valid JSON");
                NodeRpcResponse::JoinToken(Ok(JoinToken { secret: Default::default(), authority }))
            }
            NodeRpcRequest::Leases {} => NodeRpcResponse::Leases(Ok(self.machine.store.leases().collect())),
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
        request.check_size().map_err(|why| NodeError::TooLarge(why.to_string()))?;
        let appends = matches!(request.call, KvCall::Append { .. });
        match self.machine.execute_entry(1, Entry::Call(request.call)) {
            EntryResult::Call(KvOutcome::Swapped { .. }) if appends => {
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
            cluster: "test".to_owned(),
            server: Server(1),
            version: "0".to_owned(),
            incarnation: 1,
            up_ms: 1,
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
            changing: false,
            removed: false,
            founders: Vec::new(),
        }
    }
}

pub(crate) struct Store {
    memory: Arc<Mutex<FakeNode>>,
    server: HttpServer,
}

impl Store {
    pub(crate) fn open() -> Store {
        Store::with(ServerOptions::default())
    }

    pub(crate) fn with(options: ServerOptions) -> Store {
        let memory = Arc::new(Mutex::new(FakeNode::default()));
        let shared = memory.clone();
        let node = Forwarder::with(move |_, request| {
            let answer = shared.lock().expect("no thread has panicked").answer(request);
            Box::pin(async { Ok(answer) })
        });
        let socket = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let places = BTreeMap::from([(Server(2), "127.0.0.1:8081".to_owned())]);
        let backend = Backend { places, ..Backend::from(node) };
        let server = HttpServer::open_early(socket, options).expect("a thread");
        server.set_backend(backend);
        Store { memory, server }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.server.address()
    }

    pub(crate) fn lose_leader(&self) {
        self.memory.lock().expect("no thread has panicked").leaderless = true;
    }

    pub(crate) fn stop(self) {
        self.server.stop();
    }

    pub(crate) fn get(&self, path: &str) -> Reply {
        self.send("GET", path, &[], "")
    }

    /// Sends a request as curl does by default.
    pub(crate) fn form(&self, method: &str, path: &str, body: &str) -> Reply {
        self.send(method, path, &[("content-type", "application/x-www-form-urlencoded")], body)
    }

    pub(crate) fn send(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Reply {
        self.bytes(method, path, headers, body.as_bytes())
    }

    pub(crate) fn bytes(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Reply {
        exchange(self.server.address(), method, path, headers, body)
    }

    /// Sends requests sequentially over one connection, and returns the number of responses.
    pub(crate) fn many_on_one_connection(&self, count: usize) -> usize {
        let mut stream = TcpStream::connect(self.server.address()).expect("the server is listening");
        // Each request is sent in two writes. Without this, the second would be delayed until the first is
        // acknowledged.
        stream.set_nodelay(true).expect("the socket is valid");
        let mut answers = BufReader::new(stream.try_clone().expect("the socket can be cloned"));
        let answered = (0..count).filter(|n| {
            let request = "PUT /kv/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n\r\n";
            write!(stream, "{request}{}", n % 10).expect("the connection is open");
            let (mut head, mut length) = (Vec::new(), 0);
            while head.last().is_none_or(|line| line != "\r\n") {
                let mut line = String::new();
                answers.read_line(&mut line).expect("the connection is open");
                if let Some(value) = line.strip_prefix("content-length: ") {
                    length = value.trim().parse().expect("a number");
                }
                head.push(line);
            }
            answers.read_exact(&mut vec![0; length]).expect("the response is complete");
            head[0].contains("200")
        });
        answered.count()
    }
}

/// Returns the first lines of a never-ending streaming response.
pub(crate) fn first_lines(at: SocketAddr, path: &str, count: usize) -> Vec<Value> {
    let mut stream = TcpStream::connect(at).expect("the server is listening");
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").expect("the connection is open");
    let lines = BufReader::new(stream).lines().map(|line| line.expect("the stream continues"));
    let events = lines.filter(|line| line.starts_with('{'));
    events.take(count).map(|line| serde_json::from_str(&line).expect("every line is valid JSON")).collect()
}

/// Sends one request over a separate connection. With HTTP/1.0, the response ends when the connection is closed.
fn exchange(at: SocketAddr, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Reply {
    let mut stream = TcpStream::connect(at).expect("the server is listening");
    let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    let length = body.len();
    write!(stream, "{method} {path} HTTP/1.0\r\n{headers}content-length: {length}\r\n\r\n")
        .expect("the connection is open");
    // A server that rejects a body may not read it.
    let _ = stream.write_all(body);
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).expect("the server responds");
    let end = reply.windows(4).position(|part| part == b"\r\n\r\n").expect("the response has a header");
    let bytes = reply.split_off(end + 4);
    let head = String::from_utf8(reply).expect("the header is text");
    let mut lines = head.lines();
    let status = lines.next().and_then(|line| line.split(' ').nth(1)?.parse().ok()).expect("a status");
    let headers = lines.filter_map(|line| line.split_once(": "));
    let headers = headers.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Reply { status, headers, body: String::from_utf8_lossy(&bytes).into_owned(), bytes }
}

pub(crate) struct Reply {
    pub(crate) status: u16,
    headers: Vec<(String, String)>,
    pub(crate) body: String,
    pub(crate) bytes: Vec<u8>,
}

impl Reply {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|why| panic!("{why}: {}", self.body))
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}
