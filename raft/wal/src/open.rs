//! Opens a data directory. Nothing is modified until its owner has been checked and the log has
//! been read.
//!
//! Invariants
//! - A rejected directory is left unchanged.
//! - The new incarnation is durable before the server receives any data.
//!
//! A new log is never created in a directory that a server has already used.

use crate::entries::{Entries, Extents};
use crate::error::io_context;
use crate::files::{Folder, is_full};
use crate::identity::IdentityFile;
use crate::metadata::{LogMetadata, Summary};
use crate::pool::{self, FREE_SEGMENT, OpenSegment, Pool, UsedSegment};
use crate::record::{Record, Records};
use crate::recover::recover;
use crate::recovery::{Damage, Recovery, Tail};
use crate::replay::{RecoveredState, Replay};
use crate::segment::{Batch, HEAD, Segment, SegmentHeader};
use crate::snapshots::{NEW_SUFFIX, Snapshots};
use crate::writer::Writer;
use crate::{Fault, Identity, OpenError};
use raft::core::{Index, Saved};
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::Arc;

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
    pub(crate) pool: Arc<Pool>,
    pub(crate) writer: Writer,
    pub(crate) snapshots: Snapshots,
    /// The recovered state, without its entries.
    pub(crate) saved: Saved,
    pub(crate) entries: Entries,
    pub(crate) metadata: LogMetadata,
    pub(crate) incarnation: u32,
    /// The highest commit index recorded in the log.
    pub(crate) committed: Index,
}

/// The result of reading all segments.
pub(crate) struct ScannedLog {
    pub(crate) replay: Replay,
    pub(crate) extents: Extents,
    pub(crate) tail: Tail,
    pub(crate) used_segments: VecDeque<UsedSegment>,
    /// The segments after the end of the log.
    pub(crate) later_segments: Vec<u64>,
}

/// Opens the log in a directory that the caller has locked.
pub(crate) fn open(
    folder: &Arc<dyn Folder>,
    identity: &Identity,
    options: &Options,
) -> Result<OpenLog, OpenError> {
    let owner = match IdentityFile::read(&**folder)? {
        Some(owner) => owner,
        None => init_identity(&**folder, identity)?,
    };
    owner.check(identity, &**folder)?;

    let snapshots = Snapshots::new(folder.clone(), owner.disk);
    if owner.incarnation == 0 {
        create_log(folder, owner, snapshots, options)
    } else {
        resume_log(folder, owner, snapshots, options)
    }
}

/// Initializes the identity of a directory that does not belong to a server yet.
fn init_identity(folder: &dyn Folder, identity: &Identity) -> Result<IdentityFile, OpenError> {
    let io_error = |error| io_context("use", &folder.path(""))(error);
    let names = folder.names().map_err(io_error)?;
    if names.iter().any(|name| name.ends_with(".segment") || name.ends_with(".snapshot")) {
        let reason = "the file is missing, but the directory contains a log".to_owned();
        return Err(OpenError::Damaged {
            file: folder.path(crate::identity::FILE),
            byte: None,
            what: reason,
        });
    }

    let owner = IdentityFile {
        identity: identity.clone(),
        disk: folder.random_u64().map_err(io_error)?,
        incarnation: 0,
    };
    owner.write(folder)?;
    Ok(owner)
}

/// Whether a file is a snapshot or a segment that was being written, and not an operator's.
fn is_unfinished(name: &str) -> bool {
    name.strip_suffix(NEW_SUFFIX)
        .is_some_and(|stem| stem == FREE_SEGMENT || stem.parse::<u64>().is_ok())
}

/// Creates an empty log. Starts over if a crash interrupted an earlier attempt.
fn create_log(
    folder: &Arc<dyn Folder>,
    owner: IdentityFile,
    snapshots: Snapshots,
    options: &Options,
) -> Result<OpenLog, OpenError> {
    let (pool, writer) = create_segments(folder, owner.disk, options)
        .map_err(io_context("create a log in", &folder.path("")))?;

    // Write the incarnation last. While it is 0, a restart discards the partial log.
    IdentityFile { incarnation: 1, ..owner }.write(&**folder)?;

    let entries = Entries { folder: folder.clone(), extents: Extents::default(), base: 0 };
    let saved = Saved::default();
    let metadata = LogMetadata::default();
    Ok(OpenLog { pool, writer, snapshots, saved, entries, metadata, incarnation: 1, committed: 0 })
}

