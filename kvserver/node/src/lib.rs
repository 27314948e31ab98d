//! A production server: runs the students' Raft with either the store or the lab service, on a real
//! disk and a real network.
//!
//! [`ServerThread::start`] starts a dedicated thread for the server, because nothing in it is
//! `Send`. Other threads, such as the HTTP server's, send requests through
//! [`ServerThread::client`]; other programs use `kv-cluster`.
//!
//! ```text
//! listeners ─▶ acceptor (handshake) ─▶ Raft, key/value protocol, NodeRpc, files of snapshots
//!                                        │ on the server's thread
//!                                        ▼
//!                          replication or kvserver, raft ─▶ raft-wal: separate threads for the disk
//! ```
//!
//! Invariants
//! - The students' code runs here just as it does in the simulation. In the lab service,
//!   forwarding, sessions and reads are implemented entirely by that code.
//! - Long operations, such as writing, encoding or sending a snapshot, run on other threads.
//! - A server that cannot write to its disk stops.
//! - A server without data creates a cluster only if every other server in its member list has
//!   responded and has no data either.
//! - A server with data votes only after its peers have verified that it still has everything it
//!   acknowledged.
//!
//! Only `node` and `offline` use the operating system directly. Everything below them is a
//! [`Process`], which also runs in the simulation (`kvserver/tests/simulation`). HTTP and
//! configuration loading are handled outside this crate.

mod access;
mod api;
mod certificates;
mod error;
pub mod etcd;
mod lifecycle;
mod lineage;
mod membership;
mod network;
mod node;
mod offline;
mod peers;
pub mod replication;
mod requests;
mod secrets;
mod settings;
mod storage;

pub use error::StartError;
pub use lifecycle::open::OpenedState;
pub use lifecycle::process::{Exit, Process, RunningServer};
pub use lifecycle::recover::RecoveryReport;
pub use node::{Handle, NodeClient, ServerThread};
pub use offline::{
    adopt, check_data, create_cluster_early, knows_other_servers, last_entry, member_files,
    recover, restore, would_create_cluster,
};
pub use settings::{RequestLimits, Service, Settings};
pub use storage::directory::DataDir;
