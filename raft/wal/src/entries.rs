//! Reads the entries of a recovered log, about a megabyte at a time.
//!
//! Decision: recovery notes only where the entries are, and they are read again afterwards. The log
//! on disk can be several times as large as the service's state, and only its end says which
//! entries count. Rejected: keeping all of them in memory until then.

use crate::error::io_context;
use crate::files::Folder;
use crate::record::{Record, Records};
use crate::segment::{Batch, Segment};
use crate::{OpenError, pool};
use raft::core::{Entry, Index, Log, Saved};
use std::ops::Range;
use std::sync::Arc;

/// The size at which an extent takes no more batches.
const EXTENT_BYTES: usize = 1 << 20;

/// Consecutive batches in one segment.
struct Extent {
    segment: u64,
    salt: u64,
    bytes: Range<usize>,
    /// The last of its entries that is still in the log. Later ones were removed or replaced.
    last: Index,
}

/// The locations of the batches that recovery has accepted.
#[derive(Default)]
pub(crate) struct Extents {
    list: Vec<Extent>,
}

impl Extents {
    /// Adds a batch that left the log unchanged up to `unchanged`, and made it end at `last`.
    pub(crate) fn add(
        &mut self,
        segment: &Segment,
        batch: &Batch<'_>,
        unchanged: Index,
        last: Index,
    ) {
        // Cut the replaced entries off the earlier extents.
        for extent in self.list.iter_mut().rev().take_while(|extent| extent.last > unchanged) {
            extent.last = unchanged;
        }

        // Extend the last extent if the batch directly follows it, and it is not full yet.
        if let Some(extent) = self.list.last_mut()
            && extent.segment == segment.number
            && extent.bytes.end == batch.begin
            && extent.bytes.len() < EXTENT_BYTES
        {
            extent.bytes.end = batch.end;
            extent.last = last;
            return;
        }
        let bytes = batch.begin..batch.end;
        self.list.push(Extent { segment: segment.number, salt: segment.salt, bytes, last });
    }
}

/// The entries after the snapshot, which are still on disk.
pub struct Entries {
    pub(crate) folder: Arc<dyn Folder>,
    pub(crate) extents: Extents,
    /// The last index that the snapshot covers.
    pub(crate) base: Index,
}

impl Entries {
    /// Passes each entry to `visit`, in order.
    ///
    /// # Errors
    /// Returns an error if a segment cannot be read, or has changed since recovery.
    pub fn read(self, mut visit: impl FnMut(Index, Entry)) -> Result<(), OpenError> {
        let mut last_visited = self.base;
        for extent in &self.extents.list {
            if extent.last <= last_visited {
                continue;
            }
            let name = pool::file_name(extent.segment);
            let path = self.folder.path(&name);
            let offset = extent.bytes.start as u64;
            let length = extent.bytes.len() as u64;
            let bytes = self.folder.open(&name).and_then(|file| file.read_at(offset, length));
            let bytes = bytes.map_err(io_context("read", &path))?;

            // Parse the extent as a segment without a header.
            let part = Segment { number: extent.segment, salt: extent.salt, bytes };
            let entries = entries_in(&part, last_visited, extent.last).ok_or_else(|| {
                let what = "the segment changed while it was being read".to_owned();
                OpenError::Damaged { file: path, byte: Some(offset), what }
            })?;
            for entry in entries {
                last_visited += 1;
                visit(last_visited, entry);
            }
        }
        Ok(())
    }

    /// Returns `saved`, whose log is empty, with all entries.
    pub(crate) fn add_to(self, saved: Saved) -> Result<Saved, OpenError> {
        let mut entries = Vec::new();
        self.read(|_, entry| entries.push(entry))?;
        Ok(Saved { log: Log::after(saved.log.base(), entries), ..saved })
    }
}

/// Returns the entries `after + 1..=last` of an extent, or `None` if it is damaged.
fn entries_in(part: &Segment, after: Index, last: Index) -> Option<Vec<Entry>> {
    let mut entries = Vec::new();
    let mut offset = 0;
    while offset < part.bytes.len() {
        let batch = part.batch_at(offset)?;
        for record in Records(batch.records) {
            if let Record::Entry { index, term, command } = record.ok()?
                && (after + 1..=last).contains(&index)
            {
                // An entry replaces the one at its index, and all later ones.
                entries.truncate((index - after - 1) as usize);
                entries.push(Entry { term, command: command.map(<[u8]>::to_vec) });
            }
        }
        offset = batch.end;
    }
    if entries.len() as Index == last - after { Some(entries) } else { None }
}
