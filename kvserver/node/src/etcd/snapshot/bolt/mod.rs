//! The file format of bbolt, etcd's database, as far as snapshots need it: buckets that are not
//! nested.
//!
//! A file consists of pages. The first two are headers, of which the valid one with the higher
//! transaction ID counts. It names the root of a B+ tree whose values are buckets; each bucket is
//! another B+ tree. All numbers are in little-endian order.

mod layout;
mod read;
#[cfg(test)]
mod tests;
mod write;

pub(super) use read::{Database, has_magic};
pub(super) use write::{Bucket, Writer};
