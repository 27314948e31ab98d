//! Runs the code under test in separate processes, one for each server incarnation. Graded runs
//! need this, because the simulated world and the judge must not share memory with students' code.
//!
//! `PROGRAM --raftlab cores SOCKET` listens on a socket. For each connection, the program forks a
//! process for one server incarnation ([`serve`]). No student code runs before the fork, and the
//! child exits when the connection closes. Code in the child has the same protection as in any run
//! ([`server_process`]). `PROGRAM --raftlab run --cores SOCKET` performs the runs and sends its
//! requests to that socket ([`connection`]).
//!
//! Invariants
//! - Printed text and the process's exit reason are sent along with the responses, so reports are
//!   the same as for in-process code.
//! - A process cannot write files or open sockets, so its connection is its only way out.
//! - Invalid, missing or late data from a server process always results in an error message. Data
//!   size, wait time and memory use are all bounded.
//!
//! A process runs either a Raft core, whose requests this module does not interpret, or a whole
//! server or client ([`program`]).
//!
//! Decision: processes are created with `fork`, which takes 0.1 ms. Rejected: restarting the
//! program for each incarnation, which takes 3 ms; reusing a process, because the code could have
//! left arbitrary state behind.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod connection;
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
#[path = "unsupported.rs"]
mod connection;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod cpu;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod frame;
#[cfg_attr(
    not(all(target_os = "linux", target_env = "gnu")),
    allow(dead_code, unused_imports, reason = "no program runs in another process")
)]
pub mod program;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod serve;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod server_process;
#[cfg(target_os = "linux")]
pub mod socket;
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
use connection as serve;

pub(crate) use connection::connect;
use connection::reject;
pub(crate) use connection::{use_cores, uses_separate_processes};
pub(crate) use serve::serve;

/// Takes an encoded request for a server, and returns the encoded response. Each incarnation of a
/// server, which lasts from a start to a crash, has its own handler.
pub type RequestHandler = Box<dyn FnMut(&[u8]) -> Vec<u8>>;
