//! Compacts old revisions automatically, by their age or their number, and frees their memory.
//!
//! The store has no clock, so every server notes which revision was current when. After a restart,
//! it counts all revisions as new, which keeps them longer but never shorter.

use crate::replication::StoreMachine;
use crate::replication::pacer::FIRST_STEP;
use crate::requests::router::Router;
use crate::requests::store_server::StoreServer;
use crate::settings::Settings;
use kv_store::auth::Caller;
use kv_store::{Command, Revision, Store};
use labrpc::system::run_blocking;
use raft::core::Role;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

/// The number of samples that the timeline takes per maximum age. A revision therefore outlives its
/// age limit by at most the limit divided by this number, or by one `INTERVAL`.
const SAMPLES_PER_AGE: u32 = 10;
/// The interval at which each task in this module checks for work.
const INTERVAL: Duration = Duration::from_secs(1);
/// How many changes are freed before other tasks can run; about a millisecond of work.
const CHANGES_PER_STEP: usize = 1_000;
/// Watches are told of their progress once it is this fraction of a limit behind.
const ANNOUNCEMENTS_PER_LIMIT: u32 = 4;

/// The limits for the age and the number of revisions.
struct Retention {
    max_age: Option<Duration>,
    max_revisions: Option<u64>,
    timeline: Timeline,
}

impl Retention {
    /// Takes the configured limits, divided by `divisor`.
    fn new(settings: &Settings, divisor: u32) -> Retention {
        Retention {
            max_age: settings.max_history_age.map(|age| age / divisor),
            max_revisions: settings.max_history_revisions.map(|count| count / u64::from(divisor)),
            timeline: Timeline::default(),
        }
    }

    /// Returns the oldest revision that the stricter of the two limits keeps.
    fn cutoff(&mut self, now: Duration, store: &Store) -> Option<Revision> {
        let by_age = self.max_age.and_then(|age| self.timeline.advance(now, store.revision(), age));
        let by_count = self.max_revisions.map(|count| store.oldest_of_latest(count));
        by_age.max(by_count)
    }
}

/// The revisions that were current at earlier times.
#[derive(Default)]
struct Timeline {
    /// Oldest first.
    samples: VecDeque<Sample>,
}

struct Sample {
    time: Duration,
    revision: Revision,
}

impl Timeline {
    /// Notes the current revision. Returns the latest one known to have been current at least
    /// `max_age` ago.
    fn advance(
        &mut self,
        now: Duration,
        revision: Revision,
        max_age: Duration,
    ) -> Option<Revision> {
        if self.samples.back().is_none_or(|sample| now - sample.time >= max_age / SAMPLES_PER_AGE) {
            self.samples.push_back(Sample { time: now, revision });
        }
        let expired_count =
            self.samples.iter().take_while(|sample| now - sample.time >= max_age).count();
        if expired_count == 0 {
            return None;
        }

        // Keep only the latest of the expired samples.
        self.samples.drain(..expired_count - 1);
        self.samples.front().map(|sample| sample.revision)
    }
}

/// Tells this server's watches their progress, if a compaction to `oldest` would overtake them.
fn announce_before(server: &StoreServer, oldest: Revision) {
    server.replica.with_machine(|machine| {
        let StoreMachine { store, epochs, .. } = &machine.inner;
        epochs.announce_before(oldest, store);
    });
}

impl Router {
    /// Frees the memory of compacted revisions and replaced stores, even if no commands arrive.
    /// Also wakes the remaining watchers whose permissions may have changed.
    pub(crate) async fn free_memory(self: Rc<Self>) {
        loop {
            let _ = tokio::time::timeout(INTERVAL, self.engine.meter.compaction.notified()).await;
            let Ok(StoreServer { replica, .. }) = self.store() else { continue };

            // If the store is full, abandon idle backups that hold on to compacted revisions.
            if self.engine.capacity.is_reached(self.engine.total_bytes()) {
                self.backups
                    .release_compacted(replica.with_log(|log| log.machine.inner.store.compacted()));
            }

            // Drop a store that a snapshot has replaced, on another thread.
            if let Some(store) = replica.with_log(|log| log.machine.inner.replaced_store.take()) {
                // Fails only during shutdown.
                let _ = run_blocking(move || drop(store)).await;
            }

            // Wake the watchers and free the revisions in steps, while any are left.
            while replica.with_log(|log| log.machine.inner.rechecks.wake(FIRST_STEP)) {
                replica.pacer.next_turn().await;
            }
            while replica.with_log(|log| log.machine.inner.store.free_memory(CHANGES_PER_STEP)) {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Frees memory until the data is below the quota, so that a write succeeds right after a
    /// compaction.
    pub(super) async fn free_memory_if_full(&self, store: &StoreServer) {
        while self.engine.capacity.is_reached(self.engine.data_bytes())
            && store.replica.with_log(|log| log.machine.inner.store.free_memory(CHANGES_PER_STEP))
        {
            tokio::task::yield_now().await;
        }
    }

    /// On the leader of a full store, compacts one more revision to free the deletions at the
    /// compacted revision.
    ///
    /// A compaction keeps the changes at its own revision, including deletions. A client could free
    /// those only after another write, so the quota does not count them, but they still take
    /// memory.
    pub(crate) async fn compact_deletions(self: Rc<Self>) {
        let Router { engine, .. } = &*self;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Ok(server) = self.store() else { continue };
            let is_needed = engine.capacity.is_reached(engine.total_bytes())
                && server.with_store(Store::can_compact_deletions);
            if !is_needed {
                continue;
            }

            let revision = server.with_store(Store::compacted) + 1;
            announce_before(server, revision);
            if engine.raft().state().role == Role::Leader {
                // If this fails, the next round tries again.
                let _ = server.command(&Caller::Server, Command::Compact(revision)).await;
            }
        }
    }

    /// Compacts the revisions that exceed one of the configured limits, while this server is the
    /// leader.
    pub(crate) async fn enforce_retention(self: Rc<Self>, settings: Rc<Settings>) {
        let mut retention = Retention::new(&settings, 1);
        let mut early_warning = Retention::new(&settings, ANNOUNCEMENTS_PER_LIMIT);
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Ok(server) = self.store() else { continue };
            let now = self.host.now();

            // Every server tells its own watches, well before the leader compacts.
            if let Some(oldest) = server.with_store(|store| early_warning.cutoff(now, store)) {
                announce_before(server, oldest);
            }

            if let Some(revision) = server.with_store(|store| retention.cutoff(now, store))
                && revision > server.with_store(Store::compacted)
                && server.replica.raft().state().role == Role::Leader
            {
                // If this fails, the next round tries again.
                let _ = server.command(&Caller::Server, Command::Compact(revision)).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_are_compacted_soon_after_their_maximum_age() {
        for age in [5, 100] {
            let mut timeline = Timeline::default();
            // One revision per second.
            for now in 0..300 {
                let cutoff = timeline.advance(
                    Duration::from_secs(now),
                    now as Revision,
                    Duration::from_secs(age),
                );
                let retained_seconds = cutoff.map_or(now, |cutoff| now - cutoff as u64);
                assert!(
                    retained_seconds >= age.min(now) && retained_seconds <= age + age / 10,
                    "{retained_seconds} s are kept after {now} s"
                );
            }
            assert!(timeline.samples.len() <= 12);
        }
    }
}
