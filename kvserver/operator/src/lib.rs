//! Runs clusters on Kubernetes, reconciling each `RaftCluster` resource one step at a time.
//!
//! [`plan`] selects each step from the state that this crate observes, and this crate executes it.
//! The operator itself holds no essential state, so it can be restarted at any time, and two
//! instances can run at once.
//!
//! Decision: the operator polls instead of watching for changes in Kubernetes, because half of the
//! state is known only to the servers. Rejected: adding watches, which would be a second source of
//! the same information.

mod act;
mod api;
mod certificates;
mod objects;
mod observation;
pub mod plan;
mod refusal;
mod report;
pub mod resource;
mod run;
mod servers;
mod status;
mod stored_cluster;
mod throttle;

pub use api::{Api, StepError};
pub use refusal::StepRefusal;
pub use run::run;
