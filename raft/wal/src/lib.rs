//! Durable storage for a production Raft server: a segmented write-ahead log, and snapshots in
//! separate files.
//!
//! [`Wal`] implements [`Store`](raft::storage::Store) for the `raft` crate's driver. A write only
//! appends to a buffer. A sync passes the buffer to the log thread, which writes it as one batch
//! and syncs the file once. A second thread prepares the next segment and deletes files that are no
//! longer needed. [`Snapshots`] writes the service's state to a file, and Raft itself handles only
//! its [`Descriptor`].
//!
//! # Using this crate in a server
//!
//! - A snapshot's file must be in the directory before Raft receives the snapshot; otherwise the
//!   server stops. When an InstallSnapshot arrives, first transfer the file ([`Snapshots::receive`]
//!   on this server, [`Snapshots::chunk`] on the other one), and only then pass the message to
//!   Raft.
//! - While [`Wal::space`] reports low disk space, reject client writes. Raft itself still needs a
//!   little space.
//! - Call [`Wal::committed`] regularly with the commit index. After a restart, the server then
//!   knows immediately which entries are committed.
//! - A failed sync stops the server. Restarting it is safe, because data that might not be durable
//!   is rewritten before the server relies on it.
//!
//! # The data directory
//!
//! | file | content |
//! |---|---|
//! | `identity` | the server that the directory belongs to, and the number of times it was opened |
//! | `0000000001.segment`, … | the log: see `segment.rs` and `record.rs` |
//! | `….snapshot` | a snapshot: see `chunks.rs` |
//! | `free.segment` | an old segment that will be reused |
//! | `….new`, `….part` | files that are being written or received |
//! | `lock` | empty; locked while a server is running |
//!
//! Invariants
//! - Data covered by a completed sync survives any crash. If such data is missing, the directory is
//!   rejected. But an older or truncated copy of the last used segment can look like a crash.
//! - Unsynced writes may be lost, but if one is lost, so are all later ones.
//! - A rejected directory is left unchanged.
//! - A write that no correct Raft makes, such as a second vote in one term, fails the next sync and
//!   is never stored.
//!
//! Damage is never repaired by discarding data.

#[allow(unused_imports, reason = "anything that students print is recorded in the trace")]
#[macro_use(print, println, eprint, eprintln, dbg, note)]
extern crate labrpc;

mod chunks;
mod deprecated;
mod descriptor;
mod entries;
mod error;
mod files;
mod housekeeper;
mod identity;
mod inspect;
mod lock;
pub mod memory;
mod metadata;
mod open;
mod pool;
mod reader;
pub mod record;
pub mod recover;
pub mod recovery;
pub mod replay;
mod scan;
pub mod segment;
mod snapshots;
mod space;
pub mod specimen;
mod stepped;
mod tasks;
mod thread;
mod wal;
mod write_buffer;
mod writer;

pub use descriptor::Descriptor;
pub use entries::Entries;
pub use error::{Fault, OpenError};
pub use files::{Blob, FileId, Folder, RealFolder, replace};
pub use identity::Identity;
pub use inspect::{Inspection, SegmentInfo, SnapshotInfo, check_owner, incarnation, inspect};
pub use open::Options;
pub use pool::{MIN_SEGMENT_BYTES, segment_number};
pub use reader::DiskReader;
pub use snapshots::{SnapshotReader, SnapshotReceiver, SnapshotWriter, Snapshots};
pub use space::Space;
pub use stepped::SteppedLog;
pub use wal::Wal;

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use deprecated::{Reading, Receiving};
