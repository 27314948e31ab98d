//! The clients that hold leases and locks.

use super::api::{Api, Etcd, bytes};
use super::cluster::{Cluster, failure};
use kv_cluster::protocol::Consistency;
use kv_node::etcd::messages as etcd;
use kv_store::auth::ROOT;
use kv_store::{Done, Keys, LeaseId, Read};
use kv_workload::{Client, Environment, Error, critical_section, hold_lock, text};
use scenario::ScenarioResult;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

const LOCK: &str = "lock";
const TTL_SECONDS: i64 = 2;

/// Holds one lease after the other, under the same ID as long as no request can still be on its
/// way.
pub(super) async fn hold_leases(cluster: Rc<Cluster>, holder: LeaseId) -> ScenarioResult {
    let world = &cluster.world;
    let ttl = Duration::from_secs(TTL_SECONDS as u64);
    let mut api = Api::connect(&cluster, ROOT).await;
    let mut lease = (holder + 1) * 1_000;
    loop {
        let mut expires_at = Instant::now() + ttl;
        let mut result = api.grant(lease, TTL_SECONDS).await;
        let mut grant_stamp = world.note(format!("grant lease {lease}: {result:?}"));
        if result.is_ok() && world.dice.percent(30) {
            let _ = api.put(&format!("leased/{lease}"), "", lease).await;
        }
        for is_renewal in
            world.dice.sample(&[true, false, false], 1..=2).into_iter().filter(|_| result.is_ok())
        {
            cluster.pause_randomly(1_500).await;
            let sent_at = Instant::now();
            let exists = if is_renewal {
                api.renew(lease).await.map(|seconds| seconds > 0)
            } else {
                api.has_lease(lease).await
            };
            let at = world.note(format!(
                "{} lease {lease}: {exists:?}",
                if is_renewal { "renew" } else { "find" }
            ));
            if exists == Ok(false) && Instant::now() < expires_at {
                let message = format!(
                    "Lease {lease} ended {} ms early.",
                    (expires_at - Instant::now()).as_millis()
                );
                return Err(failure(
                    message,
                    "It should last as long as it was granted or renewed.",
                    [grant_stamp, at],
                ));
            }
            if is_renewal && exists == Ok(true) {
                (expires_at, grant_stamp) = (sent_at + ttl, at);
            }
        }
        // The leader ends the lease at about this time, too.
        sleep_until(expires_at).await;
        if !cluster.pause_randomly(200).await {
            return Ok(());
        }
        if result.is_ok() {
            result = api.revoke(lease).await;
        }
        if !matches!(result, Ok(()) | Err(Error::NoLease)) {
            (api, lease) = (Api::connect(&cluster, ROOT).await, lease + 1);
        }
    }
}

/// Competes for a lock with `kv`'s recipe or with etcd's service. Sometimes deletes another
/// client's key instead.
pub(super) async fn compete_for_lock(cluster: Rc<Cluster>, client: u32) -> ScenarioResult {
    let prefix = format!("{LOCK}/");
    let mut lease = LeaseId::from(client) * 100_000;
    while cluster.pause_randomly(500).await {
        match Api::connect(&cluster, ROOT).await {
            Api::Native(client) if cluster.world.dice.percent(35) => {
                let queue = client
                    .find(&Read::of(Keys::with_prefix(prefix.as_bytes())), Consistency::Strong)
                    .await;
                if let Ok(Done::Read(queue)) = queue.map(|answer| answer.done)
                    && let [victim] = &cluster.world.dice.sample(&queue.pairs, 1..=1)[..]
                {
                    let result = Api::Native(client).delete(&text(&victim.key)).await;
                    cluster.world.note(format!("delete {}: {result:?}", text(&victim.key)));
                }
            }
            Api::Native(client) => hold_lock(&*cluster, &client, LOCK).await,
            Api::Etcd(client) => {
                lease += 1;
                let _ = lock_through_etcd(&cluster, &client, lease).await;
            }
        }
    }
    Ok(())
}

async fn lock_through_etcd(cluster: &Cluster, client: &Etcd, lease: LeaseId) -> Result<(), Error> {
    let grant = etcd::LeaseGrantRequest { ID: lease, TTL: TTL_SECONDS };
    client.call::<etcd::LeaseGrantResponse>("etcdserverpb.Lease/LeaseGrant", grant).await?;
    let lock: etcd::LockResponse =
        client.call("v3lockpb.Lock/Lock", etcd::LockRequest { name: bytes(LOCK), lease }).await?;
    critical_section(cluster, LOCK, &lock.key).await;
    client
        .call::<etcd::UnlockResponse>("v3lockpb.Lock/Unlock", etcd::UnlockRequest { key: lock.key })
        .await
        .map(drop)
}
