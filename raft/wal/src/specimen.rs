//! Generates in-memory logs with the production writer, and simulates their state after a power
//! failure. Used to test recovery.
//!
//! Invariants
//! - The same seed produces the same bytes.
//! - Every simulated result is possible on a real disk: each byte holds the value from the last
//!   completed sync or from a later write.

use crate::files::Folder;
use crate::memory::{Change, Journal, MemoryDisk};
use crate::metadata::Summary;
use crate::pool::{self, MIN_SEGMENT_BYTES, OpenSegment, Pool};
use crate::record::{CONTINUES, Record};
use crate::recovery::Tail;
use crate::segment::{BATCH_HEADER_BYTES, Segment, SegmentHeader, seal};
use crate::writer::Writer;
use raft::core::{Index, Term};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

/// A log that is being written.
pub struct SimulatedLog {
    disk: MemoryDisk,
    pool: Arc<Pool>,
    writer: Writer,
    last: (Index, Term),
}

/// The data that survives a power failure.
#[derive(Clone, Debug)]
pub struct CrashImage {
    /// All segments, in order.
    pub segments: Vec<Segment>,
    /// In order, all batches that were written before the failure and whose segments still exist.
    pub written: Vec<WrittenBatch>,
    last_random: u64,
}

/// A batch that was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrittenBatch {
    /// The batch number.
    pub number: u64,
    /// The number of the segment that contains the batch.
    pub segment: u64,
    /// The batch's offset in the segment.
    pub begin: usize,
    /// The batch's header and records.
    pub bytes: Vec<u8>,
    /// Whether a completed sync covered the batch, in which case the server may have acknowledged
    /// it.
    pub synced: bool,
}

/// Returns the segments of an intact log whose batches are empty. Unlike a [`SimulatedLog`], it is
/// cheap to make long.
pub fn long_log(segments: u64, batches_per_segment: u64) -> Vec<Segment> {
    let mut sizes = vec![vec![0; batches_per_segment as usize - 1]; segments as usize];
    // The other segments end with the batch that says that the log continues.
    if let Some(last) = sizes.last_mut() {
        last.push(0);
    }
    CrashImage::intact(1, 1, &sizes).segments
}

impl CrashImage {
    /// Returns a log with exactly this layout. `sizes` has the sizes of the records in each
    /// segment's batches; all segments but the last get one more batch, which continues the log.
    /// Batches and segments are numbered from `first` on. Each batch was written when the one `lag`
    /// before it was durable, or else the first one.
    pub fn intact(first: u64, lag: u64, sizes: &[Vec<usize>]) -> CrashImage {
        let mut image = CrashImage { segments: Vec::new(), written: Vec::new(), last_random: 0 };
        for (position, batch_sizes) in sizes.iter().enumerate() {
            let number = first + position as u64;
            let salt = 0x5a17_0000_0000_0000 + number;
            let bytes = SegmentHeader { disk: 1, number, salt }.encode();
            let mut segment = Segment { number, salt, bytes };

            for size in batch_sizes {
                image.append(&mut segment, &vec![b'r'; *size], first, lag);
            }
            if position + 1 < sizes.len() {
                image.append(&mut segment, &[CONTINUES], first, lag);
            }
            image.segments.push(segment);
        }
        image
    }

    fn append(&mut self, segment: &mut Segment, records: &[u8], first: u64, lag: u64) {
        let number = first + self.written.len() as u64;
        let durable = number.saturating_sub(lag).max(first).min(number - 1);
        let mut bytes = [&[0; BATCH_HEADER_BYTES], records].concat();
        seal(&mut bytes, segment.salt, number, durable, 0);

        let begin = segment.bytes.len();
        segment.bytes.extend(&bytes);
        bytes.truncate(BATCH_HEADER_BYTES + records.len());
        let batch = WrittenBatch { number, segment: segment.number, begin, bytes, synced: true };
        self.written.push(batch);
    }
}

impl SimulatedLog {
    /// Creates an empty log. Without `fsync`, its writer syncs only when it starts a segment.
    ///
    /// # Errors
    /// Never fails in practice, because the disk is in memory.
    pub fn new(seed: u64, fsync: bool) -> io::Result<SimulatedLog> {
        let disk = MemoryDisk::new(0);
        disk.state().journal = Some(Journal { changes: Vec::new(), last_random: seed });
        let pool = Arc::new(Pool::new(
            Arc::new(disk.clone()),
            seed,
            MIN_SEGMENT_BYTES,
            VecDeque::new(),
            1,
        ));
        let writer = Writer::begin(pool.clone(), fsync)?;
        Ok(SimulatedLog { disk, pool, writer, last: (0, 0) })
    }

    /// Resumes a log after a power failure, at the tail that recovery found.
    ///
    /// # Errors
    /// Returns an error if the log cannot be resumed there.
    pub fn resume(image: &CrashImage, tail: &Tail, fsync: bool) -> io::Result<SimulatedLog> {
        let disk = MemoryDisk::new(0);
        for segment in &image.segments {
            disk.create(&pool::file_name(segment.number))?.write_at(0, &segment.bytes)?;
        }

        disk.state().journal =
            Some(Journal { changes: Vec::new(), last_random: image.last_random });

        let pool = Pool::new(
            Arc::new(disk.clone()),
            0,
            MIN_SEGMENT_BYTES,
            VecDeque::new(),
            tail.segment + 1,
        );
        let later = image.segments.iter().rev().filter(|segment| segment.number > tail.segment);
        later.map(|segment| segment.number).try_for_each(|number| pool.retire(number))?;

        let segment = image.segments.iter().find(|segment| segment.number == tail.segment);
        let segment = segment.ok_or_else(|| io::Error::other("the segment does not exist"))?;
        let file = disk.open(&pool::file_name(tail.segment))?;
        let pool = Arc::new(pool);
        let open = OpenSegment { number: tail.segment, salt: segment.salt, file };
        let writer = Writer::resume(pool.clone(), open, tail, &Summary::default(), fsync)?;
        Ok(SimulatedLog { disk, pool, writer, last: (0, 0) })
    }

