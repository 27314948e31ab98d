//! Comparison with etcd itself: both servers receive the same random requests, over gRPC and as
//! JSON, and must return the same responses, errors and events. Ours is a cluster, and each request
//! goes to another of its servers.
//!
//! `kvserver/tests/etcd/install-etcd` installs the right version.

mod leases;
mod locks;
mod watches;

use super::random;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fastrand::Rng;
use kv_fixture::Cluster;
use kv_fixture::etcd::{CallError, Client, json, json_with};
use kv_node::etcd::messages::*;
use labrpc::process::{Process, free_addresses};
use prost::Message;
use serde::Serialize;
use serde_json::Value;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::fs::File;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const USERS: [&str; 4] = ["root", "ann", "bob", "cem"];
const PASSWORD: &str = "secret";

struct Etcd {
    address: SocketAddr,
    _process: Process,
    _folder: TempDir,
}

impl Etcd {
    fn start() -> Etcd {
        let free = free_addresses(2).expect("two ports are free");
        let folder = TempDir::new().expect("a temporary directory can be created");
        let client_url = format!("http://{}", free[0]);
        let peer_url = format!("http://{}", free[1]);
        let mut command = Command::new("etcd");
        command
            .arg("--data-dir")
            .arg(folder.path().join("data"))
            .args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url])
            .args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url])
            .args([
                "--initial-cluster",
                &format!("default={peer_url}"),
                "--unsafe-no-fsync",
                "--bcrypt-cost=4",
            ]);
        let log = File::create(folder.path().join("log")).expect("the file can be created");
        let process = Process::start(&mut command, log).expect("etcd is installed");
        testkit::wait_until("etcd responds", || {
            TcpStream::connect(free[0]).is_ok()
                && json(free[0], "kv/range", &serde_json::json!({"key": "YQ=="})).is_ok()
        });
        Etcd { address: free[0], _process: process, _folder: folder }
    }
}

/// These tests do not depend on durability.
fn start_cluster(size: u8) -> Cluster {
    Cluster::start_with(size, |settings| settings.fsync = false)
}

/// The two servers under comparison.
struct ServerPair {
    addresses: [SocketAddr; 2],
    clients: [Client; 2],
    /// The other servers of our cluster, in the order of their turns.
    other_servers: VecDeque<(SocketAddr, Client)>,
    watch_streams: Vec<watches::StreamPair>,
    compared_count: usize,
    /// The revision that was current at the last compaction.
    last_compaction: i64,
    /// The token for each server, if the current caller has logged in.
    tokens: Option<[String; 2]>,
    last_error: Option<CallError>,
}

/// Removes cluster-specific fields, and sorts leases because etcd returns them in order of expiry.
fn normalize(mut response: Value) -> Value {
    if let Some(leases) = response["leases"].as_array_mut() {
        leases.sort_by_key(Value::to_string);
    }
    if let Some(header) = response["header"].as_object_mut() {
        header.retain(|name, _| name == "revision");
    }
    response
}

/// Whether a put may preserve the value or lease of a key after an earlier operation has deleted
/// all keys from some key on. etcd accepts such a transaction, and panics while executing it.
fn may_crash_etcd<'a>(txn: &'a TxnRequest, deletion_starts: &mut Vec<&'a [u8]>) -> bool {
    txn.success.iter().chain(&txn.failure).any(|operation| {
        let unbounded_deletes =
            operation.request_delete_range.iter().filter(|delete| *delete.range_end == [0]);
        deletion_starts.extend(unbounded_deletes.map(|delete| &*delete.key));
        let is_deleted = |put: &PutRequest| deletion_starts.iter().any(|from| *from <= &*put.key);
        operation
            .request_put
            .as_ref()
            .is_some_and(|put| (put.ignore_value || put.ignore_lease) && is_deleted(put))
            || operation
                .request_txn
                .as_ref()
                .is_some_and(|nested| may_crash_etcd(nested, deletion_starts))
    })
}

/// Whether a request has a range that ends before it starts. Whether etcd permits such a range,
/// which contains no keys, depends on the shape of its tree of permissions.
fn has_inverted_range(request: &Value) -> bool {
    let decode_field = |name| {
        STANDARD.decode(request[name].as_str().unwrap_or_default()).expect("the field is base64")
    };
    match request {
        Value::Array(values) => values.iter().any(has_inverted_range),
        Value::Object(fields) => {
            let key = decode_field("key");
            let end = decode_field("range_end");
            (!end.is_empty() && end != [0] && end <= key) || fields.values().any(has_inverted_range)
        }
        _ => false,
    }
}

/// Whether a transaction asks for stale data.
fn is_serializable(txn: &TxnRequest) -> bool {
    let operations = || txn.success.iter().chain(&txn.failure);
    let accepts_stale = |operation: &RequestOp| {
        operation.request_range.as_ref().is_some_and(|range| range.serializable)
    };
    operations().count() > 0 && operations().all(accepts_stale)
}

