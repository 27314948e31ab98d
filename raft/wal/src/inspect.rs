//! Inspects a data directory for diagnostics, without changing or locking anything.
//!
//! Invariant: damage is reported as part of the result. Only a directory without a valid identity
//! is an error.
//!
//! It cannot tell whether the server is running. If so, the end of its log may appear
//! incomplete.

use crate::error::io_context;
use crate::files::{Folder, RealFolder};
use crate::identity::{self, IdentityFile};
use crate::open::read_identity;
use crate::record::{KeptSnapshots, Record, Records};
use crate::scan::{choose_snapshot, read_segment, scan_log};
use crate::segment::{HEAD, Segment};
use crate::{Descriptor, Identity, OpenError, Snapshots, pool};
use raft::core::{Hard, Index};
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// The result of [`inspect`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspection {
    /// The server that the directory belongs to.
    pub identity: Identity,
    /// The disk ID, which is stored in every file in the directory.
    pub disk: u64,
    /// The number of times the directory has been opened.
    pub incarnation: u32,
    /// The term and vote; the initial values if the log is damaged.
    pub hard: Hard,
    /// The highest commit index recorded in the log; 0 if the log is damaged.
    pub committed: Index,
    /// The segments, in order.
    pub segments: Vec<SegmentInfo>,
    /// The snapshots, in order.
    pub snapshots: Vec<SnapshotInfo>,
    /// The reason a server cannot start from this directory; `None` if all checksums are correct.
    pub damage: Option<String>,
}

/// A segment of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentInfo {
    /// The name of the file.
    pub file: String,
    /// The number of batches.
    pub batches: u64,
    /// The total size of the batches in bytes.
    pub bytes: u64,
    /// The lowest and highest entry index; `None` if the segment has no entries.
    pub entries: Option<(Index, Index)>,
}

/// A snapshot in the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// The name of the file.
    pub file: String,
    /// Whether the log refers to the snapshot. Unreferenced snapshots were never used or have not
    /// been deleted yet.
    pub referenced: bool,
    /// The damage, if there is any.
    pub damage: Option<String>,
}

/// Returns the number of times that a data directory has been opened.
///
/// # Errors
/// Returns an error if its identity cannot be read, or is missing although there is a log.
pub fn incarnation(folder: &dyn Folder) -> Result<u32, OpenError> {
    Ok(read_identity(folder)?.map_or(0, |owner| owner.incarnation))
}

/// Checks that a data directory belongs to this server, if it has been opened before.
///
/// # Errors
/// Returns an error if it belongs to another, or in the same cases as [`incarnation`].
pub fn check_owner(folder: &dyn Folder, expected: &crate::Identity) -> Result<(), OpenError> {
    read_identity(folder)?.map_or(Ok(()), |owner| owner.check(expected, folder))
}

/// Reads a data directory and checks its contents.
///
/// # Errors
/// Returns an error if the directory cannot be read or contains no valid identity.
pub fn inspect(folder: impl AsRef<Path>) -> Result<Inspection, OpenError> {
    let path = folder.as_ref();
    let folder: Arc<dyn Folder> = Arc::new(RealFolder::read_only(path));
    let names = folder.names().map_err(io_context("read", path))?;
    let Some(IdentityFile { identity, disk, incarnation }) = IdentityFile::read(&*folder)? else {
        let reason = format!(
            "{} is not a server data directory: it has no `{}` file",
            path.display(),
            identity::FILE
        );
        return Err(OpenError::Settings(reason));
    };

    // Recover the log as a server would, and note the error that would stop it.
    let snapshots = Snapshots::new(folder.clone(), disk);
    let mut hard = Hard::default();
    let mut committed = 0;
    let mut kept_snapshots = KeptSnapshots::default();
    let damage = match scan_log(&*folder, disk) {
        Ok(scanned) => {
            hard = scanned.replay.hard();
            committed = scanned.tail.committed;
            kept_snapshots = scanned.replay.kept();
            choose_snapshot(scanned.replay, &snapshots, |_| {}).err().map(|error| error.to_string())
        }
        Err(error) => Some(error.to_string()),
    };

    let snapshots = list_snapshots(&names, &kept_snapshots, &snapshots);
    let mut segments = Vec::new();
    for number in names.iter().filter_map(|name| pool::segment_number(name)) {
        segments.push(match read_segment(&*folder, disk, number) {
            Ok(segment) => describe(&segment),
            // `damage` contains the reason.
            Err(_) => SegmentInfo { file: pool::file_name(number), ..SegmentInfo::default() },
        });
    }

    Ok(Inspection { identity, disk, incarnation, hard, committed, segments, snapshots, damage })
}

/// Lists the snapshots among the files `names`, followed by those that the log refers to but that
/// are missing. Only the referenced ones are checked.
fn list_snapshots(
    names: &[String],
    kept: &KeptSnapshots,
    snapshots: &Snapshots,
) -> Vec<SnapshotInfo> {
    let referenced: Vec<&Descriptor> = kept.newest.iter().chain(&kept.older).collect();
    let mut files: Vec<String> =
        names.iter().filter(|name| name.ends_with(".snapshot")).cloned().collect();
    for descriptor in &referenced {
        let file = descriptor.file_name();
        if !names.contains(&file) {
            files.push(file);
        }
    }

    let mut infos = Vec::new();
    for file in files {
        let descriptor = referenced.iter().find(|descriptor| descriptor.file_name() == file);
        let damage = descriptor.and_then(|descriptor| snapshots.check(descriptor).err());
        let damage = damage.map(|error| error.to_string());
        infos.push(SnapshotInfo { file, referenced: descriptor.is_some(), damage });
    }
    infos
}

fn describe(segment: &Segment) -> SegmentInfo {
    let mut info = SegmentInfo { file: pool::file_name(segment.number), ..SegmentInfo::default() };
    let mut offset = HEAD;
    while let Some(batch) = segment.batch_at(offset) {
        info.batches += 1;
        info.bytes += (batch.end - batch.begin) as u64;
        for record in Records(batch.records) {
            if let Ok(Record::Entry { index, .. }) = record {
                let (first, last) = info.entries.unwrap_or((index, index));
                info.entries = Some((first.min(index), last.max(index)));
            }
        }
        offset = batch.end;
    }
    info
}

impl fmt::Display for Inspection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Identity { cluster, server } = &self.identity;
        writeln!(f, "server {server} of cluster {cluster}, started {} times", self.incarnation)?;
        // With a damaged log, the initial values only mean that the real ones are unknown.
        if self.damage.is_none() || self.hard != Hard::default() {
            let vote =
                self.hard.vote.map_or("no vote".to_owned(), |vote| format!("vote for {vote}"));
            writeln!(
                f,
                "term {}, {vote}, committed up to index {} or later",
                self.hard.term, self.committed
            )?;
        }

        for SegmentInfo { file, batches, bytes, entries } in &self.segments {
            let entries = entries.map_or("no entries".to_owned(), |(first, last)| {
                format!("entries {first} to {last}")
            });
            writeln!(f, "{file}: {entries}, {batches} batches, {bytes} bytes")?;
        }

        for SnapshotInfo { file, referenced, damage } in &self.snapshots {
            let state = match damage {
                Some(damage) => damage,
                None if *referenced => "undamaged",
                None => "not used",
            };
            writeln!(f, "{file}: {state}")?;
        }

        match &self.damage {
            Some(damage) => writeln!(f, "A server cannot start from this directory: {damage}"),
            None => writeln!(f, "All checksums in the log are valid."),
        }
    }
}
