//! Snapshots of the whole store at one revision. They are read in parts while commands continue to
//! execute, without a second copy in memory.
//!
//! Invariant: the encoded snapshot depends only on the commands, byte for byte. Compacted versions
//! that are still in memory are left out.

use crate::auth::Auth;
use crate::history::{CHUNK_LEN, Change};
use crate::record::{Version, VersionRef};
use crate::store::{Gap, LeaseState};
use crate::{Bytes, Keys, LeaseId, Revision, Store};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The metadata that precedes the keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The revision of the last write.
    pub revision: Revision,
    /// The oldest revision that can be read.
    pub compacted: Revision,
    /// The gaps in the history. The revisions between the two values of each pair belonged to
    /// earlier clusters.
    pub gaps: Vec<(Revision, Revision)>,
    /// The leases, with their time to live in seconds.
    pub leases: Vec<(LeaseId, i64)>,
}

/// No store reaches this revision, even after an import from etcd. The limit leaves room to keep
/// counting.
const MAX_REVISION: Revision = Revision::MAX / 4 * 3;

impl Head {
    /// Whether all revisions are in range and in order.
    fn is_consistent(&self) -> bool {
        let is_valid_gap = |&(last_before, first_after): &(Revision, Revision)| {
            [0, last_before, first_after, self.revision].is_sorted()
        };
        [0, self.compacted, self.revision, MAX_REVISION].is_sorted()
            && self.gaps.iter().all(is_valid_gap)
    }
}

/// A key with its versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHistory {
    /// The key.
    pub key: Bytes,
    /// Its versions, oldest first.
    pub versions: Vec<Version>,
}

/// The maximum number of keys and versions scanned per call, so that other work can run. Deleted
/// keys count too, even if they are not part of the snapshot.
const MAX_STEPS: usize = 10_000;

/// The number of versions above which a key's history is long.
const LONG_HISTORY: usize = 4_096;

/// A snapshot that is being read. While it exists, the store retains the versions that it needs.
#[derive(Debug)]
pub struct Snapshot {
    /// The metadata, which is written first.
    pub head: Head,
    /// The values that [`Command::SetMetadata`](crate::Command::SetMetadata) has set.
    pub metadata: BTreeMap<String, Bytes>,
    /// The users and roles, unless there have never been any.
    pub auth: Option<Auth>,
    /// The key at which the scan resumes; `None` at the end.
    next_key: Option<Bytes>,
    /// The versions of that key that have already been collected.
    collected: Vec<Version>,
    /// The number of existing keys that the scan has yet to find. Only an assertion uses it.
    missing_count: i64,
    /// The keys collected for the next part.
    part: Vec<KeyHistory>,
    /// The size of `part` and `collected` in bytes.
    part_bytes: usize,
    /// The oldest revision that the snapshot needs. The store keeps it while this exists.
    floor: Arc<Revision>,
    /// See [`Snapshot::omit_long_histories`].
    omits_long_histories: bool,
}

/// The next part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// The next keys.
    Part(Vec<KeyHistory>),
    /// The scan is not finished; call again.
    Pending,
    /// The snapshot is complete.
    End,
    /// The store has been replaced by another one, so the snapshot cannot be completed.
    Replaced,
}

impl Next {
    /// The former name of [`Next::Pending`]. It also works as a pattern.
    #[deprecated(note = "use `Next::Pending`")]
    #[allow(non_upper_case_globals, reason = "it was a variant")]
    pub const Soon: Next = Next::Pending;
}

impl Store {
    /// Starts a snapshot of the current state.
    pub fn snapshot(&mut self) -> Snapshot {
        let floor = Arc::new(self.compacted);
        self.readers.push(Arc::downgrade(&floor));
        let revision = self.revision;
        let compacted = self.compacted;
        let gaps = self.gaps.iter().map(|gap| (gap.last_before, gap.first_after)).collect();
        let head = Head { revision, compacted, gaps, leases: self.leases().collect() };
        Snapshot {
            head,
            metadata: self.metadata.clone(),
            auth: if self.auth.is_used() { Some(self.auth.clone()) } else { None },
            next_key: Some(Bytes::default()),
            collected: Vec::new(),
            missing_count: self.count() as i64,
            part: Vec::new(),
            part_bytes: 0,
            floor,
            omits_long_histories: false,
        }
    }
}

