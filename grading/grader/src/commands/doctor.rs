//! `cargo grade doctor`: checks the sandbox, and that Python runs in it.
//!
//! Any class may have a submission in Python, so Python is always checked. It decides the exit code
//! only in a Python course.

use crate::runner::python;
use crate::sandbox::{self, Level, Sandbox};
use starter::Style;
use starter::course::Course;
use std::process::ExitCode;

/// Runs the command.
pub fn main() -> ExitCode {
    let code = sandbox::doctor::main();
    let Ok(sandbox) = Sandbox::best().or_else(|_| Sandbox::at(Level::Chroot)) else { return code };
    match python::check(&sandbox) {
        Ok(interpreter) => {
            say!("Submissions in Python run with {}.", interpreter.display());
            code
        }
        Err(error) => {
            say!("Submissions in Python cannot be graded: {error:#}.");
            if is_python_course() { ExitCode::FAILURE } else { code }
        }
    }
}

/// Returns whether the course file selects Python. The doctor also runs without a valid one.
fn is_python_course() -> bool {
    let course = Course::load(raftlab_cargo::workspace_root());
    matches!(course, Ok(Some(Course { style: Style::Python, .. })))
}
