//! Renders the failures from many runs, grouped by cause, in at most 80 columns. Colour is never
//! the only way information is conveyed.

use super::Group;
use crate::layout::{WIDTH, row};
use crate::shrink::{changes, describe_remaining};
use crate::table;
use indicatif::HumanCount;
use scenario::shell_word;
use serde::Serialize;

/// The number of causes described in detail. The rest get only a heading and a replay command.
const MAX_DETAILED_CAUSES: usize = 3;
/// The maximum number of causes to list. The report file contains all of them.
const MAX_CAUSES: usize = 9;
/// The maximum number of scenarios to list per cause.
const MAX_SCENARIOS: usize = 3;
/// The maximum number of seeds or ranges of seeds to list per scenario.
const MAX_RANGES: usize = 8;
/// The maximum number of remaining faults to list for a shrunk run.
const MAX_FAULTS: usize = 4;

/// Serializes a report as JSON, with a trailing newline.
pub(super) fn json(report: &impl Serialize) -> String {
    serde_json::to_string_pretty(report).expect("strings and numbers always serialize") + "\n"
}

/// What was run.
pub(super) struct Extent {
    pub(super) runs: u64,
    pub(super) scenarios: usize,
    pub(super) first_seed: u64,
    /// The number of seeds per scenario; 0 if no scenario depends on the seed.
    pub(super) seeds: u64,
}

/// Summarizes the runs, and describes the most frequent causes of failure.
pub(super) fn failures(groups: &[Group], extent: Extent) -> String {
    let mut out = format!("{}\n", textwrap::fill(&verdict(groups, extent), WIDTH));
    for (number, group) in (1..).zip(groups.iter().take(MAX_CAUSES)) {
        if number <= MAX_DETAILED_CAUSES {
            out.push_str(&format!("\n{}\n", heading(number, group)));
            describe(&mut out, group);
        } else {
            let blank_line = if number == MAX_DETAILED_CAUSES + 1 { "\n" } else { "" };
            out.push_str(&format!(
                "{blank_line}{}\n     {}\n",
                heading(number, group),
                group.replay()
            ));
        }
    }
    if groups.len() > MAX_CAUSES {
        out.push_str(&format!("… and {} more causes\n", groups.len() - MAX_CAUSES));
    }
    out
}

fn verdict(groups: &[Group], extent: Extent) -> String {
    let Extent { runs, scenarios, first_seed: from, seeds } = extent;
    let seeds = match seeds {
        0 => String::new(),
        1 => format!(" (seed {from})"),
        _ => format!(" (seeds {} to {})", HumanCount(from), HumanCount(from + seeds - 1)),
    };

    let mut failed = 0;
    let mut causes = 0;
    let mut not_judged = 0;
    for group in groups {
        if group.not_judged {
            not_judged += group.runs;
        } else {
            failed += group.runs;
            causes += 1;
        }
    }

    let mut verdict = match failed {
        0 if not_judged > 0 => "none failed".to_owned(),
        0 => "all passed".to_owned(),
        _ => format!("{} FAILED ({})", HumanCount(failed), plural(causes, "cause")),
    };
    if not_judged > 0 {
        verdict.push_str(&format!("; {} COULD NOT BE JUDGED", HumanCount(not_judged)));
    }
    format!(
        "{} of {}{seeds}: {verdict}.",
        plural(runs, "run"),
        plural(scenarios as u64, "scenario")
    )
}

pub(super) fn plural(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", HumanCount(count), if count == 1 { "" } else { "s" })
}

/// Returns the number and name of a cause, and how often it occurred.
fn heading(number: usize, group: &Group) -> String {
    let prefix = if group.not_judged { "not judged: " } else { "" };
    let runs = if group.seeds.len() == 1 {
        format!("{} of {}", plural(group.runs, "run"), group.test)
    } else {
        format!("{} of {} scenarios", plural(group.runs, "run"), group.seeds.len())
    };

    // Shorten the cause to fit on the line, next to the number, the separators and a small margin.
    const RESERVED_COLUMNS: usize = 7;
    const MIN_COLUMNS: usize = 8;
    let used_columns = runs.chars().count() + prefix.len() + RESERVED_COLUMNS;
    let max_width = WIDTH.saturating_sub(used_columns).max(MIN_COLUMNS);
    let cause: String = match group.cause.chars().count() {
        length if length > max_width => {
            group.cause.chars().take(max_width - 1).chain(['…']).collect()
        }
        _ => group.cause.clone(),
    };
    format!("{number}  {prefix}{cause}: {runs}")
}

fn describe(out: &mut String, group: &Group) {
    // Prefer the shrunk run's sentence, because its numbers match the trace shown on replay.
    let message = group.shrunk.as_ref().map_or(&group.sentence, |shrunk| &shrunk.sentence);
    row(out, "happened", message);
    row(out, "seeds", &describe_seeds(group));
    if let Some(shrunk) = &group.shrunk {
        row(out, "smaller", &changes(shrunk));
        for line in describe_remaining(shrunk, MAX_FAULTS) {
            row(out, "left", &line);
        }
    }
    if let Some(reason) = &group.not_shrunk {
        row(out, "not shrunk", reason);
    }
    // Commands are not wrapped, so that they can be copied.
    if let Some(file) = &group.file {
        let command =
            format!("cargo labs replay {}{}", shell_word(file), scenario::external::option());
        out.push_str(&format!("  {:<12}{command}\n", "replay"));
    }
    let label = if group.file.is_some() { "whole" } else { "replay" };
    out.push_str(&format!("  {label:<12}{}\n", group.replay()));
}

/// Lists a group's first seeds, by scenario if it has several.
fn describe_seeds(group: &Group) -> String {
    let mut texts = Vec::new();
    for (test, seeds) in group.seeds.iter().take(MAX_SCENARIOS) {
        // Cut the list at the comma after the last range that is shown.
        let mut ranges = table::abbreviate_seeds(seeds);
        if let Some((end, _)) = ranges.match_indices(", ").nth(MAX_RANGES - 1) {
            ranges = format!("{}, …", &ranges[..end]);
        }
        texts.push(if group.seeds.len() == 1 { ranges } else { format!("{test} {ranges}") });
    }
    if group.seeds.len() > MAX_SCENARIOS {
        texts.push(format!("and {} more scenarios", group.seeds.len() - MAX_SCENARIOS));
    }
    texts.join("; ")
}

/// Formats a duration in readable units.
pub(super) fn duration(seconds: f64) -> String {
    const MINUTE: u64 = 60;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;

    let whole = seconds as u64;
    if whole < MINUTE {
        format!("{seconds:.1} s")
    } else if whole < HOUR {
        format!("{} min {} s", whole / MINUTE, whole % MINUTE)
    } else if whole < 2 * DAY {
        format!("{} h {} min", whole / HOUR, whole % HOUR / MINUTE)
    } else {
        format!("{} days {} h", whole / DAY, whole % DAY / HOUR)
    }
}
