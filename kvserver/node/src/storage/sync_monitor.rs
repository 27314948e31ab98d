//! Measures how long the disk takes to sync, and decides whether it has *stalled*. Raft's timers,
//! the health checks and the handover of leadership all rely on this one measurement.

use crate::storage::directory::DataDir;
use labrpc::system::run_blocking;
use raft_wal::Folder;
use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A disk has stalled once a sync has been waiting for this long.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Below this, a sync is too quick for its duration to matter.
const SLOW_SYNC: Duration = Duration::from_millis(250);
/// Nothing reads this file.
const PROBE_FILE: &str = "probe";
/// Two for the votes, one for the new leader's first entry, and one that was already in progress.
const SYNCS_PER_LEADER_CHANGE: u32 = 4;

#[derive(Default)]
pub(crate) struct SyncMonitor {
    /// When the log's current sync began.
    log_since: Cell<Option<Instant>>,
    probe_since: Cell<Option<Instant>>,
    last_duration: Cell<Duration>,
    recovered_at: Cell<Option<Instant>>,
    /// Whether the log has been synced since a probe was last due.
    is_log_active: Cell<bool>,
}

impl SyncMonitor {
    pub(crate) fn begin_log_sync(&self) {
        self.log_since.set(Some(Instant::now()));
    }

    /// Returns how long the sync has taken.
    pub(crate) fn finish_log_sync(&self) -> Duration {
        self.is_log_active.set(true);
        self.record_sync(elapsed(self.log_since.take()));
        self.last_duration.get()
    }

    fn record_sync(&self, duration: Duration) {
        let previous = self.last_duration.replace(duration);
        let has_sped_up = previous >= SLOW_SYNC && duration < previous / 2;
        if duration >= STALL_TIMEOUT || has_sped_up {
            self.recovered_at.set(Some(Instant::now()));
        }
    }

    /// Returns when a stall has last ended, or a slow disk has become much faster.
    pub(crate) fn recovered_at(&self) -> Option<Instant> {
        self.recovered_at.get()
    }

    /// Returns for how long the oldest sync in progress has been waiting.
    fn waiting_time(&self) -> Duration {
        elapsed(self.log_since.get()).max(elapsed(self.probe_since.get()))
    }

    /// Returns how long a sync takes at present.
    pub(crate) fn sync_time(&self) -> Duration {
        self.last_duration.get().max(self.waiting_time())
    }

    /// Returns what to add to the timeout for an election, or for other work with as many syncs.
    pub(crate) fn allowance(&self) -> Duration {
        SYNCS_PER_LEADER_CHANGE * self.sync_time().min(STALL_TIMEOUT)
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.waiting_time() >= STALL_TIMEOUT
    }

    /// Describes the stall, if there is one.
    pub(crate) fn problem(&self) -> Option<String> {
        if !self.is_stalled() {
            return None;
        }
        Some(format!(
            "a disk sync has not finished in {} s, so this server cannot store writes. Check its \
             disk, or replace the server",
            self.waiting_time().as_secs()
        ))
    }

    /// Syncs a small file while the log is idle. A hung disk would otherwise look healthy until the
    /// next write, when another server may already have been stopped.
    pub(crate) async fn probe_while_idle(self: Rc<Self>, dir: DataDir) {
        loop {
            let folder = dir.folder.clone();
            self.probe_since.set(Some(Instant::now()));
            // Only the time matters. The log reports a disk that is full or has failed.
            let _ = run_blocking(move || write_probe(&*folder)).await;
            self.record_sync(elapsed(self.probe_since.take()));

            sleep(PROBE_INTERVAL).await;
            while self.is_log_active.take() {
                sleep(PROBE_INTERVAL).await;
            }
        }
    }
}

fn elapsed(since: Option<Instant>) -> Duration {
    since.map_or(Duration::ZERO, |since| since.elapsed())
}

/// A sync without a write might not reach the device.
fn write_probe(folder: &dyn Folder) -> io::Result<()> {
    let file = folder.open(PROBE_FILE).or_else(|_| folder.create(PROBE_FILE))?;
    file.write_at(0, b"\n")?;
    file.sync()
}
