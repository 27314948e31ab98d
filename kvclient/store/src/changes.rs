//! The change history: compaction, and the events for watchers.
//!
//! Compaction only moves the oldest readable revision forward. The memory is freed later, in small
//! steps, up to the *floor*: the oldest revision that a client or a running scan can still read.
//! Changes before the floor are *removed*. Changes at the floor can still be watched, so they are
//! only *swept*: the versions that they replaced are freed.
//!
//! A *gap* is a range of revisions that was skipped when the store was restored from a backup. A
//! *tombstone* is what remains of a deleted key while its deletion can still be watched.

use crate::growth::limit_growth;
use crate::history::{Change, Changes};
use crate::record::Version;
use crate::request::NO_LEASE;
use crate::store::Gap;
use crate::versions::Versions;
use crate::{Bytes, CommandError, Event, Keys, Revision, Store};

/// The maximum size of the keys and values in one batch of events. The last revision of a batch may
/// exceed it.
const MAX_EVENT_BYTES: usize = 1 << 20;

/// How many compacted changes each command removes from memory, even if it writes nothing. Small
/// steps keep a large compaction from blocking other commands.
const CLEANUP_BATCH: u64 = 64;
/// For each this many bytes that a command adds, it frees one more compacted change. A change takes
/// more memory than that, so the store does not grow while it has compacted changes, even if it is
/// never idle.
const BYTES_PER_CLEANUP_STEP: u64 = 20;

impl Store {
    /// Compacts the history before this revision.
    pub(crate) fn compact(&mut self, revision: Revision) {
        // A revision in a gap does not exist here, so use the first one after the gap.
        let revision = self.gap_end(revision).unwrap_or(revision);
        let allowed = self.compacted..=self.revision;
        assert!(allowed.contains(&revision), "compaction to {revision}, outside {allowed:?}");
        let previously_compacted = std::mem::replace(&mut self.compacted, revision);
        self.gaps.retain(|gap| gap.first_after > revision);

        // Account for the newly compacted changes; they are freed later, in steps. Those at
        // `revision` itself can still be watched, so only their deletions are counted.
        let Changes { list, compacted_count, bytes, tombstone_bytes, .. } = &mut self.changes;
        for change in list.range(*compacted_count..) {
            if change.revision > revision {
                break;
            }
            if change.revision > previously_compacted {
                *tombstone_bytes += change.tombstone_bytes();
            }
            if change.revision < revision {
                *bytes = bytes.checked_sub(change.size()).expect("all changes are counted");
                *compacted_count += 1;
            }
        }
    }

    /// Starts a new cluster from this store, which was restored from a backup. Revisions resume at
    /// `revision`, or after the store's last revision if that is higher. The backup's history stays
    /// readable. Clients that watched the old cluster past the backup's last revision must reread
    /// everything.
    pub fn start_from_backup(&mut self, revision: Revision) {
        let last_before = self.revision;
        self.revision = revision.max(last_before + 1);
        self.gaps.push(Gap { last_before, first_after: self.revision });
    }

    /// Starts a new cluster from this store, which may be missing acknowledged writes from the old
    /// cluster. Revisions resume at `revision`, or after the store's last revision if that is
    /// higher. Clients that watched the old cluster must reread everything.
    pub fn start_without_history(&mut self, revision: Revision) {
        self.revision = revision.max(self.revision + 1);
        self.compact(self.revision);
    }

    /// Creates a store with these pairs, sorted by key. All pairs have the same revision, and
    /// watches start after it.
    pub fn from_pairs(pairs: impl Iterator<Item = (Bytes, Bytes)>, revision: Revision) -> Store {
        let mut store = Store { revision, ..Store::default() };
        for ((key, value), order) in pairs.zip(0..) {
            let version = Version {
                modified: revision,
                order,
                value: Some(value),
                created: revision,
                version: 1,
                lease: NO_LEASE,
            };
            store.add_version(&key, |_| version);
        }
        // With a minimum of 0, revisions resume just after `revision`.
        store.start_without_history(0);
        store
    }

