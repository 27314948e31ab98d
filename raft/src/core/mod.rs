//! The core: Raft as a pure state machine. [`Core::step`] takes an input and returns effects; it
//! has no other side effects.
//!
//! The driver, the tests and the judge use only this interface: inputs and effects (`message`), the
//! server's state ([`Core::state`]), its log and its membership. The implementation is in `guided`
//! and is private, so it can be replaced by another design.
//!
//! - `config`: timing and limits
//! - `log`, `quorum`: the log and quorums; usable by any core
//! - `reserved`: the encoding of configurations in the log and in snapshots (lab 4A)
//! - `unsafe_modes`: the steps of a membership change that lab 4B leaves out
//!
//! The order of effects defines what must be durable: a message waits for every write that was
//! emitted before it, in the same step or an earlier one. Only a leader's AppendEntries may be sent
//! immediately (`now`).
//!
//! The core does not do I/O, read a clock, generate random numbers, record events, or iterate in an
//! order that differs between runs.

mod config;
mod log;
mod message;
mod quorum;
pub mod reserved;
mod uncompared;
mod unsafe_modes;

mod guided;
pub use guided::Core;

pub use config::{Config, ConfigError};
pub use log::{Change, Entry, Log, MESSAGE_BYTES};
pub use message::{
    AppendArgs, AppendReply, Call, ChangeError, Conflict, Durable, Effect, Input, InstallArgs,
    InstallReply, Ms, NotLeader, Rep, Req, Saved, Snap, TimeoutArgs, TimeoutReply, VoteArgs,
    VoteReply, Write,
};
pub use quorum::Membership;
pub use raftlab_types::{Durability, Index, Role, Server, Term, Timer};
pub use uncompared::Uncompared;
pub use unsafe_modes::{UnknownMode, UnsafeMode};

use serde::{Deserialize, Serialize};

/// The persistent state of Figure 2, except the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Hard {
    /// The latest term this server has seen.
    pub term: Term,
    /// The candidate that received this server's vote in `term`.
    pub vote: Option<Server>,
}

/// The observable state of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct State {
    /// The current term.
    pub term: Term,
    /// The current role.
    pub role: Role,
    /// The candidate that received this server's vote in `term`.
    pub voted_for: Option<Server>,
    /// The leader of `term`, if this server knows it and considers it alive.
    pub leader_id: Option<Server>,
    /// The highest index known to be committed.
    pub commit_index: Index,
    /// The last index of the log.
    pub last_index: Index,
    /// The term of the last entry.
    pub last_term: Term,
}
