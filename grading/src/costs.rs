//! The section of `grading/POWER.md` that says how many points each planted bug costs.

use crate::results::MutantResult;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Each lab is worth 100 points, so a bug that costs more than this costs most of it.
const HALF_LAB_POINTS: u32 = 50;

const INTRODUCTION: &str = "
## What a bug costs

Each lab is worth 100 points. A bug is listed under the first part in which a test fails, with the points of all tests of that lab
that it fails. These are lower bounds: each bug ran with as many seeds as it took to catch it, usually one. A bug that breaks every
election or every read fails most tests, and so does one in the kit's own code, where a few are planted to test the judge.

| part | bugs | median cost | bugs that cost more than half of the lab |
|---|---:|---:|---:|
";

/// Returns the bugs of each part with their costs, the cheapest first.
fn group_by_part<'a>(
    mutants: impl Iterator<Item = &'a MutantResult>,
) -> BTreeMap<&'a str, Vec<(u32, &'a str)>> {
    let mut parts: BTreeMap<&str, Vec<(u32, &str)>> = BTreeMap::new();
    for mutant in mutants {
        let Some(first) = mutant.costs.keys().next() else { continue };
        let lab_costs = mutant.costs.iter().filter(|(part, _)| lab(part) == lab(first));
        parts
            .entry(first)
            .or_default()
            .push((lab_costs.map(|(_, points)| points).sum(), &mutant.id));
    }
    for bugs in parts.values_mut() {
        bugs.sort_unstable();
    }
    parts
}

/// Returns the section, or an empty string if no cost is known.
pub(crate) fn section<'a>(mutants: impl Iterator<Item = &'a MutantResult>) -> String {
    let parts = group_by_part(mutants);
    if parts.is_empty() {
        return String::new();
    }
    let mut table = INTRODUCTION.to_owned();
    for (part, bugs) in parts {
        let expensive_count = bugs.iter().filter(|(cost, _)| *cost > HALF_LAB_POINTS).count();
        let _ = writeln!(
            table,
            "| {part} | {} | {} | {expensive_count} |",
            bugs.len(),
            bugs[bugs.len() / 2].0
        );
    }
    table
}

/// Returns the cost of each bug.
pub(crate) fn list<'a>(mutants: impl Iterator<Item = &'a MutantResult>) -> String {
    let mut text = "The points that each bug costs:\n\n".to_owned();
    for (part, bugs) in group_by_part(mutants) {
        let costs: Vec<String> = bugs.iter().map(|(cost, id)| format!("`{id}` {cost}")).collect();
        let _ = writeln!(text, "- **{part}:** {}", costs.join(", "));
    }
    text
}

/// Returns the lab that a part belongs to: `lab2` for `lab2b`.
fn lab(part: &str) -> &str {
    part.trim_end_matches(|ch: char| ch.is_ascii_lowercase())
}
