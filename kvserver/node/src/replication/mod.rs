//! Replicates a state machine with Raft, and provides the versioned store as one such machine.
//!
//! ```text
//! request ─▶ Replica::execute ─▶ the leader's Raft ─▶ log ─▶ Machine::execute, on every server ─▶ answer
//! ```
//!
//! [`Replica`] is independent of the store and replicates any [`Machine`]. [`StoreMachine`] is the
//! store as a machine; [`Watcher`] delivers its events, and [`Leases`] expires leases that are not
//! renewed.

mod entry;
mod epochs;
mod error;
mod executed_requests;
mod leases;
mod log;
mod migration;
pub(crate) mod pacer;
mod rechecks;
mod replica;
mod rpc;
mod sessions;
mod snapshot;
mod store_machine;
mod watcher;
mod write_pacing;

pub(crate) use entry::decode_entry;
pub use entry::is_replica_entry;
pub use error::RequestError;
pub use executed_requests::{ExecutedRequests, RequestId};
pub use leases::{Leases, StoreEnd, StoreRpc, StoreRpcRequest, StoreRpcResponse};
pub(crate) use log::Executor;
pub use log::{Log, LogEntry, Machine};
pub use migration::{lab_request, migration_entry, read_migration_entry};
pub use replica::Replica;
pub(crate) use replica::{ConfirmedBy, TracedRequest, Tracer};
pub use rpc::{
    NotAccepted, ReplicaEnd, ReplicaRpc, ReplicaRpcRequest, ReplicaRpcResponse, SERVICE,
};
pub(crate) use sessions::required_access;
pub(crate) use snapshot::load_within;
pub use snapshot::{Part, SnapshotParts, is_store_snapshot, load, save};
pub(crate) use store_machine::NO_RESULTS;
pub use store_machine::{Entry, EntryResult, StoreMachine};
pub(crate) use watcher::WatchError;
pub use watcher::Watcher;
