//! The list of changes: which key changed at which revision.
//!
//! Watchers read this list to find their events, and compaction reads it to find the versions to
//! free. The values are not here, but with their keys in the index.

use crate::index::tombstone_bytes;
use crate::{Bytes, Revision, Version};
use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::ops::RangeFrom;

/// The default history size limit in bytes. It keeps memory bounded if no client compacts: above
/// the limit, the oldest revisions are compacted. Each change counts as the size of its key and
/// value plus 64 bytes.
pub const DEFAULT_HISTORY_BYTES: u64 = 128 << 20;
/// The bytes charged for each change in addition to its key and value.
const CHANGE_OVERHEAD: NonZeroU32 = NonZeroU32::new(64).expect("it is not zero");
/// The number of changes in each chunk of a [`ChangeList`].
pub(crate) const CHUNK_LEN: usize = 1024;
/// How many of the latest changes are checked before a binary search.
const RECENT_CHANGES: usize = 8;

/// A change to a key.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) revision: Revision,
    /// The position within the revision.
    pub(crate) order: u32,
    /// The length of the value plus [`CHANGE_OVERHEAD`]; `None` for a deletion. The sum is never
    /// zero, so the `Option` takes no extra space.
    value_size: Option<NonZeroU32>,
    pub(crate) key: Bytes,
}

impl Change {
    pub(crate) fn new(key: Bytes, version: &Version) -> Change {
        let value_size = version.value.as_ref().map(|value| {
            CHANGE_OVERHEAD.saturating_add(u32::try_from(value.len()).unwrap_or(u32::MAX))
        });
        Change { revision: version.modified, order: version.order, value_size, key }
    }

    /// Returns the bytes that count towards the history's limit.
    pub(crate) fn size(&self) -> u64 {
        self.key.len() as u64 + u64::from(self.value_size.unwrap_or(CHANGE_OVERHEAD).get())
    }

    /// Returns the memory that a deletion keeps once its key's values are gone; 0 for a put.
    pub(crate) fn tombstone_bytes(&self) -> u64 {
        match self.value_size {
            Some(_) => 0,
            None => tombstone_bytes(&self.key) + size_of::<Change>() as u64,
        }
    }
}

/// A queue of changes. Unlike a single `VecDeque`, it never copies them to grow, and it shrinks.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChangeList {
    chunks: VecDeque<VecDeque<Change>>,
    /// The number of changes that have been removed from the first chunk.
    removed_count: usize,
    len: usize,
}

impl ChangeList {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, position: usize) -> Option<&Change> {
        match (self.removed_count + position) / CHUNK_LEN {
            // The removed changes are gone from the first chunk, so its positions need no offset.
            0 => self.chunks.front()?.get(position),
            chunk => self.chunks.get(chunk)?.get((self.removed_count + position) % CHUNK_LEN),
        }
    }

    pub(crate) fn range(&self, range: RangeFrom<usize>) -> impl Iterator<Item = &Change> {
        range.map_while(|position| self.get(position))
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Change> {
        self.chunks.iter().flatten()
    }

    /// Returns the position of the first change for which `is_before` is false, by a binary search
    /// over the chunks and then within one.
    fn partition_point(&self, is_before: impl Fn(&Change) -> bool) -> usize {
        let chunk = self.chunks.partition_point(|chunk| chunk.back().is_some_and(&is_before));
        let Some(changes) = self.chunks.get(chunk) else { return self.len };
        (chunk * CHUNK_LEN).saturating_sub(self.removed_count) + changes.partition_point(is_before)
    }

    fn push_back(&mut self, change: Change) {
        let chunk = (self.removed_count + self.len) / CHUNK_LEN;
        if chunk == self.chunks.len() {
            self.chunks.push_back(VecDeque::with_capacity(CHUNK_LEN));
        }
        self.chunks[chunk].push_back(change);
        self.len += 1;
    }

    pub(crate) fn pop_front(&mut self) -> Option<Change> {
        let change = self.chunks.front_mut()?.pop_front()?;
        self.len -= 1;
        self.removed_count = (self.removed_count + 1) % CHUNK_LEN;
        if self.removed_count == 0 {
            self.chunks.pop_front();
        }
        Some(change)
    }
}

/// All changes, in order.
///
/// Invariant: the commands alone determine which revisions are compacted. Compacted changes may
/// linger in memory, because memory is freed incrementally.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    pub(crate) list: ChangeList,
    /// The number of changes at the front that are compacted but not yet removed.
    pub(crate) compacted_count: usize,
    /// The number of changes at the front whose previous versions have already been freed.
    pub(crate) swept_count: usize,
    /// The total size of the changes that are not compacted.
    pub(crate) bytes: u64,
    /// The total size of all changes that were ever added.
    pub(crate) added_bytes: u64,
    /// The memory of the deletions in the list up to and including the compacted revision.
    pub(crate) tombstone_bytes: u64,
}

impl Changes {
    pub(crate) fn push(&mut self, change: Change) {
        let last = self.list.iter().next_back().map(|last| (last.revision, last.order));
        assert!(last <= Some((change.revision, change.order)), "the history is out of order");
        self.bytes += change.size();
        self.added_bytes += change.size();
        self.list.push_back(change);
    }

    /// Returns the position of the first change at or after this revision.
    pub(crate) fn position_of(&self, revision: Revision) -> usize {
        // Watchers usually ask for the last few changes.
        let recent_position = self
            .list
            .iter()
            .rev()
            .take(RECENT_CHANGES)
            .position(|change| change.revision < revision);
        if let Some(newer_count) = recent_position {
            return self.list.len() - newer_count;
        }
        self.list.partition_point(|change| change.revision < revision)
    }
}
