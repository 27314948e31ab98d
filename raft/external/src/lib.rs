//! Runs labs 2A to 2D against a program in any language. `labs/book/src/core-protocol.md` defines
//! what it reads and writes.
//!
//! - `wire`: the lines, as types
//! - `family`, `process`, `monitor`: starting the program, and stopping it if it does not answer
//! - `exchange`, `answers`: one line and its answer, and the report if that goes wrong
//! - `core`: a server in the program, which tests use like a core in Rust
//! - `audit`: replays servers alone, to detect shared state and other nondeterminism
//! - `python`, `notation`: what reports add for the kit's core in Python
//!
//! Decision: one process holds all servers of a test, because starting Python takes longer than
//! most runs, and Go and Java cannot fork. The price is that servers can share state, which the
//! audit detects.
//!
//! Decision: the test program includes this crate only with the feature `raft-labs/external`. It
//! depends on `raft`, so it would otherwise be compiled after every edit of a Rust student.

mod answers;
mod audit;
mod core;
mod exchange;
mod family;
mod monitor;
mod notation;
mod process;
mod python;
mod wire;

use raft::core::{Config, Effect, Saved, Server};
use raft::isolated_core::ExternalCore;

/// Makes the tests of lab 2 use the program that `RAFTLAB_CORE` names, if it is set. Call this
/// before any run starts.
pub fn install() {
    if scenario::external::command().is_some() {
        monitor::start();
        scenario::external::install(|run| {
            core::release_process();
            if run.has_failed && scenario::external::is_python() {
                scenario::external::warn_once(python::warnings);
            }
            audit::review(run)
        });
        raft::isolated_core::use_external_cores(start);
    }
}

fn start(
    me: Server,
    config: &Config,
    saved: &Saved,
    out: &mut Vec<Effect>,
) -> Option<Box<dyn ExternalCore>> {
    // Lab 4 always uses the Rust core. Recognize it by `members`, because a script or an
    // exploration has no test name that would show its lab.
    if config.members || !scenario::external::is_active() {
        return None;
    }
    Some(Box::new(core::Core::start(me, config, saved, out)))
}
