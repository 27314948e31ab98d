//! Comparison with etcd itself: both servers receive the same random requests, over gRPC and as JSON, and must return
//! the same responses, errors and events.
//!
//! `kvserver/etcd/clients/install-etcd` installs the right version.

use super::client::{CallError, Client, json};
use super::random;
use super::server::Server;
use fastrand::Rng;
use kv_node::etcd::messages::*;
use labrpc::process::{Process, free_addresses};
use prost::Message;
use serde::Serialize;
use serde_json::Value;
use std::fmt::Debug;
use std::fs::File;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

struct Etcd {
    address: SocketAddr,
    _process: Process,
    _folder: TempDir,
}

impl Etcd {
    fn start() -> Etcd {
        let free = free_addresses(2).expect("two ports are free");
        let folder = TempDir::new().expect("a temporary directory can be created");
        let (own, peer) = (format!("http://{}", free[0]), format!("http://{}", free[1]));
        let mut command = Command::new("etcd");
        command
            .arg("--data-dir")
            .arg(folder.path().join("data"))
            .args(["--listen-client-urls", &own, "--advertise-client-urls", &own])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &format!("default={peer}"), "--unsafe-no-fsync"]);
        let says = File::create(folder.path().join("log")).expect("the file can be created");
        let process = Process::start(&mut command, says).expect("etcd is installed");
        while TcpStream::connect(free[0]).is_err()
            || json(free[0], "kv/range", &serde_json::json!({"key": "YQ=="})).is_err()
        {
            std::thread::sleep(Duration::from_millis(50));
        }
        Etcd { address: free[0], _process: process, _folder: folder }
    }
}

/// The two servers under comparison.
struct ServerPair {
    addresses: [SocketAddr; 2],
    clients: [Client; 2],
    compared: usize,
}

/// Removes cluster-specific fields, and sorts leases because etcd returns them in order of expiry.
fn normalize(mut answer: Value) -> Value {
    if let Some(leases) = answer["leases"].as_array_mut() {
        leases.sort_by_key(Value::to_string);
    }
    if let Some(header) = answer["header"].as_object_mut() {
        header.retain(|name, _| name == "revision");
    }
    answer
}

/// Whether a put may preserve the value or lease of a key after an earlier operation has deleted all keys from some key
/// on. etcd accepts such a transaction, and panics while executing it.
fn may_crash_etcd<'a>(txn: &'a TxnRequest, deleted_from: &mut Vec<&'a [u8]>) -> bool {
    txn.success.iter().chain(&txn.failure).any(|one| {
        let unbounded = one.request_delete_range.iter().filter(|delete| *delete.range_end == [0]);
        deleted_from.extend(unbounded.map(|delete| &*delete.key));
        let is_deleted = |put: &PutRequest| deleted_from.iter().any(|from| *from <= &*put.key);
        one.request_put.as_ref().is_some_and(|put| (put.ignore_value || put.ignore_lease) && is_deleted(put))
            || one.request_txn.as_ref().is_some_and(|nested| may_crash_etcd(nested, deleted_from))
    })
}

impl ServerPair {
    /// Sends a gRPC request to both servers and checks that the responses are equal.
    async fn ask<A>(&mut self, method: &str, question: &(impl Message + Debug)) -> i64
    where
        A: Message + Default + Debug + Serialize,
    {
        let answers = [0, 1].map(|side| self.clients[side].call::<A>(method, question));
        let [ours, theirs] = answers;
        let ours: Result<A, CallError> = ours.await;
        let value = |answer: Result<A, CallError>| {
            answer.map(|answer| normalize(serde_json::to_value(answer).expect("the JSON is valid")))
        };
        let (ours, theirs) = (value(ours), value(theirs.await));
        assert_eq!(ours, theirs, "{method} {question:?}");
        self.compared += 1;
        let revision = ours.ok().and_then(|answer| answer["header"]["revision"].as_str()?.parse().ok());
        revision.unwrap_or_default()
    }

    fn ask_json(&mut self, path: &str, question: &impl Serialize) -> i64 {
        let ours = json(self.addresses[0], path, question).map(normalize);
        let theirs = json(self.addresses[1], path, question).map(normalize);
        assert_eq!(ours, theirs, "{path} {}", serde_json::to_string(question).expect("the JSON is valid"));
        self.compared += 1;
        let revision = ours.ok().and_then(|answer| answer["header"]["revision"].as_str()?.parse().ok());
        revision.unwrap_or_default()
    }

