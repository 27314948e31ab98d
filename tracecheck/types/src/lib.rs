//! The basic types of Raft and of the key/value service. They are in a separate crate because
//! traces and clients contain them too: traces must not depend on Raft, and Raft's core must not
//! depend on traces.
//!
//! Invariant: their JSON and binary encodings never change, because traces and disks contain them.
//! Only `tracecheck` replaces the names of servers, while it reports on another Raft's steps.

mod kv;
mod raft;
#[doc(hidden)]
pub mod server_names;
mod shards;
pub mod sorted;

pub use kv::{KvCall, KvOutcome, Op, Quoted, client_ids};
pub use raft::{Durability, Index, ParseServerError, Role, Server, Term, Timer};
pub use shards::{GroupId, Layout, SHARDS, Shard, ShardConfig, shard_of};
