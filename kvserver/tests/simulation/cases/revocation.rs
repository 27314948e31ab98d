//! Open streams and waiting calls end when their client loses its access.

use super::Servers;
use kv_cluster::auth::{AuthRequest, AuthResponse, Credentials};
use kv_cluster::protocol::{Consistency, NodeError};
use kv_cluster::tls::ANY_SERVER;
use kv_cluster::{Cluster, Options};
use kv_fixture::etcd::{Client, Stream};
use kv_node::etcd::messages::*;
use kv_store::auth::{Access, AuthChange, Permission, Secret};
use kv_store::{Command, Keys};
use kvclient::protocol::{KvCall, Server};
use labrpc::{context, system};
use scenario::Scenario;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(super) const CASES: &[Scenario] = &[
    case!(3, streams_end_when_their_user_loses_access),
    case!(3, streams_without_a_certificate_end_when_authentication_is_disabled),
    case!(3, a_lagging_server_needs_a_certificate_once_authentication_is_disabled),
    case!(3, a_forbidden_write_fails_while_authentication_is_being_disabled),
    case!(3, a_lagging_server_uses_passwords_once_authentication_is_enabled),
    case!(3, a_waiting_lock_ends_when_its_user_may_no_longer_write),
    case!(3, a_waiter_needs_to_write_only_its_own_key),
];

const SECOND: Duration = Duration::from_secs(1);
const LOCK: &str = "v3lockpb.Lock/Lock";

/// The name of the user, and of her role.
fn ann() -> String {
    "ann".to_owned()
}

fn grant(access: Access) -> AuthChange {
    let permission = Permission { access, keys: Keys::with_prefix(b"l/") };
    AuthChange::GrantPermission { role: ann(), permission }
}

async fn change(servers: &Servers, change: AuthChange) {
    // Adding a user or role that exists fails, and does no harm.
    let _ = servers.node(1).auth(context(), AuthRequest::Change(change)).await;
}

/// A client of s2 that has ann's password, but no certificate.
struct Ann {
    native: Cluster,
    etcd: Client,
    token: String,
}

impl Ann {
    /// Sets up the users, and takes the lock `l` with lease 1.
    async fn log_in(servers: &Servers) -> Ann {
        let root = || "root".to_owned();
        let hash = bcrypt::hash_with_salt("secret", 4, [0; 16]).expect("a valid cost").to_string();
        for step in [
            AuthChange::AddUser { user: root(), hash: None },
            AuthChange::GrantRole { user: root(), role: root() },
            AuthChange::DeleteUser { user: ann() },
            AuthChange::AddUser { user: ann(), hash: Some(Secret(hash.as_str().into())) },
            AuthChange::AddRole { role: ann() },
            AuthChange::GrantRole { user: ann(), role: ann() },
            grant(Access::ReadWrite),
            AuthChange::Enable { token_key: Secret::default() },
        ] {
            change(servers, step).await;
        }
        for lease in 1..=3 {
            let _ = servers.node(2).execute(context(), Command::grant(lease, 600)).await;
        }

        let tls = servers.use_tls().client(None);
        let (socket, _) = system::connect("host2:2379").await.expect("the server is listening");
        let stream = tls.connect(socket, ANY_SERVER).await.expect("no certificate is needed");
        let etcd = Client::over(Box::new(stream)).await.expect("the server supports HTTP/2");
        let credentials = Some(Credentials::Password(ann(), Secret("secret".to_owned())));
        let options = Options { tls: Some(tls), credentials, ..Options::default() };
        let native = Cluster::new(vec![servers.address(2)], options);
        let login = native.nodes()[0].1.auth(context(), AuthRequest::Login).await;
        let Ok(Ok(AuthResponse::Token(Secret(token)))) = login else { panic!("{login:?}") };

        let ann = Ann { native, etcd, token };
        ann.open(LOCK, &LockRequest { name: "l".into(), lease: 1 }).await;
        ann
    }

