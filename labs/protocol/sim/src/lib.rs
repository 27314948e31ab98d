//! Tests any protocol in the simulation. A [`Test`] tells a story with a [`Cluster`], and [`Rule`]s
//! judge its [`Trace`]. [`linearizable`] checks the clients' operations against a [`Model`].
//!
//! The test program is the same as for the labs, so seeds, `cargo labs` and the grader work
//! unchanged.

mod apart;
mod cluster;
mod network;
mod table;
mod test;
mod verdicts;

pub use apart::{Procedure, offer};
pub use cluster::Cluster;
pub use labrpc::schema::{Event as RecordedEvent, Record, Stamp};
pub use labrpc_sim::{Handling, Latch, Link, Message, Sim};
pub use protocol::{Event, Pattern, Rule, RuleBuilder, Trace, Violation, event};
pub use protocol::{History, Model, Outcome, linearizable};
pub use table::Row;
pub use test::{Test, main};
