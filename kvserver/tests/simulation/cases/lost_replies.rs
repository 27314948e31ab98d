//! Each administrative request, sent to the follower s2 while its leader is s1. If the leader
//! executes it and the reply is lost, the outcome is unknown. Without a leader, it is not applied.
//!
//! The HTTP API makes the native calls, and has its own table for the status codes.

use super::{Servers, wait_until};
use futures::future::{LocalBoxFuture, join_all};
use kv_cluster::NodeClient;
use kv_cluster::auth::AuthRequest;
use kv_cluster::protocol::NodeError;
use kv_cluster::tls::ANY_SERVER;
use kv_cluster::tls::rotation::RotationRequest;
use kv_fixture::etcd::Client;
use kv_node::Service;
use kv_store::auth::{Access, AuthChange, Permission, Secret};
use kv_store::{Command, Keys};
use kvclient::protocol::Server;
use labrpc::{context, system};
use scenario::Scenario;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(4, native_changes_of_members_may_lose_their_replies),
    case!(4, native_changes_of_certificates_may_lose_their_replies),
    case!(4, native_changes_of_users_may_lose_their_replies),
    case!(4, native_changes_of_roles_may_lose_their_replies),
    case!(4, etcd_changes_of_members_may_lose_their_replies),
    case!(4, etcd_changes_of_users_may_lose_their_replies),
    case!(4, etcd_changes_of_roles_may_lose_their_replies),
    case!(3, finalizing_an_upgrade_may_lose_its_reply),
    case!(4, no_administrative_request_is_applied_without_a_leader),
];

const LEADER: Server = Server(1);
const FOLLOWER: Server = Server(2);
/// The delay of messages to the leader, which leaves time to cut the link before it replies.
const DELAY_NS: u64 = 20_000_000;

/// The native calls that read, concern keys or clients, or need no other server.
const OTHER_NATIVE_CALLS: &str = "operate read list status lease snapshot give_back checks \
    bootstrap find events renew backup remaining etcd_address leases pairs known_commands pairs_at \
    operate_reserved";
/// The same for etcd's services Cluster, Maintenance and Auth.
const OTHER_ETCD_CALLS: &str = "cluster/member/list maintenance/alarm maintenance/status \
    maintenance/defragment maintenance/hash maintenance/hashkv maintenance/snapshot \
    maintenance/downgrade auth/authenticate auth/status auth/user/get auth/user/list auth/role/get \
    auth/role/list";

type Outcome = Result<(), NodeError>;
type NativeCall = Box<dyn Fn(NodeClient) -> LocalBoxFuture<'static, Outcome>>;

