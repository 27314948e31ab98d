//! A log's segment files: prepares the next segment before it is needed, and retires old ones.
//!
//! A segment that is no longer needed for recovery is recycled instead of deleted. Its blocks are
//! already allocated and written, and a sync is twice as fast when the file system does not have to
//! allocate new ones.
//!
//! Invariants
//! - Segment numbers have no gaps, even after a crash, because files are renamed and removed one at
//!   a time, in order.
//! - A segment gets its final name only once its header is durable.
//! - A segment is retired only when its successor is in use and the older snapshot covers all
//!   entries before the successor.
//!
//! The pool never modifies the segment that the log is writing to.

#![allow(
    clippy::disallowed_methods,
    reason = "the starter's file and thread lints apply only to student code"
)]

use crate::files::{Blob, Folder};
use crate::segment::{HEAD, SegmentHeader};
use raft::core::Index;
use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The name of a file that can be reused as a segment.
pub(crate) const FREE_SEGMENT: &str = "free.segment";
/// The name of that file while it is being filled.
pub(crate) const UNFINISHED_SEGMENT: &str = "free.segment.new";
/// New files are filled with zeros in blocks of this size.
const FILL_BLOCK: u64 = 1 << 20;

/// A segment that is open for writing.
pub(crate) struct OpenSegment {
    pub(crate) number: u64,
    pub(crate) salt: u64,
    pub(crate) file: Box<dyn Blob>,
}

/// A segment that contains batches.
pub(crate) struct UsedSegment {
    pub(crate) number: u64,
    /// The last log index before this segment.
    pub(crate) previous_index: Index,
}

/// A log's segments, shared by the log thread and the housekeeper.
pub(crate) struct Pool {
    folder: Arc<dyn Folder>,
    disk: u64,
    /// The length of a new segment in bytes.
    length: u64,
    /// The number of threads that are waiting for the next segment or for the housekeeper.
    waiters: AtomicUsize,
    /// Held while files are created or retired, which can be slow.
    files: Mutex<()>,
    /// Held only briefly.
    state: Mutex<State>,
}

struct State {
    used_segments: VecDeque<UsedSegment>,
    /// The next segment, if it is ready.
    ready: Option<OpenSegment>,
    /// The number of the next segment to be created.
    next: u64,
}

/// Returns the file name of a segment.
pub(crate) fn file_name(number: u64) -> String {
    format!("{number:010}.segment")
}

/// Parses the segment number from a file name.
pub fn segment_number(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".segment")?;
    digits.parse().ok().filter(|number| self::file_name(*number) == name)
}

impl Pool {
    /// Creates a pool. `next` is the number of the next segment to be created.
    pub(crate) fn new(
        folder: Arc<dyn Folder>,
        disk: u64,
        length: u64,
        used: VecDeque<UsedSegment>,
        next: u64,
    ) -> Pool {
        let state = Mutex::new(State { used_segments: used, ready: None, next });
        Pool { folder, disk, length, waiters: AtomicUsize::new(0), files: Mutex::new(()), state }
    }

