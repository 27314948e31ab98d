//! Runs the code under test in separate processes, one for each server incarnation. Graded runs need this, because the
//! simulated world and the judge must not share memory with students' code.
//!
//! `PROGRAM --raftlab cores SOCKET` listens on a socket. For each connection, the program forks a process for one
//! server incarnation ([`serve`]). No student code has run in the program before the fork, and the process ends with
//! the connection. The code in it is protected as in any run ([`server_process`]). `PROGRAM --raftlab run --cores SOCKET`
//! performs the runs, and sends its requests to that socket ([`connection`]).
//!
//! Invariants
//! - Printed text and the reason why a process ended are sent along with the responses, so reports are the same as for
//!   code that runs in-process.
//! - Invalid, missing or late data from such a process always results in an error message. Its length, delay and memory
//!   use are bounded.
//!
//! This module does not interpret requests and responses.
//!
//! Choice: processes are created with `fork`, which takes 0.1 ms. Rejected: restarting the program for each
//! incarnation, which takes 3 ms; reusing a process, because the code could have left any state in it.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod connection;
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
#[path = "unsupported.rs"]
mod connection;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod cpu;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod frame;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod serve;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod server_process;
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
use connection as serve;

pub use connection::connect;
pub(crate) use connection::{take_ending, use_cores};
pub(crate) use serve::serve;

/// A request handler. Each server incarnation has its own.
pub type RequestHandler = Box<dyn FnMut(&[u8]) -> Vec<u8>>;