    /// Returns the oldest of the latest `count` revisions. Revisions that a restore has skipped do
    /// not count.
    pub fn oldest_of_latest(&self, count: u64) -> Revision {
        let mut oldest = self.revision.saturating_sub_unsigned(count.saturating_sub(1));
        for gap in self.gaps.iter().rev() {
            if oldest < gap.first_after {
                oldest = oldest.saturating_sub(gap.skipped_count());
            }
        }
        oldest
    }

    /// Whether the deletions at the compacted revision take more than 1% of the memory, and
    /// compacting the next revision would free them.
    pub fn can_compact_deletions(&self) -> bool {
        self.revision > self.compacted
            && self.changes.compacted_count == 0
            && self.changes.tombstone_bytes > self.total_bytes() / 100
    }

    /// Compacts the oldest revisions until the history fits its size limit. The latest revision is
    /// always kept.
    pub(crate) fn limit_history(&mut self) {
        while self.changes.bytes > self.max_history_bytes {
            let Some(oldest) = self.changes.list.get(self.changes.compacted_count) else { return };
            if oldest.revision >= self.revision {
                return;
            }
            self.compact(oldest.revision + 1);
        }
    }

    /// Frees the memory used by up to `limit` compacted changes. Every command frees some; idle
    /// servers call this to free the rest. Returns false if nothing is left to free.
    pub fn free_memory(&mut self, limit: usize) -> bool {
        let floor = self.floor();
        for _ in 0..limit {
            if self.remove_oldest_change(floor) {
                continue;
            }
            let has_swept = self.sweep_change(floor);
            if !has_swept {
                return false;
            }
        }
        true
    }

    /// Returns the oldest revision that a client or a snapshot in progress can read.
    fn floor(&mut self) -> Revision {
        self.readers.retain(|reader| reader.strong_count() > 0);
        let floors = self.readers.iter().filter_map(|reader| reader.upgrade().map(|floor| *floor));
        floors.fold(self.compacted, Revision::min)
    }

    /// Removes the oldest change if it precedes `floor`, and frees the version that it replaced.
    /// Returns whether there was such a change.
    fn remove_oldest_change(&mut self, floor: Revision) -> bool {
        let changes = &mut self.changes;
        let Some(change) = changes.list.get(0).filter(|change| change.revision < floor) else {
            return false;
        };
        self.keys.remove_obsolete(&change.key, floor, change.revision);
        changes.tombstone_bytes -= change.tombstone_bytes();
        changes.list.pop_front();
        changes.compacted_count =
            changes.compacted_count.checked_sub(1).expect("only compacted changes are removed");
        changes.swept_count = changes.swept_count.saturating_sub(1);
        true
    }

    /// Sweeps the next change at `floor`: frees the version that it replaced, but keeps the change,
    /// which can still be watched. Returns whether there was such a change.
    fn sweep_change(&mut self, floor: Revision) -> bool {
        let next = self.changes.list.get(self.changes.swept_count);
        let Some(change) = next.filter(|change| change.revision == floor) else { return false };
        self.keys.remove_obsolete(&change.key, floor, floor);
        self.changes.swept_count += 1;
        true
    }

    /// Enforces the history size limit and frees some memory. Called at the end of every command,
    /// with the bytes that it has added.
    pub(crate) fn finish_command(&mut self, added_bytes: u64) {
        let compacted = self.compacted;
        self.limit_history();
        let is_history_full = self.compacted != compacted;

        let floor = self.floor();
        for _ in 0..CLEANUP_BATCH + added_bytes / BYTES_PER_CLEANUP_STEP {
            if self.remove_oldest_change(floor) {
                continue;
            }
            // Do not sweep a full history. The next commands remove those changes anyway, so every
            // key would be looked up twice.
            if is_history_full {
                break;
            }
            let has_swept = self.sweep_change(floor);
            if !has_swept {
                break;
            }
        }
    }

