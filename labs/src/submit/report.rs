//! The points that `cargo labs submit` prints, with their reasons. Each part is scored twice: with
//! the course's *usual* seeds, and with random *fresh* seeds in addition.

use super::runs::Results;
use crate::layout::paragraph;
use crate::points::{ScoredPart, Status, TestResult, lab};
use crate::progress::describe_points;
use raftlab_table::{LEFT, RIGHT};
use std::collections::BTreeSet;

/// Renders the first problem of each part, then the table and its explanations.
pub(super) fn render(results: &Results) -> String {
    let usual = results.usual_scores();
    let with_fresh = results.scores_with_fresh();
    let mut blocks = problems(&with_fresh);
    blocks.push(table(results, &usual, &with_fresh));
    for note in notes(results, &usual, &with_fresh) {
        blocks.push(paragraph(&note, "", "") + "\n");
    }
    blocks.join("\n")
}

/// Returns the paragraphs below the table.
fn notes(
    results: &Results,
    usual: &[ScoredPart<'_>],
    with_fresh: &[ScoredPart<'_>],
) -> Vec<String> {
    // Explain the deductions and caps, including those that only the fresh seeds cause.
    let usual_notes = explanations(usual);
    let mut notes = usual_notes.clone();
    for note in explanations(with_fresh) {
        if !usual_notes.contains(&note) {
            notes.push(format!("With fresh seeds, {note}"));
        }
    }
    if with_fresh.iter().any(|part| part.points().ungraded > 0.0) {
        notes.push("? marks points that your instructor would have to decide.".to_owned());
    }

    // Name the rules and the seeds, and add the course's deadlines.
    let fresh = match &results.fresh_seeds {
        seeds if seeds.is_empty() => String::new(),
        seeds => format!(
            " Final grades may use secret seeds, so the last column adds seeds {} to {}.",
            seeds.start,
            seeds.end - 1
        ),
    };
    let syllabus = &results.syllabus;
    let rules =
        if syllabus.parts.is_empty() { "the default rubric" } else { "your course's rules" };
    notes.push(format!(
        "These are the points under {rules}, with seeds 0 to {}.{fresh}",
        syllabus.seed_count().saturating_sub(1)
    ));
    let course_notes: Vec<String> =
        usual.iter().flat_map(|part| syllabus.notes(part.name)).collect();
    if !course_notes.is_empty() {
        notes.push(course_notes.join(" "));
    }
    notes
}

fn explanations(parts: &[ScoredPart<'_>]) -> Vec<String> {
    parts.iter().flat_map(|part| part.explanations(&BTreeSet::new())).collect()
}

/// Renders a row for each part, and one with the total of each lab that has several parts.
fn table(results: &Results, usual: &[ScoredPart<'_>], with_fresh: &[ScoredPart<'_>]) -> String {
    let header = ["part", "tests passed", "points", "with fresh seeds"];
    let mut rows = vec![Vec::from(header.map(str::to_owned))];
    for parts in usual.chunk_by(|left, right| lab(left.name) == lab(right.name)) {
        rows.extend(parts.iter().map(|part| row(part.name, usual, with_fresh)));
        if parts.len() > 1 {
            rows.push(row(lab(parts[0].name), usual, with_fresh));
        }
    }

    // Leave out the last column if there are no fresh seeds.
    let columns = [LEFT.at_least(6), RIGHT, RIGHT.at_least(12), RIGHT.at_least(18)];
    let count = if results.fresh_seeds.is_empty() { columns.len() - 1 } else { columns.len() };
    for row in &mut rows {
        row.truncate(count);
    }
    raftlab_table::render(&columns[..count], &rows)
}

/// Returns the cells for the part or the whole lab with this name.
fn row(name: &str, usual: &[ScoredPart<'_>], with_fresh: &[ScoredPart<'_>]) -> Vec<String> {
    let is_in_row = |part: &&ScoredPart<'_>| part.name == name || lab(part.name) == name;
    let results = usual.iter().filter(is_in_row).flat_map(|part| part.results);
    let passed = results.clone().filter(|result| result.status == Status::Passed).count();
    vec![
        name.to_owned(),
        format!("{passed} of {}", results.count()),
        describe_points(usual.iter().filter(is_in_row).map(ScoredPart::points).sum()),
        describe_points(with_fresh.iter().filter(is_in_row).map(ScoredPart::points).sum()),
    ]
}

/// Describes the first problem of each part. Of the parts that stop at a stub, only the first is
/// described, because most students have many.
fn problems(parts: &[ScoredPart<'_>]) -> Vec<String> {
    let mut shown: Vec<&TestResult> = Vec::new();
    for part in parts.iter().filter(|part| part.points().points < part.points().max) {
        // Prefer a real failure to a stub.
        let problems = part.results.iter().filter(|result| result.status != Status::Passed);
        let Some(first) = problems.min_by_key(|result| result.is_stub()) else { continue };
        let is_repeated = |other: &&TestResult| {
            other.reason == first.reason || other.is_stub() && first.is_stub()
        };
        if !shown.iter().any(is_repeated) {
            shown.push(first);
        }
    }
    shown.into_iter().map(describe_problem).collect()
}

/// Returns the reason for a result, followed by its replay command or the compiler's output.
fn describe_problem(result: &TestResult) -> String {
    let text = format!("{}: {}", result.test, result.reason.as_deref().unwrap_or_default());
    let details = match (result.seed, &result.report) {
        (Some(seed), _) => format!("  cargo labs replay {} {seed}\n", result.test),
        (None, Some(compiler_output)) => format!("{compiler_output}\n"),
        (None, None) => String::new(),
    };
    format!("{}\n{details}", paragraph(&text, "", "  "))
}