    /// Starts a call, and skips its first response, if any.
    async fn open(&self, method: &str, request: &impl prost::Message) -> Stream {
        let mut stream = self.etcd.open_with(method, &[("token", &self.token)]).await;
        stream.send_message(request);
        let first = timeout(SECOND / 2, stream.next::<()>()).await;
        assert!(!matches!(first, Ok(Err(_))), "{method}: {first:?}");
        stream
    }

    async fn wait_in_queue(&self) -> [Stream; 2] {
        let campaign = CampaignRequest { name: "l".into(), lease: 3, value: "v".into() };
        [
            self.open(LOCK, &LockRequest { name: "l".into(), lease: 2 }).await,
            self.open("v3electionpb.Election/Campaign", &campaign).await,
        ]
    }
}

async fn assert_fail(streams: impl IntoIterator<Item = Stream>, cause: &AuthChange) {
    for (index, mut stream) in streams.into_iter().enumerate() {
        let response = timeout(SECOND, stream.next::<()>()).await;
        assert!(matches!(response, Ok(Err(_))), "stream {index} after {cause:?}: {response:?}");
    }
}

async fn check_streams_end(servers: &Servers, cause: AuthChange) {
    let ann = Ann::log_in(servers).await;
    let [lock, campaign] = ann.wait_in_queue().await;
    let observe =
        ann.open("v3electionpb.Election/Observe", &LeaderRequest { name: "l".into() }).await;
    let renewal = LeaseKeepAliveRequest { ID: 1 };
    let mut renewals = ann.open("etcdserverpb.Lease/LeaseKeepAlive", &renewal).await;
    let create = WatchCreateRequest { key: "l/key".into(), ..Default::default() };
    let request = WatchRequest { create_request: Some(create), ..Default::default() };
    let mut watch = ann.open("etcdserverpb.Watch/Watch", &request).await;

    // HTTP's watches use the same call as this one.
    let poll = ann.native.nodes()[0].1.events(context(), Keys::One("l/key".into()), None, 4_000);
    let headers = [("authorization", ann.token.as_str())];
    let gateway = ann.etcd.http("/v3/election/observe", &headers, r#"{"name":"bA=="}"#);
    let revoke = async {
        sleep(SECOND).await;
        change(servers, cause.clone()).await;
        servers.put("l/key").await;
    };
    let (polled, observed, ()) = futures::join!(poll, timeout(5 * SECOND, gateway), revoke);
    assert!(matches!(polled, Ok(Err(_))), "{cause:?}: {polled:?}");
    assert!(observed.is_ok_and(|(_, lines)| lines.contains("error")), "{cause:?}");
    if let Ok(Some(response)) = watch.next::<WatchResponse>().await {
        assert!(response.canceled && response.events.is_empty(), "{cause:?}: {response:?}");
    }
    renewals.send_message(&renewal);
    assert_fail([lock, campaign, observe, renewals], &cause).await;
}

async fn streams_end_when_their_user_loses_access(servers: &Servers) {
    servers.use_tls();
    servers.start().await;
    for cause in [
        AuthChange::DeleteUser { user: ann() },
        AuthChange::SetPassword { user: ann(), hash: Secret("other".into()) },
        AuthChange::RevokeRole { user: ann(), role: ann() },
        AuthChange::DeleteRole { role: ann() },
        AuthChange::RevokePermission { role: ann(), keys: Keys::with_prefix(b"l/") },
    ] {
        check_streams_end(servers, cause).await;
    }
}

async fn streams_without_a_certificate_end_when_authentication_is_disabled(servers: &Servers) {
    servers.use_tls();
    servers.start().await;
    check_streams_end(servers, AuthChange::Disable).await;
}

/// Makes a change that s2 learns of only after `requests` have arrived there.
async fn while_s2_lags<T>(
    servers: &Servers,
    missed: AuthChange,
    requests: impl Future<Output = T>,
) -> T {
    let sim = &servers.world.sim;
    let all_servers = [1, 2, 3].map(Server);
    sim.isolate(Server(2), &all_servers);
    servers.wait_for_leader_loss(2).await;
    sleep(2 * SECOND).await;
    change(servers, missed).await;
    let heal = async {
        sleep(SECOND / 10).await;
        sim.heal_all(&all_servers);
    };
    let (results, ()) = futures::join!(requests, heal);
    results
}

fn put(key: &str) -> KvCall {
    KvCall::Put { key: key.to_owned(), value: "x".to_owned() }
}

async fn a_lagging_server_needs_a_certificate_once_authentication_is_disabled(servers: &Servers) {
    servers.use_tls();
    servers.start().await;
    let ann = Ann::log_in(servers).await;
    let node = &ann.native.nodes()[0].1;
    let requests = futures::future::join(
        node.operate(context(), put("l/key")),
        node.execute(context(), Command::Revoke(1)),
    );
    let results = while_s2_lags(servers, AuthChange::Disable, requests).await;
    assert!(
        matches!(results, (Ok(Err(NodeError::Auth(_))), Ok(Err(NodeError::Auth(_))))),
        "{results:?}"
    );
}

async fn a_forbidden_write_fails_while_authentication_is_being_disabled(servers: &Servers) {
    servers.use_tls();
    servers.start().await;
    let ann = Ann::log_in(servers).await;
    let mut clients = Vec::new();
    for _ in 0..6 {
        clients.push(servers.client_for_cluster(&ann.native).await);
    }
    let writers = clients.iter_mut().map(async |client| {
        for _ in 0..20 {
            client.put("forbidden", "x").await.expect_err("ann may not write this key");
        }
    });
    let disable = async {
        sleep(SECOND / 20).await;
        change(servers, AuthChange::Disable).await;
    };
    futures::join!(futures::future::join_all(writers), disable);
    assert_eq!(servers.read(1, "forbidden", Consistency::Strong).await.as_deref(), Ok(""));
}

async fn a_lagging_server_uses_passwords_once_authentication_is_enabled(servers: &Servers) {
    servers.start().await;
    let token = super::users::add_users(servers).await;
    let empty = serde_json::json!({});
    servers.json_with_token(2, "auth/disable", Some(&token), &empty).await.expect("root may");
    let credentials = Some(Credentials::Password(ann(), Secret("secret".to_owned())));
    let ann = Cluster::new(vec![servers.address(2)], Options { credentials, ..Options::default() });
    let anonymous = servers.node(2);

    let requests = futures::future::join(
        ann.nodes()[0].1.operate(context(), put("a")),
        anonymous.renew(context(), vec![1]),
    );
    let enable = AuthChange::Enable { token_key: Secret::default() };
    let results = while_s2_lags(servers, enable, requests).await;
    assert!(matches!(results, (Ok(Ok(_)), Ok(Err(NodeError::Auth(_))))), "{results:?}");
}

async fn a_waiting_lock_ends_when_its_user_may_no_longer_write(servers: &Servers) {
    servers.use_tls();
    servers.start().await;
    let ann = Ann::log_in(servers).await;
    let mut waiters = ann.wait_in_queue().await;

    change(servers, grant(Access::ReadWrite)).await;
    for waiter in &mut waiters {
        timeout(SECOND, waiter.next::<()>()).await.expect_err("it keeps waiting");
    }
    change(servers, grant(Access::Read)).await;
    assert_fail(waiters, &grant(Access::Read)).await;
}

async fn a_waiter_needs_to_write_only_its_own_key(servers: &Servers) {
    servers.use_tls();
    servers.start().await;
    let client = Ann::log_in(servers).await;
    change(servers, grant(Access::Read)).await;
    for key in ["l/2", "l/3"] {
        let permission = Permission { access: Access::Write, keys: Keys::One(key.into()) };
        change(servers, AuthChange::GrantPermission { role: ann(), permission }).await;
    }

    for (holder, mut waiter) in (1..).zip(client.wait_in_queue().await) {
        let revoked = servers.node(1).execute(context(), Command::Revoke(holder)).await;
        assert!(matches!(revoked, Ok(Ok(Ok(_)))), "{revoked:?}");
        assert_eq!(waiter.next::<()>().await, Ok(Some(())));
    }
}
