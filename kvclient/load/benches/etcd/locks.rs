//! Clients that contend for one lock of etcd's Lock service.

use crate::grpc::{Etcd, EtcdClient, message};
use crate::processes::Servers;
use crate::proto;
use crate::speed::Speed;
use anyhow::{Context, ensure};
use futures::future::try_join_all;
use kv_load::Store;
use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

const LEASE_SECONDS: u64 = 600;

/// The handovers so far.
#[derive(Default)]
struct Handovers {
    /// When the last holder asked to release the lock.
    released_at: Cell<Option<Instant>>,
    latencies_ms: RefCell<Vec<f64>>,
}

/// Takes and releases the lock until the deadline.
async fn contend(
    client: &EtcdClient,
    deadline: Instant,
    handovers: &Handovers,
) -> anyhow::Result<()> {
    let grant = client.ask("Lease/LeaseGrant", &[], &[(1, LEASE_SECONDS)]).await?;
    let lease = proto::uint(&grant, 2);
    while Instant::now() < deadline {
        let lock = client.ask("Lock/Lock", &[(1, "lock")], &[(2, lease)]).await?;
        if let Some(released_at) = handovers.released_at.replace(Some(Instant::now())) {
            handovers.latencies_ms.borrow_mut().push(released_at.elapsed().as_secs_f64() * 1e3);
        }
        let key = proto::bytes(&lock, 2).context("the lock has no key")?;
        client.send("Lock/Unlock", message(&[(1, key)])).await?;
    }
    Ok(())
}

/// Counts the handovers, and measures the time from each release until the next client has the lock.
pub(crate) async fn contended_lock(
    store: Etcd,
    servers: &Servers,
    clients: usize,
    time: Duration,
) -> anyhow::Result<Speed> {
    let clients = store.connect(0..clients).await?;
    let handovers = Handovers::default();
    let cpu_before = servers.cpu_seconds();
    let start = Instant::now();
    try_join_all(clients.iter().map(|client| contend(client, start + time, &handovers))).await?;

    let cpu_seconds = servers.cpu_seconds().zip(cpu_before).map(|(after, before)| after - before);
    let latencies_ms = handovers.latencies_ms.into_inner();
    ensure!(!latencies_ms.is_empty(), "the lock was never handed over");
    Ok(Speed::new(latencies_ms.len(), start.elapsed(), cpu_seconds, latencies_ms))
}
