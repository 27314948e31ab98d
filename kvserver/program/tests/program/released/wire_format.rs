//! Compares the exact bytes on the wire with what the released binaries send. The two versions talk
//! to each other during a cluster upgrade.

use kv_cluster::handshake::{Hello, Purpose, ServerIdentity, Welcome};
use kv_cluster::protocol::{
    ClientIdLease, Consistency, Disk, Member, NodeError, NodeRpcRequest, NodeRpcResponse,
    NodeStatus, OperationResult, Page, ReadInfo, ReadValue,
};
use kvclient::protocol::{
    KvCall, KvOutcome, KvRpcRequest, KvRpcResponse, Op, Refusal, Request, Response, Server, Status,
};
use labrpc::schema::{Node, Stamp};
use labrpc::{Packet, encode};
use raft::core::reserved::with_members;
use raft::core::{
    AppendArgs, AppendReply, Conflict, Entry, InstallArgs, InstallReply, Membership, Role,
    TimeoutArgs, TimeoutReply, VoteArgs, VoteReply,
};
use raft::{RaftRpcRequest, RaftRpcResponse};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Debug;

/// The messages as encoded by the build at commit 780dd1a, each as a name and its bytes. That build
/// is deployed, so existing lines must never change. Later releases add lines.
const RELEASED_ENCODINGS: &str = include_str!("released.txt");

/// The current messages: the name, the bytes, and a readable form.
#[derive(Default)]
struct EncodedMessages(Vec<(String, String, String)>);

impl EncodedMessages {
    /// Adds these messages, numbered from 1.
    fn add_all<T: Serialize + Debug>(&mut self, name: &str, messages: impl IntoIterator<Item = T>) {
        for (number, message) in (1..).zip(messages) {
            let bytes = encode(&message).iter().map(|byte| format!("{byte:02x}")).collect();
            self.0.push((format!("{name}.{number}"), bytes, format!("{message:?}")));
        }
    }
}

fn text(text: &str) -> String {
    text.to_owned()
}

fn calls() -> Vec<KvCall> {
    let key = || text("k");
    vec![
        KvCall::Get { key: key() },
        KvCall::Put { key: key(), value: text("v") },
        KvCall::Append { key: key(), value: text("v") },
        KvCall::Cas { key: key(), from: text("a"), to: text("b") },
        KvCall::Delete { key: key() },
    ]
}

fn outcomes() -> Vec<KvOutcome> {
    vec![
        KvOutcome::Done {},
        KvOutcome::Value { value: text("v") },
        KvOutcome::Swapped { swapped: true },
        KvOutcome::Failed {},
        KvOutcome::Unknown {},
    ]
}

/// The handshake, and the frame around each message.
fn add_handshake_messages(encoded: &mut EncodedMessages) {
    let identity =
        || ServerIdentity { disk: 1, start: 2, drawn: 3, members: vec![Server(1), Server(2)] };
    let hello_for = |purpose| Hello {
        cluster: Some(text("kv")),
        from: Server(1).into(),
        to: Some(Server(2)),
        purpose,
        card: Some(identity()),
    };
    encoded.add_all(
        "hello",
        [Purpose::Raft, Purpose::Kv, Purpose::Node, Purpose::Peer].map(hello_for),
    );
    let welcome = Welcome { cluster: text("kv"), server: Server(2), card: identity() };
    encoded.add_all("welcome", [Ok(welcome), Err(text("why"))]);
    let stamp = Some(Stamp { node: Node::Client(1), inc: 2, seq: 3 });
    encoded.add_all(
        "packet",
        [Node::Client(4), Server(5).into()].map(|from| Packet { from, stamp, body: 6_u8 }),
    );
}

