//! Watchers on a single key, set up the way etcd's client does it: many per stream, and several
//! streams per server.

use crate::grpc::{Etcd, EtcdClient, encode_embedded};
use crate::processes::Servers;
use crate::proto;
use crate::speed::Speed;
use anyhow::{Context, anyhow};
use kv_load::{Client, Store};
use raftlab_types::KvCall;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// Number of watchers per stream.
const WATCHERS_PER_STREAM: usize = 50;
const KEY: &str = "watched";

/// The events received by all watchers.
#[derive(Default)]
struct ReceivedEvents {
    created: Cell<usize>,
    events: Cell<usize>,
    notify: Notify,
}

/// Creates several watchers on one stream and runs them until the future is dropped.
async fn watch(client: EtcdClient, received: Rc<ReceivedEvents>) -> anyhow::Result<()> {
    let requests = vec![encode_embedded(&[(1, KEY.as_bytes())]); WATCHERS_PER_STREAM];
    let mut stream = client.watch(&requests).await?;
    received.created.set(received.created.get() + WATCHERS_PER_STREAM);
    loop {
        received.notify.notify_one();
        let count = proto::count(stream.next().await?, 11);
        received.events.set(received.events.get() + count);
    }
}

/// Puts the key repeatedly, waiting each time until all watchers have received the event. Counts
/// the events, and measures the time from each put until the last watcher is notified.
pub(crate) async fn watchers(
    store: Etcd,
    servers: &Servers,
    watchers: usize,
    time: Duration,
) -> anyhow::Result<Speed> {
    let received = Rc::new(ReceivedEvents::default());
    let mut streams = JoinSet::new();
    // Each of these clients has its own connection.
    let store = Etcd { share: 1, ..store };
    for client in store.connect(0..watchers / WATCHERS_PER_STREAM).await? {
        streams.spawn_local(watch(client, received.clone()));
    }
    let has_reached = |count: &Cell<usize>, expected| count.get() >= expected;
    let max_wait = Duration::from_secs(20);
    let wait_for_creation = async {
        while !has_reached(&received.created, watchers) {
            received.notify.notified().await;
        }
    };
    timeout(max_wait, wait_for_creation)
        .await
        .map_err(|_| anyhow!("some watchers were not created"))?;
    let mut writer = store.connect(0..1).await?.pop().context("no client")?;
    let cpu_before = servers.cpu_seconds();
    let start = Instant::now();
    let before = received.events.get();
    let mut latencies = Vec::new();
    while start.elapsed() < time {
        let start = Instant::now();
        let expected = before + (latencies.len() + 1) * watchers;
        let put =
            writer.operate(KvCall::Put { key: KEY.to_owned(), value: latencies.len().to_string() });
        put.await.map_err(|error| anyhow!(error.kind))?;
        let wait_for_events = async {
            while !has_reached(&received.events, expected) {
                received.notify.notified().await;
            }
        };
        let response = timeout(max_wait, wait_for_events).await;
        response.map_err(|_| anyhow!("{} events are missing", expected - received.events.get()))?;
        latencies.push(start.elapsed().as_secs_f64() * 1e3);
    }
    let cpu_seconds = servers.cpu_seconds().zip(cpu_before).map(|(after, before)| after - before);
    Ok(Speed::new(latencies.len() * watchers, start.elapsed(), cpu_seconds, latencies))
}
