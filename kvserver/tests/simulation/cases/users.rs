//! Users, roles and the audit log.

use super::servers::assert_fails_with;
use super::{Servers, wait_until};
use kv_cluster::auth::{AuthRequest, AuthResponse, Credentials};
use kv_cluster::protocol::{Consistency, NodeError};
use kv_cluster::{Cluster, Options};
use kv_store::auth::{AuthError, Secret};
use kv_store::{Command, Keys};
use kvclient::protocol::KvCall;
use labrpc::context;
use labrpc::schema::Event;
use scenario::Scenario;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[
    case!(3, etcd_clients_manage_users_and_roles),
    case!(3, the_last_server_knows_its_users_and_keys_after_a_restart),
    case!(3, an_announced_join_is_audited),
    case!(3, native_calls_check_permissions_and_are_audited_without_secrets),
];

/// Enables authentication. The user ann may read and write the key `a`. Returns root's token.
pub(super) async fn add_users(servers: &Servers) -> String {
    for (path, request) in [
        ("auth/user/add", json!({"name": "root", "password": "secret"})),
        ("auth/user/grant", json!({"user": "root", "role": "root"})),
        ("auth/user/add", json!({"name": "ann", "password": "secret"})),
        ("auth/role/add", json!({"name": "writer"})),
        (
            "auth/role/grant",
            json!({"name": "writer", "perm": {"permType": "READWRITE", "key": "YQ=="}}),
        ),
        ("auth/user/grant", json!({"user": "ann", "role": "writer"})),
        ("auth/enable", json!({})),
    ] {
        servers.json(1, path, &request).await.expect(path);
    }
    log_in(servers, "root", "secret").await.expect("the password is right")
}

pub(super) async fn log_in(servers: &Servers, name: &str, password: &str) -> Option<String> {
    let response =
        servers.json(2, "auth/authenticate", &json!({"name": name, "password": password})).await;
    Some(response.ok()?["token"].as_str()?.to_owned())
}

async fn etcd_clients_manage_users_and_roles(servers: &Servers) {
    servers.start().await;
    let root_token = add_users(servers).await;
    let ann = log_in(servers, "ann", "secret").await.expect("the password is right");
    let call = async |token: &str, path: &str, request: Value| {
        servers.json_with_token(3, path, Some(token), &request).await.map_err(|(code, _)| code)
    };
    let manage = async |path, request| call(&root_token, path, request).await.expect(path);
    let put = async |token, key| call(token, "kv/put", json!({"key": key})).await.map(drop);
    assert_eq!(manage("auth/status", json!({})).await["enabled"], true);
    assert_eq!(manage("auth/user/list", json!({})).await["users"], json!(["ann", "root"]));
    assert_eq!(manage("auth/user/get", json!({"name": "ann"})).await["roles"], json!(["writer"]));
    assert_eq!(manage("auth/role/get", json!({"role": "writer"})).await["perm"][0]["key"], "YQ==");
    assert_eq!([put(&ann, "YQ==").await, put(&ann, "Yg==").await], [Ok(()), Err(7)]);
    assert_eq!(put("forged", "YQ==").await, Err(16));
    for (path, code) in
        [("auth/user/list", 7), ("cluster/member/add", 7), ("maintenance/defragment", 2)]
    {
        assert_eq!(call(&ann, path, json!({})).await, Err(code), "{path}");
    }
    assert_eq!(call(&root_token, "auth/role/add", json!({"name": "a\nb"})).await, Err(9));

    manage("auth/role/revoke", json!({"role": "writer", "key": "YQ=="})).await;
    assert_eq!(put(&ann, "YQ==").await, Err(7));
    manage("auth/user/changepw", json!({"name": "ann", "password": "other"})).await;
    assert_eq!(put(&ann, "YQ==").await, Err(16));
    assert!(
        log_in(servers, "ann", "secret").await.is_none()
            && log_in(servers, "ann", "other").await.is_some()
    );
    manage("auth/user/revoke", json!({"name": "ann", "role": "writer"})).await;
    manage("auth/role/delete", json!({"role": "writer"})).await;
    manage("auth/user/delete", json!({"name": "ann"})).await;
    assert_eq!(log_in(servers, "ann", "other").await, None);
    manage("auth/disable", json!({})).await;
    servers.json(3, "kv/put", &json!({"key": "Yg=="})).await.expect("anybody may write");
}

/// Collects what the servers log from now on.
pub(super) fn capture_log(servers: &Servers) -> Rc<RefCell<String>> {
    let log = Rc::new(RefCell::new(String::new()));
    let lines = log.clone();
    servers.world.sim.watch(move |record| {
        if let Event::Printed { line, .. } = &record.event {
            lines.borrow_mut().push_str(&format!("{line}\n"));
        }
        false
    });
    log
}

