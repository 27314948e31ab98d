//! The table of results: one row per scenario, in plain text that fits a terminal.

use crate::layout::WIDTH;
use raftlab_table::{LEFT, RIGHT};
use scenario::line::{Listed, RunLine, RunVerdict};
use std::collections::BTreeSet;

/// The runs of one scenario.
#[derive(Clone, Debug)]
pub struct Row {
    /// The scenario.
    pub scenario: Listed,
    /// The runs, ordered by seed.
    pub runs: Vec<RunLine>,
}

impl Row {
    /// Returns the number of runs that passed.
    pub fn passed(&self) -> usize {
        self.runs.iter().filter(|run| run.verdict == RunVerdict::Pass).count()
    }

    /// Returns the runs that did not pass.
    pub fn failures(&self) -> impl Iterator<Item = &RunLine> {
        self.runs.iter().filter(|run| run.verdict != RunVerdict::Pass)
    }

    fn mean(&self, metric: impl Fn(&RunLine) -> u64) -> u64 {
        let sum: u128 = self.runs.iter().map(|run| u128::from(metric(run))).sum();
        u64::try_from(sum / (self.runs.len().max(1) as u128)).unwrap_or(u64::MAX)
    }

    /// Returns the rules that were exercised; empty if a run failed, because the report is what
    /// matters then.
    fn rules(&self) -> String {
        if self.passed() < self.runs.len() {
            return String::new();
        }
        abbreviate_rules(self.runs.iter().flat_map(|run| run.rules.keys()).map(String::as_str))
    }
}

/// The last column keeps this width, even if the table is then too wide.
const MIN_RULES_WIDTH: usize = 16;

/// Explains the columns.
const LEGEND: &str = "
passed  Runs that passed, each with a different seed. Scripted tests run once.
time    Simulated time of an average run. It takes far less real time.
RPCs    Requests on the simulated network in an average run. Scripts bypass it.
rules   What must hold in every run. See `cargo tracecheck explain E1`.
";

/// Renders the table and its legend.
pub fn render(rows: &[Row]) -> String {
    let header = ["test", "passed", "time", "RPCs", "rules checked"].map(str::to_owned);
    let cells = rows.iter().map(|row| {
        let fail_marker = if row.passed() < row.runs.len() { "FAIL " } else { "" };
        [
            row.scenario.name.clone(),
            format!("{fail_marker}{}/{}", row.passed(), row.runs.len()),
            format!("{:.1} s", row.mean(|run| run.virtual_ns) as f64 / 1e9),
            row.mean(|run| run.rpcs).to_string(),
            row.rules(),
        ]
    });
    let mut lines: Vec<[String; 5]> = std::iter::once(header).chain(cells).collect();

    // The last column uses the remaining width, and wraps within it.
    let columns = [LEFT, RIGHT, RIGHT, RIGHT, LEFT];
    let width = WIDTH
        .saturating_sub(raftlab_table::last_column_offset(&columns, &lines))
        .max(MIN_RULES_WIDTH);
    for [.., rules] in &mut lines {
        *rules = textwrap::fill(rules, width);
    }
    raftlab_table::render(&columns, &lines) + LEGEND
}

/// A rule's ID, split so that `E2` sorts before `E10`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RuleId<'a> {
    letters: &'a str,
    /// `None` if the rest is not a number, as in the names of most projects' rules.
    number: Option<u32>,
    text: &'a str,
}

impl<'a> RuleId<'a> {
    fn parse(text: &'a str) -> RuleId<'a> {
        let digits_start = text.find(|character: char| character.is_ascii_digit());
        let (letters, digits) = text.split_at(digits_start.unwrap_or(text.len()));
        RuleId { letters, number: digits.parse().ok(), text }
    }

    fn is_followed_by(&self, next: &RuleId<'_>) -> bool {
        self.letters == next.letters
            && self.number.is_some_and(|number| next.number == Some(number + 1))
    }
}

/// Abbreviates rule IDs: `E1`, `E2`, `E3`, `E6` become `E1–E3 E6`.
pub fn abbreviate_rules<'a>(ids: impl Iterator<Item = &'a str>) -> String {
    let distinct_ids: BTreeSet<RuleId<'_>> = ids.map(RuleId::parse).collect();
    let sorted_ids = Vec::from_iter(distinct_ids);

    // Write three or more consecutive IDs as a range.
    let mut words = Vec::new();
    for group in sorted_ids.chunk_by(|id, next| id.is_followed_by(next)) {
        match group {
            [first, _, .., last] => words.push(format!("{}–{}", first.text, last.text)),
            _ => words.extend(group.iter().map(|id| id.text.to_owned())),
        }
    }
    words.join(" ")
}

/// Abbreviates a sorted list of seeds: 1, 2, 3, 7 become `1–3, 7`.
pub fn abbreviate_seeds(seeds: &[u64]) -> String {
    let runs = seeds.chunk_by(|previous, next| previous.checked_add(1) == Some(*next));
    let format_range = |run: &[u64]| match run {
        [first, _, .., last] => format!("{first}–{last}"),
        short_range => short_range.iter().map(u64::to_string).collect::<Vec<_>>().join(", "),
    };
    runs.map(format_range).collect::<Vec<_>>().join(", ")
}

/// Returns two lines: how much was simulated and checked, and the verdict.
pub fn totals(rows: &[Row]) -> String {
    let runs: Vec<&RunLine> = rows.iter().flat_map(|row| &row.runs).collect();
    let seconds = runs.iter().map(|run| run.virtual_ns as f64 / 1e9).sum::<f64>();
    let rules: BTreeSet<&String> = runs.iter().flat_map(|run| run.rules.keys()).collect();
    let failed = rows.iter().filter(|row| row.passed() < row.runs.len()).count();
    let plural =
        |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    format!(
        "{} simulated {seconds:.0} s and checked {}.\n{}",
        plural(runs.len(), "run"),
        plural(rules.len(), "rule"),
        verdict(rows.len(), failed)
    )
}

/// Returns the last line of the output.
pub fn verdict(tests: usize, failed: usize) -> String {
    match (tests, failed) {
        (1, 0) => "The test passed.".to_owned(),
        (1, _) => "The test failed.".to_owned(),
        (_, 0) => format!("All {tests} tests passed."),
        _ => format!("{failed} of {tests} tests failed."),
    }
}
