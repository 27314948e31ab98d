//! The clients that hold locks.

use super::api::{Api, Etcd, bytes};
use super::cluster::Cluster;
use super::leases::TTL_SECONDS;
use kv_cluster::protocol::Consistency;
use kv_node::etcd::messages as etcd;
use kv_store::auth::ROOT;
use kv_store::{Done, Keys, LeaseId, Read};
use kv_workload::{Client, Environment, Error, critical_section, hold_lock, text};
use scenario::ScenarioResult;
use std::rc::Rc;

const LOCK: &str = "lock";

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
