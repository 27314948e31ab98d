//! Generates in-memory logs with the production writer, and simulates their state after a power
//! failure. Used to test recovery.
//!
//! Invariants
//! - The same seed produces the same bytes.
//! - Every simulated result is possible on a real disk: each byte holds the value from the last
//!   completed sync or from a later write.
//!
//! Never: uses a real disk.

use crate::files::{Blob, Folder};
use crate::metadata::Summary;
use crate::pool::{self, MIN_SEGMENT_BYTES, OpenSegment, Pool};
use crate::record::Record;
use crate::recovery::Tail;
use crate::segment::{BATCH_HEADER_BYTES, Segment, SegmentHeader};
use crate::writer::Writer;
use raft::core::{Index, Term};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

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
    let build_segment = |number: u64| {
        let salt = 0x5a17_0000_0000_0000 + number;
        let mut bytes = crate::segment::SegmentHeader { disk: 1, number, salt }.encode();
        for index in 1..=batches_per_segment {
            let mut batch = vec![0; crate::segment::BATCH_HEADER_BYTES];
            batch.extend(
                (index == batches_per_segment && number < segments)
                    .then_some(crate::record::CONTINUES),
            );
            let batch_number = (number - 1) * batches_per_segment + index;
            crate::segment::seal(&mut batch, salt, batch_number, batch_number - 1, 0);
            bytes.extend(batch);
        }
        Segment { number, salt, bytes }
    };
    (1..=segments).map(build_segment).collect()
}

impl SimulatedLog {
    /// Creates an empty log. Without `fsync`, its writer syncs only when it starts a segment.
    ///
    /// # Errors
    /// Never fails in practice, because the disk is in memory.
    pub fn new(seed: u64, fsync: bool) -> io::Result<SimulatedLog> {
        let disk = MemoryDisk::new(seed);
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
        let disk = MemoryDisk::new(image.last_random);
        for segment in &image.segments {
            disk.create(&pool::file_name(segment.number))?.write_at(0, &segment.bytes)?;
        }
        disk.state().changes.clear();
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
        self.disk.state().changes.len()
    }

    /// Returns the data that survives if the power fails after `changes` changes. An unsynced byte
    /// survives only if `survives` returns true for its file offset.
    pub fn power_cut(&self, changes: usize, mut survives: impl FnMut(usize) -> bool) -> CrashImage {
        self.crash_image(changes, &mut survives)
    }

    /// Not generic, so that it is optimised with this crate.
    fn crash_image(&self, changes: usize, survives: &mut dyn FnMut(usize) -> bool) -> CrashImage {
        let state = self.disk.state();
        let mut files = state.files.clone();
        let mut names = &state.names;
        for change in state.changes[changes..].iter().rev() {
            match change {
                Change::Written { file, at, old_bytes } => undo(&mut files[*file], *at, old_bytes),
                Change::Names(old_names) => names = old_names,
                Change::Synced(_) => {}
            }
        }
        let mut synced = files.clone();
        let mut is_synced = vec![false; files.len()];
        for change in state.changes[..changes].iter().rev() {
            match change {
                Change::Synced(file) => is_synced[*file] = true,
                Change::Written { file, at, old_bytes } if !is_synced[*file] => {
                    undo(&mut synced[*file], *at, old_bytes)
                }
                _ => {}
            }
        }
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
        let mut written: Vec<WrittenBatch> = Vec::new();
        for (number, file) in &numbered {
            let Some(intact) = load_segment(&files, (*number, *file)) else { continue };
            for change in &state.changes[..changes] {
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
        CrashImage { segments, written, last_random: state.last_random }
    }
}

fn undo(file: &mut Vec<u8>, offset: usize, old_bytes: &[u8]) {
    file.truncate(offset);
    file.extend_from_slice(old_bytes);
}

/// A change to the disk, with the previous contents.
enum Change {
    /// The previous contents of the file from offset `at` to its end.
    Written {
        file: usize,
        at: usize,
        old_bytes: Vec<u8>,
    },
    /// The previous file names. Name changes are durable immediately, because the pool syncs each
    /// one.
    Names(BTreeMap<String, usize>),
    Synced(usize),
}

#[derive(Default)]
struct State {
    files: Vec<Vec<u8>>,
    names: BTreeMap<String, usize>,
    changes: Vec<Change>,
    /// The most recently generated number. Salts only need to be distinct, so a simple counter is
    /// enough.
    last_random: u64,
}

/// An in-memory disk that records its changes. Clones share the same contents.
#[derive(Clone)]
struct MemoryDisk(Arc<Mutex<State>>);

impl MemoryDisk {
    fn new(seed: u64) -> MemoryDisk {
        MemoryDisk(Arc::new(Mutex::new(State { last_random: seed, ..State::default() })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // No panic can leave a change half done.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a change to the file names. Fails if the file does not exist.
    fn update_names(
        &self,
        change: impl FnOnce(&mut BTreeMap<String, usize>) -> Option<()>,
    ) -> io::Result<()> {
        let mut state = self.state();
        let old_names = state.names.clone();
        change(&mut state.names).ok_or(io::ErrorKind::NotFound)?;
        state.changes.push(Change::Names(old_names));
        Ok(())
    }
}

impl Folder for MemoryDisk {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.state().names.keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Blob>> {
        let file = *self.state().names.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(MemoryFile { disk: self.clone(), file }))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn Blob>> {
        let file = self.state().files.len();
        self.state().files.push(Vec::new());
        self.update_names(|names| {
            names.insert(name.to_owned(), file);
            Some(())
        })?;
        self.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.update_names(|names| {
            let file = names.remove(from)?;
            names.insert(to.to_owned(), file);
            Some(())
        })
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.update_names(|names| names.remove(name).map(drop))
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    fn random_u64(&self) -> io::Result<u64> {
        let mut state = self.state();
        state.last_random = state.last_random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        Ok(state.last_random)
    }

    fn path(&self, name: &str) -> PathBuf {
        PathBuf::from(name)
    }
}

struct MemoryFile {
    disk: MemoryDisk,
    file: usize,
}

impl Blob for MemoryFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.disk.state().files[self.file].len() as u64)
    }

    fn read_at(&self, offset: u64, limit: u64) -> io::Result<Vec<u8>> {
        let bytes = &self.disk.state().files[self.file];
        let start = bytes.len().min(offset as usize);
        let end = bytes.len().min(offset.saturating_add(limit) as usize);
        Ok(bytes[start..end].to_vec())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let state = &mut *self.disk.state();
        let file = &mut state.files[self.file];
        let at = offset as usize;
        let end = at + bytes.len();
        // Save everything to the end of the file, so that undoing the change also restores its
        // length.
        let old_bytes = file.get(at..).unwrap_or_default().to_vec();
        file.resize(file.len().max(end), 0);
        file[at..end].copy_from_slice(bytes);
        state.changes.push(Change::Written { file: self.file, at, old_bytes });
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.state().changes.push(Change::Synced(self.file));
        Ok(())
    }
}
