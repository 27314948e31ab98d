//! The list of changes: which key changed at which revision.

use crate::{Bytes, Revision};
use std::collections::VecDeque;

/// The default history size limit in bytes. It keeps memory bounded if no client compacts: above
/// the limit, the oldest revisions are compacted. Each change counts as the size of its key and
/// value plus 64 bytes.
pub const DEFAULT_HISTORY_BYTES: u64 = 128 << 20;
/// The bytes charged for each change in addition to its key and value.
const CHANGE_OVERHEAD: usize = 64;

/// A change to a key.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) revision: Revision,
    /// The position within the revision.
    pub(crate) order: u32,
    pub(crate) size: u32,
    pub(crate) key: Bytes,
}

/// All changes, in order.
///
/// Invariant: the commands alone determine which revisions are compacted. Compacted changes may
/// linger in memory, because memory is freed incrementally.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    pub(crate) list: VecDeque<Change>,
    /// The number of changes at the front that are compacted but not yet removed.
    pub(crate) compacted_count: usize,
    /// The total size of the changes that are not compacted.
    pub(crate) bytes: u64,
}

impl Changes {
    pub(crate) fn push(
        &mut self,
        (revision, order): (Revision, u32),
        key: &Bytes,
        value_len: usize,
    ) {
        let size = u32::try_from(key.len() + value_len + CHANGE_OVERHEAD).unwrap_or(u32::MAX);
        self.bytes += u64::from(size);
        self.list.push_back(Change { revision, order, size, key: key.clone() });
    }

    /// Returns the position of the first change at or after this revision.
    pub(crate) fn position_of(&self, revision: Revision) -> usize {
        // Watchers usually ask for the last few changes.
        let recent_position =
            self.list.iter().rev().take(8).position(|change| change.revision < revision);
        if let Some(newer_count) = recent_position {
            return self.list.len() - newer_count;
        }
        self.list.partition_point(|change| change.revision < revision)
    }
}
