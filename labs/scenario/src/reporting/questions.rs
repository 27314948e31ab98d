//! Adds a diagnosis to the report of a failed run: why there is no leader, or what happened to the
//! client operation that the failure names. `tracecheck::answers` derives it from the trace.

use crate::line::CauseKind;
use crate::reporting::judge::Failure;
use crate::reporting::trace_file;
use crate::scenario::Run;
use crate::text::shell_word;
use std::path::Path;
use tracecheck::answers::Inquiry;
use tracecheck_schema::Op;

/// Minimum length of a run for a missing leader to be diagnosed. A shorter run may not be meant to
/// have an election.
const MIN_TIME_TO_ELECT_NS: u64 = 1_000_000_000;

/// A diagnosis, as a row of a report.
#[derive(Debug)]
pub(crate) struct Diagnosis {
    pub(crate) label: &'static str,
    pub(crate) text: String,
    /// The operation that it explains, or `None` if it is about elections.
    op: Option<Op>,
}

impl Diagnosis {
    /// Returns the command that prints the evidence.
    pub(crate) fn command(&self, trace: &Path) -> String {
        let path = trace_file::display(trace);
        match self.op {
            Some(op) => format!("cargo tracecheck operation {} {op}", shell_word(&path)),
            None => format!("cargo tracecheck elections {}", shell_word(&path)),
        }
    }
}

/// Returns whether the failure is that something did not happen. Violations of the kit's rules,
/// panics and scripts already point at the step that is wrong.
pub(crate) fn is_about_absence(failure: &Failure) -> bool {
    match failure.kind {
        CauseKind::Expectation => failure.row("script").is_none(),
        CauseKind::Rule => failure.rule.and_then(tracecheck::rule).is_none(),
        CauseKind::TimeUp | CauseKind::Deadlock | CauseKind::Missed | CauseKind::Undecided => true,
        _ => false,
    }
}

/// Returns a diagnosis if the failure is that something did not happen.
pub(crate) fn diagnose(run: &Run, inquiry: &Inquiry<'_>, failure: &Failure) -> Option<Diagnosis> {
    // Skip runs without Raft, whose records have no state. They have no elections or log to
    // explain.
    if !is_about_absence(failure) || run.records.iter().all(|record| record.state.is_none()) {
        return None;
    }

    if run.virtual_ns >= MIN_TIME_TO_ELECT_NS
        && let Some(text) = inquiry.missing_leader()
    {
        return Some(Diagnosis { label: "election", text, op: None });
    }

    let op = named_op(inquiry, failure)?;
    let text = format!("{op}: {}", inquiry.operation(op)?.conclusion);
    Some(Diagnosis { label: "operation", text, op: Some(op) })
}

/// Finds the first operation ID, such as `c2/7`, in the text of the failure.
pub(crate) fn named_op(inquiry: &Inquiry<'_>, failure: &Failure) -> Option<Op> {
    let is_separator = |character: char| !character.is_alphanumeric() && character != '/';
    let words = failure.rows.iter().flat_map(|row| row.text.split(is_separator));
    let mut ids = words.filter(|word| word.contains('/'));
    ids.find_map(|id| inquiry.operations().find(|op| op.to_string() == id))
}
