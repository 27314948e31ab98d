//! Renders the summary that is printed when several tests fail, which says which report to read
//! first. `cargo test` and the commands of `cargo labs` share it.
//!
//! One bug often fails many tests, and most of them see only a distant symptom, such as a cluster
//! without a leader. The first one in the book's order depends on the least code.

use crate::book_order::sort_in_book_order;
use crate::line::{CauseKind, RunLine};
use crate::reporting::report::{append_row, append_unwrapped_row};
use std::collections::BTreeSet;
use std::path::Path;

/// The number of other reports that the summary mentions.
const MAX_OTHERS: usize = 3;

/// How close a report is to the faulty code, from closest to farthest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    /// It names a line of the student's code.
    Line,
    /// It names the step at which a server broke a rule or departed from a script.
    Step,
    /// It says what had not happened when the time was up.
    Symptom,
}

/// Returns the summary of these runs, one for each failed test. It is empty unless there are
/// several, because a single report is on the last screen already. `root` is the workspace root.
pub fn render(root: &Path, mut failures: Vec<&RunLine>) -> String {
    sort_in_book_order(root, &mut failures, |run| &run.scenario);
    let count = failures.len();
    if count < 2 {
        return String::new();
    }
    let first = failures[0];

    // Failures are alike if they have the same key, which identifies their cause.
    let (alike, mut others): (Vec<&RunLine>, Vec<&RunLine>) =
        failures.into_iter().partition(|run| run.key == first.key);

    let mut out = match alike.len() {
        2 if others.is_empty() => "Both failures are alike".to_owned(),
        _ if others.is_empty() => format!("All {count} failures are alike"),
        1 => format!("{count} tests failed"),
        alike => format!("{count} tests failed, {alike} of them alike"),
    };
    out.push_str(&format!(". Start with {}:\n\n{}", first.scenario, explanation(first)));
    append_unwrapped_row(&mut out, "replay", &replay_command(first));

    // One report for each other cause, starting with those that are closest to the faulty code.
    let mut keys = BTreeSet::new();
    others.retain(|run| keys.insert(run.key.clone()));
    others.sort_by_cached_key(|run| evidence(run));
    if !others.is_empty() {
        let mut names: Vec<&str> =
            others.iter().take(MAX_OTHERS).map(|run| run.scenario.as_str()).collect();
        if others.len() > MAX_OTHERS {
            names.push("and others");
        }
        let text = format!("Other reports, which may have the same cause: {}.", names.join(", "));
        append_row(&mut out, "then", &text);
    }
    out
}

/// Returns the command that reproduces a failed run, with the options that its report gives.
pub fn replay_command(run: &RunLine) -> String {
    match row(run, "replay") {
        Some(command) => command.to_owned(),
        None => format!("cargo labs replay {} {}", run.scenario, run.seed),
    }
}

/// Returns the first line of a report's row.
fn row<'a>(run: &'a RunLine, label: &str) -> Option<&'a str> {
    let prefix = format!("  {label}  ");
    run.report.as_deref()?.lines().find_map(|line| Some(line.strip_prefix(&prefix)?.trim()))
}

fn evidence(run: &RunLine) -> Evidence {
    use CauseKind::{Expectation, Misused, NotImplemented, Panic, Rule, Stuck};
    match run.cause.as_ref().map(|cause| cause.kind) {
        Some(NotImplemented | Panic | Misused | Stuck) => Evidence::Line,
        Some(Rule) => Evidence::Step,
        Some(Expectation) if row(run, "script").is_some() => Evidence::Step,
        _ => Evidence::Symptom,
    }
}

/// Returns the rows of the report that say what happened and what should have happened.
fn explanation(run: &RunLine) -> String {
    let report = run.report.as_deref().unwrap_or_default();
    // Skip the title, the blank line after it, and the row that says what the test tried, with its
    // continuation lines. Take the rows from there up to the events' caption or the commands.
    let lines = report.lines().skip(2);
    let lines = lines.skip_while(|line| line.starts_with("  tried") || line.starts_with("   "));
    let rows = lines.take_while(|line| {
        !line.is_empty() && !line.starts_with("  before") && !line.starts_with("  replay ")
    });
    let mut text: String = rows.map(|row| format!("{row}\n")).collect();
    if text.is_empty() {
        append_row(&mut text, "happened", report.lines().next().unwrap_or_default());
    }
    text
}