impl ServerPair {
    async fn connect(cluster: &Cluster, etcd: &Etcd) -> ServerPair {
        let mut other_servers = VecDeque::new();
        for address in cluster.members.keys().map(|server| cluster.etcd_address(server.0)) {
            testkit::wait_until("a leader", || {
                json(address, "lease/leases", &LeaseLeasesRequest {}).is_ok()
            });
            other_servers.push_back((address, Client::connect(address).await));
        }
        let (address, client) = other_servers.pop_front().expect("there is a server");
        ServerPair {
            addresses: [address, etcd.address],
            clients: [client, Client::connect(etcd.address).await],
            other_servers,
            watch_streams: Vec::new(),
            compared_count: 0,
            last_compaction: 0,
            tokens: None,
            last_error: None,
        }
    }

    /// Switches to the next of our servers.
    fn rotate(&mut self) {
        let Some((address, client)) = self.other_servers.front_mut() else { return };
        std::mem::swap(address, &mut self.addresses[0]);
        std::mem::swap(client, &mut self.clients[0]);
        self.other_servers.rotate_left(1);
    }

    /// Compares all keys, and returns the revision. Afterwards, even a stale read from our current
    /// server is up to date.
    async fn compare_keys(&mut self) -> i64 {
        let all_keys = RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            ..RangeRequest::default()
        };
        self.compare_grpc::<RangeResponse>("etcdserverpb.KV/Range", &all_keys).await
    }

    async fn catch_up_if(&mut self, may_be_stale: bool) {
        if may_be_stale && !self.other_servers.is_empty() {
            self.compare_keys().await;
        }
    }

    /// Sends a gRPC request to both servers and checks that the responses are equal.
    async fn compare_grpc<A>(&mut self, method: &str, request: &(impl Message + Debug)) -> i64
    where
        A: Message + Default + Debug + Serialize,
    {
        let [ours, theirs] = [0, 1].map(async |side: usize| {
            let token = self.tokens.as_ref().map(|tokens| ("token", tokens[side].as_str()));
            self.clients[side].call_with::<A>(method, token.as_slice(), request).await
        });
        let ours: Result<A, CallError> = ours.await;
        let to_json = |response: Result<A, CallError>| {
            response.map(|response| {
                normalize(serde_json::to_value(response).expect("the JSON is valid"))
            })
        };
        let ours = to_json(ours);
        let theirs = to_json(theirs.await);
        assert_eq!(ours, theirs, "{method} {request:?}");
        self.last_error = ours.clone().err();
        self.compared_count += 1;
        let revision =
            ours.ok().and_then(|response| response["header"]["revision"].as_str()?.parse().ok());
        revision.unwrap_or_default()
    }

    fn compare_json(&mut self, path: &str, request: &impl Serialize) -> i64 {
        let [ours, theirs] = [0, 1].map(|side| {
            let token = self.tokens.as_ref().map(|tokens| tokens[side].as_str());
            json_with(self.addresses[side], path, token, request).map(normalize)
        });
        self.last_error = ours.clone().err();
        assert_eq!(
            ours,
            theirs,
            "{path} {}",
            serde_json::to_string(request).expect("the JSON is valid")
        );
        self.compared_count += 1;
        let revision =
            ours.ok().and_then(|response| response["header"]["revision"].as_str()?.parse().ok());
        revision.unwrap_or_default()
    }

    /// Sends one random request. Returns the revision, if there is one.
    async fn step(&mut self, rng: &mut Rng, last: i64, as_json: bool, may_compact: bool) -> i64 {
        macro_rules! compare {
            ($method:literal, $path:literal, $answer:ty, $message:expr) => {{
                let message = $message;
                if self.tokens.is_some() && has_inverted_range(&serde_json::json!(message)) {
                    self.last_error = Some(CallError::default());
                    0
                } else if as_json {
                    self.compare_json($path, &message)
                } else {
                    self.compare_grpc::<$answer>(concat!("etcdserverpb.", $method), &message).await
                }
            }};
        }
        let choice = rng.u8(..100);
        if choice == 0 && may_compact {
            self.last_compaction = last;
            // A watch that is behind would end.
            self.compare_watches().await;
        }
        self.rotate();
        match choice {
            0 if may_compact => {
                // etcd accepts revision 0 on a new store, which the manual lists as a difference.
                let revision =
                    Some(rng.i64(0..=last + 1)).filter(|revision| *revision > 0).unwrap_or(-1);
                let request = CompactionRequest { revision, physical: true };
                compare!("KV/Compact", "kv/compaction", CompactionResponse, request)
            }
            0..6 => {
                let ttl = if rng.bool() { 9_000_000_001 } else { rng.i64(10_000..20_000) };
                let request = LeaseGrantRequest { TTL: ttl, ID: random::lease(rng) };
                compare!("Lease/LeaseGrant", "lease/grant", LeaseGrantResponse, request)
            }
            6..9 => {
                let request = LeaseRevokeRequest {
                    ID: if rng.u8(..8) == 0 { 0 } else { random::lease(rng) },
                };
                compare!("Lease/LeaseRevoke", "lease/revoke", LeaseRevokeResponse, request)
            }
            // Right after a compaction, etcd responds with the hash from before it.
            9 if last > self.last_compaction => {
                self.catch_up_if(true).await;
                let request = HashKVRequest { revision: 0 };
                compare!("Maintenance/HashKV", "maintenance/hashkv", HashKVResponse, request)
            }
            9..12 => {
                compare!(
                    "Lease/LeaseLeases",
                    "lease/leases",
                    LeaseLeasesResponse,
                    LeaseLeasesRequest {}
                )
            }
            12..40 => {
                let range = random::range(rng, last);
                self.catch_up_if(range.serializable).await;
                compare!("KV/Range", "kv/range", RangeResponse, range)
            }
            40..55 => compare!("KV/Put", "kv/put", PutResponse, random::put(rng)),
            55..65 => compare!(
                "KV/DeleteRange",
                "kv/deleterange",
                DeleteRangeResponse,
                random::delete(rng)
            ),
            _ => {
                let txn = std::iter::repeat_with(|| random::txn(rng, last, 0))
                    .find(|txn| !may_crash_etcd(txn, &mut Vec::new()));
                let txn = txn.expect("the iterator is endless");
                self.catch_up_if(is_serializable(&txn)).await;
                compare!("KV/Txn", "kv/txn", TxnResponse, txn)
            }
        }
    }

    /// Sends one random request about users and roles.
    async fn manage_users(&mut self, rng: &mut Rng, as_json: bool) {
        macro_rules! compare {
            ($method:literal, $path:literal, $answer:ty, $message:expr) => {{
                let message = $message;
                if as_json {
                    self.compare_json(concat!("auth/", $path), &message)
                } else {
                    self.compare_grpc::<$answer>(concat!("etcdserverpb.Auth/", $method), &message)
                        .await
                }
            }};
        }
        // If root lost its rights, the rest of the run would compare little.
        let name = USERS[rng.usize(..USERS.len())].to_owned();
        let other_user = USERS[rng.usize(1..USERS.len())].to_owned();
        let role = ["root", "", "a", "a", "a", "b", "b", "b", "c", "c"][rng.usize(..10)].to_owned();
        let permission = random::permission(rng);
        let password = PASSWORD.to_owned();
        let Permission { key, range_end, .. } = permission.clone();
        match rng.u8(..100) {
            0..3 => {
                let options = Some(UserAddOptions { no_password: rng.u8(..8) == 0 });
                let name = if rng.u8(..10) == 0 { String::new() } else { name };
                compare!(
                    "UserAdd",
                    "user/add",
                    AuthResponse,
                    AuthUserAddRequest { name, password, options }
                )
            }
            3 => compare!(
                "UserDelete",
                "user/delete",
                AuthResponse,
                AuthNameRequest { name: other_user }
            ),
            4 => {
                let request =
                    AuthUserChangePasswordRequest { name, password, ..Default::default() };
                compare!("UserChangePassword", "user/changepw", AuthResponse, request)
            }
            5..8 => compare!("AuthEnable", "enable", AuthResponse, AuthRequest {}),
            8 if rng.bool() => compare!("AuthDisable", "disable", AuthResponse, AuthRequest {}),
            8..12 => compare!("AuthStatus", "status", AuthStatusResponse, AuthRequest {}),
            12..22 => {
                let request = AuthUserGrantRoleRequest { user: name, role };
                compare!("UserGrantRole", "user/grant", AuthResponse, request)
            }
            22..28 => {
                let request = AuthUserRevokeRoleRequest { name: other_user, role };
                compare!("UserRevokeRole", "user/revoke", AuthResponse, request)
            }
            28..36 => compare!("RoleAdd", "role/add", AuthResponse, AuthNameRequest { name: role }),
            36 if role != "root" => {
                compare!("RoleDelete", "role/delete", AuthResponse, AuthRoleRequest { role })
            }
            36..62 => {
                let request = AuthRoleGrantPermissionRequest {
                    name: role,
                    perm: (rng.u8(..20) > 0).then_some(permission),
                };
                compare!("RoleGrantPermission", "role/grant", AuthResponse, request)
            }
            62..76 => {
                let request = AuthRoleRevokePermissionRequest { role, key, range_end };
                compare!("RoleRevokePermission", "role/revoke", AuthResponse, request)
            }
            76..84 => compare!("UserGet", "user/get", AuthRolesResponse, AuthNameRequest { name }),
            84..94 => {
                compare!("RoleGet", "role/get", AuthRoleGetResponse, AuthRoleRequest { role })
            }
            94..97 => compare!("UserList", "user/list", AuthUsersResponse, AuthRequest {}),
            _ => compare!("RoleList", "role/list", AuthRolesResponse, AuthRequest {}),
        };
    }

    /// Logs in to both servers. Returns their tokens.
    fn log_in(&self, name: &str, password: &str) -> Option<[String; 2]> {
        let request = AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
        let [ours, theirs] =
            self.addresses.map(|address| json(address, "auth/authenticate", &request));
        assert_eq!(ours.as_ref().err(), theirs.as_ref().err(), "login of {name}");
        Some(
            [ours.ok()?, theirs.ok()?]
                .map(|response| response["token"].as_str().expect("a token").to_owned()),
        )
    }
}

