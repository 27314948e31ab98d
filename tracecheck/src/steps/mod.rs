//! Reads the steps that any Raft has recorded, and derives the events from them.
//!
//! A *step* is one line with facts: a server's state, the message that it received, those that it
//! sent, and what it wrote, synced and applied. `labs/book/src/steps.md` describes the format.
//!
//! - Choice: a run is read completely before its first event is derived.
//! - Reason: a reply may come several steps after its request, and a message's sender may be in any
//!   file. Lines therefore need no order, and files no header.

mod derive;
mod format;
mod lines;
mod order;
mod run;

pub(crate) use derive::Events;
pub(crate) use lines::{first_step, read};
pub(crate) use run::Run;

use crate::location::Location;

/// Why a step cannot be read, or contradicts another.
#[derive(Debug, thiserror::Error)]
#[error("{problem}")]
pub(crate) struct StepError {
    pub(crate) location: Location,
    /// Continues "line 7 ".
    problem: String,
    /// The line of the step that it contradicts.
    pub(crate) other: Option<Location>,
}

impl StepError {
    fn new(location: Location, problem: impl Into<String>) -> StepError {
        StepError { location, problem: crate::escape_control(&problem.into()), other: None }
    }

    /// Describes an invalid value.
    fn in_field(location: Location, field: &str, cause: impl std::fmt::Display) -> StepError {
        StepError::new(location, format!("has an invalid `{field}`: {cause}"))
    }

    fn with_other(self, other: Location) -> StepError {
        StepError { other: Some(other), ..self }
    }
}
