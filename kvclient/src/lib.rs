//! The client of the key/value service, and the protocol between clients and servers.
//!
//! ```
//! use kvclient::{KvClient, KvError};
//!
//! // Increments a counter that other clients may be incrementing too.
//! async fn increment(client: &mut KvClient, key: &str) -> Result<u64, KvError> {
//!     loop {
//!         let old = client.get(key).await?;
//!         let new = old.parse::<u64>().unwrap_or(0) + 1;
//!         if client.cas(key, &old, &new.to_string()).await? {
//!             return Ok(new);
//!         }
//!     }
//! }
//! ```
//!
//! Programs use [`KvClient`]. It is built on the clerk, which students write and which retries an
//! operation until a server responds. Servers also use [`protocol`] and [`remote`].
//!
//! Invariants
//! - An operation keeps the same ID across retries, and a client runs one operation at a time.
//! - An operation with an unknown outcome is reported as unknown. A timeout is never a success.
//! - The kit records every message on both sides, regardless of what the student's code records.
//!
//! The client depends on Raft only for the server ID and term types. It does not know which server
//! is the coordinator, or whether it is running in a simulation.

#[allow(unused_imports, reason = "output from student code belongs in the run's trace")]
#[macro_use(print, println, eprint, eprintln, dbg, note)]
extern crate labrpc;
// Solutions written for earlier kits may import these types from their original crates.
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
pub mod shards;

pub use client::{KvClient, KvError, Patience};