/// Compares one seed, and further ones until `RAFTLAB_COMPARISON_MINUTES` have passed.
#[test]
#[ignore = "needs etcd: cargo test -p kv-node -- --ignored etcd"]
fn responses_match_etcd() {
    let minutes = std::env::var("RAFTLAB_COMPARISON_MINUTES")
        .map_or(0, |text| text.parse().expect("a number"));
    let deadline = Instant::now() + Duration::from_secs(60 * minutes);
    for seed in (1..).take_while(|seed| *seed == 1 || Instant::now() < deadline) {
        let servers = start_cluster(3);
        let etcd = Etcd::start();
        labrpc::real::run(compare_responses(&servers, &etcd, seed)).expect("the runtime starts");
    }
}

async fn compare_responses(servers: &Cluster, etcd: &Etcd, seed: u64) {
    const STEPS: usize = 30_000;
    let rng = &mut Rng::with_seed(seed);
    let mut last = 1;
    let mut pair = ServerPair::connect(servers, etcd).await;
    pair.open_watch_streams().await;
    for step in 1..=STEPS {
        // JSON is used less often, because each JSON request opens a new connection.
        let as_json = rng.u8(..4) == 0;
        last = last.max(pair.step(rng, last, as_json, true).await);
        if rng.u8(..50) == 0 {
            pair.change_watches(rng, last).await;
        }
        if step % 5_000 == 0 {
            last = pair.compare_expiry(rng).await;
        }
    }
    pair.compare_watches().await;
    let events: usize = pair.watch_streams.iter().map(|streams| streams.compared_count).sum();
    println!(
        "seed {seed}: {} requests and {events} events were compared, up to revision {last}",
        pair.compared_count
    );
    assert!(events > 1_000);
}

