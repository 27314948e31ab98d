//! Checks how a test that lacks a tool is reported. With the internal variable `RAFTLAB_FAKE` set,
//! this is the program under test.

use std::process::{Command, ExitCode};

fn main() -> ExitCode {
    if std::env::var_os("RAFTLAB_FAKE").is_some() {
        return testkit::run(testkit::tests![needs_missing_program, panics]);
    }
    testkit::run(testkit::tests![a_missing_tool_is_never_a_pass, a_panic_is_a_failure])
}

fn needs_missing_program() {
    testkit::program("no-such-program");
}

fn panics() {
    panic!("as planned");
}

/// Returns whether the test program succeeded, and its output.
fn run(test: &str, variables: &[(&str, &str)]) -> (bool, String) {
    let mut command = Command::new(std::env::current_exe().expect("this program has a path"));
    command.arg(test).env_clear().env("RAFTLAB_FAKE", "1").envs(variables.iter().copied());
    let output = command.output().expect("the program starts");
    (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
}

fn a_missing_tool_is_never_a_pass() {
    let (succeeded, output) = run("needs_missing_program", &[]);
    assert!(succeeded && output.contains("ignored (no-such-program is not installed)"), "{output}");
    assert!(output.contains("0 passed; 0 failed; 1 ignored"), "{output}");
    for strict in [("RAFTLAB_TOOLS", "required"), ("NEXTEST", "1")] {
        let (succeeded, output) = run("needs_missing_program", &[strict]);
        assert!(!succeeded && output.contains("no-such-program is not installed"), "{output}");
    }
}

fn a_panic_is_a_failure() {
    let (succeeded, output) = run("panics", &[]);
    assert!(!succeeded && output.contains("as planned"), "{output}");
}
