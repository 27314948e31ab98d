//! The client of the key/value service, and the protocol between clients and servers.
//!
//! Programs use [`KvClient`]. Below it is the clerk, which students write: it sends an operation until a server
//! answers. Servers also use [`protocol`] and [`remote`].
//!
//! Invariants
//! - An operation has the same ID in all its retries, and a client runs one operation at a time.
//! - An operation with an unknown outcome is reported as unknown. A timeout is never a success.
//! - The kit records every message on both sides, whatever the student records.
//!
//! The client depends on Raft only for the types of servers and terms. It does not know which server is the
//! coordinator, or whether it runs in a simulation.

#[allow(unused_imports, reason = "the output of student code belongs in the trace of its run")]
#[macro_use(print, println, eprint, eprintln, dbg, note)]
extern crate labrpc;
// Solutions for earlier kits may import from the crates that these types came from.
#[allow(unused_extern_crates, reason = "a former name")]
extern crate raftlab_types as kv_words;
#[allow(unused_extern_crates, reason = "a former name")]
extern crate raftlab_types as raft_words;

mod clerk;
mod client;
mod deprecated;
mod patience;
pub mod protocol;
pub mod remote;

pub use client::{KvClient, KvError, Patience};

/// Provides the dependencies of the library's own test target, which has no tests. They are in `kvserver`.
#[cfg(test)]
fn main() {}