async fn the_last_server_knows_its_users_and_keys_after_a_restart(servers: &Servers) {
    servers.start().await;
    servers.put("a").await;
    servers.wait_for_key(1, "a").await;
    servers.node(1).snapshot(context()).await.expect("s1 is running").expect("it is taken");
    let token = add_users(servers).await;
    let root = async |path, request: Value| {
        servers.json_with_token(1, path, Some(&token), &request).await.expect(path);
        // Let the disk learn that the entry is committed.
        sleep(Duration::from_secs(2)).await;
    };
    let read_as = async |user: &str, key: &str| {
        let credentials = Some(Credentials::Password(user.to_owned(), Secret("secret".to_owned())));
        let cluster =
            Cluster::new(vec![servers.address(1)], Options { credentials, ..Options::default() });
        let read = cluster.nodes()[0].1.read(context(), key.to_owned(), Consistency::Stale).await;
        Some(read.ok()?.ok()?.value)
    };
    root("kv/put", json!({"key": "Yg==", "value": "eA=="})).await;
    servers.stop_all().await;

    // A server that keeps its whole log applies nothing at startup.
    servers.restart(1, |settings| settings.trailing_entries = u64::MAX).await;
    assert_fails_with(servers.read(1, "a", Consistency::Stale).await, "users or roles");
    servers.reboot(1, |_| {}).await;
    sleep(Duration::from_secs(3)).await;
    servers.read(1, "a", Consistency::Stale).await.expect_err("a login is required");
    assert_eq!(read_as("root", "b").await.as_deref(), Some("x"));
    assert_eq!(read_as("ann", "a").await.as_deref(), Some("x"));

    // The log ends with a revocation, which s3 misses.
    servers.restart(2, |_| {}).await;
    sleep(Duration::from_secs(5)).await;
    root("auth/user/revoke", json!({"name": "ann", "role": "writer"})).await;
    servers.stop_all().await;
    servers.restart(1, |_| {}).await;
    assert_eq!(read_as("ann", "a").await, None);
    servers.restart(3, |_| {}).await;
    sleep(Duration::from_secs(10)).await;
    root("kv/put", json!({"key": "Yg=="})).await;
}

async fn an_announced_join_is_audited(servers: &Servers) {
    let log = capture_log(servers);
    servers.start_all(|settings| settings.audit = true).await;
    servers.put("k").await;
    let member = json!({"peerURLs": ["http://host4:7001"]});
    servers.json(1, "cluster/member/add", &member).await.expect("anybody may");
    servers.add(4, |_| {}).await;
    servers.wait_for_members(&[1, 2, 3, 4]).await;
    wait_until("the record", async || log.borrow().contains("add server s4")).await;
}

async fn native_calls_check_permissions_and_are_audited_without_secrets(servers: &Servers) {
    let log = capture_log(servers);
    servers.start_all(|settings| settings.audit = true).await;
    let token = add_users(servers).await;
    let connect = |password: &str| {
        let credentials =
            Some(Credentials::Password("ann".to_owned(), Secret(password.to_owned())));
        Cluster::new(vec![servers.address(3)], Options { credentials, ..Options::default() })
    };
    let cluster = connect("secret");
    let intruder = connect("guessed");
    let node = &cluster.nodes()[0].1;
    let permission_denied = Some(NodeError::Auth(AuthError::PermissionDenied));
    let put = |key: &str| KvCall::Put { key: key.to_owned(), value: "confidential".to_owned() };
    macro_rules! call {
        ($method:ident($($argument:expr),*)) => {
            node.$method(context(), $($argument),*).await.expect("s3 is running")
        };
    }
    call!(operate(put("a"))).expect("ann may write this key");
    assert_eq!(
        call!(pairs("a".into(), None, 1, Consistency::Strong)).expect("ann may").pairs.len(),
        1
    );
    assert_eq!(call!(leases()), Ok(Vec::new()));
    assert_eq!(call!(remaining(7)), Ok(None));
    assert_eq!(call!(operate(put("b"))).err(), permission_denied);
    assert_eq!(call!(list("a".to_owned(), None, 9, Consistency::Strong)).err(), permission_denied);
    assert_eq!(call!(pairs_at("a".into(), None, 1)).err(), permission_denied);
    assert_eq!(call!(events(Keys::all(), None, 0)).err(), permission_denied);
    assert_eq!(call!(execute(Command::Compact(1))).err(), permission_denied);
    assert_eq!(call!(backup(None)).err(), permission_denied);
    assert_eq!(call!(transfer(None)).err(), permission_denied);
    let Ok(AuthResponse::Overview(overview)) = call!(auth(AuthRequest::Overview)) else {
        panic!("ann may")
    };
    assert!(
        overview.users.keys().eq(["ann"]) && overview.roles.keys().eq(["writer"]),
        "{overview:?}"
    );
    let login_result = intruder.ask(async |node| node.operate(context(), put("a")).await).await;
    assert!(!matches!(login_result, Ok(Ok(_))), "{login_result:?}");
    let txn = json!({"success": [{"request_range": {"key": "Yw=="}}, {"request_delete_range": {"key": "YQ=="}}]});
    servers.json_with_token(3, "kv/txn", Some(&token), &txn).await.expect("root may");
    let read = json!({"key": "ZA=="});
    servers
        .json_with_token(3, "kv/range", Some("forged"), &read)
        .await
        .expect_err("the token is invalid");
    super::etcd::download_snapshot(&servers.etcd(3).await, &[("token", &token)]).await;
    let member = json!({"peerURLs": ["http://host4:7001"]});
    servers
        .json_with_token(3, "cluster/member/add", Some(&token), &member)
        .await
        .expect("root may");

    let log = log.take();
    for (user, action, result) in [
        ("(anonymous)", "grant readwrite on key 'a' to role writer", "ok"),
        ("ann", "put key 'a'", "ok"),
        ("ann", "write key 'b'", "permission denied"),
        ("ann", "back up the store", "permission denied"),
        ("ann", "transfer leadership", "permission denied"),
        ("ann", "log in", ""),
        ("(anonymous)", "write key 'a'", ""),
        ("(anonymous)", "read key 'd'", ""),
        ("root", "delete key 'a'", "ok at revision 3"),
        ("root", "back up the store", "started"),
        ("root", "announce a member at http://host4:7001", "ok"),
    ] {
        let fields =
            [format!("user={user:?}"), format!("action={action:?}"), format!("result=\"{result}")];
        assert!(
            log.lines().any(|line| fields.iter().all(|field| line.contains(field))),
            "{fields:?} in {log}"
        );
    }
    assert!(
        !["secret", "guessed", "forged", "confidential", &token]
            .iter()
            .any(|secret| log.contains(secret)),
        "{log}"
    );
}
