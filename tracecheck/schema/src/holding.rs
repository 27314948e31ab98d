//! What a server has of a shard, as the kit observes it.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The `what` of a ShardSend or ShardRecv for a response in which a server has no result for the
/// command.
pub const NO_SHARD_RESULT: &str = "no result";

/// Whether a server serves a shard, and whether it stores its data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ShardStatus {
    /// It stores no data for the shard, and refuses gets.
    #[default]
    Absent,
    /// It stores data, but refuses gets.
    Frozen,
    /// It answers gets.
    Serving,
}

/// What a server has of a shard. The default is an absent shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holding {
    /// Whether it serves the shard.
    pub status: ShardStatus,
    /// The number of keys.
    pub keys: u32,
    /// The [digest](crate::state_digest) of the keys and values; 0 if the shard is absent.
    pub digest: u64,
}

impl fmt::Display for Holding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.keys == 1 { "" } else { "s" };
        match self.status {
            ShardStatus::Absent => f.write_str("absent"),
            ShardStatus::Frozen => write!(f, "frozen with {} key{plural}", self.keys),
            ShardStatus::Serving => write!(f, "served with {} key{plural}", self.keys),
        }
    }
}
