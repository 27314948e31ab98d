//! A node's interface to its environment: remote calls, time, randomness, a disk, and a recorder.
//!
//! ```
//! use labrpc::real::{self, HostOptions, RealHost};
//! use labrpc::{Host, schema::Node};
//! use std::time::Duration;
//!
//! // The same function runs in a simulation, where the seed decides how long it waits.
//! async fn back_off(host: &dyn Host) {
//!     let pause = Duration::from_millis(host.draw(10..=20));
//!     host.sleep_until(host.now() + pause).await;
//! }
//!
//! let host = RealHost::without_disk(Node::Client(1), 1, HostOptions::default(), false)?;
//! real::run(back_off(&*host))?;
//! assert!(host.now() >= Duration::from_millis(10));
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! This crate defines the interfaces ([`Host`], [`End`], [`Disk`], [`Recorder`]) and their real
//! implementations: calls over TCP ([`tcp`]), clock and files ([`real`]). The simulation lives in
//! `labrpc-sim`, which is not a dependency of this crate.
//!
//! Invariants
//! - Code that uses these interfaces cannot tell whether it is running in a simulation.
//! - Every message carries the stamp of its sender's last record. The kit sets and reads stamps;
//!   students never do.
//! - All tasks of a node run on one thread, so the interfaces are not `Send`, and their users need
//!   no locks.
//! - Random numbers and clock readings come only from the host.
//! - Nothing here is specific to Raft or the key/value service.

pub mod atomic;
mod deprecated;
mod disk;
mod end;
mod handling;
mod host;
mod inspect;
mod jsonl;
mod packet;
mod printed;
pub mod private;
pub mod process;
pub mod real;
mod recorder;
mod serve;
mod shared_cell;
mod socket;
mod stub;
pub mod system;
pub mod tcp;

pub use disk::Disk;
pub use end::{End, Wire};
pub use futures::future::LocalBoxFuture;
pub use handling::{handling, with_handled};
pub use host::Host;
#[doc(hidden)]
pub use inspect::{Inspector, inspect, set_inspector};
pub use jsonl::{JsonLines, emit};
pub use packet::{Packet, decode, encode};
pub use printed::{PrintHook, offer_prints, print};
pub use recorder::{Recorder, Sink, current_cause, with_cause, with_cause_sync};
pub use serve::{
    Handler, Incoming, ServiceHandler, allow_delayed_reply, context, incoming, refuse,
    reply_with_stamp,
};
pub use shared_cell::{STILL_BORROWED, SharedCell};
pub use stub::{NotImplemented, panic_message};

/// The schema of recorded events.
pub use tracecheck_schema as schema;

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use deprecated::{Served, Taker};
