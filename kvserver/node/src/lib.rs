//! A server of a real cluster: runs the students' Raft with the store or the lab service, on a real disk and a real
//! network.
//!
//! [`Node::start`] starts a dedicated thread for the server, because nothing in it is `Send`. Other threads, such as
//! the HTTP server's, send requests through [`Node::client`]; other programs use `kv-cluster`.
//!
//! ```text
//! listeners ─▶ acceptor (handshake) ─▶ Raft, key/value protocol, NodeRpc, files of snapshots
//!                                        │ on the server's thread
//!                                        ▼
//!                          kv-service or kvserver, raft ─▶ raft-wal: separate threads for the disk
//! ```
//!
//! Invariants
//! - The students' code runs here just as it does in the simulation. In the lab service, forwarding, sessions and reads
//!   are implemented entirely by that code.
//! - Long operations, such as writing, encoding or sending a snapshot, run on other threads.
//! - A server that cannot write to its disk stops.
//! - A server without data creates a cluster only if all the others in its member list have responded and have no data
//!   either.
//! - A server with data votes only after its peers have checked that it still has everything that it acknowledged.
//!
//! HTTP and the loading of settings are outside this crate.

mod acceptor;
mod address_book;
mod admission;
mod background;
mod backups;
mod bootstrap;
mod changes;
mod checks;
mod cluster_files;
mod commands;
mod control;
mod control_service;
mod disk_copy;
mod disk_history;
mod disk_machine;
mod disks;
mod durability_reports;
mod engine;
mod error;
mod etcd;
mod files;
mod handover;
mod join;
mod lesson;
mod listeners;
mod members;
mod meter;
mod metered;
mod migration;
mod node;
mod operations;
mod origin;
mod peer_rpc;
mod peers;
mod permits;
mod reads;
mod recover;
mod replay;
mod resolve;
mod restore;
mod returning;
mod roles;
mod run;
mod service;
mod service_choice;
mod settings;
mod snapshots;
mod store_server;
mod stored_backup;
mod text;

pub use error::StartError;
pub use node::{Handle, Node, NodeClient};
pub use origin::adopt;
pub use recover::{RecoveryReport, last_entry, recover};
pub use restore::restore;
pub use service_choice::Service;
pub use settings::Settings;
