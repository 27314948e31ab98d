//! The points that a mutant costs, and the table in `grading/POWER.md` that lists them.

use crate::json_lines::{Finding, Observation};
use crate::results::MutantResult;
use labs::points::{self, Status, Test, TestResult, format_points, lab};
use scenario::line::Listed;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Each lab is worth 100 points, so a bug that costs more than this costs most of it.
const HALF_LAB_POINTS: f64 = 50.0;

const TABLE_HEADER: &str = "| lab | mutants | median cost | mutants that cost more than half of the lab |\n|---|---:|---:|---:|\n";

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

/// The points that a bug costs in one lab.
struct BugCost<'a> {
    id: &'a str,
    cost: f64,
}

/// Returns the bugs of each lab with their costs, the cheapest first. A bug belongs to the first
/// lab in which it costs points.
fn group_by_lab<'a>(
    mutants: impl Iterator<Item = &'a MutantResult>,
) -> BTreeMap<&'a str, Vec<BugCost<'a>>> {
    let mut labs: BTreeMap<&str, Vec<BugCost<'_>>> = BTreeMap::new();
    for mutant in mutants {
        let Some(first_part) = mutant.costs.keys().next() else { continue };
        let first_lab = lab(first_part);
        let parts = mutant.costs.iter().filter(|(part, _)| lab(part) == first_lab);
        let cost = parts.map(|(_, points)| points).sum();
        labs.entry(first_lab).or_default().push(BugCost { id: &mutant.id, cost });
    }
    for bugs in labs.values_mut() {
        bugs.sort_by(|left, right| left.cost.total_cmp(&right.cost).then(left.id.cmp(right.id)));
    }
    labs
}

/// Returns a table with a row for each lab.
pub(crate) fn table<'a>(mutants: impl Iterator<Item = &'a MutantResult>) -> String {
    let mut table = TABLE_HEADER.to_owned();
    for (lab, bugs) in group_by_lab(mutants) {
        let expensive_count = bugs.iter().filter(|bug| bug.cost > HALF_LAB_POINTS).count();
        let median = format_points(bugs[bugs.len() / 2].cost);
        let _ = writeln!(table, "| {lab} | {} | {median} | {expensive_count} |", bugs.len());
    }
    table
}

/// Returns the cost of each bug.
pub(crate) fn list<'a>(mutants: impl Iterator<Item = &'a MutantResult>) -> String {
    let mut text = "The points that each bug costs:\n\n".to_owned();
    for (lab, bugs) in group_by_lab(mutants) {
        let costs: Vec<String> =
            bugs.iter().map(|bug| format!("`{}` {}", bug.id, bug.cost)).collect();
        let _ = writeln!(text, "- **{lab}:** {}", costs.join(", "));
    }
    text
}
