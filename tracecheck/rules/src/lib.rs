//! Rules that a project states about its own events. A [`Rule`] judges the [`Trace`] of a simulated
//! or a real run.
//!
//! Rules read the whole trace after the run. Rejected: judging each record as it arrives, which is
//! faster, but would turn every rule into a state machine.

mod kinds;
mod pattern;
mod rule;
mod spelling;
mod trace;
mod values;

#[doc(hidden)]
pub mod recorded;

pub use pattern::{Pattern, event};
pub use rule::{Rule, RuleBuilder};
pub use trace::{Event, FINAL_WINDOW, Trace, Violation};
