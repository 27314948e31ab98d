//! Divides the history into *epochs*, each an eighth of its size limit, so that compaction does not
//! overtake a watch that keeps up.
//!
//! A watch of quiet keys has nothing to read, but its client resumes from the last revision that it
//! was told. So each new epoch *announces* the revision, and such watches then report their
//! progress. For a busy watch, the epochs measure how close it is to being overtaken.

use kv_store::{Revision, Store};
use std::collections::VecDeque;
use tokio::sync::watch;

/// The number of epochs in a full history.
pub(super) const EPOCH_COUNT: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Epochs {
    /// The first revision of each of the latest epochs, newest first.
    starts: VecDeque<Revision>,
    /// The store's `written_bytes` when the current epoch began.
    bytes_at_start: u64,
    /// The last revision that was announced.
    announced: watch::Sender<Revision>,
}

impl Epochs {
    /// Call this after each command.
    pub(crate) fn advance(&mut self, store: &Store) {
        let epoch_bytes = store.history_limit() / EPOCH_COUNT as u64;
        if store.written_bytes() - self.bytes_at_start >= epoch_bytes {
            self.begin(store);
        }
    }

    /// Begins the next epoch. Call this also for a store that replaces the previous one.
    pub(crate) fn begin(&mut self, store: &Store) {
        self.starts.push_front(store.revision() + 1);
        self.starts.truncate(EPOCH_COUNT);
        self.bytes_at_start = store.written_bytes();
        self.announced.send_replace(store.revision());
    }

    /// Announces the store's revision if a compaction to `oldest` would overtake the last one. Not
    /// for a client's compaction: etcd is silent then, and kube-apiserver's tests expect that.
    pub(crate) fn announce_before(&self, oldest: Revision, store: &Store) {
        if oldest > *self.announced.borrow() {
            self.announced.send_replace(store.revision());
        }
    }

    /// Returns a receiver that is notified of later announcements.
    pub(crate) fn announcements(&self) -> watch::Receiver<Revision> {
        self.announced.subscribe()
    }

    /// Returns the number of complete epochs that a watcher at this revision has yet to read.
    pub(crate) fn lag_of(&self, next_revision: Revision) -> usize {
        let unread_starts = self.starts.iter().take_while(|start| **start > next_revision);
        unread_starts.count().saturating_sub(1)
    }
}
