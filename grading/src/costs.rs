//! The points that a planted bug costs, and the section of `grading/POWER.md` that lists them.

use crate::json_lines::{Finding, Observation};
use crate::results::MutantResult;
use labs::points::{self, Status, Test, TestResult, format_points, lab};
use scenario::line::Listed;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Each lab is worth 100 points, so a bug that costs more than this costs most of it.
const HALF_LAB_POINTS: f64 = 50.0;

const INTRODUCTION: &str = "
## What a bug costs

Each lab is worth 100 points. A bug is listed under the first part in which a test fails, with the points that it costs in that lab
under [the default rubric](../labs/book/instructors/points.md#points). These are lower bounds: each bug ran with as many seeds as it took
to catch it, usually one. A bug that breaks every election or every read fails most tests, and so does one in the kit's own code,
where a few are planted to test the judge.

| part | bugs | median cost | bugs that cost more than half of the lab |
|---|---:|---:|---:|
";

/// Returns the points that these findings cost in each part, if all other `tests` pass. A crash of
/// the test program costs nothing, because the grader leaves it to the staff.
pub fn by_part(tests: &[Listed], findings: &[Finding]) -> BTreeMap<String, f64> {
    let mut parts: BTreeMap<&str, Vec<TestResult>> = BTreeMap::new();
    for listed in tests {
        let test = Test::from(listed);
        let result = match findings.iter().find(|finding| finding.scenario == test.name) {
            None => TestResult::passed(&test),
            Some(finding @ Finding { observation: Observation::Failed(cause), .. }) => {
                TestResult::from_cause(&test, cause, Some(finding.label()))
            }
            Some(finding) => TestResult::not_passed(&test, Status::NotGraded, finding.message()),
        };
        parts.entry(&listed.part).or_default().push(result);
    }

    let mut costs = BTreeMap::new();
    for part in points::score(parts.iter().map(|(name, results)| (*name, &results[..]))) {
        let score = part.points();
        let cost = score.max - score.points - score.ungraded;
        if cost > 0.0 {
            costs.insert(part.name.to_owned(), cost);
        }
    }
    costs
}

/// Returns the bugs of each part with their costs, the cheapest first.
fn group_by_part<'a>(
    mutants: impl Iterator<Item = &'a MutantResult>,
) -> BTreeMap<&'a str, Vec<(f64, &'a str)>> {
    let mut parts: BTreeMap<&str, Vec<(f64, &str)>> = BTreeMap::new();
    for mutant in mutants {
        let Some(first) = mutant.costs.keys().next() else { continue };
        let lab_costs = mutant.costs.iter().filter(|(part, _)| lab(part) == lab(first));
        parts
            .entry(first)
            .or_default()
            .push((lab_costs.map(|(_, points)| points).sum(), &mutant.id));
    }
    for bugs in parts.values_mut() {
        bugs.sort_by(|left, right| left.0.total_cmp(&right.0).then(left.1.cmp(right.1)));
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
            format_points(bugs[bugs.len() / 2].0)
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
