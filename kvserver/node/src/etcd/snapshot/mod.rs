//! etcd's snapshot files, for moving data from etcd and back.
//!
//! A snapshot is a bbolt database followed by its SHA-256. The bucket `key` has an entry for every
//! change, `lease` has one for every lease, and `meta` has the revision of the last compaction.
//!
//! Decision: a reader and a writer of our own, because only whole files are read and written.
//! Rejected: `bolt-lite`, which reports a corrupted bucket as a missing one and does not verify the
//! header's checksum; `bbolt-rs`, a complete database with two dozen dependencies, which maps the
//! file into memory and so cannot use a pipe.

mod bolt;
mod export;
mod import;
mod users;

pub(crate) use import::KEEP_REVISION;
pub use import::{EtcdSnapshot, OversizedKey, is_etcd_snapshot};
