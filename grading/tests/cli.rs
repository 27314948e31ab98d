//! Starts the program. The other errors of its command line are tested in `e2e`.

use std::process::Command;

#[test]
fn a_workspace_is_required() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut kit = Command::new(testkit::built_program("kit"));
    let result = kit.arg("mutants").current_dir(&directory).output().expect("the command starts");
    let output = String::from_utf8_lossy(&result.stderr);
    assert!(result.stdout.is_empty());
    assert_eq!(result.status.code(), Some(2), "{output}");
    assert!(
        output.starts_with("error: no Cargo.toml in this directory or any parent directory"),
        "{output}"
    );
}

#[test]
fn a_misspelled_scenario_is_not_blamed_on_the_mutant() {
    let mut kit = Command::new(testkit::built_program("kit"));
    let result = kit.args(["reports", "--only", "1", "--scenario", "lab2a_01"]).output();
    let output = String::from_utf8(result.expect("the command starts").stderr).expect("UTF-8");
    assert!(output.starts_with("error: unknown test `lab2a_01`; did you mean"), "{output}");
}