/// Client requests, which servers can also forward.
fn add_kv_messages(encoded: &mut EncodedMessages) {
    let request_for = |call| Request { op: Op { client_id: 1, op_id: 2 }, call };
    encoded.add_all(
        "kv.request",
        calls().into_iter().map(|call| KvRpcRequest::Request { request: request_for(call) }),
    );
    let forward = KvRpcRequest::Forward { request: request_for(calls().remove(0)) };
    encoded.add_all(
        "kv.ask",
        [forward, KvRpcRequest::ServerJoin { server: Server(1) }, KvRpcRequest::Status {}],
    );
    encoded.add_all(
        "kv.done",
        outcomes().into_iter().map(|outcome| KvRpcResponse::Request(Response::Done(outcome))),
    );
    let refusal_with =
        |reason| KvRpcResponse::Forward(Response::Refused { why: reason, taken: true });
    encoded.add_all(
        "kv.refused",
        [Refusal::NoQuorum, Refusal::Busy, Refusal::NotCoordinator].map(refusal_with),
    );
    let status = KvRpcResponse::Status(Status { joined: true, coord_term: Some(7) });
    encoded.add_all("kv.answer", [KvRpcResponse::ServerJoin(()), status]);
}

/// Requests from programs to a server.
fn add_node_messages(encoded: &mut EncodedMessages) {
    use NodeRpcRequest as NodeRequest;
    use NodeRpcResponse as NodeResponse;
    let s1 = Server(1);
    let s2 = Server(2);
    encoded.add_all("node.operate", calls().into_iter().map(|call| NodeRequest::Operate { call }));
    let levels = [Consistency::Strong, Consistency::Leader, Consistency::Stale];
    encoded.add_all(
        "node.read",
        levels.map(|consistency| NodeRequest::Read { key: text("k"), consistency }),
    );
    let lease = || ClientIdLease { client_id: 1, last_op: 2 };
    let list = NodeRequest::List {
        prefix: text("p"),
        after: Some(text("a")),
        most: 3,
        consistency: Consistency::Strong,
    };
    let join = NodeRequest::Join { server: s1, address: Some(text("a")), instead_of: Some(s2) };
    encoded.add_all(
        "node.ask",
        [
            list,
            NodeRequest::Status {},
            NodeRequest::Lease {},
            NodeRequest::Snapshot {},
            NodeRequest::GiveBack { lease: lease() },
            NodeRequest::Transfer { to: Some(s1) },
            join,
            NodeRequest::Leave { server: s1 },
        ],
    );
    encoded.add_all(
        "node.refused",
        [
            NodeError::NoLeader,
            NodeError::Unknown,
            NodeError::Invalid(text("why")),
            NodeError::TooLarge(text("why")),
            NodeError::NoSpace,
            NodeError::Busy,
            NodeError::UnderWay,
            NodeError::Removed,
            NodeError::Stopping,
        ]
        .map(|error| NodeResponse::Leave(Err(error))),
    );
    let read_info = ReadInfo { consistency: Consistency::Leader, index: 1, age_ms: Some(2) };
    let keys = BTreeMap::from([(text("k"), text("v"))]);
    encoded.add_all(
        "node.answer",
        [
            NodeResponse::Operate(Ok(OperationResult { outcome: KvOutcome::Done {}, index: 1 })),
            NodeResponse::Read(Ok(ReadValue { value: text("v"), how: read_info })),
            NodeResponse::List(Ok(Page { keys, more: true, how: read_info })),
            NodeResponse::Status(status(Role::Leader, [true, false, false])),
            NodeResponse::Status(status(Role::Follower, [false, true, false])),
            NodeResponse::Status(status(Role::Candidate, [false, false, true])),
            NodeResponse::Status(status(Role::PreCandidate, [false, false, false])),
            NodeResponse::Lease(lease()),
            NodeResponse::Snapshot(Ok(1)),
            NodeResponse::GiveBack(()),
            NodeResponse::Transfer(Ok(s1)),
            NodeResponse::Join(Ok(())),
            NodeResponse::Leave(Ok(())),
        ],
    );
}