/// `Status` is exempt: etcd 3.5.30 demands the role `root` for it, a regression that 3.5.32 fixed.
#[test]
#[ignore = "needs etcd: cargo test -p kv-node -- --ignored etcd"]
fn permissions_match_etcd() {
    const REQUESTS: usize = 30_000;
    let server = start_cluster(1);
    let etcd = Etcd::start();
    let rng = &mut Rng::with_seed(2);
    let compare = async {
        let mut pair = ServerPair::connect(&server, &etcd).await;
        let mut tokens = USERS.map(|_| None);
        let mut last = 1;
        let mut denied_count = 0;
        let mut allowed_count = 0;
        for _ in 0..REQUESTS {
            let is_admin_step = rng.u8(..5) == 0;
            let as_json = rng.u8(..4) == 0;
            let user = if is_admin_step && rng.u8(..4) > 0 { 0 } else { rng.usize(..USERS.len()) };
            // Failed logins are slowed down, so they have to be rare.
            if tokens[user].is_none() && rng.u8(..if user == 0 { 2 } else { 60 }) == 0 {
                tokens[user] =
                    pair.log_in(USERS[user], if rng.u8(..10) == 0 { "wrong" } else { PASSWORD });
            }
            pair.tokens = tokens[user].clone();
            match rng.u8(..100) {
                _ if is_admin_step => pair.manage_users(rng, as_json).await,
                0..4 => {
                    pair.compare_watch_permission(rng).await;
                    continue;
                }
                _ => last = last.max(pair.step(rng, last, as_json, true).await),
            }
            match &pair.last_error {
                Some((16, _)) => tokens[user] = None,
                Some((7, _)) => denied_count += 1,
                None if user > 0 && pair.tokens.is_some() => allowed_count += 1,
                _ => {}
            }
        }
        println!(
            "{} requests were compared; of the ordinary users', {allowed_count} succeeded and \
             {denied_count} were denied",
            pair.compared_count
        );
        assert!(allowed_count > REQUESTS / 20 && denied_count > REQUESTS / 20);
    };
    labrpc::real::run(compare).expect("the runtime starts");
}
