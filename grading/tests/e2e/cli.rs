//! Invalid command lines produce one sentence on standard error and exit code 2, and nothing is
//! built.

use std::process::Command;

/// Returns the exit code and standard error.
fn kit(arguments: &[&str]) -> (Option<i32>, String) {
    let root = testkit::workspace_root();
    let output =
        Command::new(testkit::built_program("kit")).args(arguments).current_dir(root).output();
    let output = output.expect("the command starts");
    assert!(output.stdout.is_empty() || output.status.success());
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn every_page_to_follow_must_exist() {
    for others in [&[][..], &["--only", "labs/book/src/glossary.md"]] {
        let (code, output) = kit(&[&["book", "--follow", "--only", "labs/bok"], others].concat());
        assert!(code == Some(1) && output.contains("starts with `labs/bok`"), "{output}");
    }
}

#[test]
fn errors_are_one_sentence() {
    for (arguments, expected) in [
        (
            &["mutants", "--seeds", "0"][..],
            "the number of seeds must be a whole number of at least 1",
        ),
        (&["mutants", "--jobs", "-1"], "the number of jobs must be a whole number of at least 1"),
        (&["mutants", "--only", "votes"], "unknown mutant `votes`; "),
        (&["mutants", "--only", "9999"], "unknown mutant `9999`; valid names range from 01-"),
        (&["mutants", "--format", "xml"], "possible values: human, json"),
        (
            &["page", "--package", "raftkv"],
            "no results for `raftkv`; packages with results: kvserver, lab0a, lab0b, locks, raft",
        ),
        (&["page", "--matrix", "gone.jsonl"], "cannot read gone.jsonl: "),
        (
            &["page", "--matrix", "README.md"],
            "README.md is not the output of `cargo kit … --format json`: line 1",
        ),
        (&["page", "--check", "--soak", "x"], "cannot be used with"),
        (&["page", "--check", "--out", "gone.md"], "cannot read gone.md: "),
        (
            &["reports", "--only", "60-heartbeat-timer-runs-on"],
            "60-heartbeat-timer-not-stopped is declared equivalent to the reference",
        ),
        (
            &["reports", "--check", "--only", "03"],
            "create it with `cargo kit reports --only 03-any-log-wins`",
        ),
        (&["generated", "--only", "on_vote", "--only", "lab2z"], "`lab2z` selects no mutants"),
        (
            &["generated", "--only", "log.rs:1", "--only", "on_voet", "--only", "lab2a"],
            "`on_voet` selects no mutants",
        ),
        (&["mutant"], "a similar subcommand exists: 'mutants'"),
    ] {
        let (code, output) = kit(arguments);
        assert!(
            code == Some(2)
                && output.starts_with("error: ")
                && output.to_lowercase().contains(&expected.to_lowercase()),
            "{arguments:?}: {output}"
        );
    }
}
