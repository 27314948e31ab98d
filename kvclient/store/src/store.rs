//! The state of the store, and its simple accessors.

use crate::auth::{Auth, RoleHolders, Secret};
use crate::grants::GrantCache;
use crate::history::{Change, Changes, DEFAULT_HISTORY_BYTES};
use crate::index::Index;
use crate::{Bytes, Command, LeaseId, Revision};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Weak;

/// The approximate memory for a lease, a user or a role, with the first node of its list.
const LIST_BYTES: usize = 400;
/// The approximate memory for a key in the list of its lease.
const ATTACHED_KEY_BYTES: usize = 48;

/// The store.
#[derive(Clone, Debug)]
pub struct Store {
    /// The revision of the last write.
    pub(crate) revision: Revision,
    /// The oldest revision that can be read.
    pub(crate) compacted: Revision,
    /// The gaps in the history, one per restore from a backup, oldest first.
    pub(crate) gaps: Vec<Gap>,
    pub(crate) keys: Index,
    pub(crate) changes: Changes,
    pub(crate) leases: BTreeMap<LeaseId, LeaseState>,
    /// The number of keys that are attached to leases.
    pub(crate) attached_count: usize,
    /// State that the servers replicate for their own use. It has no revisions, and clients' reads
    /// do not see it.
    pub(crate) metadata: BTreeMap<String, Bytes>,
    pub(crate) auth: Auth,
    pub(crate) grants: GrantCache,
    pub(crate) role_holders: RoleHolders,
    /// For each snapshot or scan in progress, the oldest revision that it needs. The reader owns
    /// the `Arc`, so its entry lapses when it is dropped.
    pub(crate) readers: Vec<Weak<Revision>>,
    pub(crate) max_history_bytes: u64,
}

/// The revisions that were skipped when the store was restored from a backup. Earlier clusters may
/// have used them, and this store does not have them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gap {
    /// The last revision before the gap.
    pub(crate) last_before: Revision,
    /// The first revision after the gap.
    pub(crate) first_after: Revision,
}

impl Gap {
    pub(crate) fn contains(&self, revision: Revision) -> bool {
        self.last_before < revision && revision < self.first_after
    }

    /// Returns the number of skipped revisions.
    pub(crate) fn skipped_count(&self) -> i64 {
        self.first_after - self.last_before - 1
    }
}

/// A lease and the keys attached to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaseState {
    pub(crate) ttl_seconds: i64,
    pub(crate) keys: BTreeSet<Bytes>,
}

impl Default for Store {
    fn default() -> Store {
        Store::with_history(DEFAULT_HISTORY_BYTES)
    }
}

impl Store {
    /// Creates an empty store with the given history size limit, in bytes. All servers in a cluster
    /// must use the same limit.
    pub fn with_history(bytes: u64) -> Store {
        Store {
            revision: 1,
            compacted: 0,
            gaps: Vec::new(),
            keys: Index::default(),
            changes: Changes::default(),
            leases: BTreeMap::new(),
            attached_count: 0,
            metadata: BTreeMap::new(),
            auth: Auth::default(),
            grants: Default::default(),
            role_holders: Default::default(),
            readers: Vec::new(),
            max_history_bytes: bytes,
        }
    }

    /// Returns the history size limit in bytes.
    pub fn history_limit(&self) -> u64 {
        self.max_history_bytes
    }

    /// Changes the history size limit, from the next command on. All servers in a cluster must do
    /// so between the same two commands.
    pub fn set_history_limit(&mut self, bytes: u64) {
        self.max_history_bytes = bytes;
    }

    /// Returns the size of all changes since this store was created or loaded, as they count towards
    /// the history size limit. Compaction does not lower it.
    pub fn written_bytes(&self) -> u64 {
        self.changes.added_bytes
    }

    /// Returns the revision of the last write; 1 if there has been none.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the oldest revision that can be read and watched; 0 if nothing has been compacted.
    pub fn compacted(&self) -> Revision {
        self.compacted
    }

    /// Returns the number of keys.
    pub fn count(&self) -> u64 {
        self.keys.live.len as u64
    }