/// Removes what an earlier attempt has left, and begins the first segment.
fn create_segments(
    folder: &Arc<dyn Folder>,
    disk: u64,
    options: &Options,
) -> io::Result<(Arc<Pool>, Writer)> {
    for name in &folder.names()? {
        if pool::segment_number(name).is_some() || name == FREE_SEGMENT || is_unfinished(name) {
            folder.remove(name)?;
        }
    }
    folder.sync()?;

    let pool = Arc::new(Pool::new(folder.clone(), disk, options.segment_bytes, VecDeque::new(), 1));
    Ok((pool.clone(), Writer::begin(pool, options.fsync)?))
}

/// Opens an existing log.
fn resume_log(
    folder: &Arc<dyn Folder>,
    owner: IdentityFile,
    snapshots: Snapshots,
    options: &Options,
) -> Result<OpenLog, OpenError> {
    let path = folder.path("");
    let ScannedLog { replay, extents, tail, used_segments, mut later_segments } =
        scan_log(&**folder, owner.disk)?;

    // Choose the snapshot to start from.
    let warn = |reason: &str| {
        tracing::warn!(
            "{reason}. The previous snapshot and the log contain the same data, so the server is \
             recovering from them instead"
        );
    };
    let RecoveredState { saved, metadata } = replay
        .finish(|snapshot| snapshots.check(snapshot), warn)
        .map_err(|reason| directory_error(&**folder, reason))?;
    let entries = Entries { folder: folder.clone(), extents, base: metadata.base.index };

    // Everything from here on modifies the directory.
    let incarnation = owner.incarnation.saturating_add(1);
    let owner = IdentityFile { incarnation, ..owner };
    write_identity(&**folder, &owner, &mut later_segments)?;

    let next_segment = tail.segment + 1;
    let pool =
        Pool::new(folder.clone(), owner.disk, options.segment_bytes, used_segments, next_segment);
    let pool = Arc::new(pool);
    let writer = remove_unused_files(&**folder, &pool, &later_segments)
        .and_then(|()| resume_writer(pool.clone(), &tail, &metadata.summary(), options))
        .map_err(io_context("reopen the log in", &path))?;

    let committed = tail.committed.min(metadata.last_index());
    Ok(OpenLog { pool, writer, snapshots, saved, entries, metadata, incarnation, committed })
}

/// Writes the identity file. If the disk is full, makes room by removing `later_segments`, which
/// hold no part of the log.
fn write_identity(
    folder: &dyn Folder,
    owner: &IdentityFile,
    later_segments: &mut Vec<u64>,
) -> Result<(), OpenError> {
    let written = owner.write(folder);
    let is_disk_full = matches!(&written, Err(OpenError::Io { why, .. }) if is_full(why));
    if !is_disk_full || later_segments.is_empty() {
        return written;
    }

    while let Some(number) = later_segments.pop() {
        let removed = folder.remove(&pool::file_name(number)).and_then(|()| folder.sync());
        removed.map_err(io_context("free disk space in", &folder.path("")))?;
    }
    owner.write(folder)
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
    let header = SegmentHeader::decode(&file.read_at(0, HEAD as u64)?).map_err(io::Error::other)?;
    let segment = OpenSegment { number: tail.segment, salt: header.salt, file };
    Writer::resume(pool, segment, tail, summary, options.fsync)
}

/// Returns the state that a restarted server would recover, without changing anything.
pub(crate) fn read_saved(
    folder: &Arc<dyn Folder>,
    snapshots: &Snapshots,
) -> Result<(Saved, Entries), OpenError> {
    let ScannedLog { replay, extents, .. } = scan_log(&**folder, snapshots.disk())?;
    let RecoveredState { saved, metadata } = replay
        .finish(|snapshot| snapshots.check(snapshot), |error| tracing::warn!("{error}"))
        .map_err(|reason| directory_error(&**folder, reason))?;
    Ok((saved, Entries { folder: folder.clone(), extents, base: metadata.base.index }))
}

/// What the batches that recovery has accepted so far amount to.
#[derive(Default)]
struct AcceptedBatches {
    replay: Replay,
    extents: Extents,
    used_segments: VecDeque<UsedSegment>,
}

