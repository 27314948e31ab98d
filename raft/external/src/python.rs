//! Asks the kit's core in Python to explain a failure. `kit_checks.py` provides the answers.

use crate::audit::Incarnation;
use crate::exchange::{ask, start_process};
use crate::process;
use crate::wire::{Exception, Line};

/// A value of the wrong type is traced back over this many steps. Tracing is slow.
const TRACED_STEPS: usize = 30;

/// Returns whether a value of the wrong type could have caused this exception.
pub(crate) fn may_be_about_type(exception: &Exception) -> bool {
    ["TypeError", "AttributeError"].iter().any(|name| exception.message.starts_with(name))
}

/// Repeats a server's steps in a new process that checks types after each line of Python. Returns
/// the error of the step for `line`, which comes after them.
pub(crate) fn trace_types(server: &Incarnation, line: &Line) -> Option<Exception> {
    if !scenario::external::is_python() {
        return None;
    }
    let mut lines = Vec::from_iter(server.history.iter().map(|exchange| exchange.line.clone()));
    lines.insert(lines.len().saturating_sub(TRACED_STEPS), Line::TraceTypes.to_json());

    let mut process = start_process().ok()?;
    let id = Some(process::new_id());
    for line in lines {
        labrpc_sim::report_progress();
        ask(&mut process, id, line).ok()?;
    }
    let (_, answer) = ask(&mut process, id, line.to_json()).ok()?;
    answer.error
}

/// Returns the suspicious lines of the student's file.
pub(crate) fn warnings() -> Vec<String> {
    let result =
        start_process().and_then(|mut process| ask(&mut process, None, Line::Lint.to_json()));
    result.map(|(_, answer)| answer.warnings).unwrap_or_default()
}
