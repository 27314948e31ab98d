//! Watches of the client library: what they cost while idle, and when they end.

use super::Servers;
use super::servers::assert_fails_with;
use super::users::add_users;
use crate::certificates::Certificates;
use futures::future::{join, join_all};
use kv_cluster::auth::Credentials;
use kv_cluster::{Failure, Options, StoreClient};
use kv_store::Keys;
use kv_store::auth::Secret;
use labrpc::schema::{Node, Server};
use scenario::Scenario;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

pub(super) const CASES: &[Scenario] = &[
    case!(3, idle_native_watches_share_a_probe_that_notices_silence),
    case!(3, a_native_watch_ends_only_if_a_refusal_cannot_heal),
];

/// Waits for the first change of the key `a`.
async fn watch(client: &StoreClient) -> Result<(), Failure> {
    while client.next_events(&Keys::One("a".into()), 1).await?.events.is_empty() {}
    Ok(())
}

async fn idle_native_watches_share_a_probe_that_notices_silence(servers: &Servers) {
    servers.start().await;
    let client = StoreClient::new(servers.addresses(), servers.options());
    let watches = join_all((0..100).map(async |number| {
        // Requests that are sent at the same time would count as one message.
        sleep(Duration::from_millis(7 * number)).await;
        watch(&client).await.expect("two servers are a majority");
    }));
    let story = async {
        sleep(Duration::from_secs(1)).await;
        let sent = || servers.world.sim.sent_by(Node::Run, "tcp").rpcs;
        let before = sent();
        sleep(Duration::from_secs(5)).await;
        // Each watch has asked twice, and there were five probes a second.
        let messages = sent() - before;
        assert!((100..=230).contains(&messages), "{messages} messages");

        servers.world.sim.pause(Server(1));
        sleep(Duration::from_secs(1)).await;
        let writer = StoreClient::new(vec![servers.address(2)], servers.options());
        let put = kv_store::Operation::Put(kv_store::Put::new("a", "1"));
        writer.execute(&kv_store::Command::Do(put)).await.expect("two servers are a majority");
        Instant::now()
    };
    let (_, written_at) = join(watches, story).await;
    assert!(written_at.elapsed() < Duration::from_millis(200), "{:?}", written_at.elapsed());
    servers.world.sim.resume(Server(1));
}

async fn a_native_watch_ends_only_if_a_refusal_cannot_heal(servers: &Servers) {
    servers.start().await;
    add_users(servers).await;
    servers.stop_all().await;
    let certificates = servers.use_tls();
    servers.start().await;

    let login = |credentials| Options {
        tls: Some(certificates.client(None)),
        credentials: Some(credentials),
        ..Options::default()
    };
    let other_ca = Certificates::new();
    let other_cluster = Options { cluster: Some("other".to_owned()), ..servers.options() };
    let watch_with = async |options| {
        let options = Options { timeout: Duration::from_secs(1), ..options };
        let client = StoreClient::new(servers.addresses(), options);
        timeout(Duration::from_secs(3), watch(&client)).await
    };
    for (options, expected) in [
        (login(Credentials::Password("ann".into(), Secret("old".into()))), "password is wrong"),
        (login(Credentials::Token(Secret("old".into()))), "no longer valid"),
        (Options { tls: Some(other_ca.client(Some("root"))), ..Options::default() }, "authority"),
        (Options::default(), "requires TLS"),
        (other_cluster.clone(), "expected cluster `other`"),
    ] {
        assert_fails_with(watch_with(options).await.expect(expected), expected);
    }

    // The server that is down may be the right one.
    servers.stop(3).await;
    watch_with(other_cluster).await.expect_err("the watch continues");
}
