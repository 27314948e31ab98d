//! The versioned store, which follows etcd's data model: every write has a revision, old revisions
//! can be read and watched until they are compacted, transactions compare and change several keys
//! atomically, and a lease's keys are all deleted together when it expires.
//!
//! ```text
//! command of the log ─▶ Store::execute ─▶ answer
//!                          │   │
//!              Store::read ┘   └ Store::events ─▶ watchers
//! ```
//!
//! Invariants:
//! - The state depends only on the executed commands. The store uses no clock, no randomness and no
//!   files.
//! - All changes of a command have the same revision. Only [`Command::DoOverlapping`] can change a
//!   key more than once.
//! - Commands are atomic: a refused command changes nothing.
//!
//! Decision: all versions are in memory, sorted by key, and a separate list records which key
//! changed at which revision. Reason: a read at any revision is a simple lookup, and slow watchers
//! need no buffers because they read the list. Rejected: a persistent tree for each revision, which
//! needs twice the memory for a million keys.

mod answer;
pub mod auth;
mod authorize;
mod bytes;
mod changes;
mod execute;
mod footprint;
mod grants;
mod growth;
mod history;
mod index;
mod key_map;
mod keys;
mod read;
mod record;
mod request;
mod scan;
mod snapshot;
mod store;
mod validate;
mod versions;
mod waiting;

#[doc(hidden)]
pub use answer::CommandError as Refusal; // the released name
pub use answer::{Answer, CommandError, Done, Event, Pair, ReadResult};
pub use authorize::Requirement;
pub use bytes::Bytes;
pub use changes::EventScan;
pub use footprint::Footprint;
pub use history::DEFAULT_HISTORY_BYTES;
pub use keys::Keys;
pub use record::Version;
pub use request::{
    Command, Compare, Delete, Field, LeaseId, MAX_OPERATIONS, Operand, Operation, Put, Read,
    Relation, Revision, Txn,
};
pub use scan::{Hold, Scan};
pub use snapshot::{Head, KeyHistory, Next, Snapshot, StoreBuilder};
pub use store::Store;
pub use waiting::Waiters;
