//! The golden file `output.txt`: the code for each habit, and the resulting output. `labs/HABITS.md` summarizes it for
//! students. `RAFTLAB_UPDATE_GOLDEN=1` updates the file.

use super::suite::Habit;
use super::{harmful, harmless, run_machine_mode};
use crate::temp_dir;
use scenario::line::{RunLine, RunVerdict};
use std::fmt::Write;
use std::path::Path;

/// Returns the source of a habit's function, and of the function that it calls.
fn code(source: &str, function: &str) -> String {
    let mut out = String::new();
    for wanted in [function, if function == "stack" { "deeper" } else { "" }]
        .into_iter()
        .filter(|name| !name.is_empty())
    {
        let lines = source.lines().skip_while(|line| {
            !line.starts_with(&format!("async fn {wanted}(")) && !line.starts_with(&format!("fn {wanted}("))
        });
        let mut ended = false;
        for line in lines.take_while(|line| !std::mem::replace(&mut ended, *line == "}")) {
            writeln!(out, "{line}").expect("writing to a string cannot fail");
        }
    }
    assert!(!out.is_empty(), "the suite does not contain {function}");
    out
}

fn section(out: &mut String, habit: &Habit, source: &str) {
    let sentence = habit.scenario.sentence.trim_end_matches('.');
    let (code, unprotected) = (code(source, habit.function), habit.unprotected);
    write!(
        out,
        "\n### {sentence}\n\n```rust\n{code}```\n\n*Without protection:* {unprotected}\n\n*In the labs:*"
    )
    .expect("writing to a string cannot fail");
}

/// Runs the habit's scenario and checks that it passes or fails as expected.
fn run(habit: &Habit, traces: &Path) -> RunLine {
    let run = run_machine_mode(&["--names", habit.scenario.name, "--seed", "0"], &[], traces).remove(0);
    let verdict = if habit.failure.is_some() { RunVerdict::Fail } else { RunVerdict::Pass };
    let kind = run.cause.as_ref().map(|cause| cause.kind);
    assert_eq!((run.verdict, kind), (verdict, habit.failure), "{:?}", run.report);
    run
}

fn page() -> String {
    let traces = temp_dir();
    let mut out = String::new();
    for habit in harmless::habits() {
        section(&mut out, &habit, include_str!("harmless.rs"));
        let run = run(&habit, traces.path());
        let hash = run.hash.unwrap_or_default();
        writeln!(out, " seed 0 gives {} events with the hash `{hash}`.", run.events)
            .expect("writing to a string cannot fail");
    }
    for habit in harmful::habits() {
        section(&mut out, &habit, include_str!("harmful.rs"));
        let report = run(&habit, traces.path()).report.unwrap_or_default();
        // The trace path is different each time.
        let (report, _) = report.split_once("\n  trace").unwrap_or((&report, ""));
        let report = if habit.function == "stack" { strip_line_number(report) } else { report.to_owned() };
        write!(out, "\n\n```text\n{}\n```\n", report.trim_end()).expect("writing to a string cannot fail");
    }
    out
}

/// Removes the line number, because the line at which the stack overflows depends on the build.
fn strip_line_number(report: &str) -> String {
    const FILE: &str = "habits/harmful.rs:";
    let (before, after) = report.split_once(FILE).expect("the report contains the location");
    format!("{before}{FILE}…{}", after.trim_start_matches(|char: char| char.is_ascii_digit()))
}

pub(super) fn is_up_to_date() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/habits/output.txt");
    let page = page();
    if std::env::var_os("RAFTLAB_UPDATE_GOLDEN").is_some() {
        return std::fs::write(&file, page).expect("the golden file is writable");
    }
    let stands = std::fs::read_to_string(&file).expect("the file exists");
    let differ = stands.lines().zip(page.lines()).find(|(one, other)| one != other);
    assert!(
        stands == page,
        "tests/habits/output.txt differs from the output: {differ:?}. Review the difference, and accept it with \
             RAFTLAB_UPDATE_GOLDEN=1 cargo test -p scenario habits"
    );
}
