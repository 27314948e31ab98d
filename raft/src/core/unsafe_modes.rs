//! Lab 4B: three unsafe modes for membership changes. Each one leaves out a step, and students find
//! out why it is necessary.
//!
//! The kit omits the step; the student's lab 4A solution remains unchanged.
//!
//! These modes must not run in a server with real data. [`Config::check`](super::Config::check)
//! rejects unsafe modes, except in a teaching program. Scripts and explorations start cores without
//! that check.

use super::Membership;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};

/// The step that is left out of a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum UnsafeMode {
    /// Skips the joint configuration: the new voters replace the old ones immediately (§6).
    NoJoint,
    /// Skips waiting for the leader to commit an entry in its own term, as the thesis did before
    /// its 2015 erratum (§4.1). Servers are added and removed one at a time, which needs no
    /// joint configuration.
    NoNoopBarrier,
    /// Skips the catch-up phase: new servers count as voters in elections immediately. As with any
    /// learner, commits do not wait for them.
    EarlyVote,
}

impl UnsafeMode {
    /// All unsafe modes.
    pub const ALL: [UnsafeMode; 3] =
        [UnsafeMode::NoJoint, UnsafeMode::NoNoopBarrier, UnsafeMode::EarlyVote];

    /// Marks this process as a teaching program, whose servers may run in an unsafe mode and lose
    /// committed entries.
    pub fn allow() {
        IS_TEACHING_PROGRAM.store(true, Ordering::Relaxed);
    }

    /// Returns whether this process is a teaching program.
    pub fn is_allowed() -> bool {
        IS_TEACHING_PROGRAM.load(Ordering::Relaxed)
    }
}

/// Set at most once, before any server starts.
static IS_TEACHING_PROGRAM: AtomicBool = AtomicBool::new(false);

impl fmt::Display for UnsafeMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            UnsafeMode::NoJoint => "unsafe-no-joint",
            UnsafeMode::NoNoopBarrier => "unsafe-no-noop-barrier",
            UnsafeMode::EarlyVote => "unsafe-early-vote",
        })
    }
}

/// The error for an unknown unsafe mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown unsafe mode; known modes: unsafe-no-joint, unsafe-no-noop-barrier, unsafe-early-vote"
)]
pub struct UnknownMode;

impl FromStr for UnsafeMode {
    type Err = UnknownMode;

    fn from_str(name: &str) -> Result<Self, UnknownMode> {
        UnsafeMode::ALL.into_iter().find(|mode| mode.to_string() == name).ok_or(UnknownMode)
    }
}

impl Membership {
    /// Returns the configuration that decides elections in the given mode.
    pub fn electorate(&self, mode: Option<UnsafeMode>) -> Membership {
        if mode != Some(UnsafeMode::EarlyVote) || self.learners().is_empty() {
            return self.clone();
        }
        let voters = self.voters().union(self.learners()).copied();
        Membership::of(self.outgoing().iter().copied()).joint(voters)
    }
}
