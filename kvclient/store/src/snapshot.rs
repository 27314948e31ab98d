//! Snapshots of the whole store at one revision. They are read in parts while commands continue to
//! execute, without a second copy in memory.
//!
//! Invariant: the encoded snapshot depends only on the commands, byte for byte. Compacted versions
//! that are still in memory are left out.

use crate::auth::Auth;
use crate::store::LeaseState;
use crate::versions::{Version, Versions};
use crate::{Bytes, LeaseId, Revision, Store};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Bound;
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

/// A key with its versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHistory {
    /// The key.
    pub key: Bytes,
    /// Its versions, oldest first.
    pub versions: Vec<Version>,
}

/// The maximum number of keys scanned per call, so that other work can run. Deleted keys count too,
/// even if they are not part of the snapshot.
const MAX_SCANNED_KEYS: usize = 5_000;

/// A snapshot that is being read. While it exists, the store retains the versions that it needs.
#[derive(Debug)]
pub struct Snapshot {
    /// The metadata, which is written first.
    pub head: Head,
    /// The values that [`Command::SetMetadata`](crate::Command::SetMetadata) has set.
    pub metadata: BTreeMap<String, Bytes>,
    /// The users and roles, unless there have never been any.
    pub auth: Option<Auth>,
    start_bound: Bound<Bytes>,
    /// The keys collected for the next part, and their size in bytes.
    part: (Vec<KeyHistory>, usize),
    floor: Arc<Revision>,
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
        let gaps = self.gaps.clone();
        let head = Head { revision, compacted, gaps, leases: self.leases().collect() };
        Snapshot {
            head,
            metadata: self.metadata.clone(),
            auth: self.auth.is_used().then(|| self.auth.clone()),
            start_bound: Bound::Unbounded,
            part: Default::default(),
            floor,
        }
    }
}

impl Snapshot {
    /// Returns the next keys, about `max_bytes` in total. The boundaries between parts also depend
    /// only on the commands.
    pub fn next(&mut self, store: &Store, max_bytes: usize) -> Next {
        if !store.readers.iter().any(|reader| reader.as_ptr() == Arc::as_ptr(&self.floor)) {
            return Next::Replaced;
        }
        let rest = store.keys.range((self.start_bound.clone(), Bound::Unbounded));
        for (scanned_count, (key, versions)) in rest.enumerate() {
            let (keys, bytes) = &mut self.part;
            if *bytes >= max_bytes {
                return Next::Part(std::mem::take(&mut self.part).0);
            }
            if scanned_count == MAX_SCANNED_KEYS {
                return Next::Pending;
            }
            self.start_bound = Bound::Excluded(key.clone());
            let versions: Vec<Version> = versions
                .visible_versions(self.head.compacted, self.head.revision)
                .cloned()
                .collect();
            if !versions.is_empty() {
                let value_sizes =
                    versions.iter().map(|version| version.value.as_deref().map_or(0, <[u8]>::len));
                *bytes +=
                    key.len() + value_sizes.sum::<usize>() + versions.len() * size_of::<Version>();
                keys.push(KeyHistory { key: key.clone(), versions });
            }
        }
        let (last, _) = std::mem::take(&mut self.part);
        if last.is_empty() { Next::End } else { Next::Part(last) }
    }
}

/// A store that is being restored from a snapshot.
#[derive(Debug)]
pub struct StoreBuilder {
    store: Store,
    /// The changes that can be watched, in key order.
    changes: Vec<(Revision, u32, Bytes, usize)>,
}

impl StoreBuilder {
    /// Creates a builder from the metadata. `max_history_bytes` is the history size limit, as in
    /// [`Store::with_history`].
    pub fn new(head: Head, max_history_bytes: u64) -> StoreBuilder {
        let mut store = Store::with_history(max_history_bytes);
        (store.revision, store.compacted, store.gaps) = (head.revision, head.compacted, head.gaps);
        let to_lease =
            |(id, seconds)| (id, LeaseState { ttl_seconds: seconds, ..LeaseState::default() });
        store.leases = head.leases.into_iter().map(to_lease).collect();
        StoreBuilder { store, changes: Vec::new() }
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
            let watchable_versions =
                versions.iter().filter(|version| version.modified >= self.store.compacted);
            self.changes.extend(watchable_versions.map(|version| {
                (
                    version.modified,
                    version.order,
                    key.clone(),
                    version.value.as_deref().map_or(0, <[u8]>::len),
                )
            }));
            let Some(versions) = Versions::from_vec(versions) else { continue };
            self.store.count += u64::from(versions.last().value.is_some());
            self.store.bytes += versions.all().map(|version| version.bytes(&key)).sum::<u64>();
            if let Some(lease) = self.store.leases.get_mut(&versions.last().lease) {
                lease.keys.insert(key.clone());
            }
            self.store.keys.insert(key, versions);
        }
    }

    /// Returns the restored store.
    pub fn finish(mut self) -> Store {
        self.changes.sort_unstable_by_key(|(revision, order, ..)| (*revision, *order));
        for (revision, order, key, value_len) in self.changes {
            self.store.changes.push((revision, order), &key, value_len);
        }
        self.store
    }
}
