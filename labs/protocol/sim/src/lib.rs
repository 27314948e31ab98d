//! Tests any protocol in the simulation. A [`Test`] tells a story with a [`Cluster`], and [`Rule`]s
//! judge its [`Trace`]. A [`History`] checks that clients' operations are linearizable with respect
//! to a [`Model`].
//!
//! The test program is the same as for the labs, so seeds, `cargo labs` and the grader work
//! unchanged.
//!
//! Rules read the whole trace after the run, which is then cut off at the first violation.
//! Rejected: judging each record as it arrives, which is faster, but would turn every rule into a
//! state machine.

mod cluster;
mod linearizability;
mod rule;
mod test;
mod trace;

pub use cluster::Cluster;
pub use labrpc_sim::{Link, Sim};
pub use linearizability::{History, Model, Outcome};
pub use rule::{Pattern, Rule, RuleBuilder, event};
pub use test::{Test, main};
pub use trace::{Event, Trace, Violation};
