//! Generates in-memory logs with the production writer, and simulates their state after a power
//! failure. Used to test recovery.
//!
//! Invariants
//! - The same seed produces the same bytes.
//! - Every simulated result is possible on a real disk: each byte holds the value from the last
//!   completed sync or from a later write.

use crate::files::Folder;
use crate::memory::{Change, Journal, MemoryDisk};
use crate::metadata::{Position, Summary};
use crate::pool::{self, MIN_SEGMENT_BYTES, OpenSegment, Pool};
use crate::record::{CONTINUES, Record};
use crate::recovery::Tail;
use crate::segment::{BATCH_HEADER_BYTES, Segment, SegmentHeader, seal};
use crate::writer::Writer;
use raft::core::Index;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

/// The number of bytes that are compared at once when looking for unsynced ones.
const COMPARED_BYTES: usize = 64;

/// A log that is being written.
pub struct SimulatedLog {
    disk: MemoryDisk,
    pool: Arc<Pool>,
    writer: Writer,
    last: Position,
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
    // `intact` adds a batch to every segment but the last, so give that one an extra batch here.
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
        // The log's first batch was synced before any other was written.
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
        Ok(SimulatedLog { disk, pool, writer, last: Position::default() })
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
        for segment in image.segments.iter().rev().filter(|segment| segment.number > tail.segment) {
            pool.retire(segment.number)?;
        }

        let segment = image.segments.iter().find(|segment| segment.number == tail.segment);
        let segment = segment.ok_or_else(|| io::Error::other("the segment does not exist"))?;
        let file = disk.open(&pool::file_name(tail.segment))?;
        let pool = Arc::new(pool);
        let open = OpenSegment { number: tail.segment, salt: segment.salt, file };
        let writer = Writer::resume(pool.clone(), open, tail, &Summary::default(), fsync)?;
        Ok(SimulatedLog { disk, pool, writer, last: Position::default() })
    }

    /// Writes entries as one batch, and starts the next segment if this one is full.
    ///
    /// # Errors
    /// Never fails in practice, because the disk is in memory.
    pub fn write(&mut self, commands: &[Vec<u8>]) -> io::Result<()> {
        let mut bytes = vec![0; BATCH_HEADER_BYTES];
        for command in commands {
            self.last = Position { index: self.last.index + 1, term: 1 };
            Record::Entry { index: self.last.index, term: 1, command: Some(command) }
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
        self.last.index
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

    /// The body of `power_cut`. It is not generic, so that it is optimised with this crate.
    fn crash_image(&self, changes: usize, survives: &mut dyn FnMut(usize) -> bool) -> CrashImage {
        let state = self.disk.state();
        let journal = state.journal.as_ref().expect("a log's disk records its changes");
        let (before_failure, after_failure) = journal.changes.split_at(changes);

        // Compute three versions of each file: as written at the moment of the failure, as of its
        // last sync, and as it survives, which is a mix of the two.
        let mut files = state.contents();
        let names = rewind(&mut files, &state.names, after_failure);
        let synced = rewind_to_last_sync(&files, before_failure);
        let mut surviving = synced.clone();
        for (surviving, written) in surviving.iter_mut().zip(&files) {
            add_surviving_bytes(surviving, written, survives);
        }

        // Load what survives of each segment, and list the batches that were written to it.
        let mut segments = Vec::new();
        let mut written = Vec::new();
        for (name, &file) in names {
            let Some(number) = pool::segment_number(name) else { continue };
            if let Some(segment) = load_segment(number, &surviving[file]) {
                segments.push(segment);
            }
            let Some(intact) = load_segment(number, &files[file]) else { continue };
            for change in before_failure {
                if let Change::Written { file: written_file, at, .. } = change
                    && *written_file == file
                    && let Some(batch) = written_batch(&intact, *at, &synced[file])
                {
                    written.push(batch);
                }
            }
        }

        // The same position may have been written several times.
        written.sort_by_key(|batch: &WrittenBatch| batch.number);
        written.dedup_by_key(|batch| batch.number);
        CrashImage { segments, written, last_random: journal.last_random }
    }
}

/// Undoes the `later` changes, and returns the file names from before them. Name changes count as
/// durable immediately, because the pool syncs each one.
fn rewind<'a>(
    files: &mut [Vec<u8>],
    mut names: &'a BTreeMap<String, usize>,
    later: &'a [Change],
) -> &'a BTreeMap<String, usize> {
    for change in later.iter().rev() {
        match change {
            Change::Written { file, at, old_bytes } => undo(&mut files[*file], *at, old_bytes),
            Change::Names(old_names) => names = old_names,
            Change::Synced(_) => {}
        }
    }
    names
}

/// Returns the contents of each file at its last sync. `changes` are those that produced `files`.
fn rewind_to_last_sync(files: &[Vec<u8>], changes: &[Change]) -> Vec<Vec<u8>> {
    let mut synced = files.to_vec();
    let mut is_synced = vec![false; files.len()];
    for change in changes.iter().rev() {
        match change {
            Change::Synced(file) => is_synced[*file] = true,
            Change::Written { file, at, old_bytes } if !is_synced[*file] => {
                undo(&mut synced[*file], *at, old_bytes)
            }
            _ => {}
        }
    }
    synced
}

/// Copies the unsynced bytes that survive from `written` into `file`, which has the synced ones.
fn add_surviving_bytes(
    file: &mut Vec<u8>,
    written: &[u8],
    survives: &mut dyn FnMut(usize) -> bool,
) {
    file.resize(written.len(), 0);
    // Skip equal blocks. Most of a file is unchanged, and that is much faster than comparing bytes.
    for start in (0..written.len()).step_by(COMPARED_BYTES) {
        let block = start..written.len().min(start + COMPARED_BYTES);
        if file[block.clone()] == written[block.clone()] {
            continue;
        }
        for offset in block {
            if file[offset] != written[offset] && survives(offset) {
                file[offset] = written[offset];
            }
        }
    }
}

/// Returns `None` if the bytes do not start with a valid header.
fn load_segment(number: u64, bytes: &[u8]) -> Option<Segment> {
    let head = SegmentHeader::decode(bytes).ok()?;
    Some(Segment { number, salt: head.salt, bytes: bytes.to_vec() })
}

/// Returns the batch at an offset, if there is one. `synced` is the segment as of its last sync.
fn written_batch(intact: &Segment, begin: usize, synced: &[u8]) -> Option<WrittenBatch> {
    let batch = intact.batch_at(begin)?;
    let range = begin..begin + BATCH_HEADER_BYTES + batch.records.len();
    let bytes = intact.bytes[range.clone()].to_vec();
    let synced = synced.get(range) == Some(&bytes[..]);
    Some(WrittenBatch { number: batch.number, segment: intact.number, begin, bytes, synced })
}

fn undo(file: &mut Vec<u8>, offset: usize, old_bytes: &[u8]) {
    file.truncate(offset);
    file.extend_from_slice(old_bytes);
}
