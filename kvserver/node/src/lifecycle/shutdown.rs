//! Answers the running requests before a planned stop, because a client cannot retry a write whose
//! outcome is unknown.
//!
//! The server still takes part in Raft meanwhile. The HTTP API has been drained before, by its own
//! server.

use crate::network::listeners::Listeners;
use crate::requests::engine::{Backend, Engine};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How long etcd clients may take to leave. Longer than a request waits for a leader.
const ETCD_TIMEOUT: Duration = Duration::from_millis(3_500);
/// How long all requests may take to finish.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The server's own protocol cannot announce a shutdown, so requests that are on their way get this
/// long to be refused.
const REFUSAL_PERIOD: Duration = Duration::from_millis(50);

/// Turns clients away, and waits until the running requests are answered or the time is up.
pub(super) async fn finish_requests(listeners: &Listeners, engine: &Engine) {
    let start = Instant::now();
    let _ = timeout_at(start + ETCD_TIMEOUT, listeners.drain_clients()).await;

    // Refuse new requests to the store, and wait for the pending ones.
    let Backend::Store(store) = &engine.backend else { return };
    store.is_stopping.set(true);
    loop {
        sleep(REFUSAL_PERIOD).await;
        let count = store.pending_count.get();
        if count == 0 {
            return;
        }
        if start.elapsed() >= TOTAL_TIMEOUT {
            tracing::warn!("stopping with {count} unanswered requests: no majority has responded");
            return;
        }
    }
}
