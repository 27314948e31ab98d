//! Leases that the client library keeps alive.

use super::Servers;
use kv_cluster::StoreClient;
use kv_cluster::client::keep_alive;
use kv_cluster::lease::with_lease;
use labrpc::schema::Server;
use scenario::Scenario;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

pub(super) const CASES: &[Scenario] = &[
    case!(1, a_slow_grant_does_not_lose_its_lease),
    case!(3, a_grant_avoids_a_server_that_hangs),
    case!(1, keep_alive_returns_before_its_lease_can_expire),
];

async fn keep_alive_returns_before_its_lease_can_expire(servers: &Servers) {
    servers.start().await;
    let client = StoreClient::new(servers.addresses(), servers.options());
    let other = StoreClient::new(servers.addresses(), servers.options());
    for (granter, ttl_seconds, delay_ms) in
        [(&client, 3, 0), (&client, 3, 2_800), (&client, 12, 9_000), (&other, 1, 0)]
    {
        let ttl = Duration::from_secs(ttl_seconds.into());
        let grant = async || {
            let lease = granter.grant(ttl_seconds).await.expect("the server is running");
            sleep(Duration::from_millis(delay_ms)).await;
            lease
        };
        let lease = grant().await;
        timeout(2 * ttl, keep_alive(&client, lease)).await.expect_err("the lease is renewed");

        let start = Instant::now();
        let lease = grant().await;
        servers.world.sim.pause(Server(1));
        keep_alive(&client, lease).await;
        assert!(start.elapsed() < ttl, "returned after {:?} of {ttl:?}", start.elapsed());
        servers.world.sim.resume(Server(1));
    }
}

async fn a_grant_avoids_a_server_that_hangs(servers: &Servers) {
    servers.start().await;
    servers.world.sim.pause(Server(1));
    sleep(Duration::from_secs(3)).await;
    for ttl_seconds in [1, 10] {
        let client = StoreClient::new(servers.addresses(), servers.options());
        let work = with_lease(&client, "the lease", ttl_seconds, async |_| Ok(()));
        work.await.expect("two servers are a majority");
    }
    servers.world.sim.resume(Server(1));
}

async fn a_slow_grant_does_not_lose_its_lease(servers: &Servers) {
    servers.start().await;
    let client = StoreClient::new(servers.addresses(), servers.options());
    client.grant(60).await.expect("the cluster is ready");

    // Each grant takes more than a third of its TTL.
    for (ttl_seconds, delay_ms) in [(1, 400), (3, 1_200), (2, 1_500), (1, 3_000)] {
        servers.world.sim.pause(Server(1));
        let resume = async {
            sleep(Duration::from_millis(delay_ms)).await;
            servers.world.sim.resume(Server(1));
        };
        let work = with_lease(&client, "the lease", ttl_seconds, async |_| {
            sleep(Duration::from_secs(10)).await;
            Ok(())
        });
        let (result, ()) = futures::future::join(work, resume).await;
        result.expect("the lease is renewed in time");
    }
}