    /// Writes entries as one batch, and starts the next segment if this one is full.
    ///
    /// # Errors
    /// Never fails in practice, because the disk is in memory.
    pub fn write(&mut self, commands: &[Vec<u8>]) -> io::Result<()> {
        let mut bytes = vec![0; BATCH_HEADER_BYTES];
        for command in commands {
            self.last = (self.last.0 + 1, 1);
            Record::Entry { index: self.last.0, term: 1, command: Some(command) }
                .encode(&mut bytes);
        }
        self.writer.append(&mut bytes, 0)?;
        self.writer.rotate(&Summary { last: self.last, ..Summary::default() }, 0)?;
        Ok(())
    }

    /// Retires the segments that contain no entries after `upto`. One of the files is reused for
    /// the next segment.
    ///
    /// # Errors
    /// Never fails in practice, because the disk is in memory.
    pub fn release(&self, upto: Index) -> io::Result<()> {
        self.pool.release(upto, true)
    }

    /// Returns the index of the last entry.
    pub fn last(&self) -> Index {
        self.last.0
    }

    /// Returns the number of changes to the disk so far. A power failure can occur after any of
    /// them.
    pub fn changes(&self) -> usize {
        self.disk.state().journal.as_ref().map_or(0, |journal| journal.changes.len())
    }

    /// Returns the data that survives if the power fails after `changes` changes. An unsynced byte
    /// survives only if `survives` returns true for its file offset.
    pub fn power_cut(&self, changes: usize, mut survives: impl FnMut(usize) -> bool) -> CrashImage {
        self.crash_image(changes, &mut survives)
    }

    /// Not generic, so that it is optimised with this crate.
    fn crash_image(&self, changes: usize, survives: &mut dyn FnMut(usize) -> bool) -> CrashImage {
        let state = self.disk.state();
        let journal = state.journal.as_ref().expect("a log's disk records its changes");

        // Rewind to the moment of the failure. Name changes are durable immediately, because the
        // pool syncs each one.
        let mut files = state.contents();
        let mut names = &state.names;
        for change in journal.changes[changes..].iter().rev() {
            match change {
                Change::Written { file, at, old_bytes } => undo(&mut files[*file], *at, old_bytes),
                Change::Names(old_names) => names = old_names,
                Change::Synced(_) => {}
            }
        }

        // Rewind each file further, to its last sync.
        let mut synced = files.clone();
        let mut is_synced = vec![false; files.len()];
        for change in journal.changes[..changes].iter().rev() {
            match change {
                Change::Synced(file) => is_synced[*file] = true,
                Change::Written { file, at, old_bytes } if !is_synced[*file] => {
                    undo(&mut synced[*file], *at, old_bytes)
                }
                _ => {}
            }
        }

        // Add the unsynced bytes that survive.
        let mut surviving = synced.clone();
        for (surviving, written) in surviving.iter_mut().zip(&files) {
            surviving.resize(written.len(), 0);
            // Most of a file is unchanged, and comparing whole blocks is much faster than comparing
            // bytes.
            for start in (0..written.len()).step_by(64) {
                let block = start..written.len().min(start + 64);
                if surviving[block.clone()] == written[block.clone()] {
                    continue;
                }
                for offset in block {
                    if surviving[offset] != written[offset] && survives(offset) {
                        surviving[offset] = written[offset];
                    }
                }
            }
        }

        let numbered =
            names.iter().filter_map(|(name, file)| Some((pool::segment_number(name)?, *file)));
        let numbered: Vec<(u64, usize)> = numbered.collect();
        let load_segment = |files: &[Vec<u8>], (number, file): (u64, usize)| {
            let bytes = files[file].clone();
            SegmentHeader::decode(&bytes).ok().map(|head| Segment {
                number,
                salt: head.salt,
                bytes,
            })
        };

        // Collect the batches that were written before the failure.
        let mut written: Vec<WrittenBatch> = Vec::new();
        for (number, file) in &numbered {
            let Some(intact) = load_segment(&files, (*number, *file)) else { continue };
            for change in &journal.changes[..changes] {
                let Change::Written { file: written_file, at, .. } = change else { continue };
                if let Some(batch) = intact.batch_at(*at).filter(|_| written_file == file) {
                    let range = *at..*at + BATCH_HEADER_BYTES + batch.records.len();
                    let bytes = intact.bytes[range.clone()].to_vec();
                    let synced = synced[*file].get(range) == Some(&bytes[..]);
                    written.push(WrittenBatch {
                        number: batch.number,
                        segment: *number,
                        begin: *at,
                        bytes,
                        synced,
                    });
                }
            }
        }
        // The same position may have been written several times.
        written.sort_by_key(|batch| batch.number);
        written.dedup_by_key(|batch| batch.number);

        let segments =
            numbered.into_iter().filter_map(|file| load_segment(&surviving, file)).collect();
        CrashImage { segments, written, last_random: journal.last_random }
    }
}

fn undo(file: &mut Vec<u8>, offset: usize, old_bytes: &[u8]) {
    file.truncate(offset);
    file.extend_from_slice(old_bytes);
}
