//! Lab 6: the clients and controllers of the sharded store.
//!
//! ```text
//! ShardClient ─▶ Router ──── operations ───▶ groups (lab 3 servers)
//!                  │ reads                      ▲ commands
//!                  ▼                            │
//!         configuration server (lab 1) ◀── Controller
//! ```
//!
//! Students write `assign`, `router` and `controller`. The other modules are the kit's.
//!
//! Decision: the current and the next configuration are stored together, as one [`Layout`] under
//! one key. A client can then reach a shard that has already moved while another shard's group is
//! down, and a controller changes both with a single compare-and-swap. Rejected: two keys, which
//! cannot be read or written atomically.

mod assign;
mod client;
mod controller;
mod groups;
mod network;
pub mod protocol;
mod router;
mod shard_client;
mod store;

pub use assign::rebalance;
pub use controller::{Controller, Reply, Step};
pub use groups::Groups;
pub use network::{Dial, Directory, Network};
pub use protocol::{Change, Command};
pub use raftlab_types::{GroupId, Layout, SHARDS, Shard, ShardConfig, shard_of};
pub use shard_client::ShardClient;
pub use store::ConfigStore;
