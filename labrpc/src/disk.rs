//! The disk: a journal of records that are durable only after a sync.

use crate::LocalBoxFuture;
use std::io;

/// A node's disk. Records are opaque, and numbered 1, 2, 3 … across all incarnations.
///
/// A crash preserves some prefix of the unsynced records. The last record in that prefix may be
/// incomplete, in which case neither it nor any later record is read back.
pub trait Disk {
    /// Appends a record and returns its number. The record is not durable yet.
    fn write(&self, record: &[u8]) -> u64;

    /// Completes when every record written before this call is durable.
    fn sync(&self) -> LocalBoxFuture<'static, io::Result<()>>;

    /// Returns every record on the disk with its number, oldest first. Called once, when an
    /// incarnation starts.
    fn read(&self) -> io::Result<Vec<(u64, Vec<u8>)>>;

    /// Allows the disk to drop the records below `number` once every record written before this
    /// call is durable, so that a compacted log takes less space.
    fn forget_before(&self, number: u64);

    /// Returns the size in bytes of the records that a restart would read now, durable or not.
    fn size(&self) -> u64;
}
