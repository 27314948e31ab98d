//! Backups in progress, which clients fetch in parts.
//!
//! A backup is a snapshot of the store at one revision, encoded a little at a time as the client
//! asks for it. Until it ends, the store cannot free the revisions that it needs, so backups are
//! limited in number and abandoned when idle.

use crate::replication::SnapshotParts;
use crate::requests::store_server::StoreServer;
use kv_cluster::protocol::{BackupPart, NodeError};
use kv_store::Revision;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout after which an inactive backup is abandoned.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The shorter timeout that applies while the backup keeps a full store from freeing compacted
/// revisions, or another backup from starting.
const FULL_IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of a part in bytes.
const MAX_PART_BYTES: usize = 1 << 20;
/// The maximum number of backups in progress. Each prevents the store from freeing compacted
/// revisions.
const MAX_BACKUPS: usize = 4;

struct Backup {
    parts: SnapshotParts,
    revision: Revision,
    /// The oldest revision that the backup keeps in memory.
    compacted: Revision,
    /// The number of parts sent.
    parts_sent: u64,
    /// What has not been encoded yet of the snapshot's current part, which can be as large as the
    /// history.
    pieces: Box<dyn Iterator<Item = Vec<u8>>>,
    /// Encoded data that has not been sent yet.
    unsent_bytes: Vec<u8>,
    last_request: Instant,
}

impl Backup {
    /// Moves pieces to `unsent_bytes` until they fill a part, or none are left.
    fn encode_pieces(&mut self) {
        while self.unsent_bytes.len() < MAX_PART_BYTES
            && let Some(piece) = self.pieces.next()
        {
            self.unsent_bytes.extend(piece);
        }
    }
}

/// The backups in progress, by their ID.
#[derive(Default)]
pub(crate) struct Backups(RefCell<BTreeMap<u64, Backup>>);

impl Backups {
    /// Starts a backup of the current state.
    pub(crate) fn begin(&self, store: &StoreServer, id: u64) -> Result<(), NodeError> {
        let mut backups = self.0.borrow_mut();
        if backups.len() >= MAX_BACKUPS {
            // A client does not say that it has given up, so replace the one that is idle longest.
            let idle = backups.iter().map(|(id, backup)| (backup.last_request.elapsed(), *id));
            match idle.max() {
                Some((idle_time, id)) if idle_time >= FULL_IDLE_TIMEOUT => backups.remove(&id),
                _ => return Err(NodeError::Busy),
            };
        }

        let parts = store.replica.with_log(SnapshotParts::begin).without_token_key();
        let (revision, compacted) = store.with_store(|store| (store.revision(), store.compacted()));
        let backup = Backup {
            parts,
            revision,
            compacted,
            parts_sent: 0,
            pieces: Box::new(std::iter::empty()),
            unsent_bytes: Vec::new(),
            last_request: Instant::now(),
        };
        backups.insert(id, backup);
        Ok(())
    }

    /// Removes abandoned backups.
    pub(crate) fn remove_abandoned(&self) {
        self.0.borrow_mut().retain(|_, backup| backup.last_request.elapsed() < IDLE_TIMEOUT);
    }

    /// Removes the inactive backups that keep a full store from freeing its compacted revisions.
    pub(crate) fn release_compacted(&self, compacted: Revision) {
        self.0.borrow_mut().retain(|_, backup| {
            backup.compacted >= compacted || backup.last_request.elapsed() < FULL_IDLE_TIMEOUT
        });
    }

    /// Returns the next part, given that the client has `parts_received` parts, or `None` at the
    /// end. If a response was lost, the backup cannot be resumed.
    pub(crate) fn next(
        &self,
        store: &StoreServer,
        id: u64,
        parts_received: u64,
    ) -> Result<Option<BackupPart>, NodeError> {
        let mut backups = self.0.borrow_mut();
        let resume_error = || {
            NodeError::Invalid("this server cannot resume the backup; start a new one".to_owned())
        };
        // A backup that ends or fails is not put back.
        let mut backup = backups
            .remove(&id)
            .filter(|backup| backup.parts_sent == parts_received)
            .ok_or_else(resume_error)?;
        backup.parts_sent += 1;
        backup.last_request = Instant::now();

        // Encode more of the snapshot's current part, or else start on its next one.
        backup.encode_pieces();
        if backup.unsent_bytes.is_empty() {
            let part = store.replica.with_machine(|machine| backup.parts.next(&machine.inner));
            let Some(part) = part.map_err(|_| resume_error())? else { return Ok(None) };
            backup.pieces = part.into_pieces();
            backup.encode_pieces();
        }

        // Send at most one part, and keep the rest for the next request.
        let rest = backup.unsent_bytes.split_off(backup.unsent_bytes.len().min(MAX_PART_BYTES));
        let bytes = std::mem::replace(&mut backup.unsent_bytes, rest);
        let part = BackupPart { number: id, revision: backup.revision, bytes };
        backups.insert(id, backup);
        Ok(Some(part))
    }
}
