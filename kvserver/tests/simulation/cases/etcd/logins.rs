//! Logins of etcd clients.

use crate::cases::Servers;
use kv_node::etcd::messages::*;
use scenario::Scenario;
use serde_json::json as object;

pub(super) const CASES: &[Scenario] =
    &[case!(1, streams_are_reopened_when_authentication_is_enabled)];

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