    /// Stops throttling file operations, because the server's thread waits for them.
    pub(crate) fn stop_throttling(&self) {
        self.waiters.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // A panic on any thread stops the server, so it is safe to ignore lock poisoning until
        // then.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_files(&self) -> MutexGuard<'_, ()> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates the next segment unless one is already prepared.
    pub(crate) fn prepare(&self) -> io::Result<()> {
        let _guard = self.lock_files();
        if self.state().ready.is_none() {
            let segment = self.create_next()?;
            self.state().ready = Some(segment);
        }
        Ok(())
    }

    /// Returns the next segment. If it is not ready, waits for it or creates it.
    pub(crate) fn take(&self) -> io::Result<OpenSegment> {
        if let Some(ready) = self.state().ready.take() {
            return Ok(ready);
        }
        self.waiters.fetch_add(1, Ordering::Relaxed);
        let prepared = self.prepare();
        self.waiters.fetch_sub(1, Ordering::Relaxed);
        prepared?;
        Ok(self.state().ready.take().expect("only the log's writer takes segments"))
    }

    /// Opens an existing segment.
    pub(crate) fn open(&self, number: u64) -> io::Result<Box<dyn Blob>> {
        self.folder.open(&file_name(number))
    }

    /// Records that the first batch of a segment is durable.
    pub(crate) fn mark_used(&self, segment: UsedSegment) {
        self.state().used_segments.push_back(segment);
    }

    /// Retires the segments that contain no entries after `upto`. One file is kept for reuse if the
    /// disk has enough space.
    pub(crate) fn release(&self, upto: Index, has_space: bool) -> io::Result<()> {
        let _guard = self.lock_files();
        while let Some(number) = self.oldest_covered_segment(upto) {
            self.retire_file(number, has_space)?;
            self.state().used_segments.pop_front();
        }
        Ok(())
    }

    /// Returns the oldest segment, if it has a successor and contains no entries after `upto`.
    fn oldest_covered_segment(&self, upto: Index) -> Option<u64> {
        let state = self.state();
        let oldest = state.used_segments.front()?;
        let successor = state.used_segments.get(1)?;
        if successor.previous_index <= upto { Some(oldest.number) } else { None }
    }

    /// Retires a segment. One file is kept for reuse.
    pub(crate) fn retire(&self, number: u64) -> io::Result<()> {
        self.retire_file(number, true)
    }

    fn retire_file(&self, number: u64, may_recycle: bool) -> io::Result<()> {
        let name = file_name(number);
        match self.folder.open(&name).and_then(|file| file.length()) {
            // An earlier attempt has already removed it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            length => {
                if length? == self.length && may_recycle && !self.has_spare() {
                    self.folder.rename(&name, FREE_SEGMENT)?;
                } else {
                    self.folder.remove(&name)?;
                }
            }
        }

        // Sync before the file is reused and before the next segment is retired.
        self.folder.sync()
    }

    /// Whether a file of the right length can be reused. Any other file of that name is replaced.
    fn has_spare(&self) -> bool {
        let length = self.folder.open(FREE_SEGMENT).and_then(|file| file.length());
        length.is_ok_and(|length| length == self.length)
    }

    fn create_next(&self) -> io::Result<OpenSegment> {
        let number = self.state().next;
        let head = SegmentHeader { disk: self.disk, number, salt: self.folder.random_u64()? };
        if !self.has_spare() {
            self.preallocate()?;
        }

        let file = self.folder.open(FREE_SEGMENT)?;
        file.write_at(0, &head.encode())?;
        file.sync()?;

        self.folder.rename(FREE_SEGMENT, &file_name(number))?;
        self.folder.sync()?;
        file.expect_small_writes();
        self.state().next += 1;
        Ok(OpenSegment { number, salt: head.salt, file })
    }

    /// Creates a zero-filled file. It is renamed into place last, so a file with the final name
    /// always has the full length.
    fn preallocate(&self) -> io::Result<()> {
        // Filling the disk completely would take space that other files need now.
        if self.folder.free_bytes()? < self.length {
            return Err(io::Error::new(
                io::ErrorKind::StorageFull,
                "not enough disk space for another segment",
            ));
        }

        let filled = self.folder.create(UNFINISHED_SEGMENT).and_then(|file| self.fill(&*file));
        if filled.is_err() {
            // Report the first error.
            let _ = self.folder.remove(UNFINISHED_SEGMENT);
        }
        filled?;

        self.folder.rename(UNFINISHED_SEGMENT, FREE_SEGMENT)?;
        self.folder.sync()
    }

    /// Fills a file with zeros. Unless the log is waiting for the file, the writes are throttled,
    /// because a log sync waits for all outstanding writes and could otherwise take a second.
    fn fill(&self, file: &dyn Blob) -> io::Result<()> {
        let zeros = vec![0; FILL_BLOCK.min(self.length) as usize];
        for offset in (0..self.length).step_by(zeros.len()) {
            let start = Instant::now();
            let block_len = (self.length - offset).min(FILL_BLOCK);
            file.write_at(offset, &zeros[..block_len as usize])?;
            if self.waiters.load(Ordering::Relaxed) == 0 {
                file.sync()?;
                // Sleep twice as long as the write took, to use the disk only a third of the time.
                std::thread::sleep(MAX_FILL_PAUSE.min(2 * start.elapsed()));
            }
        }
        file.sync()
    }
}

/// A rotation or a shutdown may have to wait for one such pause, however long a sync has taken.
const MAX_FILL_PAUSE: Duration = Duration::from_millis(500);

/// The minimum length of a segment.
pub const MIN_SEGMENT_BYTES: u64 = 2 * HEAD as u64;