    /// Returns the number of changes in memory, including compacted ones that are not yet freed.
    pub fn change_count(&self) -> usize {
        self.changes.list.len()
    }

    /// Returns the number of versions in memory, including compacted ones that are not yet freed.
    pub fn version_count(&self) -> usize {
        self.keys.version_count
    }

    /// Returns the size of the data and its history: [`total_bytes`](Store::total_bytes), without
    /// the deletions at the compacted revision. They can still be watched, so only a later revision
    /// and another compaction can free them.
    pub fn bytes(&self) -> u64 {
        self.total_bytes().saturating_sub(self.changes.tombstone_bytes)
    }

    /// Returns an estimate of the store's memory in bytes, in constant time. It includes compacted
    /// versions until they are [freed](Store::free_memory), so it can differ between servers.
    pub fn total_bytes(&self) -> u64 {
        let list_count = self.leases.len() + self.auth.users.len() + self.auth.roles.len();
        let other_bytes = size_of::<Store>()
            + self.changes.list.len() * size_of::<Change>()
            + list_count * LIST_BYTES
            + self.attached_count * ATTACHED_KEY_BYTES;
        self.keys.bytes + other_bytes as u64
    }

    /// Returns the current pairs in key order, starting at `from`.
    pub fn pairs(&self, from: Bound<&[u8]>) -> impl Iterator<Item = (&Bytes, &Bytes)> + '_ {
        let first = match from {
            Bound::Included(key) => key.into(),
            Bound::Excluded(key) => [key, &[0]].concat().into(),
            Bound::Unbounded => Bytes::default(),
        };
        let entries = self.keys.live.iter_from(&first);
        entries.filter_map(|(key, records)| Some((key, records.versions().last().value?)))
    }

    /// Returns the current value of a key.
    pub fn value(&self, key: &[u8]) -> Option<&Bytes> {
        let (_, records) = self.keys.live.get(&key.into())?;
        records.versions().last().value
    }

    /// Returns a value that [`Command::SetMetadata`] has set.
    pub fn metadata(&self, name: &str) -> Option<&Bytes> {
        self.metadata.get(name)
    }

    /// Removes a metadata value before a new cluster is created from this store.
    pub fn take_metadata(&mut self, name: &str) -> Option<Bytes> {
        self.metadata.remove(name)
    }

    /// Returns the users and roles.
    pub fn auth(&self) -> &Auth {
        &self.auth
    }

    /// Invalidates all tokens before a new cluster is created from this store.
    pub fn replace_token_key(&mut self, key: Secret<Bytes>) {
        if self.auth.enabled {
            self.auth.token_key = key;
        }
    }

    /// Returns how many [command kinds](Command::KINDS) every server is known to support,
    /// because the cluster has executed such a command.
    pub fn proven_kinds(&self) -> u32 {
        if self.auth.is_used() {
            Command::KINDS_WITH_AUTH
        } else if !self.metadata.is_empty() {
            Command::KINDS_WITH_METADATA
        } else {
            Command::KINDS_IN_FIRST_VERSION
        }
    }

    /// Returns all leases, with their time to live in seconds.
    pub fn leases(&self) -> impl Iterator<Item = (LeaseId, i64)> + '_ {
        self.leases.iter().map(|(id, lease)| (*id, lease.ttl_seconds))
    }

    /// Returns the number of leases.
    pub fn lease_count(&self) -> usize {
        self.leases.len()
    }

    /// Returns a lease's time to live in seconds, or `None` if the lease does not exist.
    pub fn lease_ttl(&self, lease: LeaseId) -> Option<i64> {
        self.leases.get(&lease).map(|lease| lease.ttl_seconds)
    }

    /// Returns the number of keys attached to a lease; 0 if the lease does not exist.
    pub fn key_count_of(&self, lease: LeaseId) -> usize {
        self.leases.get(&lease).map_or(0, |lease| lease.keys.len())
    }

    /// Returns the keys attached to a lease, or `None` if the lease does not exist.
    pub fn keys_of(&self, lease: LeaseId) -> Option<impl Iterator<Item = &Bytes> + '_> {
        self.leases.get(&lease).map(|lease| lease.keys.iter())
    }
}
