//! Raft: a pure core that follows the paper, and a driver that runs it in a simulation or over TCP.
//!
//! ```
//! use raft::core::{Config, Core, Durability, Effect, Input, Role, Saved, Server, Timer};
//!
//! let config = Config::new([Server(1), Server(2), Server(3)], Durability::Real);
//! let (mut core, _) = Core::restore(Server(1), config, Saved::default());
//!
//! // The core has no clock and no network: a timeout is an input, and a message is an effect.
//! let mut effects = Vec::new();
//! core.step(Input::Timer(Timer::Election), &mut effects);
//! assert_eq!(core.state().role, Role::PreCandidate);
//! assert!(effects.iter().any(|effect| matches!(effect, Effect::Send { to: Server(2), .. })));
//! ```
//!
//! [`core`] contains the algorithm, a state machine without I/O. Students write most of it.
//! [`Raft`] is a running server: its driver passes inputs to the core, writes to the disk, sends
//! messages and records trace events.
//!
//! Invariants
//! - A message is sent only after all writes that its server emitted before it are durable
//!   ([`release`]). On real servers, one that promises only a term waits only for that term.
//! - Every trace event is derived from a step of the core, in one place ([`observe`]).
//!
//! This crate gets time and random numbers only from its host. It does not depend on the service
//! above it, on the rules that judge it, or on whether it is simulated.

#[allow(unused_imports, reason = "anything that students print is recorded in the trace")]
#[macro_use(print, println, eprint, eprintln, dbg, note)]
extern crate labrpc;
// Solutions written for earlier kits might still import these types from their original crates.
#[allow(unused_extern_crates, reason = "a former name")]
extern crate raftlab_types as raft_words;

pub mod attacks;
mod call;
#[doc(hidden)]
pub mod capabilities;
pub mod core;
mod deprecated;
mod driver;
mod group_commit;
mod handlers;
mod inflight;
pub mod isolated_core;
mod node;
pub mod observe;
pub mod release;
mod rpc;
pub mod sanity;
mod shared;
mod slow_disks;
#[doc(hidden)]
pub mod stepping;
pub mod storage;

pub use capabilities::{can_change_members, can_read};
pub use driver::{Deliver, Delivery};
pub use handlers::RaftService;
pub use node::{MAX_COMMAND_BYTES, ProposeError, Raft, StartError};
pub use rpc::{RaftEnd, RaftRpc, RaftRpcClient, RaftRpcRequest, RaftRpcResponse, describe};
pub use shared::PeerInfo;

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use deprecated::{Heard, MOST_COMMAND_BYTES, apart};

/// The version of the student's functions that runs. Only the code that the quiz generates reads
/// it.
#[cfg(feature = "quiz-steps")]
pub static SELECTED_VERSION: std::sync::atomic::AtomicUsize =
    std::sync::atomic::AtomicUsize::new(0);