impl AcceptedBatches {
    /// Replays a batch's records, and notes where its entries are.
    fn add(&mut self, segment: &Segment, batch: &Batch<'_>) -> Result<(), Fault> {
        // The index up to which the batch leaves the earlier entries alone.
        let mut unchanged = self.replay.last_index();
        for (position, record) in Records(batch.records).enumerate() {
            let record = record?;
            let is_entry = matches!(record, Record::Entry { .. });
            self.replay.apply(record)?;

            let last = self.replay.last_index();
            // An entry may have replaced another one at its index, so that index counts as changed.
            unchanged = unchanged.min(if is_entry { last - 1 } else { last });
            // A segment's first record states the last index before the segment.
            if position == 0 && batch.begin == HEAD {
                self.used_segments
                    .push_back(UsedSegment { number: segment.number, previous_index: last });
            }
        }
        self.extents.add(segment, batch, unchanged, self.replay.last_index());
        Ok(())
    }
}

/// Reads all segments in order.
pub(crate) fn scan_log(folder: &dyn Folder, disk: u64) -> Result<ScannedLog, OpenError> {
    let names = folder.names().map_err(io_context("read", &folder.path("")))?;
    let numbers: Vec<u64> = names.iter().filter_map(|name| pool::segment_number(name)).collect();
    let (Some(first), Some(last)) = (numbers.first(), numbers.last()) else {
        return Err(directory_error(folder, "the directory contains no log".to_owned()));
    };

    // Read each segment only when recovery asks for it, and stop at the first error.
    let mut read_error = None;
    let segments = (*first..=*last).map_while(|number| match read_segment(folder, disk, number) {
        Ok(segment) => Some(segment),
        Err(error) => {
            read_error = Some(error);
            None
        }
    });

    let mut accepted = AcceptedBatches::default();
    let mut on_batch = |segment: &Segment, batch: &Batch<'_>| accepted.add(segment, batch);
    let mut log = Recovery::new(&mut on_batch);
    let recovered = recover(segments, &mut log);
    let tail = log.tail;

    // Report a read error first. It cuts the list of segments short, which recovery may have
    // mistaken for damage or for the end of the log.
    if let Some(error) = read_error {
        return Err(error);
    }
    recovered.map_err(|Damage { segment, at, what }| {
        file_error(folder, &pool::file_name(segment), Some(at as u64), what)
    })?;

    let AcceptedBatches { replay, extents, used_segments } = accepted;
    let later_segments = numbers.into_iter().filter(|number| *number > tail.segment).collect();
    Ok(ScannedLog { replay, extents, tail, used_segments, later_segments })
}

/// Reads a segment and checks that its header matches its name and this disk.
pub(crate) fn read_segment(
    folder: &dyn Folder,
    disk: u64,
    number: u64,
) -> Result<Segment, OpenError> {
    let name = pool::file_name(number);
    let path = folder.path(&name);
    let bytes = match folder.open(&name).and_then(|file| file.read_at(0, u64::MAX)) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Err(file_error(folder, &name, None, "the segment is missing".into()));
        }
        bytes => bytes.map_err(io_context("read", &path))?,
    };

    let header = check_header(&bytes, disk, number)
        .map_err(|kind| file_error(folder, &name, Some(0), kind))?;
    Ok(Segment { number, salt: header.salt, bytes })
}

fn check_header(bytes: &[u8], disk: u64, number: u64) -> Result<SegmentHeader, Fault> {
    let header = SegmentHeader::decode(bytes)?;
    if header.disk != disk {
        return Err("the segment belongs to another disk".into());
    }
    if header.number != number {
        let reason =
            format!("the file contains segment {}, which does not match its name", header.number);
        return Err(reason.into());
    }
    Ok(header)
}

/// Returns the error for damage that is not in any one file.
fn directory_error(folder: &dyn Folder, reason: String) -> OpenError {
    OpenError::Damaged { file: folder.path(""), byte: None, what: reason }
}

fn file_error(folder: &dyn Folder, name: &str, offset: Option<u64>, fault: Fault) -> OpenError {
    match fault {
        Fault::Newer => OpenError::Newer(folder.path(name)),
        Fault::Damaged(reason) => {
            OpenError::Damaged { file: folder.path(name), byte: offset, what: reason }
        }
    }
}
