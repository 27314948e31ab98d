//! The `labs/HABITS.md` page: the code for each habit, and the resulting output.
//!
//! The page is generated from the source and the output of this suite. The test compares it with the file;
//! `RAFTLAB_UPDATE_GOLDEN=1` updates the file.

use super::suite::Habit;
use super::{harmful, harmless, run_machine_mode};
use crate::temp_dir;
use scenario::line::{RunLine, RunVerdict};
use std::fmt::Write;
use std::path::Path;

const INTRO: &str = "\
# Common coding habits and their effects

In the labs you write ordinary asynchronous Rust. A failure can be replayed only if the same seed always produces the same
run, regardless of what your code calls, and one hanging test must not stop the others. Each run therefore has its own
thread, on which clocks show virtual time and random numbers are derived from the seed. The course has its own version of
`tokio`, whose tasks end with their server. Code that gets stuck is stopped and reported with its location.

This page shows the code of the suite in `labs/scenario/tests/habits` and its output. In each example, three servers call
a fourth one. The parameter `turn` contains the server and the number of the current round. `labs/PLATFORMS.md` lists the
systems that support this.

## Harmless habits

The same seed gives the same trace: in another process, in a different order of tests, while other tests run, and in debug
and release builds. A test compares the hashes, and also checks that they differ without this protection
(`RAFTLAB_UNPROTECTED=1`).
";

const HARMFUL_INTRO: &str = "
## Harmful habits

These habits make their own run fail, but no other. An endless loop is detected by the CPU time of its thread, not by real
time, so correct code never fails because the machine is slow.
";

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
    let mut out = INTRO.to_owned();
    for habit in harmless::habits() {
        section(&mut out, &habit, include_str!("harmless.rs"));
        let run = run(&habit, traces.path());
        let hash = run.hash.unwrap_or_default();
        writeln!(out, " seed 0 gives {} events with the hash `{hash}`.", run.events)
            .expect("writing to a string cannot fail");
    }
    out.push_str(HARMFUL_INTRO);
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

pub(super) fn is_up_to_date() -> Result<(), String> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../HABITS.md");
    let page = page();
    if std::env::var_os("RAFTLAB_UPDATE_GOLDEN").is_some() {
        return std::fs::write(&file, page).map_err(|why| why.to_string());
    }
    let stands = std::fs::read_to_string(&file).map_err(|why| why.to_string())?;
    let differ = stands.lines().zip(page.lines()).find(|(one, other)| one != other);
    match differ {
        None if stands == page => Ok(()),
        differ => Err(format!(
            "labs/HABITS.md differs from the output: {differ:?}. Review the difference, and accept it with \
             RAFTLAB_UPDATE_GOLDEN=1 cargo test -p scenario habits"
        )),
    }
}
