//! A server's configuration and its validation.
//!
//! Decision: labs 2A and 2B run without a disk (`durability`), and 2A without a log (`replicate`).
//! The core therefore never calls a part that students have not reached, and each part's solution
//! passes while later parts are still stubs. Rejected: a lab number in the configuration, which
//! production servers would have to set; one configuration for all parts, because 2A would then
//! call 2B.

use super::{Durability, Ms, Server, UnsafeMode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// A server's timing and limits. All servers in a cluster use the same configuration.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Config {
    /// The voters of the initial configuration.
    pub voters: BTreeSet<Server>,
    /// A follower starts an election after this long without a message from a leader. Each timeout
    /// is chosen at random from the range. It should be much longer than the message latency, and
    /// much shorter than the time between failures (§5.2).
    pub election_timeout: RangeInclusive<Ms>,
    /// The interval between a leader's heartbeats.
    pub heartbeat: Ms,
    /// A leader steps down if it has received no replies from a quorum for this long (thesis §6.2).
    pub quorum_check: Ms,
    /// Whether a write counts only once it is durable.
    pub durability: Durability,
    /// Whether servers replicate a log.
    pub replicate: bool,
    /// Whether the membership can change (lab 4A).
    pub members: bool,
    /// The safety step that membership changes omit. Set only by lab 4B's scripts and explorations,
    /// and by teaching programs.
    pub unsafe_mode: Option<UnsafeMode>,
    /// The maximum number of entries in an AppendEntries message.
    pub max_entries: usize,
    /// The maximum number of snapshot bytes in an InstallSnapshot message.
    pub max_chunk: usize,
}

/// An invalid configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// There are no voters.
    #[error("`voters` is empty; a cluster needs at least one voter")]
    NoVoters,
    /// The range is empty or contains a single value, so all timeouts would be equal.
    #[error(
        "`election_timeout` must be a range of at least two milliseconds; equal timeouts lead to \
         repeated split votes"
    )]
    ElectionTimeout,
    /// Followers would time out between two heartbeats.
    #[error(
        "`heartbeat` must be above 0 and less than half of the shortest election timeout; \
         otherwise one lost message can depose a leader"
    )]
    Heartbeat,
    /// A leader would step down before followers can reply.
    #[error(
        "`quorum_check` must be at least two heartbeats; otherwise a leader steps down before its \
         followers can reply"
    )]
    QuorumCheck,
    /// Messages could not carry any data.
    #[error("`max_entries` and `max_chunk` must be above 0; otherwise nothing can be replicated")]
    EmptyMessages,
    /// Committed entries could be lost.
    #[error(
        "`unsafe_mode` is {0}, which can lose committed entries; remove it (it exists only for the \
         lab 4B scripts)"
    )]
    Unsafe(UnsafeMode),
}

impl Config {
    /// Returns the labs' default configuration: election timeouts of 300–600 ms, a heartbeat every
    /// 50 ms and a quorum check every 600 ms.
    pub fn new(voters: impl IntoIterator<Item = Server>, durability: Durability) -> Self {
        Config {
            voters: voters.into_iter().collect(),
            election_timeout: 300..=600,
            heartbeat: 50,
            quorum_check: 600,
            durability,
            replicate: true,
            members: false,
            unsafe_mode: None,
            max_entries: 256,
            max_chunk: 64 * 1024,
        }
    }

    /// Checks that a cluster can work with this configuration.
    ///
    /// # Errors
    /// Returns the first invalid setting.
    pub fn check(&self) -> Result<(), ConfigError> {
        let (shortest, longest) = (*self.election_timeout.start(), *self.election_timeout.end());
        if self.voters.is_empty() {
            Err(ConfigError::NoVoters)
        } else if shortest >= longest {
            Err(ConfigError::ElectionTimeout)
        } else if self.heartbeat == 0 || self.heartbeat * 2 >= shortest {
            Err(ConfigError::Heartbeat)
        } else if self.quorum_check < self.heartbeat * 2 {
            Err(ConfigError::QuorumCheck)
        } else if self.max_entries == 0 || self.max_chunk == 0 {
            Err(ConfigError::EmptyMessages)
        } else if let Some(mode) = self.unsafe_mode
            && !UnsafeMode::is_allowed()
        {
            Err(ConfigError::Unsafe(mode))
        } else {
            Ok(())
        }
    }
}
