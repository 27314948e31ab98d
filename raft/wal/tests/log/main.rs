//! Tests the log on simulated disks that crash, suffer bit rot and fill up, and on real files.
//!
//! The log's sources are compiled directly into this test program, because the tests replace the file system, and
//! students receive neither these tests nor their dependencies.

#![allow(dead_code, unreachable_pub, unused_imports, reason = "the tests use only part of the sources")]

mod crash;
mod disk;
mod faults;
mod format;
mod real;
mod rot;
mod server;

#[path = "../../src/chunks.rs"]
mod chunks;
#[path = "../../src/descriptor.rs"]
mod descriptor;
#[path = "../../src/error.rs"]
mod error;
#[path = "../../src/files.rs"]
mod files;
#[path = "../../src/identity.rs"]
mod identity;
#[path = "../../src/inspect.rs"]
mod inspect;
#[path = "../../src/keeper.rs"]
mod keeper;
#[path = "../../src/metadata.rs"]
mod metadata;
#[path = "../../src/open.rs"]
mod open;
#[path = "../../src/pool.rs"]
mod pool;
#[path = "../../src/reader.rs"]
mod reader;
#[path = "../../src/record.rs"]
mod record;
#[path = "../../src/recover.rs"]
mod recover;
#[path = "../../src/recovery.rs"]
mod recovery;
#[path = "../../src/replay.rs"]
mod replay;
#[path = "../../src/segment.rs"]
mod segment;
#[path = "../../src/snapshots.rs"]
mod snapshots;
#[path = "../../src/space.rs"]
mod space;
#[path = "../../src/thread.rs"]
mod thread;
#[path = "../../src/wal.rs"]
mod wal;
#[path = "../../src/write_buffer.rs"]
mod write_buffer;
#[path = "../../src/writer.rs"]
mod writer;

pub use descriptor::Descriptor;
pub use error::{Fault, OpenError};
pub use identity::Identity;
pub use inspect::{Inspection, SegmentInfo, SnapshotInfo, inspect};
pub use open::Options;
pub use reader::DiskReader;
pub use snapshots::{SnapshotReader, SnapshotReceiver, Snapshots};
pub use space::Space;
pub use wal::Wal;
