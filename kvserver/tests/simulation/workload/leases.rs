//! The clients that hold leases. A lease must end neither early nor late, and with its keys.

use super::api::{Api, Etcd, bytes};
use super::clients::PREFIX;
use super::cluster::{Cluster, failure, violated};
use super::quota;
use kv_node::etcd::messages as etcd;
use kv_store::LeaseId;
use kv_store::auth::ROOT;
use kv_workload::{Change, Claim, Client, Environment, Error, put_pair, text};
use scenario::ScenarioResult;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

pub(super) const TTL_SECONDS: i64 = 2;
/// How long a lease may outlive its client without faults. The longest time to live is 3 s, and a
/// delayed renewal or a last election can restart it.
const MAX_LIFETIME: Duration = Duration::from_secs(8);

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
            result = api.revoke(lease).await.map(drop);
        }
        if !matches!(result, Ok(()) | Err(Error::NoLease)) {
            (api, lease) = (Api::connect(&cluster, ROOT).await, lease + 1);
        }
    }
}

/// Attaches two watched keys to one lease after the other, and revokes it or lets it expire.
pub(super) async fn attach_keys(cluster: Rc<Cluster>) -> ScenarioResult {
    let mut api = cluster.connect().await;
    let mut lease = 50_000;
    while cluster.pause_randomly(2_000).await {
        lease += 1;
        let prefix = format!("{PREFIX}lease{lease}/");
        let is_attached = api.grant(lease, TTL_SECONDS).await.is_ok()
            && put_pair(&*cluster, &api, &prefix, &prefix, lease).await.map_err(violated)?;
        if !is_attached {
            api = cluster.connect().await;
        } else if cluster.world.dice.percent(50) {
            revoke_pair(&cluster, &api, &prefix, lease).await?;
        }
    }
    Ok(())
}

/// Revokes a lease, which must delete exactly the keys that it still has, in one revision.
async fn revoke_pair(cluster: &Cluster, api: &Api, prefix: &str, lease: LeaseId) -> ScenarioResult {
    let mut keys = vec![format!("{prefix}a"), format!("{prefix}b")];
    if cluster.world.dice.percent(30) {
        let detached_key = keys.remove(0);
        if api.put(&detached_key, "", 0).await.is_err() {
            return Ok(());
        }
    }

    let floor = cluster.history.floor();
    let result = api.revoke(lease).await;
    let at = cluster.note(format!("revoke lease {lease} with {keys:?}: {result:?}"));
    let Ok(revision) = result else { return Ok(()) };
    let deletions = keys.iter().map(|key| Change::delete(revision, key));
    cluster.history.claim(Claim::Written(deletions.collect()), at);
    cluster.history.observe(floor, revision, true, at).map_err(violated)
}

/// Checks that all leases end and take their keys with them, once faults and clients have stopped.
pub(super) async fn await_expiry(cluster: &Cluster) -> ScenarioResult {
    let deadline = Instant::now() + MAX_LIFETIME;
    let at = cluster.note("no client renews a lease any more".to_owned());
    let attempt = async || remaining_leases(cluster, deadline).await.ok_or("a request failed");
    let leases = cluster.retry("list the leases", attempt).await?;
    if !leases.is_empty() {
        let seconds = MAX_LIFETIME.as_secs();
        let message = format!("The leases {leases:?} outlived their clients by {seconds} s.");
        return Err(failure(message, "They should end when their time is up.", [at]));
    }

    cluster.audit().await?;
    let pairs = cluster.history.state("", cluster.history.last());
    if let Some(pair) = pairs.iter().find(|pair| pair.lease != 0) {
        let message = format!("The key {} outlived its lease {}.", text(&pair.key), pair.lease);
        return Err(failure(message, "It should have been deleted with it.", [at]));
    }
    Ok(())
}

/// Waits until the clients' leases have ended. Returns those that are left after the deadline.
async fn remaining_leases(cluster: &Cluster, deadline: Instant) -> Option<Vec<LeaseId>> {
    let client = Etcd::connect(cluster, ROOT).await?;
    loop {
        let is_late = Instant::now() >= deadline;
        // etcd does not promise that the list is current, so make the server catch up.
        let read = etcd::RangeRequest { key: bytes("probe"), ..Default::default() };
        client.call::<etcd::RangeResponse>("etcdserverpb.KV/Range", read).await.ok()?;
        let list = client.call("etcdserverpb.Lease/LeaseLeases", etcd::LeaseLeasesRequest {});
        let etcd::LeaseLeasesResponse { leases, .. } = list.await.ok()?;

        let ids = leases.iter().map(|lease| lease.ID);
        let ids: Vec<LeaseId> = ids.filter(|id| *id != quota::LEASE).collect();
        if ids.is_empty() || is_late {
            return Some(ids);
        }
        sleep(Duration::from_millis(400)).await;
    }
}
