//! Migration of a log from the lab service, which earlier versions ran, to the store.
//!
//! ```text
//! requests of the lab service ─▶ migration entry ─▶ possibly more of them ─▶ entries of replicas
//! ```
//!
//! Up to the migration entry, the lab service executes the log. The store then starts with that
//! service's keys and sessions. The result depends only on that state and on the migration entry,
//! so it is byte-for-byte identical on every server. Leaders may have proposed more lab service
//! requests before they knew that the migration entry was committed. The store executes those
//! requests with the same results.

use crate::replication::entry::MARKER;
use crate::replication::store_machine::Sessions;
use crate::replication::{Entry, StoreMachine};
use kv_store::{Bytes, Revision, Store};
use labrpc::decode;
use raftlab_types::{KvCall, Op};
use std::collections::BTreeMap;
use std::io;

/// Identifies the migration entry; follows the first byte common to all replica entries. Older
/// servers cannot decode the entry, so they skip it.
const MIGRATION_MARKER: &[u8] = b"\0the store takes over";

/// Returns the migration entry. The migrated keys get this revision.
pub fn migration_entry(revision: Revision) -> Vec<u8> {
    [&[MARKER], MIGRATION_MARKER, &revision.to_le_bytes()].concat()
}

/// Returns the revision in a migration entry, or `None` for any other entry.
pub fn read_migration_entry(entry: &[u8]) -> Option<Revision> {
    let revision = entry.strip_prefix(&[MARKER])?.strip_prefix(MIGRATION_MARKER)?;
    Some(Revision::from_le_bytes(revision.try_into().ok()?))
}

/// Returns the request in a lab service entry, or `None` for any other entry.
pub fn lab_request(entry: &[u8]) -> Option<Entry> {
    if crate::replication::is_replica_entry(entry) {
        return None;
    }
    // This is the encoding of `Request` in released versions.
    let (op, call) = decode::<(Op, KvCall)>(entry).ok()?;
    if call.is_get() { None } else { Some(Entry::Numbered(op, call)) }
}

impl StoreMachine {
    /// Creates a store from a snapshot of the lab service in its released format: the keys with
    /// their values, and the last write of each client.
    ///
    /// # Errors
    /// Returns an error if the snapshot has a different format.
    pub fn migrate(snapshot: &[u8], revision: Revision) -> io::Result<StoreMachine> {
        let (keys, sessions) =
            decode::<(BTreeMap<Bytes, Bytes>, Sessions)>(snapshot).map_err(io::Error::other)?;
        let store = Store::from_pairs(keys.into_iter(), revision);
        Ok(StoreMachine { store, sessions, ..StoreMachine::default() })
    }
}