impl Snapshot {
    /// Makes [`next`](Self::next) return a key with a long history as a part of its own, without
    /// any versions. Read them with [`versions`](Self::versions). Otherwise one part can be as
    /// large as the history.
    pub fn omit_long_histories(self) -> Snapshot {
        Snapshot { omits_long_histories: true, ..self }
    }

    /// Returns a few thousand versions of a key, after its first `skip`; none at the end. Returns
    /// `None` if the store has been replaced.
    pub fn versions(&self, store: &Store, key: &Bytes, skip: usize) -> Option<Vec<Version>> {
        if !self.belongs_to(store) {
            return None;
        }
        let versions = store.keys.get(key)?;
        let visible = versions.visible_versions(self.head.compacted, self.head.revision, skip);
        Some(visible.take(LONG_HISTORY).map(VersionRef::to_version).collect())
    }

    fn belongs_to(&self, store: &Store) -> bool {
        store.readers.iter().any(|reader| reader.as_ptr() == Arc::as_ptr(&self.floor))
    }

    /// Returns the next keys, about `max_bytes` in total. The boundaries between parts also depend
    /// only on the commands.
    pub fn next(&mut self, store: &Store, max_bytes: usize) -> Next {
        if !self.belongs_to(store) {
            return Next::Replaced;
        }
        let Head { compacted, revision, .. } = self.head;
        let mut steps_left = MAX_STEPS;
        let Some(start_key) = self.next_key.take() else { return Next::End };

        for (key, versions) in store.keys.range(&Keys::From(start_key), Revision::MIN) {
            let visible = versions.visible_versions(compacted, revision, self.collected.len());
            let is_omitted = self.omits_long_histories && visible.len() > LONG_HISTORY;

            // End the part before this key if it is full, or if the key needs a part of its own.
            let is_full = self.part_bytes >= max_bytes && self.collected.is_empty();
            if is_full || (is_omitted && !self.part.is_empty()) {
                self.next_key = Some(key.clone());
                return Next::Part(self.take_part());
            }

            // Return a key with a long history without its versions.
            if is_omitted {
                if versions.at(revision).is_some_and(|last| last.value.is_some()) {
                    self.missing_count -= 1;
                }
                self.next_key = Some(Keys::all().after(key).first().clone());
                return Next::Part(vec![KeyHistory { key: key.clone(), versions: Vec::new() }]);
            }

            // Collect the key's versions. If the steps run out, the next call resumes at this key.
            self.collected.reserve_exact(visible.len());
            for version in visible.take(steps_left) {
                self.part_bytes +=
                    size_of::<Version>() + version.value.map_or(0, |value| value.len());
                self.collected.push(version.to_version());
                steps_left -= 1;
            }
            if steps_left == 0 {
                self.next_key = Some(key.clone());
                return Next::Pending;
            }
            steps_left -= 1;
            self.finish_key(key);
        }

        assert_eq!(self.missing_count, 0, "the snapshot does not have the store's keys");
        let last_part = self.take_part();
        if last_part.is_empty() { Next::End } else { Next::Part(last_part) }
    }

    /// Adds a key with its collected versions to the part, unless it has none.
    fn finish_key(&mut self, key: &Bytes) {
        let Some(last) = self.collected.last() else { return };
        if last.value.is_some() {
            self.missing_count -= 1;
        }
        self.part_bytes += key.len();
        let versions = std::mem::take(&mut self.collected);
        self.part.push(KeyHistory { key: key.clone(), versions });
    }

    /// Returns the keys collected so far, and starts a new part.
    fn take_part(&mut self) -> Vec<KeyHistory> {
        self.part_bytes = 0;
        std::mem::take(&mut self.part)
    }
}

