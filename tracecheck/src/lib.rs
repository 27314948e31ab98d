//! The judge: checks which Raft rules held in a run, and which were violated.
//!
//! [`Judge`] receives records one at a time inside a test; [`Offline`] reads them from a file. The rules are in
//! `src/rules`, with one module per topic. They receive each record together with the `Context`, which holds the
//! history so far.
//!
//! - The same records always produce the same verdicts and the same messages.
//! - Anything that cannot be judged is [`Verdict::Unknown`], never a pass. No input makes the judge panic.
//! - Events are ordered by their causes, never by time.
//! - The judge shares no code with the Raft implementation, the network or the service that it judges.

mod cells;
mod context;
mod deprecated;
mod explain;
mod judge;
mod offline;
mod phrase;
mod quorum;
mod rule;
mod rules;
mod verdict;
mod wording;

pub mod columns;
pub mod linear;
pub mod order;
pub mod otlp;
pub mod read;
pub mod sequence;
pub mod shiviz;
pub mod stats;
pub mod story;
pub mod view;

pub use columns::{ColumnOptions, columns};
pub use context::is_from_real_cluster;
pub use explain::{explain_violation, explain_violation_with};
pub use judge::Judge;
pub use offline::{LocatedViolation, Offline, judge_text};
pub use phrase::phrase;
pub use rule::{End, RuleInfo, Witness};
pub use rules::{UnknownRule, rule, rules};
pub use tracecheck_schema as schema;
pub use tracecheck_schema::text;
pub use verdict::{Overall, Verdict, Verdicts, Violation};

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use deprecated::{Found, is_of_real_cluster};