    /// Returns the keys changed at `revision`, provided that it is the revision of the last write.
    pub fn changed_at(&self, revision: Revision) -> impl Iterator<Item = &Bytes> + '_ {
        let newest_first = self.changes.list.iter().rev();
        newest_first.take_while(move |change| change.revision == revision).map(|change| &change.key)
    }

    /// Returns the events for these keys starting at a revision, and the revision to resume from.
    /// Scans about `limit` changes, fewer if their values are large, and never splits a revision.
    ///
    /// # Errors
    /// Returns an error if the revision has been compacted.
    pub fn events(
        &self,
        keys: &Keys,
        from: Revision,
        limit: usize,
    ) -> Result<(Vec<Event>, Revision), CommandError> {
        let mut scan = self.scan_events(from, limit)?;
        scan.step(self, keys, usize::MAX);
        Ok((scan.events, scan.next))
    }

    /// Like [`events`](Self::events), but in steps, which may end within a revision. Take a
    /// [`Hold`](crate::Hold) before the store changes.
    ///
    /// # Errors
    /// Returns an error if the revision has been compacted.
    pub fn scan_events(&self, from: Revision, limit: usize) -> Result<EventScan, CommandError> {
        if from < self.compacted {
            return Err(CommandError::Compacted(self.compacted));
        }
        // The client has seen the revision before `from`. If that is in a gap, the client has seen
        // changes that this store lacks. The exception is a watch that starts just after the gap.
        if let Some(first_after_gap) = self.gap_end(from - 1)
            && from < first_after_gap
        {
            return Err(CommandError::Compacted(first_after_gap));
        }
        let compacted = self.compacted;
        Ok(EventScan { events: Vec::new(), next: from, offset: 0, limit, bytes: 0, compacted })
    }
}

/// A batch of events that is being collected.
#[derive(Debug)]
pub struct EventScan {
    /// The events found so far.
    pub events: Vec<Event>,
    /// The first revision that has not been scanned completely.
    pub next: Revision,
    /// The number of changes scanned in that revision.
    offset: usize,
    /// The number of changes left to scan.
    limit: usize,
    /// The size of the keys and values found so far.
    bytes: usize,
    /// The store's compacted revision when the scan started.
    compacted: Revision,
}

impl EventScan {
    /// Returns the number of changes that the current revision may still add to the batch.
    pub fn remaining_changes(&self, store: &Store) -> usize {
        let position = |revision| store.changes.position_of(revision);
        (position(self.next.saturating_add(1)) - position(self.next)).saturating_sub(self.offset)
    }

    /// Keeps the next step, with this budget, from allocating much more than `max_bytes`.
    pub fn limit_growth(&mut self, budget: usize, max_bytes: usize) {
        limit_growth(&mut self.events, budget, max_bytes);
    }

    /// Scans up to `budget` changes. Returns true once the batch is complete.
    pub fn step(&mut self, store: &Store, keys: &Keys, budget: usize) -> bool {
        let start = store.changes.position_of(self.next) + self.offset;
        for (scanned_count, change) in store.changes.list.range(start..).enumerate() {
            if change.revision != self.next {
                self.next = change.revision;
                self.offset = 0;
            }

            // A batch ends only between revisions, but a step may end anywhere.
            if self.offset == 0 && (self.limit == 0 || self.bytes >= MAX_EVENT_BYTES) {
                return true;
            }
            if scanned_count == budget {
                return false;
            }

            self.offset += 1;
            self.limit = self.limit.saturating_sub(1);
            if !keys.contains(&change.key) {
                continue;
            }

            // The state before the compacted revision is no longer available.
            let has_previous = change.revision > self.compacted;
            self.bytes += change.key.len();
            if let Some(versions) = store.keys.get(&change.key)
                && let Some(event) = to_event(change, versions, has_previous)
            {
                self.bytes += event.value_bytes();
                self.events.push(event);
            }
        }
        self.next = self.next.max(store.revision + 1);
        true
    }
}

/// Returns the event for a change. `has_previous` says whether the state before it is available.
fn to_event(change: &Change, versions: Versions<'_>, has_previous: bool) -> Option<Event> {
    let Change { revision, order, ref key, .. } = *change;
    let new = versions.version_for_change(revision, order)?;

    // As in etcd, the previous pair is the one before the whole revision, and a new key has none.
    let previous = if has_previous && new.created != revision {
        versions.at(revision - 1).and_then(|version| version.pair(key))
    } else {
        None
    };
    Some(match new.pair(key) {
        Some(pair) => Event::Put(pair, previous),
        None => Event::Delete(key.clone(), revision, previous),
    })
}
