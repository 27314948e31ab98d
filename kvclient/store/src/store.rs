//! The state of the store, and its simple accessors.

use crate::auth::{Auth, Secret};
use crate::history::{Changes, DEFAULT_HISTORY_BYTES};
use crate::versions::Versions;
use crate::{Bytes, LeaseId, Revision};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Weak;

/// The store.
#[derive(Clone, Debug)]
pub struct Store {
    /// The revision of the last write.
    pub(crate) revision: Revision,
    /// The oldest revision that can be read.
    pub(crate) compacted: Revision,
    /// The gaps in the history, one per restore from a backup. Each is stored as the last revision
    /// before the gap and the first one after it. Earlier clusters may have used the revisions in
    /// between, which this store does not have.
    pub(crate) gaps: Vec<(Revision, Revision)>,
    pub(crate) keys: BTreeMap<Bytes, Versions>,
    /// The number of live keys. The map also contains deleted keys whose history is still visible.
    pub(crate) count: u64,
    /// The total size of all versions of all keys.
    pub(crate) bytes: u64,
    pub(crate) changes: Changes,
    pub(crate) leases: BTreeMap<LeaseId, LeaseState>,
    /// State that the servers replicate for their own use. It has no revisions, and clients' reads
    /// do not see it.
    pub(crate) metadata: BTreeMap<String, Bytes>,
    pub(crate) auth: Auth,
    /// For each snapshot in progress, the oldest revision that it needs.
    pub(crate) readers: Vec<Weak<Revision>>,
    pub(crate) max_history_bytes: u64,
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
            keys: BTreeMap::new(),
            count: 0,
            bytes: 0,
            changes: Changes::default(),
            leases: BTreeMap::new(),
            metadata: BTreeMap::new(),
            auth: Auth::default(),
            readers: Vec::new(),
            max_history_bytes: bytes,
        }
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
        self.count
    }

    /// Returns the size of the data in bytes: the keys, and all versions that have not been
    /// compacted, with their metadata.
    pub fn bytes(&self) -> u64 {
        size_of::<Store>() as u64 + self.bytes
    }

    /// Returns the current pairs in key order, starting at `from`.
    pub fn pairs(&self, from: Bound<&[u8]>) -> impl Iterator<Item = (&Bytes, &Bytes)> + '_ {
        let entries = self.keys.range::<[u8], _>((from, Bound::Unbounded));
        entries.filter_map(|(key, versions)| Some((key, versions.last().value.as_ref()?)))
    }

    /// Returns the current value of a key.
    pub fn value(&self, key: &[u8]) -> Option<&Bytes> {
        self.keys.get(key)?.last().value.as_ref()
    }

    /// Returns a value that [`Command::SetMetadata`](crate::Command::SetMetadata) has set.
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

    /// Returns how many [command kinds](crate::Command::KINDS) every server is known to support,
    /// because the cluster has executed such a command.
    pub fn proven_kinds(&self) -> u32 {
        match () {
            () if self.auth.is_used() => 8,
            () if !self.metadata.is_empty() => 7,
            () => crate::Command::KINDS_IN_FIRST_VERSION,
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

    /// Returns the keys attached to a lease, or `None` if the lease does not exist.
    pub fn keys_of(&self, lease: LeaseId) -> Option<impl Iterator<Item = &Bytes> + '_> {
        self.leases.get(&lease).map(|lease| lease.keys.iter())
    }
}
