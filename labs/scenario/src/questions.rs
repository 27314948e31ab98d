//! Adds one of tracecheck's answers to a report: why there is no leader, or what happened to the
//! operation that the failure names. Only failed runs get here.

use crate::judge::Failure;
use crate::line::CauseKind;
use crate::scenario::Run;
use crate::text::shell_word;
use crate::trace_file;
use std::path::Path;
use tracecheck::answers::Inquiry;
use tracecheck_schema::Op;

/// A shorter run may not be meant to have an election.
const MIN_TIME_TO_ELECT_NS: u64 = 1_000_000_000;

/// A row of a report.
#[derive(Debug)]
pub(crate) struct Answered {
    pub(crate) label: &'static str,
    pub(crate) text: String,
    /// `None` if it is about elections.
    op: Option<Op>,
}

impl Answered {
    /// Returns the command that prints the evidence.
    pub(crate) fn command(&self, trace: &Path) -> String {
        let path = trace_file::display(trace);
        match self.op {
            Some(op) => format!("cargo tracecheck operation {} {op}", shell_word(&path)),
            None => format!("cargo tracecheck elections {}", shell_word(&path)),
        }
    }
}

/// Answers the question that a failure raises, if something that should have happened has not. The
/// kit's rules, panics and scripts already point at the step that is wrong.
pub(crate) fn answer(run: &Run, failure: &Failure) -> Option<Answered> {
    let is_about_absence = match failure.kind {
        CauseKind::Expectation => failure.lines.iter().all(|(label, _)| *label != "script"),
        CauseKind::Rule => failure.rule.and_then(tracecheck::rule).is_none(),
        CauseKind::TimeUp | CauseKind::Deadlock | CauseKind::Missed | CauseKind::Undecided => true,
        _ => false,
    };
    // Without Raft, an operation has no forwards and no entry to tell about.
    if !is_about_absence || run.records.iter().all(|record| record.state.is_none()) {
        return None;
    }

    let inquiry = Inquiry::new(&run.header, &run.records);
    if run.virtual_ns >= MIN_TIME_TO_ELECT_NS
        && let Some(text) = inquiry.missing_leader()
    {
        return Some(Answered { label: "election", text, op: None });
    }

    let is_separator = |character: char| !character.is_alphanumeric() && character != '/';
    let words = failure.lines.iter().flat_map(|(_, text)| text.split(is_separator));
    let mut ids = words.filter(|word| word.contains('/'));
    let op = ids.find_map(|id| inquiry.operations().find(|op| op.to_string() == id))?;
    let text = format!("{op}: {}", inquiry.operation(op)?.conclusion);
    Some(Answered { label: "operation", text, op: Some(op) })
}
