//! Keeps writes from starving a watch.
//!
//! A watch sends one chunk per turn of the [`Pacer`], whereas every writer's connection is read in
//! between. So while a watch lags, writes take turns too: the more, the closer it is to the end of
//! the history. A turn takes no time unless the server has other work.
//!
//! A watch reports its lag with each batch that it reads. If the next report takes both long and
//! many turns, then its client is slow and not the server, and writes no longer wait for it.

use crate::replication::epochs::EPOCH_COUNT;
use crate::replication::pacer::Pacer;
use labrpc::Host;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Mutex;

/// The size of the writes that one turn admits. It halves with each epoch by which a watch lags.
const BYTES_PER_TURN: usize = 64 << 10;
/// A report counts until both of these have passed. A batch is up to 16 chunks.
const REPORT_LIFETIME: Duration = Duration::from_millis(250);
const TURNS_PER_REPORT: u64 = 256;
/// Writes up to this size do not queue behind larger ones.
const SMALL_WRITE_BYTES: usize = 16 << 10;

/// When a report stops counting.
#[derive(Clone, Copy)]
struct Expiry {
    time: Duration,
    turn_count: u64,
}

pub(crate) struct WritePacing {
    host: Rc<dyn Host>,
    /// The latest report of each lag, by its number of epochs.
    reports: RefCell<[Option<Expiry>; EPOCH_COUNT]>,
    /// The number of turns that writes have taken.
    turn_count: Cell<u64>,
    /// Each has the size of the writes that have not taken a turn yet. Writes queue up for the lock.
    small_writes: Mutex<usize>,
    large_writes: Mutex<usize>,
}

impl WritePacing {
    pub(crate) fn new(host: Rc<dyn Host>) -> WritePacing {
        WritePacing {
            host,
            reports: RefCell::default(),
            turn_count: Cell::new(0),
            small_writes: Mutex::new(0),
            large_writes: Mutex::new(0),
        }
    }

    /// Records that a watch is reading, and is this many epochs of the history behind.
    pub(crate) fn report_lag(&self, epochs: usize) {
        if epochs > 0 {
            self.reports.borrow_mut()[epochs] = Some(Expiry {
                time: self.host.now() + REPORT_LIFETIME,
                turn_count: self.turn_count.get() + TURNS_PER_REPORT,
            });
        }
    }

    /// Returns the highest lag whose report still counts.
    fn lag(&self) -> Option<usize> {
        let has_expired = |expiry: &mut Expiry| {
            self.turn_count.get() >= expiry.turn_count && self.host.now() >= expiry.time
        };
        let mut reports = self.reports.borrow_mut();
        for report in reports.iter_mut() {
            report.take_if(has_expired);
        }
        reports.iter().rposition(Option::is_some)
    }

    /// Lets the watches that lag catch up, before writes of this size are proposed. Waits for at
    /// most `max_wait`, however many watches there are.
    pub(crate) async fn wait(&self, pacer: &Pacer, bytes: usize, max_wait: Duration) {
        if self.lag().is_some() {
            Box::pin(self.take_turns(pacer, bytes, self.host.now() + max_wait)).await;
        }
    }

    async fn take_turns(&self, pacer: &Pacer, bytes: usize, deadline: Duration) {
        let queue =
            if bytes <= SMALL_WRITE_BYTES { &self.small_writes } else { &self.large_writes };
        let mut unpaced_bytes = tokio::select! {
            biased;
            lock = queue.lock() => lock,
            () = async { self.host.sleep_until(deadline).await } => return,
        };

        let mut remaining = std::mem::take(&mut *unpaced_bytes) + bytes;
        while let Some(epochs) = self.lag()
            && self.host.now() < deadline
        {
            let bytes_per_turn = BYTES_PER_TURN >> epochs;
            if remaining < bytes_per_turn {
                // Small writes share a turn.
                *unpaced_bytes = remaining;
                return;
            }
            remaining -= bytes_per_turn;
            self.turn_count.set(self.turn_count.get() + 1);
            pacer.next_turn().await;
        }
    }
}

/// The simulation cannot show a starved watch, because its servers' work takes no time.
#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use labrpc::real::{HostOptions, RealHost};
    use raft::core::Server;

    const WRITERS: usize = 64;
    const CHUNKS_PER_BATCH: usize = 16;

    /// Returns how many chunks a watch with this lag sends while writes of one chunk each wait. It
    /// reports its lag with every batch if `keeps_reading` is set, and otherwise only once.
    fn chunks_during_writes(lag: usize, keeps_reading: bool) -> usize {
        let run = labrpc::real::run(async move {
            let host = RealHost::without_disk(Server(1).into(), 1, HostOptions::default(), false);
            let host = host.expect("the system has random numbers");
            let pacer = Pacer::start(host.clone());
            let pacing = WritePacing::new(host.clone());
            pacing.report_lag(lag);
            host.sleep_until(host.now() + REPORT_LIFETIME).await;

            let chunks = Cell::new(0_usize);
            let watch = async {
                loop {
                    pacer.next_turn().await;
                    chunks.set(chunks.get() + 1);
                    if keeps_reading && chunks.get().is_multiple_of(CHUNKS_PER_BATCH) {
                        pacing.report_lag(lag);
                    }
                }
            };
            let write = |_| pacing.wait(&pacer, BYTES_PER_TURN, Duration::from_secs(60));
            tokio::select! {
                _ = join_all((0..WRITERS).map(write)) => chunks.get(),
                never = watch => never,
            }
        });
        run.expect("the runtime starts")
    }

    #[test]
    fn a_watch_outpaces_the_writers_the_more_it_lags() {
        assert_eq!(chunks_during_writes(0, true), 0);
        for lag in [1, 4, EPOCH_COUNT - 1] {
            let chunks = chunks_during_writes(lag, true);
            assert!(chunks + 1 >= WRITERS << lag, "{chunks} chunks with a lag of {lag}");
        }
    }

    #[test]
    fn writes_stop_waiting_for_a_watch_that_does_not_report_again() {
        let chunks = chunks_during_writes(EPOCH_COUNT - 1, false);
        assert!(chunks as u64 <= TURNS_PER_REPORT + 1, "{chunks} chunks");
    }
}
