//! The command that runs lab 2 in Python.

use std::path::Path;

/// The kit's program that runs the students' file.
pub const SERVER: &str = "raft/src/python/serve.py";
/// Without site packages and cached bytecode, so that Python runs what the grader would.
pub const OPTIONS: [&str; 2] = ["-S", "-B"];
/// The name of the interpreter, unless the student has set another one.
pub const INTERPRETER: &str = "python3";

/// Returns the command with which this interpreter runs the students' file.
pub fn command(interpreter: &str) -> String {
    format!("{interpreter} {} {SERVER}", OPTIONS.join(" "))
}

/// Returns the words that start the student's interpreter from any directory, or `None` if the core
/// of the starter at `root` is not the kit's server.
pub(crate) fn interpreter(root: &Path) -> Option<Vec<String>> {
    let mut words = shlex::split(scenario::external::command()?)?;
    words.pop().filter(|script| script.ends_with("serve.py"))?;
    words.retain(|word| !OPTIONS.contains(&word.as_str()));

    let program = words.first_mut()?;
    if program.contains('/') {
        *program = root.join(&program).to_string_lossy().into_owned();
    }
    Some(words)
}

/// Returns the grader's command, but with the student's interpreter.
pub(crate) fn graded_command(root: &Path) -> String {
    let Some(words) = interpreter(root) else { return command(INTERPRETER) };
    let quoted = shlex::try_join(words.iter().map(String::as_str));
    command(&quoted.expect("paths and environment variables contain no NUL"))
}
