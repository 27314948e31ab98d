//! The key/value server. Any server accepts requests; the coordinator (Raft's leader) executes
//! them.
//!
//! [`KvServer`] is a replicated server, [`LoneServer`] the single server of lab 1. Both execute
//! operations on the state machine in `machine`. Students write the state machine, the request
//! handlers and the coordinator.
//!
//! Invariants
//! - An operation takes effect at most once, no matter how many times it is sent, proposed or
//!   delivered.
//! - A write is acknowledged only after it has been committed, and a read returns only after a
//!   quorum has confirmed the coordinator's leadership.
//! - A forwarded request is never forwarded again.
//!
//! Elections, replication and persistence are left to Raft.

#[allow(
    unused_imports,
    reason = "the output of students' print statements belongs in the trace of the run"
)]
#[macro_use(print, println, eprint, eprintln, dbg, note)]
extern crate labrpc;

mod alone;
mod coordinator;
mod deprecated;
pub mod handlers;
mod limits;
mod live_machine;
mod machine;
mod own_state;
mod replica;
mod server;
mod service;
pub mod shards;
mod snapshot;
mod start;

pub use alone::LoneServer;
pub use limits::Limits;
pub use machine::Machine;
pub use replica::{Replica, load, replay, save};
pub use service::{MachineHooks, NEW_MACHINE};
pub use start::{KvServer, PeerEnds, StartError};

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use deprecated::Surroundings;
