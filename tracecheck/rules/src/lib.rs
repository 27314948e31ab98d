//! Rules that a project states about its own events. A [`Rule`] judges the [`Trace`] of a simulated
//! or a real run.
//!
//! Rules read the whole trace after the run. Rejected: judging each record as it arrives, which is
//! faster, but would turn every rule into a state machine.

mod rule;
mod trace;

pub use rule::{Pattern, Rule, RuleBuilder, event};
pub use trace::{Event, Trace, Violation};
