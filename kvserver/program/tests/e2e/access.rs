//! Walks through every route and call without a login, with too few rights, and with enough. Each
//! attempt must be counted and timed once, and each refusal must be in the audit log.
//!
//! `KEY` stands for a key, `KEY64` for the same in base64. A refusal must be the same whether or
//! not that key exists.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kv_cluster::Options;
use kv_cluster::auth::{AuthRequest, Credentials};
use kv_cluster::protocol::{ClientIdLease, Consistency::Strong};
use kv_cluster::tls::rotation::RotationRequest;
use kv_fixture::{Cluster, RequestCounts, block_on, wait_until};
use kv_store::auth::Secret;
use kv_store::{Command, Delete, Keys, Operation, Read as ReadKeys};
use kvclient::Patience;
use labrpc::context;
use raftlab_types::{KvCall, KvOutcome, Server};
use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;
use testkit::http::Request;

/// The least that a request needs.
#[derive(Clone, Copy, PartialEq)]
enum Permission {
    Nothing,
    Login,
    /// Access to the keys.
    Key,
    Root,
}
use Permission::{Key, Login, Nothing, Root};

/// Lease 7 holds the key `web/a`. Requests that change the users come last.
#[rustfmt::skip]
const HTTP_REQUESTS: &[(Permission, &str, &str)] = &[
    (Nothing, "GET /", ""), (Nothing, "GET /openapi.json", ""), (Nothing, "GET /metrics", ""), (Nothing, "GET /health", ""),
    (Nothing, "GET /livez", ""), (Nothing, "GET /readyz", ""), (Nothing, "GET /cluster/status", ""),
    (Nothing, "GET /admin/status", ""), (Nothing, "GET /cluster/leader", ""), (Nothing, "GET /cluster/peers", ""),
    (Key, "GET /kv/KEY", ""), (Key, "GET /kv/KEY?consistency=stale", ""), (Key, "GET /kv?prefix=KEY", ""),
    (Key, "GET /kv/?prefix=KEY&limit=1", ""), (Key, "GET /pairs?key=KEY&revision=2", ""), (Key, "GET /watch?key=KEY&revision=1", ""),
    (Key, "GET /export?prefix=KEY", ""), (Key, "POST /import", r#"{"KEY":"1"}"#), (Key, "POST /import", r#"{"KEY":""}"#),
    (Key, "PUT /kv/KEY", "1"), (Key, "PUT /kv/KEY", r#"{"value":""}"#), (Key, "POST /kv/KEY", r#"{"append":"1"}"#),
    (Key, "PUT /kv/KEY", r#"{"value":"1","if":null}"#), (Key, "PUT /kv/KEY", r#"{"value":"1","if":"1"}"#), (Key, "DELETE /kv/KEY", ""),
    (Key, "POST /txn", r#"{"if":[{"key":"KEY","exists":true}]}"#), (Key, "POST /txn", r#"{"else":[{"txn":{"then":[{"get":{"key":"KEY"}}]}}]}"#),
    (Key, "POST /txn", r#"{"then":[{"put":{"key":"own","value":"1","lease":"7"}}]}"#),
    (Login, "POST /leases", r#"{"seconds":60}"#), (Key, "GET /leases", ""), (Login, "GET /leases/7", ""), (Key, "POST /leases/7", ""),
    (Key, "PUT /services/web/a:1", r#"{"seconds":60}"#), (Key, "POST /services/web/a:1", ""), (Key, "GET /services", ""),
    (Key, "GET /services/web", ""), (Key, "GET /services/web/a:1", ""), (Key, "DELETE /services/web/a:1", ""), (Key, "DELETE /leases/7", ""),
    (Root, "POST /cluster/snapshot", ""), (Root, "POST /cluster/transfer", ""), (Root, "POST /cluster/token", ""),
    (Root, "POST /cluster/join", r#"{"node_id":"s1","address":"a:1"}"#), (Root, "POST /admin/nodes", r#"{"node_id":"s1","address":"a:1"}"#),
    (Root, "DELETE /cluster/leave/s1", ""), (Login, "GET /auth", ""), (Login, "POST /auth/token", ""), (Root, "POST /auth/enable", ""),
    (Root, "PUT /auth/users/new", r#"{"password":null}"#), (Root, "POST /auth/users/new", r#"{"password":"a"}"#), (Root, "PUT /auth/roles/new", ""),
    (Root, "PUT /auth/users/new/roles/new", ""), (Root, "DELETE /auth/users/new/roles/new", ""),
    (Root, "POST /auth/roles/new/permissions", r#"{"access":"read","key":"a"}"#), (Root, "DELETE /auth/roles/new/permissions", r#"{"key":"a"}"#),
    (Root, "DELETE /auth/roles/new", ""), (Root, "DELETE /auth/users/new", ""), (Root, "POST /auth/disable", ""),
];

#[rustfmt::skip]
const ETCD_REQUESTS: &[(Permission, &str, &str)] = &[
    (Key, "kv/range", r#"{"key":"KEY64"}"#), (Key, "kv/range", r#"{"key":"KEY64","serializable":true,"count_only":true}"#),
    (Key, "kv/put", r#"{"key":"KEY64","ignore_value":true}"#), (Key, "kv/deleterange", r#"{"key":"KEY64"}"#),
    (Key, "kv/txn", r#"{"compare":[{"key":"KEY64"}]}"#), (Key, "kv/txn", r#"{"failure":[{"request_put":{"key":"KEY64"}}]}"#),
    (Key, "watch", r#"{"create_request":{"key":"KEY64"}}"#), (Root, "kv/compaction", r#"{"revision":1}"#),
    (Login, "lease/grant", r#"{"TTL":60}"#), (Key, "lease/keepalive", r#"{"ID":7}"#), (Login, "lease/timetolive", r#"{"ID":7}"#),
    (Key, "kv/lease/timetolive", r#"{"ID":7,"keys":true}"#), (Key, "lease/leases", "{}"), (Key, "kv/lease/leases", "{}"),
    (Key, "lease/revoke", r#"{"ID":7}"#), (Key, "kv/lease/revoke", r#"{"ID":7}"#),
    (Key, "lock/lock", r#"{"name":"KEY64","lease":7}"#), (Key, "lock/unlock", r#"{"key":"KEY64"}"#),
    (Key, "election/campaign", r#"{"name":"KEY64","lease":7}"#), (Key, "election/leader", r#"{"name":"KEY64"}"#),
    (Key, "election/observe", r#"{"name":"KEY64"}"#), (Key, "election/proclaim", r#"{"leader":{"key":"KEY64","rev":1}}"#),
    (Key, "election/resign", r#"{"leader":{"key":"KEY64","rev":1}}"#),
    (Login, "cluster/member/list", "{}"), (Root, "cluster/member/add", "{}"), (Root, "cluster/member/remove", "{}"),
    (Root, "cluster/member/update", "{}"), (Root, "cluster/member/promote", "{}"),
    (Login, "maintenance/alarm", "{}"), (Root, "maintenance/alarm", r#"{"action":2}"#), (Login, "maintenance/status", "{}"),
    (Root, "maintenance/defragment", "{}"), (Root, "maintenance/hash", "{}"), (Root, "maintenance/hashkv", "{}"),
    (Root, "maintenance/snapshot", "{}"), (Root, "maintenance/transfer-leadership", "{}"), (Root, "maintenance/downgrade", "{}"),
    (Nothing, "auth/authenticate", r#"{"name":"eve","password":"eve-secret"}"#), (Root, "auth/status", "{}"), (Root, "auth/enable", "{}"),
    (Root, "auth/user/list", "{}"), (Key, "auth/user/get", r#"{"name":"ann"}"#), (Root, "auth/user/add", r#"{"options":{"no_password":true}}"#),
    (Root, "auth/user/delete", "{}"), (Root, "auth/user/changepw", "{}"), (Root, "auth/user/grant", "{}"), (Root, "auth/user/revoke", "{}"),
    (Root, "auth/role/list", "{}"), (Key, "auth/role/get", r#"{"role":"ann"}"#), (Root, "auth/role/add", "{}"), (Root, "auth/role/delete", "{}"),
    (Root, "auth/role/grant", "{}"), (Root, "auth/role/revoke", "{}"), (Root, "auth/disable", "{}"),
];

#[rustfmt::skip]
const NATIVE_CALLS: &[(Permission, &str)] = &[
    (Nothing, "status"), (Nothing, "checks"), (Nothing, "etcd_address"), (Nothing, "known_commands"), (Nothing, "lease"), (Nothing, "give_back"),
    (Key, "operate"), (Key, "read"), (Key, "list"), (Key, "pairs"), (Key, "pairs_at"), (Key, "find"), (Key, "execute"), (Key, "events"),
    (Key, "renew"), (Key, "leases"), (Login, "remaining"), (Key, "client get"), (Key, "client cas"), (Root, "auth"), (Root, "backup"),
    (Root, "snapshot"), (Root, "transfer"), (Root, "join"), (Root, "leave"), (Root, "may_stop"), (Root, "bootstrap"),
    (Root, "finalize_upgrade"), (Root, "join_token"), (Root, "rotation"), (Key, "operate_reserved"),
];

/// Sends an HTTP request as a user, or anonymously if the name is empty. Of a stream, returns the
/// first line.
fn send(address: SocketAddr, user: &str, request: &str, body: &str) -> String {
    send_with_login(address, (!user.is_empty()).then(|| basic_auth(user)).as_deref(), request, body)
}

fn basic_auth(user: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{user}-secret")))
}

/// Returns the status, and a reader for the body.
fn open(
    address: SocketAddr,
    login: Option<&str>,
    request: &str,
    body: &str,
) -> (u16, BufReader<TcpStream>) {
    let (method, path) = request.split_once(' ').expect("the request has a method and a path");
    let result = Request::new(method, path)
        .headers(login.map(|login| ("Authorization", login)))
        .body(body)
        .open(address);
    let (response, reader) = result.unwrap_or_else(|error| panic!("{request}: {error}"));
    (response.status, reader)
}

fn send_with_login(address: SocketAddr, login: Option<&str>, request: &str, body: &str) -> String {
    let (status, mut reader) = open(address, login, request, body);
    let mut line = Vec::new();
    // A stream may end with an error.
    let _ = reader.read_until(b'\n', &mut line);
    format!("{status} {}", String::from_utf8_lossy(&[&line, reader.buffer()].concat()))
}

async fn call(address: SocketAddr, user: &str, name: &str, key: &str) -> String {
    let credentials = (!user.is_empty())
        .then(|| Credentials::Password(user.to_owned(), Secret(format!("{user}-secret"))));
    let cluster = kv_cluster::Cluster::new(
        vec![address.to_string()],
        Options { credentials, ..Options::default() },
    );
    let node = &cluster.nodes()[0].1;
    let keys = Keys::One(key.into());
    let text = key.to_owned();
    let ctx = context();
    let connect = async || cluster.client(Patience::default()).await.expect("the server responds");
    macro_rules! calls {
        ($($name:literal => $call:expr,)*) => { match name { $($name => format!("{:?}", $call.await),)* _ => panic!("{name}") } };
    }
    calls! {
        "status" => node.status(ctx),
        "checks" => node.checks(ctx),
        "etcd_address" => node.etcd_address(ctx),
        "known_commands" => node.known_commands(ctx),
        "lease" => node.lease(ctx),
        "give_back" => node.give_back(ctx, ClientIdLease { client_id: 1, last_op: 1 }),
        "operate" => node.operate(ctx, KvCall::Get { key: text }),
        "read" => node.read(ctx, text, Strong),
        "list" => node.list(ctx, text, None, 1, Strong),
        "pairs" => node.pairs(ctx, key.into(), None, 1, Strong),
        "pairs_at" => node.pairs_at(ctx, key.into(), None, 2),
        "find" => node.find(ctx, ReadKeys::of(keys), Strong),
        "execute" => node.execute(ctx, Command::Do(Operation::Delete(Delete { keys, previous: false }))),
        "events" => node.events(ctx, keys, Some(1), 0),
        "renew" => node.renew(ctx, vec![7]),
        "leases" => node.leases(ctx),
        "remaining" => node.remaining(ctx, 7),
        "client get" => async { connect().await.get(key).await.map_err(|error| error.to_string().replace(key, "KEY")) },
        "client cas" => async { connect().await.cas(key, "1", "2").await.map_err(|error| error.to_string().replace(key, "KEY")) },
        "operate_reserved" => async {
            let swap = KvCall::Cas { key: text, from: "1".to_owned(), to: "2".to_owned() };
            match cluster.write_once(&swap, Patience::default()).await.expect("the server is ready") {
                Ok(KvOutcome::Swapped { .. }) => "allowed".to_owned(),
                outcome => format!("permission denied: {outcome:?}"),
            }
        },
        "auth" => node.auth(ctx, AuthRequest::Enable),
        "backup" => node.backup(ctx, None),
        "snapshot" => node.snapshot(ctx),
        "transfer" => node.transfer(ctx, None),
        "join" => node.join(ctx, Server(1), None, None),
        "leave" => node.leave(ctx, Server(1)),
        "may_stop" => node.may_stop(ctx, Server(1)),
        "bootstrap" => node.bootstrap(ctx, Vec::new()),
        "finalize_upgrade" => node.finalize_upgrade(ctx),
        "join_token" => node.join_token(ctx, 1),
        "rotation" => node.rotation(ctx, RotationRequest::Finish),
    }
}

/// A server on which ann may use `web/` and the services, and eve only the key `own`.
struct AuthServer {
    cluster: Cluster,
    http: SocketAddr,
    etcd: SocketAddr,
}

impl AuthServer {
    fn start() -> AuthServer {
        let cluster = Cluster::new(1);
        let mut server =
            AuthServer { http: cluster.http_address(1), etcd: cluster.etcd_address(1), cluster };
        server.restart();
        for user in ["root", "ann", "eve"] {
            server.as_root(
                &format!("PUT /auth/users/{user}"),
                &format!(r#"{{"password":"{user}-secret"}}"#),
            );
            server.as_root(&format!("PUT /auth/roles/{user}"), "");
            server.as_root(&format!("PUT /auth/users/{user}/roles/{user}"), "");
        }
        for (role, prefix) in
            [("ann", "web/"), ("ann", "services/"), ("ann", "own"), ("eve", "own")]
        {
            server.as_root(
                &format!("POST /auth/roles/{role}/permissions"),
                &format!(r#"{{"access":"readwrite","prefix":"{prefix}"}}"#),
            );
        }
        server.reset();
        server
    }

    /// Starts a new process, which has no output yet and remembers no failed logins.
    fn restart(&mut self) {
        let mut command = self.cluster.command(testkit::built_program("kvserver"), 1);
        command.args(["--log-audit", "--storage-fsync=false"]);
        command
            .args([format!("--api-listen={}", self.http), format!("--etcd-listen={}", self.etcd)]);
        self.cluster.start_program(1, &mut command).wait_for_line("is listening on");
        wait_until("there is a leader", || {
            send(self.http, "", "GET /readyz", "").starts_with("200")
        });
    }

    fn as_root(&self, request: &str, body: &str) {
        let response = send(self.http, "root", request, body);
        assert!(response.starts_with("200"), "{request}: {response}");
    }

    fn reset(&self) {
        self.as_root("POST /auth/enable", "");
        send(self.etcd, "root", "POST /v3/lease/grant", r#"{"ID":7,"TTL":600}"#);
        self.as_root(
            "POST /txn",
            r#"{"then":[{"put":{"key":"web/a","value":"private","lease":"7"}}]}"#,
        );
    }

    /// Sends a request. Also returns what the server has counted meanwhile.
    fn count<T>(&self, send: impl FnOnce() -> T) -> (T, Vec<String>) {
        let counts = || {
            let metrics = Request::new("GET", "/metrics").send(self.http).expect("it responds");
            RequestCounts::parse(&metrics.body)
        };
        let before = counts();
        let response = send();
        (response, counts().since(&before))
    }

    /// Sends one request as each kind of caller.
    fn check(&self, required: Permission, name: &str, send: impl Fn(&str, &str) -> String) {
        const REFUSALS: [&str; 6] = [
            "permission denied",
            "authentication required",
            "PermissionDenied",
            "LoginRequired",
            "user name is empty",
            "protocol error",
        ];
        let is_refusal = |response: &str| REFUSALS.iter().any(|text| response.contains(text));
        for (user, granted) in [("", Nothing), ("eve", Login), ("ann", Key), ("root", Root)] {
            let old_lines = self.cluster.program(1).output_lines().len();
            let (response, counted) = self.count(|| send(user, "web/a"));
            let is_counted = required != Nothing || name == "auth/authenticate";
            assert_eq!(counted.len(), if is_counted { 2 } else { 0 }, "{name}: {counted:?}");
            if granted as u8 >= required as u8 {
                // For root, an empty name is just an invalid argument.
                assert!(
                    !is_refusal(&response) || name == "auth/user/add",
                    "{name} as {user:?}: {response}"
                );
                break;
            }
            assert!(is_refusal(&response), "{name} as {user:?}: {response}");
            assert!(counted[0].ends_with("denied"), "{name} as {user:?}: {counted:?}");
            let records = self.cluster.program(1).output_lines()[old_lines..].join("\n");
            let is_vague = ["administer", "action=\"\""].iter().any(|text| records.contains(text));
            assert!(
                records.contains(&format!("audit user=\"{user}")) && !is_vague,
                "{name}: {records}"
            );
            assert_eq!(response, send(user, "web/missing"), "{name} as {user:?}");
        }
        self.reset();
    }
}

fn fill_template(text: &str, key: &str) -> String {
    text.replace("KEY64", &STANDARD.encode(key)).replace("KEY", key)
}

#[test]
fn access_is_checked_on_every_interface() {
    let mut server = AuthServer::start();
    every_call_reports_an_invalid_token_as_etcd_does(&server);
    watch_ends_when_permission_or_password_changes(&server);
    let lines = server.cluster.program(1).output_lines();
    let is_ended_watch =
        |line: &&String| line.contains("\"ann\"") && line.contains("read key 'web/a'");
    assert!(lines.iter().filter(is_ended_watch).count() >= 3, "{lines:#?}");
    audit_records_name_what_was_requested(&server);
    http_requests_are_counted_by_kind(&server);
    every_grpc_method_is_counted(&server);
    every_method_gets_a_complete_response_over_http2(&server);
    every_request_needs_its_permission(&server);
    server.restart();
    old_password_retries_do_not_block_a_valid_login(&server);
    server.restart();
    failed_logins_are_throttled_per_user(&server);
}

fn audit_records_name_what_was_requested(server: &AuthServer) {
    const DENIED: &str = "permission denied";
    #[rustfmt::skip]
    let rows = [
        ("eve", "POST /txn", r#"{"if":[{"key":"a","value":"1"}],"then":[{"delete":{"key":"own"}}]}"#, "compare key 'a', delete key 'own'", DENIED),
        ("eve", "POST /v3/kv/txn", r#"{"failure":[{"request_txn":{"compare":[{"key":"Yg=="}]}}]}"#, "compare key 'b'", DENIED),
        ("eve", "POST /v3/kv/put", r#"{"key":"b3du","lease":7}"#, "put key 'own' with lease 7", DENIED),
        ("eve", "POST /v3/kv/deleterange", r#"{"key":"Yg==","prev_kv":true}"#, "read and delete key 'b'", DENIED),
        ("eve", "POST /leases/7", "", "renew lease 7", DENIED),
        ("eve", "POST /v3/auth/user/grant", r#"{"user":"eve","role":"root"}"#, "grant role root to user eve", DENIED),
        ("eve", "DELETE /cluster/leave/s1", "", "remove server s1", DENIED),
        ("eve", "PUT /kv/own", "1", "put key 'own'", "ok"),
        ("eve", "DELETE /kv/own", r#"{"if":"1"}"#, "delete key 'own'", "ok"),
        ("root", "POST /v3/cluster/member/update", r#"{"ID":9,"peerURLs":["x"]}"#, "move server s9 to x", "etcdserver: member not found"),
        ("eve", "kv backup -", "", "back up the store", DENIED),
        ("eve", "kv compact", "", "compact to revision", DENIED),
        ("eve", "kv user add bob --role ann --no-password", "", "add user bob", DENIED),
        ("eve", "kv put own 1 --lease 7", "", "put key 'own' with lease 7", DENIED),
        ("root", "kv cluster finalize-upgrade", "", "finalize the upgrade", "ok"),
    ];
    let program = server.cluster.program(1);
    for (user, request, body, action, result) in rows {
        let old_lines = program.output_lines().len();
        if let Some(arguments) = request.strip_prefix("kv ") {
            std::process::Command::new(kv_fixture::program("kv"))
                .arg(format!("--servers={}", server.cluster.address(1)))
                .arg(format!("--user={user}:{user}-secret"))
                .args(arguments.split(' '))
                .output()
                .expect("kv starts");
        } else {
            let address = if request.contains("/v3/") { server.etcd } else { server.http };
            send(address, user, request, body);
        }

        let mut records = program.output_lines().split_off(old_lines);
        records.retain(|line| line.contains(" audit "));
        assert_eq!(records.len(), 1, "{request}: {records:?}");
        for (name, value) in [("user", user), ("action", action), ("result", result)] {
            assert!(records[0].contains(&format!("{name}=\"{value}")), "{request}: {records:?}");
        }
    }
}

#[test]
fn no_log_level_hides_a_change_to_roles() {
    let mut cluster = Cluster::new(1);
    let http = cluster.http_address(1);
    for (level, is_json) in [("warn", false), ("off", true)] {
        let mut command = cluster.command(testkit::built_program("kvserver"), 1);
        command.args(["--log-level", level, "--log-folder", level, "--storage-fsync=false"]);
        command.args([format!("--api-listen={http}"), format!("--log-json={is_json}")]);
        cluster.start_program(1, &mut command).wait_for_line("is listening on");
        wait_until("there is a leader", || send(http, "", "GET /readyz", "").starts_with("200"));

        send(http, "", &format!("PUT /auth/roles/{level}"), "");
        let record = cluster.program(1).wait_for_line(&format!("add role {level}"));
        wait_until("the record is in the file", || {
            let files = fs::read_dir(cluster.folder().join(level).join("s1")).expect("it exists");
            files
                .flatten()
                .any(|file| fs::read_to_string(file.path()).is_ok_and(|log| log.contains(&record)))
        });
    }
}

fn every_method_gets_a_complete_response_over_http2(server: &AuthServer) {
    block_on(async {
        let client = kv_fixture::etcd::Client::connect(server.etcd).await;
        for path in ["/version", "/health", "/livez", "/readyz", "/metrics", "/v3/watch", "/none"] {
            let (status, _) = client.http(path, &[], "").await;
            let head = client.http_with_method("HEAD", path, &[], "").await;
            assert_eq!(head, (status, String::new()), "{path}");
            for method in ["PUT", "DELETE", "OPTIONS"] {
                assert_eq!(client.http_with_method(method, path, &[], "{}").await.0, 404);
            }
        }
    });
}

fn http_requests_are_counted_by_kind(server: &AuthServer) {
    for (request, body, expected) in [
        ("GET /kv/missing", "", "get done, timed as read"),
        ("GET /kv/a?consistency=weak", "", "get invalid, timed as read"),
        ("PUT /kv/a", "1", "put done, timed as write"),
        ("PUT /kv/a", "{", "put invalid, timed as write"),
        ("PUT /kv/a", r#"{"append":"1"}"#, "append done, timed as write"),
        ("PUT /kv/a", r#"{"value":"1","if":null}"#, "cas done, timed as write"),
        ("DELETE /kv/a", "", "delete done, timed as write"),
        ("POST /txn", r#"{"then":[{"get":{"key":"a"}}]}"#, "txn_read done, timed as read"),
        ("POST /txn", r#"{"then":[{"delete":{"key":"a"}}]}"#, "txn done, timed as write"),
        ("GET /leases/7", "", "lease_read done, timed as read"),
        ("POST /leases/7", "", "lease done, timed as write"),
    ] {
        let (_, counted) = server.count(|| send(server.http, "root", request, body));
        assert_eq!(counted.join(", "), expected, "{request} {body}");
    }
}

fn every_grpc_method_is_counted(server: &AuthServer) {
    let source = include_str!("../../../node/src/etcd/methods.rs");
    let (_, routes) = source.split_once("const ROUTES").expect("the routes");
    for method in routes.split('"').filter(|text| text.contains("pb.") && text.contains('/')) {
        let call = async {
            let mut call = kv_fixture::etcd::Client::connect(server.etcd).await.open(method).await;
            // An empty field 1 creates a watch. To other methods, it is empty or malformed.
            call.send_body(vec![0, 0, 0, 0, 2, 0x0a, 0]);
            call.next::<()>().await
        };
        let (response, counted) = server.count(|| block_on(call));
        assert_eq!(counted.len(), 2, "{method}: {response:?}, {counted:?}");
    }
}

fn every_request_needs_its_permission(server: &AuthServer) {
    for (required, request, body) in HTTP_REQUESTS {
        server.check(*required, request, |user, key| {
            send(server.http, user, &fill_template(request, key), &fill_template(body, key))
        });
    }
    for (required, path, body) in ETCD_REQUESTS {
        server.check(*required, path, |user, key| {
            send(server.etcd, user, &format!("POST /v3/{path}"), &fill_template(body, key))
        });
    }
    for (required, name) in NATIVE_CALLS {
        server.check(*required, name, |user, key| {
            block_on(call(server.cluster.address(1), user, name, key))
        });
    }
    server.cluster.program(1).wait_for_line(r#"user="ann" from="127.0.0.1:"#);
    let visible_output = [
        server.cluster.program(1).output_lines().concat(),
        send(server.http, "root", "GET /auth", ""),
    ]
    .concat();
    assert!(visible_output.contains(r#"action="put key 'web/a'" result="ok"#));
    assert!(!["-secret", "$2a$", "private"].iter().any(|secret| visible_output.contains(secret)));
}

#[test]
fn the_access_tables_cover_every_route_and_call() {
    let find_between = |source: &'static str, marker, end| {
        source.split(marker).skip(1).filter_map(move |rest: &str| Some(rest.split_once(end)?.0))
    };
    for route in include_str!("../../../http/src/lib.rs").split(".route(").skip(1) {
        // rustfmt puts the arguments of a long route on lines of their own.
        let route = route.trim_start().strip_prefix('"').expect("a path");
        let (path, handlers) = route.split_once("\",").expect("a path and its handlers");
        let handlers = handlers.trim_start().lines().next().unwrap_or_default();
        let static_prefix = path.split('{').next().unwrap_or_default();
        for method in ["get", "put", "post", "delete"]
            .into_iter()
            .filter(|method| handlers.contains(&format!("{method}(")))
        {
            let route_prefix = format!("{} {static_prefix}", method.to_uppercase());
            let last =
                path.rsplit('/').next().filter(|last| !last.starts_with('{')).unwrap_or_default();
            assert!(
                HTTP_REQUESTS
                    .iter()
                    .any(|(_, request, _)| request.starts_with(&route_prefix)
                        && request.contains(last)),
                "{method} {path}"
            );
        }
    }
    let (_, routes) = include_str!("../../../node/src/etcd/methods.rs")
        .split_once("const ROUTES")
        .expect("the routes");
    assert!(
        find_between(routes, "    (\"", "\"")
            .all(|path| ETCD_REQUESTS.iter().any(|(_, name, _)| *name == path))
    );
    let calls: Vec<_> = find_between(
        include_str!("../../../../kvclient/cluster/src/protocol.rs"),
        "async fn ",
        "(",
    )
    .collect();
    assert!(
        calls.len() > 20
            && calls.iter().all(|call| NATIVE_CALLS.iter().any(|(_, name)| name == call)),
        "{calls:?}"
    );
}

fn watch_ends_when_permission_or_password_changes(server: &AuthServer) {
    let set_password =
        |password| ("POST /auth/users/ann", format!(r#"{{"password":"{password}"}}"#));
    let role_request = |request| (request, String::new());
    for (change, undo) in [
        (
            role_request("DELETE /auth/users/ann/roles/ann"),
            role_request("PUT /auth/users/ann/roles/ann"),
        ),
        (set_password("new"), set_password("ann-secret")),
    ] {
        let login = basic_auth("ann");
        let create = fill_template(r#"{"create_request":{"key":"KEY64"}}"#, "web/a");
        let requests =
            [(server.http, "GET /watch?key=web/a", ""), (server.etcd, "POST /v3/watch", &create)];
        let watches =
            requests.map(|(address, request, body)| open(address, Some(&login), request, body).1);
        server.as_root(change.0, &change.1);
        server.as_root("PUT /kv/web/a", "afterwards");
        for mut watch in watches {
            let mut received = String::new();
            let mut buffer = [0; 4096];
            while !received.contains(r#""canceled":true"#)
                && let count @ 1.. = watch.read(&mut buffer).expect("the watch ends")
            {
                received += &String::from_utf8_lossy(&buffer[..count]);
                assert!(
                    !received.contains("afterwards") && !received.contains("events"),
                    "{received}"
                );
            }
        }
        server.as_root(undo.0, &undo.1);
        server.reset();
    }
}

fn log_in(server: &AuthServer, user: &str, password: &str) -> String {
    send(
        server.etcd,
        "",
        "POST /v3/auth/authenticate",
        &format!(r#"{{"name":"{user}","password":"{password}"}}"#),
    )
}

fn every_call_reports_an_invalid_token_as_etcd_does(server: &AuthServer) {
    for (_, path, body) in ETCD_REQUESTS.iter().filter(|(required, ..)| *required != Nothing) {
        let response = send_with_login(
            server.etcd,
            Some("stale"),
            &format!("POST /v3/{path}"),
            &fill_template(body, "a"),
        );
        let has_code =
            ["code\":16", "code = Unauthenticated"].iter().any(|code| response.contains(code));
        assert!(
            has_code && response.contains("etcdserver: invalid auth token"),
            "{path}: {response}"
        );
    }
}

fn old_password_retries_do_not_block_a_valid_login(server: &AuthServer) {
    let passwords = ["last month's", "last year's"];
    for password in &passwords {
        log_in(server, "ann", password);
    }
    std::thread::scope(|scope| {
        // If these were guesses, they would take 40 s, and all but the first few would be turned
        // away.
        for password in passwords.into_iter().cycle().take(20) {
            scope.spawn(|| {
                assert!(log_in(server, "ann", password).contains("authentication failed"))
            });
        }
        assert!(log_in(server, "ann", "ann-secret").contains("token"));
    });
}

fn failed_logins_are_throttled_per_user(server: &AuthServer) {
    let start = std::time::Instant::now();
    for guess in 0..6 {
        let response = log_in(server, "ann", &format!("guess {guess}"));
        assert!(response.contains("authentication failed"), "{response}");
        // A colleague's logins from the same address do not help the guesser.
        assert!(log_in(server, "ann", "ann-secret").contains("token"));
    }
    assert!(start.elapsed() >= Duration::from_millis(1_750));
    for user in ["eve", "ann"] {
        assert!(send(server.http, user, "GET /auth", "").starts_with("200"));
    }
    assert!(
        server.cluster.program(1).wait_for_line(r#"action="log in""#).contains(r#"user="ann""#)
    );
}
