//! Shares the server's thread and memory among large reads, so that they cannot starve Raft.
//!
//! A long read works in *steps* of a bounded number of keys. Before each step but the first, it
//! waits for a *turn*. The pacer grants a few turns at a time, and lets other tasks run in between.
//!
//! The pacer also bounds the memory for large results: only a few are *collected* (built) at a
//! time, and none while too many finished results are still *unsent* to their clients.
//!
//! Decision: long work waits in one queue before each step. Reason: the delay for Raft does not
//! grow with the number of readers. Rejected: `yield_now` alone, after which every reader runs.

use labrpc::Host;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot};

/// The number of keys or changes that a request may examine without waiting for its turn.
pub(crate) const FIRST_STEP: usize = 128;
/// The number of keys, changes or leases that one turn may examine.
pub(crate) const STEP: usize = 1_024;
/// The number of turns after which the thread checks its sockets and timers.
const TURNS_PER_ROUND: usize = 8;
/// A result with at least this many pairs or events is large.
pub(crate) const LARGE_RESULT: usize = 4_096;
/// The maximum number of large results that are collected at a time.
const MAX_COLLECTORS: usize = 2;
/// The size of unsent results at which no further large result is collected. If `max_result_bytes`
/// is lower, that is the limit instead.
const MAX_UNSENT_BYTES: usize = 64 << 20;
/// The interval at which a collector checks whether unsent results have freed their memory.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Hands out turns. A turn allows one step of a long read, after which it must queue up again.
pub(crate) struct Pacer {
    host: Rc<dyn Host>,
    turns: mpsc::UnboundedSender<oneshot::Sender<()>>,
    /// Limits the large results that are being collected.
    collectors: Semaphore,
    /// The size of the results that wait for their clients.
    unsent_bytes: Rc<Cell<usize>>,
    /// The maximum size of the pairs or events in one result.
    max_result_bytes: Cell<usize>,
}

/// Counts a result as unsent until it is dropped.
pub(crate) struct Unsent {
    total: Rc<Cell<usize>>,
    bytes: usize,
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.total.set(self.total.get() - self.bytes);
    }
}

impl Pacer {
    pub(crate) fn start(host: Rc<dyn Host>) -> Pacer {
        let (turns, mut waiting) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
        // Grant a few turns at a time, and let other tasks run before each round.
        host.spawn(Box::pin(async move {
            let mut round = Vec::new();
            while waiting.recv_many(&mut round, TURNS_PER_ROUND).await > 0 {
                tokio::task::yield_now().await;
                for turn in round.drain(..) {
                    // Sending fails if the reader has given up.
                    let _ = turn.send(());
                }
            }
        }));
        let collectors = Semaphore::new(MAX_COLLECTORS);
        let max_result_bytes = Cell::new(usize::MAX);
        Pacer { host, turns, collectors, unsent_bytes: Rc::default(), max_result_bytes }
    }

    /// Returns the limit for the pairs or events of one result.
    pub(crate) fn max_result_bytes(&self) -> usize {
        self.max_result_bytes.get()
    }

    pub(crate) fn set_max_result_bytes(&self, bytes: usize) {
        self.max_result_bytes.set(bytes);
    }

    fn max_unsent_bytes(&self) -> usize {
        self.max_result_bytes().min(MAX_UNSENT_BYTES)
    }

    /// Waits until the caller may take its next step.
    pub(crate) async fn next_turn(&self) {
        let (sender, turn) = oneshot::channel();
        // Both fail if the server has stopped.
        let _ = self.turns.send(sender);
        let _ = turn.await;
    }

    /// Like `next_turn`, for a caller that collects pairs or events. If the result will be large,
    /// first waits for one of the collectors' permits, and for memory. The permit is stored in
    /// `permit`, which the caller keeps until its result is complete.
    pub(crate) async fn next_turn_to_collect<'a>(
        &'a self,
        is_large: bool,
        permit: &mut Option<SemaphorePermit<'a>>,
    ) {
        if is_large && permit.is_none() {
            *permit = self.collectors.acquire().await.ok();
            self.wait_for_room().await;
        }
        self.next_turn().await;
    }

    /// Waits until the unsent results are below their limit.
    pub(crate) async fn wait_for_room(&self) {
        while self.is_full() {
            self.host.sleep_until(self.host.now() + MEMORY_POLL_INTERVAL).await;
        }
    }

    /// Counts a result of `count` items as unsent, until the returned guard is dropped. It counts
    /// for at most half the limit, so that one slow client cannot block all others.
    pub(crate) fn count_as_unsent<T>(&self, count: usize) -> Unsent {
        let bytes = (count * size_of::<T>()).min(self.max_unsent_bytes() / 2);
        self.unsent_bytes.set(self.unsent_bytes.get() + bytes);
        Unsent { total: self.unsent_bytes.clone(), bytes }
    }

    /// Whether the unsent results have reached their limit.
    pub(crate) fn is_full(&self) -> bool {
        self.unsent_bytes.get() >= self.max_unsent_bytes()
    }
}
