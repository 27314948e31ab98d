//! Logins of etcd clients.

use crate::cases::Servers;
use kv_node::etcd::messages::*;
use scenario::Scenario;
use serde_json::json as object;

pub(super) const CASES: &[Scenario] = &[
    case!(1, streams_are_reopened_when_authentication_is_enabled),
    case!(1, idle_watches_end_when_they_lose_their_permission),
];

/// etcd's clients open a stream again after this error, and log in first if they have a password.
async fn streams_are_reopened_when_authentication_is_enabled(servers: &Servers) {
    servers.start_all(|_| {}).await;
    let client = servers.etcd(1).await;
    let put = PutRequest { key: "a".into(), ..PutRequest::default() };
    client.call::<PutResponse>("etcdserverpb.KV/Put", &put).await.expect("the write succeeds");
    let mut watch = client.open("etcdserverpb.Watch/Watch").await;
    let create = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
    watch.send_message(&WatchRequest { create_request: Some(create), ..WatchRequest::default() });
    watch.next::<WatchResponse>().await.expect("the watch starts");
    let mut renewals = client.open("etcdserverpb.Lease/LeaseKeepAlive").await;
    renewals.send_message(&LeaseKeepAliveRequest { ID: 1 });
    renewals.next::<LeaseKeepAliveResponse>().await.expect("the stream starts");
    for (path, body) in [
        ("auth/user/add", object!({"name": "root", "password": "secret"})),
        ("auth/user/grant", object!({"user": "root", "role": "root"})),
        ("auth/enable", object!({})),
    ] {
        servers.json(1, path, &body).await.expect(path);
    }
    let login = servers
        .json(1, "auth/authenticate", &object!({"name": "root", "password": "secret"}))
        .await;
    let token =
        login.expect("the password is right")["token"].as_str().expect("a token").to_owned();
    servers
        .json_with_token(1, "kv/put", Some(&token), &object!({"key": "YQ=="}))
        .await
        .expect("root may");
    renewals.send_message(&LeaseKeepAliveRequest { ID: 1 });
    for mut stream in [watch, renewals] {
        assert_eq!(stream.next::<WatchResponse>().await.map_err(|(code, _)| code), Err(14));
    }
}

/// There are more watches than a change wakes at once.
async fn idle_watches_end_when_they_lose_their_permission(servers: &Servers) {
    const WATCHES: usize = 300;
    servers.start_all(|_| {}).await;
    for (path, body) in [
        ("auth/user/add", object!({"name": "root", "password": "secret"})),
        ("auth/user/add", object!({"name": "ann", "password": "secret"})),
        ("auth/role/add", object!({"name": "unused"})),
        ("auth/user/grant", object!({"user": "root", "role": "root"})),
        ("auth/user/grant", object!({"user": "ann", "role": "root"})),
        ("auth/user/grant", object!({"user": "ann", "role": "unused"})),
        ("auth/enable", object!({})),
    ] {
        servers.json(1, path, &body).await.expect(path);
    }
    let login = object!({"name": "ann", "password": "secret"});
    let login = servers.json(1, "auth/authenticate", &login).await.expect("the password is right");
    let token = login["token"].as_str().expect("a token");
    let call = async |path, body| servers.json_with_token(1, path, Some(token), &body).await;
    let client = servers.etcd(1).await;
    let mut stream = client.open_with("etcdserverpb.Watch/Watch", &[("token", token)]).await;
    for number in 0..WATCHES {
        let create = WatchCreateRequest { key: number.to_string().into(), ..Default::default() };
        stream.send_message(&WatchRequest { create_request: Some(create), ..Default::default() });
    }
    let mut next =
        async || stream.next::<WatchResponse>().await.ok().flatten().expect("a response");
    for _ in 0..WATCHES {
        assert!(next().await.created);
    }

    call("auth/role/delete", object!({"role": "unused"})).await.expect("ann may");
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    call("kv/put", object!({"key": "MA=="})).await.expect("ann may");
    assert_eq!(next().await.events.len(), 1);
    call("auth/user/revoke", object!({"name": "ann", "role": "root"})).await.expect("ann may");
    for _ in 0..WATCHES {
        assert!(next().await.canceled);
    }
}
