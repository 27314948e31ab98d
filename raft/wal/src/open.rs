//! Opens a data directory. Nothing is modified until its owner has been checked and the log has
//! been read.
//!
//! Invariants
//! - A rejected directory is left unchanged.
//! - The new incarnation is durable before the server receives any data.
//!
//! A new log is never created in a directory that a server has already used.

use crate::entries::Entries;
use crate::error::io_context;
use crate::files::{Folder, is_full};
use crate::housekeeper::Housekeeper;
use crate::identity::{self, IdentityFile};
use crate::metadata::Summary;
use crate::pool::{self, FREE_SEGMENT, OpenSegment, Pool, UNFINISHED_SEGMENT};
use crate::recovery::Tail;
use crate::replay::RecoveredState;
use crate::scan::{ScannedLog, choose_snapshot, file_error, read_segment, scan_log};
use crate::segment::{HEAD, SegmentHeader};
use crate::snapshots::{Snapshots, is_temporary};
use crate::thread::LogThread;
use crate::write_buffer::WriteBuffer;
use crate::writer::Writer;
use crate::{Descriptor, Identity, OpenError};
use raft::core::Saved;
use std::io;
use std::sync::{Arc, mpsc};

/// Storage options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The length of a segment in bytes; 64 MiB by default. A log may contain segments of different
    /// lengths.
    pub segment_bytes: u64,
    /// Whether a sync waits until the data is on disk. If disabled, a server replies sooner, but a
    /// power failure can make it lose votes and entries that it has acknowledged, and the cluster
    /// can lose committed data.
    pub fsync: bool,
    /// The number of bytes that must stay free on the disk; by default, the size of two segments
    /// and the latest snapshot.
    pub reserve_bytes: Option<u64>,
}

impl Default for Options {
    fn default() -> Self {
        Options { segment_bytes: 64 << 20, fsync: true, reserve_bytes: None }
    }
}

/// An open log whose threads have not been started yet.
pub(crate) struct OpenLog {
    pub(crate) write_buffer: WriteBuffer,
    pub(crate) log: LogThread,
    pub(crate) housekeeper: Housekeeper,
    /// The recovered state, without its entries.
    pub(crate) saved: Saved,
    pub(crate) entries: Entries,
    pub(crate) incarnation: u32,
}

/// Opens the log in a directory that the caller has locked.
pub(crate) fn open(
    folder: &Arc<dyn Folder>,
    identity: &Identity,
    options: &Options,
) -> Result<OpenLog, OpenError> {
    let owner = match read_identity(&**folder)? {
        Some(owner) => owner,
        None => init_identity(&**folder, identity)?,
    };
    owner.check(identity, &**folder)?;

    let is_new = owner.incarnation == 0;
    let ScannedLog { replay, extents, tail, used_segments, later_segments } = if is_new {
        check_never_used(&**folder, owner.disk)?;
        ScannedLog::default()
    } else {
        scan_log(&**folder, owner.disk)?
    };
    let snapshots = Snapshots::new(folder.clone(), owner.disk);
    let RecoveredState { saved, metadata } = choose_snapshot(replay, &snapshots, |reason| {
        tracing::warn!(
            "{reason}. The previous snapshot and the log contain the same data, so the server is \
             recovering from them instead"
        );
    })?;
    let entries = Entries { folder: folder.clone(), extents, base: metadata.base.index };
    let summary = metadata.summary();
    let committed = tail.committed.min(metadata.last_index());

    // Everything from here on modifies the directory.
    let owner = IdentityFile { incarnation: owner.incarnation.saturating_add(1), ..owner };
    let pool = Pool::new(
        folder.clone(),
        owner.disk,
        options.segment_bytes,
        used_segments,
        tail.segment + 1,
    );
    let pool = Arc::new(pool);
    let writer = if is_new {
        create_log(&**folder, &owner, pool.clone(), options)?
    } else {
        write_identity(&**folder, &owner, &later_segments)?;
        remove_unused_files(&**folder, &pool, &later_segments)
            .and_then(|()| resume_writer(pool.clone(), &tail, &summary, options))
            .map_err(io_context("reopen the log in", &folder.path("")))?
    };

    let (to_housekeeper, updates) = mpsc::channel();
    let kept = summary.kept.clone();
    let housekeeper =
        Housekeeper::new(pool, kept, updates, options.reserve_bytes, snapshots.clone());
    let log = LogThread::new(writer, snapshots, to_housekeeper, summary, committed);
    let write_buffer = WriteBuffer::new(metadata, committed);
    Ok(OpenLog { write_buffer, log, housekeeper, saved, entries, incarnation: owner.incarnation })
}

