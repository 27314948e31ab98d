//! The points that `cargo labs submit` prints, with their reasons.

use super::runs::Results;
use crate::layout::paragraph;
use crate::points::{ScoredPart, Status, TestResult, lab};
use crate::progress::describe_points;
use raftlab_table::{LEFT, RIGHT};
use std::collections::BTreeSet;

/// Renders the first problem of each part, then the table and its explanations.
pub(super) fn render(results: &Results) -> String {
    let [usual, all] = results.scores();
    let mut blocks = problems(&all);
    blocks.push(table(&usual, &all, !results.fresh_seeds.is_empty()));

    let explain = |parts: &[ScoredPart<'_>]| {
        Vec::from_iter(parts.iter().flat_map(|part| part.explanations(&BTreeSet::new())))
    };
    let mut notes = explain(&usual);
    let only_fresh = explain(&all).into_iter().filter(|note| !notes.contains(note));
    notes.extend(Vec::from_iter(only_fresh.map(|note| format!("With fresh seeds, {note}"))));
    if all.iter().any(|part| part.points().ungraded > 0.0) {
        notes.push("? marks points that your instructor would have to decide.".to_owned());
    }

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
    blocks.extend(notes.iter().map(|note| paragraph(note, "", "") + "\n"));
    blocks.join("\n")
}

fn table(usual: &[ScoredPart<'_>], all: &[ScoredPart<'_>], has_fresh_seeds: bool) -> String {
    let row = |name: &str| {
        let in_row = |part: &&ScoredPart<'_>| part.name == name || lab(part.name) == name;
        let results = usual.iter().filter(in_row).flat_map(|part| part.results);
        let passed = results.clone().filter(|result| result.status == Status::Passed).count();
        let [usual, all] = [usual, all].map(|parts| {
            describe_points(parts.iter().filter(in_row).map(ScoredPart::points).sum())
        });
        vec![name.to_owned(), format!("{passed} of {}", results.count()), usual, all]
    };

    let header = ["part", "tests passed", "points", "with fresh seeds"];
    let mut rows = vec![Vec::from(header.map(str::to_owned))];
    for parts in usual.chunk_by(|left, right| lab(left.name) == lab(right.name)) {
        rows.extend(parts.iter().map(|part| row(part.name)));
        if parts.len() > 1 {
            rows.push(row(lab(parts[0].name)));
        }
    }

    let columns = [LEFT.at_least(6), RIGHT, RIGHT.at_least(12), RIGHT.at_least(18)];
    let count = columns.len() - usize::from(!has_fresh_seeds);
    for row in &mut rows {
        row.truncate(count);
    }
    raftlab_table::render(&columns[..count], &rows)
}

/// Describes the first problem of each part. Of the parts that stop at a stub, only the first is
/// described, because most students have many.
fn problems(parts: &[ScoredPart<'_>]) -> Vec<String> {
    let mut shown: Vec<&TestResult> = Vec::new();
    for part in parts.iter().filter(|part| part.points().points < part.points().max) {
        let problems = part.results.iter().filter(|result| result.status != Status::Passed);
        let Some(first) = problems.min_by_key(|result| result.is_stub()) else { continue };
        let is_repeated = |other: &&TestResult| {
            other.reason == first.reason || other.is_stub() && first.is_stub()
        };
        if !shown.iter().any(is_repeated) {
            shown.push(first);
        }
    }

    let describe = |result: &TestResult| {
        let text = format!("{}: {}", result.test, result.reason.as_deref().unwrap_or_default());
        let details = match (result.seed, &result.report) {
            (Some(seed), _) => format!("  cargo labs replay {} {seed}\n", result.test),
            (None, Some(compiler_output)) => format!("{compiler_output}\n"),
            (None, None) => String::new(),
        };
        format!("{}\n{details}", paragraph(&text, "", "  "))
    };
    shown.into_iter().map(describe).collect()
}