/// A store that is being restored from a snapshot.
#[derive(Debug)]
pub struct StoreBuilder {
    store: Store,
    /// The changes that can be watched. They arrive in key order, but the history needs them in
    /// revision order. They are grouped by [`CHUNK_LEN`] revisions, and each group is freed once it
    /// has been sorted into the history, so the changes are not in memory twice.
    changes: BTreeMap<Revision, Vec<Change>>,
    /// The changes after the first [`CHUNK_LEN`] of a revision, grouped by revision and by chunk
    /// within it. Otherwise one large deletion would make a huge group.
    overflow: BTreeMap<(Revision, u32), Vec<Change>>,
    /// The key and revision of the last version added; initially the empty key and 0.
    last_version: (Bytes, Revision),
    is_consistent: bool,
}

impl StoreBuilder {
    /// Creates a builder from the metadata. `max_history_bytes` is the history size limit, as in
    /// [`Store::with_history`].
    pub fn new(head: Head, max_history_bytes: u64) -> StoreBuilder {
        let is_consistent = head.is_consistent();
        let mut store = Store::with_history(max_history_bytes);
        store.revision = head.revision;
        store.compacted = head.compacted;
        for (last_before, first_after) in head.gaps {
            store.gaps.push(Gap { last_before, first_after });
        }
        for (id, ttl_seconds) in head.leases {
            store.leases.insert(id, LeaseState { ttl_seconds, ..LeaseState::default() });
        }
        StoreBuilder {
            store,
            changes: BTreeMap::new(),
            overflow: BTreeMap::new(),
            last_version: Default::default(),
            is_consistent,
        }
    }

    /// Sets the values of [`Snapshot::metadata`].
    pub fn set_metadata(&mut self, metadata: BTreeMap<String, Bytes>) {
        self.store.metadata = metadata;
    }

    /// Sets the users and roles.
    pub fn set_auth(&mut self, auth: Auth) {
        self.store.auth = auth;
    }

    /// Adds the next keys.
    pub fn add(&mut self, keys: Vec<KeyHistory>) {
        for KeyHistory { key, versions } in keys {
            for version in versions {
                self.add_version(&key, version);
            }
        }
    }

    /// Adds a version of a key, after its older ones.
    pub fn add_version(&mut self, key: &Bytes, version: Version) {
        let position = (key.clone(), version.modified);
        if position < self.last_version || !(0..=self.store.revision).contains(&version.modified) {
            self.is_consistent = false;
        }
        self.last_version = position;

        let change = self.store.add_version(key, |_| version);
        if change.revision < self.store.compacted {
            return;
        }
        let group = match change.order / CHUNK_LEN as u32 {
            0 => self.changes.entry(change.revision / CHUNK_LEN as Revision).or_default(),
            chunk => self.overflow.entry((change.revision, chunk)).or_default(),
        };
        group.push(change);
    }

    /// Returns about how much memory the store takes so far.
    pub fn bytes(&self) -> u64 {
        self.store.total_bytes() + (self.store.version_count() * size_of::<Change>()) as u64
    }

    /// Whether all revisions so far are in range, and the keys and their versions are in order.
    /// Otherwise the snapshot is damaged, and the store must not be used.
    pub fn is_consistent(&self) -> bool {
        self.is_consistent
    }

    /// Returns the restored store.
    pub fn finish(mut self) -> Store {
        for change in std::mem::take(&mut self.changes).into_values().flat_map(sorted) {
            self.push_overflow_before(change.revision);
            self.push(change);
        }
        self.push_overflow_before(Revision::MAX);
        self.store
    }

    /// Appends the overflow of all revisions before this one to the history.
    fn push_overflow_before(&mut self, revision: Revision) {
        while let Some(group) = self.overflow.first_entry() {
            let (group_revision, _) = *group.key();
            if group_revision >= revision {
                return;
            }
            for change in sorted(group.remove()) {
                self.push(change);
            }
        }
    }

    fn push(&mut self, change: Change) {
        if change.revision == self.store.compacted {
            self.store.changes.tombstone_bytes += change.tombstone_bytes();
        }
        self.store.changes.push(change);
    }
}

fn sorted(mut changes: Vec<Change>) -> Vec<Change> {
    changes.sort_unstable_by_key(|change| (change.revision, change.order));
    changes
}
