//! Watchers on a single key, set up the way etcd's client does it: many per stream, and several streams per server.

use crate::grpc::{Etcd, Sender, encode_embedded, message};
use crate::processes::Servers;
use crate::proto;
use crate::speed::Speed;
use kv_load::{Client, Store};
use raftlab_types::KvCall;
use std::cell::Cell;
use std::io::Cursor;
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
    told: Notify,
}

/// Creates several watchers on one stream and runs them until the future is dropped.
async fn watch(
    sender: Sender,
    request: http::Request<()>,
    heard: Rc<ReceivedEvents>,
) -> Result<(), h2::Error> {
    let (response, mut requests) = sender.ready().await?.send_request(request, false)?;
    let create = message(&[(1, &encode_embedded(&[(1, KEY.as_bytes())]))]);
    for _ in 0..WATCHERS_PER_STREAM {
        requests.send_data(Cursor::new(create.clone()), false)?;
    }
    let (mut body, mut pending) = (response.await?.into_body(), Vec::new());
    while let Some(piece) = body.data().await {
        let piece = piece?;
        pending.extend_from_slice(&piece);
        body.flow_control().release_capacity(piece.len())?;
        while let Some(length) = pending.get(1..5) {
            let end = 5 + length.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
            let Some(answer) = pending.get(5..end) else { break };
            heard.created.set(heard.created.get() + proto::uint(answer, 3) as usize);
            heard.events.set(heard.events.get() + proto::count(answer, 11));
            pending.drain(..end);
        }
        heard.told.notify_one();
    }
    Ok(())
}

/// Puts the key repeatedly, waiting each time until all watchers have received the event. Counts the events, and
/// measures the time from each put until the last watcher is notified.
pub(crate) async fn watchers(
    store: Etcd,
    servers: &Servers,
    watchers: usize,
    time: Duration,
) -> Result<Speed, String> {
    let (heard, mut streams) = (Rc::new(ReceivedEvents::default()), JoinSet::new());
    // Each of these clients has its own connection.
    let store = Etcd { share: 1, ..store };
    for client in store.connect(0..watchers / WATCHERS_PER_STREAM).await? {
        let sender = client.sender().await.map_err(|why| why.to_string())?;
        streams.spawn_local(watch(sender, client.request("etcdserverpb.Watch/Watch"), heard.clone()));
    }
    let all = |count: &Cell<usize>, wanted| count.get() >= wanted;
    let patience = Duration::from_secs(20);
    let created = async {
        while !all(&heard.created, watchers) {
            heard.told.notified().await;
        }
    };
    timeout(patience, created).await.map_err(|_| "some watchers were not created")?;
    let mut writer = store.connect(0..1).await?.pop().ok_or("no client")?;
    let cpu_before = servers.cpu_seconds();
    let (begin, before, mut took) = (Instant::now(), heard.events.get(), Vec::new());
    while begin.elapsed() < time {
        let (began, wanted) = (Instant::now(), before + (took.len() + 1) * watchers);
        let put = writer.operate(KvCall::Put { key: KEY.to_owned(), value: took.len().to_string() });
        put.await.map_err(|why| why.kind)?;
        let hear = async {
            while !all(&heard.events, wanted) {
                heard.told.notified().await;
            }
        };
        let told = timeout(patience, hear).await;
        told.map_err(|_| format!("{} events are missing", wanted - heard.events.get()))?;
        took.push(began.elapsed().as_secs_f64() * 1e3);
    }
    let per_second = (took.len() * watchers) as f64 / begin.elapsed().as_secs_f64();
    let used = servers.cpu_seconds().zip(cpu_before).map(|(after, before)| after - before);
    let servers_us = used.map(|used| used * 1e6 / (took.len() * watchers) as f64);
    took.sort_by(f64::total_cmp);
    let at = |share: usize| took[(took.len() - 1) * share / 100];
    Ok(Speed { per_second, p50_ms: at(50), p99_ms: at(99), failed: 0, servers_us })
}
