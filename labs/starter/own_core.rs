//! Your Raft server. The code around it only uses the five functions below: it passes inputs in and
//! receives effects, and the judge reads the server's state, log and membership. Everything inside
//! is up to you: fields, functions, types, and modules within this file.
//!
//! `message.rs` in the same folder explains each input and effect, and `labs/book/src/design.md`
//! helps you find a design.
//!
//! The core must not do I/O, read a clock or draw random numbers. Timers, writes and messages are
//! effects.

use super::{Config, Effect, Input, Log, Membership, Saved, Server, State};

/// A Raft server. Explorations copy, compare and hash it, so all your fields must support that.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Core {}

impl Core {
    /// Creates a server on startup or restart, and returns its first effects. `saved` holds the
    /// contents of its disk.
    // region lab2a: create the server's state, and return its initial effects
    pub fn restore(me: Server, config: Config, saved: Saved) -> (Core, Vec<Effect>) {}

    /// Handles one input and appends its effects to `out`. Order matters: a message is not sent
    /// until all earlier writes have completed.
    // region lab2a: handle an input: update the state, and return the resulting effects
    pub fn step(&mut self, input: Input, out: &mut Vec<Effect>) {}

    /// Returns the server's state, which the judge reads after every step.
    // region lab2a: return the server's state
    pub fn state(&self) -> State {}

    /// Returns the log. The judge reads the committed entries.
    // region lab2a: return the log
    pub fn log(&self) -> &Log {}

    /// Returns the members of the cluster, and which of them vote.
    // region lab2a: return the members; before lab 4A, these are the servers in the configuration
    pub fn membership(&self) -> &Membership {}
}
