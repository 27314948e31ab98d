//! Tests of `cargo grade selftest --quick` and its report on hostile submissions. The full selftest runs nightly.

use std::path::Path;
use std::process::{Command, Output};

fn selftest(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_grade"));
    command.args(["selftest", "--quick"]).args(arguments).current_dir(Path::new(env!("CARGO_MANIFEST_DIR")));
    command.output().expect("the command starts")
}

#[test]
fn the_source_check_holds_hostile_submissions() {
    let output = selftest(&[]);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.lines().filter(|line| line.starts_with("ok")).count() >= 25, "{text}");
    assert!(
        text.contains("exits-with-success") && text.contains("`std::process::exit` starts or ends programs")
    );
}

#[test]
fn unknown_names_are_rejected_with_suggestions() {
    let output = selftest(&["--only", "nobody"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("no submission has a name with this prefix"));
}