/// Reads the identity; `None` only if there is no log either.
pub(crate) fn read_identity(folder: &dyn Folder) -> Result<Option<IdentityFile>, OpenError> {
    if let Some(owner) = IdentityFile::read(folder)? {
        return Ok(Some(owner));
    }
    let names = match folder.names() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        names => names.map_err(io_context("use", &folder.path("")))?,
    };
    if names.iter().any(|name| holds_data(name) || name == FREE_SEGMENT) {
        let reason = "the file is missing, but the directory contains a log";
        return Err(file_error(folder, identity::FILE, None, reason.into()));
    }
    Ok(None)
}

/// Initializes the identity of a directory that does not belong to a server yet.
fn init_identity(folder: &dyn Folder, identity: &Identity) -> Result<IdentityFile, OpenError> {
    let owner = IdentityFile {
        identity: identity.clone(),
        disk: folder.random_u64().map_err(io_context("use", &folder.path("")))?,
        incarnation: 0,
    };
    owner.write(folder)?;
    Ok(owner)
}

/// Checks that the directory contains no more than a failed first start leaves: the first batch.
fn check_never_used(folder: &dyn Folder, disk: u64) -> Result<(), OpenError> {
    let names = folder.names().map_err(io_context("read", &folder.path("")))?;
    for name in names.iter().filter(|name| holds_data(name)) {
        let is_first = pool::segment_number(name) == Some(1);
        if !is_first || read_segment(folder, disk, 1)?.batches_after(HEAD).count() > 1 {
            let reason = "the file is from before the first start, but the log has been used";
            return Err(file_error(folder, identity::FILE, None, reason.into()));
        }
    }
    Ok(())
}

/// Whether a file is a segment or a snapshot, and not an operator's.
fn holds_data(name: &str) -> bool {
    pool::segment_number(name).is_some() || Descriptor::index_in(name).is_some()
}

/// Whether a file is a snapshot or a segment that was being written, and not an operator's.
fn is_unfinished(name: &str) -> bool {
    name == UNFINISHED_SEGMENT || is_temporary(name)
}

/// Creates an empty log. Starts over if a crash interrupted an earlier attempt.
fn create_log(
    folder: &dyn Folder,
    owner: &IdentityFile,
    pool: Arc<Pool>,
    options: &Options,
) -> Result<Writer, OpenError> {
    let writer = free_space(folder, &[1])
        .and_then(|()| Writer::begin(pool, options.fsync))
        .map_err(io_context("create a log in", &folder.path("")))?;
    // Write the incarnation last. While it is 0, a restart discards the partial log.
    owner.write(folder)?;
    Ok(writer)
}

/// Writes the identity file. If the disk is full, first removes what holds no part of the log.
fn write_identity(
    folder: &dyn Folder,
    owner: &IdentityFile,
    later_segments: &[u64],
) -> Result<(), OpenError> {
    match owner.write(folder) {
        Err(OpenError::Io { why, .. }) if is_full(&why) => {
            free_space(folder, later_segments)
                .map_err(io_context("free disk space in", &folder.path("")))?;
            owner.write(folder)
        }
        written => written,
    }
}

/// Removes these segments, the spare one, and unfinished files.
fn free_space(folder: &dyn Folder, segments: &[u64]) -> io::Result<()> {
    // Remove the last segment first, so that there is never a gap.
    for name in folder.names()?.iter().rev() {
        let is_listed = pool::segment_number(name).is_some_and(|number| segments.contains(&number));
        if is_listed || name == FREE_SEGMENT || is_unfinished(name) {
            folder.remove(name)?;
            folder.sync()?;
        }
    }
    // A process that crashed may have left other names unsynced.
    folder.sync()
}

/// Removes unfinished files, and retires the segments after the end of the log.
fn remove_unused_files(folder: &dyn Folder, pool: &Pool, later_segments: &[u64]) -> io::Result<()> {
    for name in folder.names()?.iter().filter(|name| is_unfinished(name)) {
        folder.remove(name)?;
    }
    // Retire the last one first, so that there is never a gap.
    for number in later_segments.iter().rev() {
        pool.retire(*number)?;
    }
    Ok(())
}

/// Opens the segment in which the log ends, and resumes writing there.
fn resume_writer(
    pool: Arc<Pool>,
    tail: &Tail,
    summary: &Summary,
    options: &Options,
) -> io::Result<Writer> {
    let file = pool.open(tail.segment)?;
    if file.length()? < pool.length() {
        // A segment that is shorter than the next one could be taken for a truncated one.
        file.write_at(pool.length() - 1, &[0])?;
    }
    let header = SegmentHeader::decode(&file.read_at(0, HEAD as u64)?).map_err(io::Error::other)?;
    let segment = OpenSegment { number: tail.segment, salt: header.salt, file };
    Writer::resume(pool, segment, tail, summary, options.fsync)
}