/// Every number is different, so that swapped fields are detected.
fn status(role: Role, [ready, changing, removed]: [bool; 3]) -> NodeStatus {
    let member = Member {
        server: Server(1),
        address: text("address"),
        http: Some(text("http")),
        votes: true,
        heard_ms: Some(21),
        matched: Some(22),
        refused: Some(text("refused")),
    };
    NodeStatus {
        cluster: text("kv"),
        server: Server(1),
        version: text("version"),
        incarnation: 2,
        up_ms: 3,
        role,
        term: 4,
        leader: Some(Server(5)),
        ready,
        last_index: 6,
        commit_index: 7,
        applied_index: 8,
        snapshot_index: 9,
        log_bytes: 10,
        keys: 11,
        disk: Disk { free_bytes: 12, nearly_full: true },
        members: vec![member],
        changing,
        removed,
        founders: vec![Server(13)],
    }
}

/// Messages between Raft servers.
fn add_raft_messages(encoded: &mut EncodedMessages) {
    use RaftRpcRequest as RaftRequest;
    use RaftRpcResponse as RaftResponse;
    let vote = VoteArgs { term: 1, candidate: Server(2), last_index: 3, last_term: 4 };
    let entries = vec![Entry { term: 5, command: Some(vec![6]) }, Entry { term: 7, command: None }];
    let leader = Server(2);
    let append =
        AppendArgs { term: 1, leader, prev_index: 3, prev_term: 4, entries, commit: 8, round: 9 };
    let data = vec![6, 7];
    let install =
        InstallArgs { term: 1, leader, last_index: 3, last_term: 4, offset: 5, data, done: true };
    encoded.add_all(
        "raft.ask",
        [
            RaftRequest::PreVote { args: vote },
            RaftRequest::RequestVote { args: vote },
            RaftRequest::AppendEntries { args: append },
            RaftRequest::InstallSnapshot { args: install },
            RaftRequest::TimeoutNow { args: TimeoutArgs { term: 1, leader } },
            RaftRequest::RequestVoteNow { args: vote },
        ],
    );
    let granted = VoteReply { term: 1, granted: true };
    let conflict = Some(Conflict { term: Some(2), index: 3 });
    encoded.add_all(
        "raft.answer",
        [
            RaftResponse::PreVote(granted),
            RaftResponse::RequestVote(granted),
            RaftResponse::AppendEntries(AppendReply { term: 1, success: true, conflict }),
            RaftResponse::InstallSnapshot(InstallReply { term: 1, received: 2, installed: true }),
            RaftResponse::TimeoutNow(TimeoutReply { term: 1 }),
            RaftResponse::RequestVoteNow(granted),
        ],
    );
    // Snapshots and the log contain the membership.
    let members =
        Membership::of([Server(1)]).joint([Server(2), Server(3)]).with_learners([Server(4)]);
    encoded.add_all("raft.members", [with_members(Some(&members), vec![5])]);
}

#[test]
fn message_encoding_matches_the_released_version() {
    let mut encoded = EncodedMessages::default();
    add_handshake_messages(&mut encoded);
    add_kv_messages(&mut encoded);
    add_node_messages(&mut encoded);
    add_raft_messages(&mut encoded);
    let released_encodings: BTreeMap<&str, &str> =
        RELEASED_ENCODINGS.lines().filter_map(|line| line.split_once(' ')).collect();
    let mut problems = Vec::new();
    for (name, current, message) in &encoded.0 {
        match released_encodings.get(name.as_str()) {
            Some(expected) if expected == current => {}
            Some(expected) => problems.push(format!(
                "{name} is encoded differently than in released programs, so servers of both \
                 versions could not communicate during an upgrade. Restore the order and types of \
                 existing fields and variants, and add new ones at the end, in a new type or in a \
                 new call.\n  {message}\n  then {expected}\n  now  {current}"
            )),
            None => problems.push(format!("missing line in released.txt:\n{name} {current}")),
        }
    }
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
    assert_eq!(
        encoded.0.len(),
        released_encodings.len(),
        "some released messages are no longer tested"
    );
}
