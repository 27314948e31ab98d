//! The data types of the sharded store (lab 6): shards, groups and configurations.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// A shard's number, from 0 to [`SHARDS`] − 1.
pub type Shard = usize;

/// The number of shards.
pub const SHARDS: usize = 10;

/// Returns the shard of a key. A key that ends with a digit is in the shard with that number, so
/// traces are easy to read: `k3` and `k13` are in shard 3. A production store would hash the key
/// instead.
pub fn shard_of(key: &str) -> Shard {
    key.bytes().last().map_or(0, |byte| usize::from(byte.wrapping_sub(b'0')) % SHARDS)
}

/// The ID of a group, which is a Raft cluster that serves some of the shards. Written `g1`, `g2`,
/// ….
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GroupId(pub u8);

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "g{}", self.0)
    }
}

impl fmt::Debug for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// An assignment of shards to groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardConfig {
    /// The configuration's number. Each change increments it.
    pub number: u64,
    /// The groups that have joined. If there are more groups than shards, some of them own none.
    pub groups: BTreeSet<GroupId>,
    /// The owner of each shard.
    pub owners: [GroupId; SHARDS],
}

/// What the configuration server stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The last configuration whose shards have all arrived.
    pub current: ShardConfig,
    /// The configuration that shards are moving to, if a change is in progress.
    pub next: Option<ShardConfig>,
}

impl Layout {
    /// Returns the layout in which no change is in progress.
    pub fn stable(current: &ShardConfig) -> Layout {
        Layout { current: current.clone(), next: None }
    }

    /// Returns the layout during the change from `current` to `next`.
    pub fn changing(current: &ShardConfig, next: &ShardConfig) -> Layout {
        Layout { current: current.clone(), next: Some(next.clone()) }
    }

    /// Returns the next configuration, or the current one if no change is in progress.
    pub fn latest(&self) -> &ShardConfig {
        self.next.as_ref().unwrap_or(&self.current)
    }
}
