//! Reads the log in a data directory and checks it, without modifying anything.

use crate::entries::Extents;
use crate::error::io_context;
use crate::files::Folder;
use crate::pool::{self, UsedSegment};
use crate::record::{Record, Records};
use crate::recover::recover;
use crate::recovery::{Damage, Recovery, Tail};
use crate::replay::{RecoveredState, Replay};
use crate::segment::{BATCH_HEADER_BYTES, Batch, HEAD, Segment, SegmentHeader};
use crate::{Descriptor, Fault, OpenError, Snapshots};
use std::collections::VecDeque;
use std::io::ErrorKind;

/// No log reaches this segment number. The limit leaves the pool room to keep counting.
const MAX_SEGMENT_NUMBER: u64 = u64::MAX / 2;

/// The result of reading all segments.
#[derive(Default)]
pub(crate) struct ScannedLog {
    pub(crate) replay: Replay,
    pub(crate) extents: Extents,
    pub(crate) tail: Tail,
    pub(crate) used_segments: VecDeque<UsedSegment>,
    /// The segments after the end of the log.
    pub(crate) later_segments: Vec<u64>,
}

impl ScannedLog {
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
        return Err(file_error(folder, "", None, "the directory contains no log".into()));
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

    let mut accepted = ScannedLog::default();
    let mut on_batch = |segment: &Segment, batch: &Batch<'_>| accepted.add(segment, batch);
    let mut log = Recovery::new(&mut on_batch);
    let recovered = recover(segments, &mut log);
    let tail = log.tail;

    // Report a read error first. It cuts the list of segments short, which recovery may have
    // mistaken for damage or for the end of the log.
    if let Some(error) = read_error {
        return Err(error);
    }
    if let Err(Damage { segment, at, mut what }) = recovered {
        // The segment that is prepared in advance has no first batch either.
        if let Fault::Damaged(reason) = &mut what
            && tail.next == 0
            && segment > 1
        {
            *reason += &format!(", or {} is missing", pool::file_name(segment - 1));
        }
        return Err(file_error(folder, &pool::file_name(segment), Some(at as u64), what));
    }
    if tail.segment < *last {
        check_not_truncated(folder, disk, &tail)?;
    }

    let later_segments = numbers.into_iter().filter(|number| *number > tail.segment).collect();
    Ok(ScannedLog { tail, later_segments, ..accepted })
}

/// Checks that the log does not end merely because its file was cut short, as by an interrupted
/// copy. The next segment, which must exist, shows how long the file was at least.
fn check_not_truncated(folder: &dyn Folder, disk: u64, tail: &Tail) -> Result<(), OpenError> {
    let length = |number| {
        let name = pool::file_name(number);
        let length = folder.open(&name).and_then(|file| file.length());
        length.map_err(io_context("read", &folder.path(&name)))
    };
    if length(tail.segment)? >= length(tail.segment + 1)? {
        return Ok(());
    }

    // Nothing is lost if unused space follows the last batch.
    let Segment { number, salt, bytes } = read_segment(folder, disk, tail.segment)?;
    let next_header = bytes.get(tail.at..tail.at + BATCH_HEADER_BYTES);
    if next_header.is_some_and(|header| !header.starts_with(&salt.to_le_bytes())) {
        return Ok(());
    }
    let end = Some(bytes.len() as u64);
    Err(file_error(folder, &pool::file_name(number), end, "the file is truncated".into()))
}

/// Returns the state that starts from the newest usable snapshot. See [`Replay::finish`].
pub(crate) fn choose_snapshot(
    replay: Replay,
    snapshots: &Snapshots,
    warn: impl FnMut(&str),
) -> Result<RecoveredState, OpenError> {
    // A file that cannot be read, for example because of its owner, may well be intact.
    let mut read_error = None;
    let check = |snapshot: &Descriptor| {
        let Err(error) = snapshots.check(snapshot) else { return Ok(()) };
        let reason = error.to_string();
        if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData) {
            read_error = Some(error);
        }
        Err(reason)
    };
    let folder = &**snapshots.folder();
    replay.finish(check, warn).map_err(|reason| match read_error {
        Some(error) => io_context("read", &folder.path(""))(error),
        None => file_error(folder, "", None, reason.into()),
    })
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
    if number > MAX_SEGMENT_NUMBER {
        return Err("the segment number is out of range".into());
    }
    Ok(header)
}

/// Returns the error for a fault in a file, or in the directory as a whole if `name` is empty.
pub(crate) fn file_error(
    folder: &dyn Folder,
    name: &str,
    offset: Option<u64>,
    fault: Fault,
) -> OpenError {
    match fault {
        Fault::Newer => OpenError::Newer(folder.path(name)),
        Fault::Damaged(reason) => {
            OpenError::Damaged { file: folder.path(name), byte: offset, what: reason }
        }
    }
}
