//! Server limits: timeouts, the number of pending requests, and the log size.

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The limits of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// How long a request waits for a coordinator with a quorum before it is refused. Must be
    /// longer than an election.
    pub no_quorum: Duration,
    /// The delay between attempts to find a coordinator.
    pub pause: Duration,
    /// The maximum number of pending requests per server. Further requests are refused immediately.
    pub waiting: usize,
    /// The log size in bytes above which a snapshot is due. `None` disables snapshots.
    pub log_bytes: Option<u64>,
}

impl Default for Limits {
    /// A 3 s timeout, a 20 ms retry delay, 1,000 pending requests, and no snapshots.
    fn default() -> Self {
        Limits {
            no_quorum: Duration::from_secs(3),
            pause: Duration::from_millis(20),
            waiting: 1_000,
            log_bytes: None,
        }
    }
}
