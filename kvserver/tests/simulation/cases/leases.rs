//! Leases that the client library keeps alive.

use super::Servers;
use kv_cluster::StoreClient;
use kv_cluster::lease::with_lease;
use labrpc::schema::Server;
use scenario::Scenario;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const CASES: &[Scenario] = &[case!(1, a_slow_grant_does_not_lose_its_lease)];

async fn a_slow_grant_does_not_lose_its_lease(servers: &Servers) {
    servers.start().await;
    let client = StoreClient::new(servers.addresses(), servers.options());
    client.grant(60).await.expect("the cluster is ready");

    // Each grant takes more than a third of its TTL, but less than half.
    for (ttl_seconds, delay_ms) in [(1, 400), (3, 1_200)] {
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
