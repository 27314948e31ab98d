//! The limits of a server: timeouts, the number of waiting requests, and the size of the log.
//!
//! Decision: a snapshot is due when the log exceeds its limit and the previous snapshot is durable, so only one is in
//! progress at a time. The log may also grow to the size of the last snapshot, so that a server that is being sent this
//! snapshot receives all of it before the next one replaces it. Rejected: waiting for the log to drop below the limit
//! between snapshots; uncommitted commands alone may exceed the limit, and then no further snapshot would ever be
//! taken.

use std::time::Duration;

/// The limits of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How long a request waits for a coordinator with a quorum before it is refused. Must be longer than an election.
    pub no_quorum: Duration,
    /// The delay between attempts to find a coordinator.
    pub pause: Duration,
    /// The maximum number of requests waiting at one server. Further requests are refused immediately.
    pub waiting: usize,
    /// The log size in bytes above which a snapshot is due. `None` disables snapshots.
    pub log_bytes: Option<u64>,
}

impl Default for Limits {
    /// A timeout of 3 s, a retry delay of 20 ms, 1,000 waiting requests, no snapshots.
    fn default() -> Self {
        Limits {
            no_quorum: Duration::from_secs(3),
            pause: Duration::from_millis(20),
            waiting: 1_000,
            log_bytes: None,
        }
    }
}
