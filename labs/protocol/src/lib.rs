//! Runs any protocol: a [`Node`] serves and calls `#[tarpc::service]`s, and has a disk. The same
//! code runs in the simulation (`protocol-sim`) and over TCP ([`main`]).
//!
//! Every call is recorded in the trace, and so is every `tracing` event and span. A request carries
//! the caller's span, so the events of one operation stay together across nodes.
//!
//! This crate does not depend on the simulation, and contains nothing specific to Raft or the
//! key/value service.

mod calls;
mod cancellation;
mod deadline;
mod errors;
mod events;
mod linearizability;
mod node;
mod program;
mod record;
mod tcp;

pub use calls::{MAX_MESSAGE_CHARS, Network, Stub};
pub use cancellation::{HANDLER_DROPPED, is_cancellation};
pub use deadline::{CALL_TIMEOUT, context};
pub use events::{header, install_subscriber, record_with};
pub use labrpc::schema::{Node as NodeId, Server};
pub use linearizability::{History, Model, Outcome, linearizable};
pub use node::{Environment, Node};
pub use program::{main, main_with_rules};
pub use tracecheck_rules::{
    Event, FINAL_WINDOW, Pattern, Rule, RuleBuilder, Trace, Violation, event,
};

#[doc(hidden)]
pub use {
    events::{STATE_TARGET, record_by_default},
    linearizability::unchecked_model,
    tracing,
};

/// Publishes the node's state, which reports and the viewer show until the next call. Takes fields
/// like `tracing::info!`: `publish!(balance, pending = queue.len())`.
#[macro_export]
macro_rules! publish {
    // At this level, the `max_level` features of `tracing` do not remove it.
    ($($fields:tt)+) => { $crate::tracing::error!(target: $crate::STATE_TARGET, $($fields)+) };
}