enum Request {
    /// The name of the call, and a function that makes it.
    Native(&'static str, NativeCall),
    /// A path of the JSON gateway, and its body.
    Etcd(&'static str, Value),
}

macro_rules! native {
    ($call:ident($($argument:expr),*)) => {
        Request::Native(stringify!($call), Box::new(move |node| Box::pin(async move {
            node.$call(context(), $($argument),*).await.expect("s2 responds").map(drop)
        })))
    };
}

impl Request {
    fn name(&self) -> &'static str {
        let (Request::Native(name, _) | Request::Etcd(name, _)) = self;
        name
    }

    async fn send(&self, servers: &Servers) -> Outcome {
        let (path, body) = match self {
            Request::Native(_, call) => return call(servers.node(FOLLOWER.0)).await,
            Request::Etcd(path, body) => (path, body),
        };
        let tls = servers.options().tls.expect("the cluster uses TLS");
        let (socket, _) = system::connect("host2:2379").await.expect("s2 is listening");
        let stream = tls.connect(socket, ANY_SERVER).await.expect("the certificate is valid");
        let client = Client::over(Box::new(stream)).await.expect("s2 supports HTTP/2");
        let (status, text) = client.http(&format!("/v3/{path}"), &[], &body.to_string()).await;
        match serde_json::from_str::<Value>(&text).expect("JSON")["message"].as_str() {
            _ if status == 200 => Ok(()),
            Some("etcdserver: request timed out") => Err(NodeError::NoLeader),
            Some("etcdserver: request timed out, possibly due to previous leader failure") => {
                Err(NodeError::Unknown)
            }
            _ => Err(NodeError::Invalid(text)),
        }
    }
}

fn native_members() -> Vec<Request> {
    vec![
        native!(leave(Server(4))),
        native!(join(Server(4), None, None)),
        native!(transfer(Some(Server(3)))),
        native!(may_stop(Server(4))),
        native!(execute(Command::Compact(1))),
    ]
}

fn native_certificates() -> Vec<Request> {
    vec![native!(join_token(60)), native!(rotation(RotationRequest::Start))]
}

fn change(change: impl Fn() -> AuthChange + Copy + 'static) -> Request {
    native!(auth(AuthRequest::Change(change())))
}

fn root() -> String {
    "root".to_owned()
}

fn native_users() -> Vec<Request> {
    vec![
        native!(auth(AuthRequest::AddUser(root(), None))),
        native!(auth(AuthRequest::SetPassword(root(), Secret("password".to_owned())))),
        change(|| AuthChange::GrantRole { user: root(), role: root() }),
        native!(auth(AuthRequest::Enable)),
        change(|| AuthChange::Disable),
        change(|| AuthChange::RevokeRole { user: root(), role: root() }),
        change(|| AuthChange::DeleteUser { user: root() }),
    ]
}

fn native_roles() -> Vec<Request> {
    let permission = || Permission { access: Access::Read, keys: Keys::all() };
    vec![
        change(|| AuthChange::AddRole { role: root() }),
        change(move || AuthChange::GrantPermission { role: root(), permission: permission() }),
        change(|| AuthChange::RevokePermission { role: root(), keys: Keys::all() }),
        change(|| AuthChange::DeleteRole { role: root() }),
    ]
}

fn etcd_members() -> Vec<Request> {
    let urls = ["https://host5:7001"];
    vec![
        Request::Etcd("cluster/member/add", json!({"peerURLs": urls, "isLearner": true})),
        Request::Etcd("cluster/member/promote", json!({"ID": 5})),
        Request::Etcd("cluster/member/update", json!({"ID": 5, "peerURLs": ["https://new:7001"]})),
        Request::Etcd("cluster/member/remove", json!({"ID": 5})),
        Request::Etcd("maintenance/transfer-leadership", json!({"targetID": 3})),
        Request::Etcd("kv/compaction", json!({"revision": 1})),
    ]
}

fn etcd_users() -> Vec<Request> {
    vec![
        Request::Etcd("auth/user/add", json!({"name": "root", "options": {"no_password": true}})),
        Request::Etcd("auth/user/changepw", json!({"name": "root", "password": "password"})),
        Request::Etcd("auth/user/grant", json!({"user": "root", "role": "root"})),
        Request::Etcd("auth/enable", json!({})),
        Request::Etcd("auth/disable", json!({})),
        Request::Etcd("auth/user/revoke", json!({"name": "root", "role": "root"})),
        Request::Etcd("auth/user/delete", json!({"name": "root"})),
    ]
}

fn etcd_roles() -> Vec<Request> {
    vec![
        Request::Etcd("auth/role/add", json!({"name": "root"})),
        Request::Etcd("auth/role/grant", json!({"name": "root", "perm": {"key": "YQ=="}})),
        Request::Etcd("auth/role/revoke", json!({"role": "root", "key": "YQ=="})),
        Request::Etcd("auth/role/delete", json!({"role": "root"})),
    ]
}

/// Returns all requests to the store, and checks against the source that none is missing.
fn all_requests() -> Vec<Request> {
    let native = [native_members(), native_certificates(), native_users(), native_roles()];
    let etcd = [etcd_members(), etcd_users(), etcd_roles()];
    let requests = Vec::from_iter(native.into_iter().chain(etcd).flatten());

    let mut known = BTreeSet::from_iter(requests.iter().map(Request::name));
    known.extend(OTHER_NATIVE_CALLS.split(' ').chain(OTHER_ETCD_CALLS.split(' ')));
    known.insert("finalize_upgrade");
    let protocol = include_str!("../../../../kvclient/cluster/src/protocol.rs");
    let calls = protocol.split("async fn ").skip(1).filter_map(|call| call.split('(').next());
    let routes = include_str!("../../../node/src/etcd/methods.rs").split('"').filter(|text| {
        ["cluster/", "maintenance/", "auth/"].iter().any(|service| text.starts_with(service))
    });
    for name in calls.chain(routes) {
        assert!(known.contains(name), "{name} needs a row in this file");
    }
    requests
}

async fn start(servers: &Servers) {
    // A removed server that returns is not a case for Raft's rules.
    servers.disable_judge();
    let certificates = servers.use_tls();
    servers.start_all(|settings| certificates.configure(settings)).await;
    servers.wait_for_members(&[1, 2, 3, 4]).await;
    servers.put("key").await;
}

/// Sends a request, and cuts the link from the leader to the follower as soon as the leader has
/// started to execute it.
async fn assert_unknown_if_reply_is_lost(servers: &Servers, request: &Request) {
    let sim = &servers.world.sim;
    let name = request.name();
    for other in (2..=5).map(Server) {
        sim.link(other.into(), LEADER.into(), |link| link.delay_ns = DELAY_NS..=DELAY_NS);
    }

    // Make s1 the leader, and let the connections recover from the previous request.
    let follower = servers.node(FOLLOWER.0);
    let is_connected =
        async || matches!(follower.transfer(context(), Some(LEADER)).await, Ok(Ok(_)));
    wait_until("s1 leads", is_connected).await;
    sleep(Duration::from_millis(1_500)).await;

    let leader = servers.node(LEADER.0);
    let position = async || {
        let status = leader.status(context()).await.expect("s1 is running");
        (status.term, status.last_index)
    };
    let before = position().await;
    let cut = async {
        match name {
            // A permit is not in the log, and its request needs no earlier reply.
            "may_stop" => {}
            // The leader replies as soon as it appends this entry. Before that, it waits for s3.
            "finalize_upgrade" => {
                let delay_ns = 15 * DELAY_NS;
                sim.link(Server(3).into(), LEADER.into(), |link| {
                    link.delay_ns = delay_ns..=delay_ns
                });
                sleep(Duration::from_nanos(10 * DELAY_NS)).await;
                // If s2 learned of the upgrade, it would restart instead of responding.
                sim.cut(Server(3), FOLLOWER);
            }
            _ => while position().await == before {},
        }
        sim.cut(LEADER, FOLLOWER);
        std::future::pending().await
    };
    let outcome = tokio::select! {
        outcome = request.send(servers) => outcome,
        never = cut => never,
    };
    assert_eq!(outcome, Err(NodeError::Unknown), "{name}");
    sim.heal(LEADER, FOLLOWER);
}

async fn lose_replies(servers: &Servers, requests: Vec<Request>) {
    start(servers).await;
    for request in requests {
        if request.name() == "cluster/member/promote" {
            servers.add(5, |settings| servers.use_tls().configure(settings)).await;
            servers.wait_for_status(|status| status.members.len() == 5 && !status.changing).await;
        }
        assert_unknown_if_reply_is_lost(servers, &request).await;
    }
}

async fn native_changes_of_members_may_lose_their_replies(servers: &Servers) {
    lose_replies(servers, native_members()).await;
}

async fn native_changes_of_certificates_may_lose_their_replies(servers: &Servers) {
    lose_replies(servers, native_certificates()).await;
}

async fn native_changes_of_users_may_lose_their_replies(servers: &Servers) {
    lose_replies(servers, native_users()).await;
}

async fn native_changes_of_roles_may_lose_their_replies(servers: &Servers) {
    lose_replies(servers, native_roles()).await;
}

async fn etcd_changes_of_members_may_lose_their_replies(servers: &Servers) {
    lose_replies(servers, etcd_members()).await;
}

async fn etcd_changes_of_users_may_lose_their_replies(servers: &Servers) {
    lose_replies(servers, etcd_users()).await;
}

async fn etcd_changes_of_roles_may_lose_their_replies(servers: &Servers) {
    lose_replies(servers, etcd_roles()).await;
}

async fn finalizing_an_upgrade_may_lose_its_reply(servers: &Servers) {
    servers.disable_judge();
    servers.start_all(|settings| settings.service = Some(Service::Lab)).await;
    servers.put("key").await;
    for server in 1..=3 {
        servers.reboot(server, |_| {}).await;
    }
    assert_unknown_if_reply_is_lost(servers, &native!(finalize_upgrade())).await;
}

async fn no_administrative_request_is_applied_without_a_leader(servers: &Servers) {
    start(servers).await;
    // The first change of users proves that all servers support them.
    native_roles()[0].send(servers).await.expect("the role is new");
    servers.world.sim.isolate(FOLLOWER, &[1, 2, 3, 4].map(Server));
    servers.wait_for_leader_loss(FOLLOWER.0).await;
    let requests = all_requests();
    let outcomes = join_all(requests.iter().map(|request| request.send(servers))).await;
    for (request, outcome) in requests.iter().zip(outcomes) {
        assert_eq!(outcome, Err(NodeError::NoLeader), "{}", request.name());
    }
}
