//! A node's interface to its environment: remote calls, time, randomness, a disk, and a recorder.
//!
//! ```
//! use labrpc::schema::{Node, Server};
//! use labrpc::tcp::{self, Connection, Listener, Options};
//! use labrpc::{End, ServiceHandler, context, real};
//! use std::rc::Rc;
//! use tarpc::context::Context;
//!
//! #[tarpc::service]
//! trait Greeter {
//!     async fn greet(name: String) -> String;
//! }
//!
//! #[derive(Clone)]
//! struct English;
//!
//! impl Greeter for English {
//!     async fn greet(self, _: Context, name: String) -> String {
//!         format!("Hello, {name}!")
//!     }
//! }
//!
//! async fn serve_and_call() -> Result<String, Box<dyn std::error::Error>> {
//!     // These nodes record no trace, so their messages have no stamps.
//!     let handler = ServiceHandler::new(Server(1).into(), Rc::new(|| None), English.serve());
//!     let server = tcp::serve(Listener::bind("127.0.0.1:0").await?, handler);
//!
//!     // In a simulation, `End::over_wire` gives the same type of client.
//!     let connection = Connection::new(server.local_addr(), Options::default());
//!     let end = End::over_tcp(Node::Client(1), Rc::new(|| None), connection);
//!     Ok(GreeterClient::from(end).greet(context(), "Ada".to_owned()).await?)
//! }
//!
//! let greeting = real::run(serve_and_call())?;
//! assert_eq!(greeting?, "Hello, Ada!");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! This crate defines the interfaces ([`Host`], [`End`], [`Disk`], [`Recorder`]) and their real
//! implementations: calls over TCP ([`tcp`]), clock and files ([`real`]). The simulation lives in
//! `labrpc-sim`, which is not a dependency of this crate. `labs/book/src/tarpc.md` lists the
//! differences from tarpc.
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
mod no_reply;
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
pub use no_reply::{CANCELLATION_SERVICE, NoReply};
pub use packet::{Packet, decode, encode};
pub use printed::{PrintHook, offer_prints, print};
pub use recorder::{Recorder, Sink, current_cause, with_cause, with_cause_sync};
pub use serve::{
    Handler, Incoming, ServiceHandler, allow_delayed_reply, context, incoming, refuse,
    reply_with_stamp,
};
pub use shared_cell::{STILL_BORROWED, SharedCell};
pub use stub::{NotImplemented, panic_message};
#[doc(hidden)]
pub use stub::{invalid_output_message, invalid_output_problem};

/// The schema of recorded events.
pub use tracecheck_schema as schema;

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use deprecated::{Served, Taker};