    /// Sends one random request. Returns the revision, if there is one.
    async fn step(&mut self, chance: &mut Rng, last: i64, as_json: bool, compacts: bool) -> i64 {
        macro_rules! ask {
            ($method:literal, $path:literal, $answer:ty, $question:expr) => {{
                let question = $question;
                if as_json {
                    self.ask_json($path, &question)
                } else {
                    self.ask::<$answer>(concat!("etcdserverpb.", $method), &question).await
                }
            }};
        }
        match chance.u8(..100) {
            0 if compacts => ask!(
                "KV/Compact",
                "kv/compaction",
                CompactionResponse,
                CompactionRequest { revision: chance.i64(-1..=last + 1), physical: true }
            ),
            0..6 => ask!(
                "Lease/LeaseGrant",
                "lease/grant",
                LeaseGrantResponse,
                LeaseGrantRequest {
                    TTL: if chance.bool() { 9_000_000_001 } else { chance.i64(10_000..20_000) },
                    ID: random::lease(chance)
                }
            ),
            6..9 => ask!(
                "Lease/LeaseRevoke",
                "lease/revoke",
                LeaseRevokeResponse,
                LeaseRevokeRequest { ID: if chance.u8(..8) == 0 { 0 } else { random::lease(chance) } }
            ),
            // Right after a compaction, etcd responds with the hash from before it.
            9 if !compacts => {
                ask!(
                    "Maintenance/HashKV",
                    "maintenance/hashkv",
                    HashKVResponse,
                    HashKVRequest { revision: 0 }
                )
            }
            9..12 => ask!("Lease/LeaseLeases", "lease/leases", LeaseLeasesResponse, LeaseLeasesRequest {}),
            12..40 => ask!("KV/Range", "kv/range", RangeResponse, random::range(chance, last)),
            40..55 => ask!("KV/Put", "kv/put", PutResponse, random::put(chance)),
            55..65 => ask!("KV/DeleteRange", "kv/deleterange", DeleteRangeResponse, random::delete(chance)),
            _ => {
                let txn = std::iter::repeat_with(|| random::txn(chance, last, 0))
                    .find(|txn| !may_crash_etcd(txn, &mut Vec::new()));
                ask!("KV/Txn", "kv/txn", TxnResponse, txn.expect("the iterator is endless"))
            }
        }
    }

    /// Compares all events from revision `from` to `last`.
    async fn compare_events(&self, from: i64, last: i64) {
        let mut told = Vec::new();
        for client in &self.clients {
            let mut stream = client.open("etcdserverpb.Watch/Watch").await;
            let (key, range_end) = (vec![0].into(), vec![0].into());
            let create = WatchCreateRequest {
                key,
                range_end,
                start_revision: from,
                prev_kv: true,
                ..WatchCreateRequest::default()
            };
            stream.send_message(&WatchRequest { create_request: Some(create), ..WatchRequest::default() });
            let mut events: Vec<Event> = Vec::new();
            let revision = |event: &Event| event.kv.as_ref().map_or(0, |pair| pair.mod_revision);
            while events.last().is_none_or(|event| revision(event) < last) {
                let answer: WatchResponse =
                    stream.next().await.expect("the stream continues").expect("there are more events");
                assert!(!answer.canceled, "{answer:?}");
                events.extend(answer.events);
            }
            told.push(events);
        }
        assert!(told[0].len() > 1_000);
        assert_eq!(told[0], told[1]);
    }
}

#[test]
#[ignore = "needs etcd: cargo test -p kv-node -- --ignored etcd"]
fn responses_match_etcd() {
    const REQUESTS: usize = 100_000;
    /// The number of requests at the end of the run whose events are also compared. Their revisions are not compacted.
    const COMPARED_REQUESTS: usize = 10_000;
    let (server, etcd, chance) = (Server::start(), Etcd::start(), &mut Rng::with_seed(1));
    let addresses = [server.address, etcd.address];
    let compare = async {
        let clients = [Client::connect(addresses[0]).await, Client::connect(addresses[1]).await];
        let (mut both, mut last, mut kept) = (ServerPair { addresses, clients, compared: 0 }, 1, 0);
        for step in 0..REQUESTS {
            if step % 10_000 == 0 {
                println!("{step} requests, revision {last}");
            }
            // JSON is used less often, because each JSON request opens a new connection.
            let as_json = chance.u8(..4) == 0;
            let compacts = step < REQUESTS - COMPARED_REQUESTS;
            last = last.max(both.step(chance, last, as_json, compacts).await);
            if compacts {
                kept = last;
            }
        }
        println!("{} of {REQUESTS} requests were compared, up to revision {last}", both.compared);
        both.compare_events(kept + 1, last).await;
    };
    labrpc::real::run(compare).expect("the runtime starts");
}
