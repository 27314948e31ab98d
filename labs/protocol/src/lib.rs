//! Runs any protocol: a [`Node`] serves and calls `#[tarpc::service]`s, and has a disk. The same
//! code runs in the simulation (`protocol-sim`) and over TCP ([`main`]).
//!
//! Every call is recorded in the trace, and so is every `tracing` event and span. A request carries
//! the caller's span, so the events of one operation stay together across nodes.
//!
//! This crate does not depend on the simulation, and contains nothing specific to Raft or the
//! key/value service.

mod calls;
mod events;
mod node;
mod program;
mod tcp;

pub use calls::{CALL_TIMEOUT, MAX_MESSAGE_CHARS, Network, Stub};
pub use events::{header, install_subscriber, record_with};
pub use labrpc::context;
pub use labrpc::schema::{Node as NodeId, Server};
pub use node::Node;
pub use program::{main, main_with_rules};
pub use tracecheck_rules::{
    Event, FINAL_WINDOW, Pattern, Rule, RuleBuilder, Trace, Violation, event,
};

#[doc(hidden)]
pub use {events::STATE_TARGET, tracing};

/// Publishes the node's state, which reports and the viewer show until the next call. Takes fields
/// like `tracing::info!`: `publish!(balance, pending = queue.len())`.
#[macro_export]
macro_rules! publish {
    ($($fields:tt)+) => { $crate::tracing::info!(target: $crate::STATE_TARGET, $($fields)+) };
}
