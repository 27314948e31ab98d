//! Former names of public items, so that code written against an earlier release still compiles.

#![allow(missing_docs, deprecated, reason = "each item names its replacement")]

use crate::{Descriptor, Fault, Wal};
use raft::core::{Index, Snap};

pub use crate::{SnapshotReader as Reading, SnapshotReceiver as Receiving};

#[deprecated(note = "use `BATCH_HEADER_BYTES`")]
pub const BATCH_HEAD: usize = crate::segment::BATCH_HEADER_BYTES;

#[doc(hidden)]
impl Descriptor {
    #[deprecated(note = "use `from_snap`")]
    pub fn of(snap: &Snap) -> Result<Descriptor, Fault> {
        Self::from_snap(snap)
    }
}

#[doc(hidden)]
impl Wal {
    #[deprecated(note = "use `committed_at_open`")]
    pub fn committed_before(&self) -> Index {
        self.committed_at_open()
    }
}
