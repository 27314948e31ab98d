//! The command that runs lab 2 in Python.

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

/// Returns the grader's command, but with the student's interpreter.
pub(crate) fn graded_command() -> String {
    let configured = scenario::external::command().and_then(|text| text.strip_suffix(SERVER));
    let words = configured.unwrap_or(INTERPRETER).trim().split(' ');
    let interpreter: Vec<&str> = words.filter(|word| !OPTIONS.contains(word)).collect();
    command(&interpreter.join(" "))
}
