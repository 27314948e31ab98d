//! The class overview page: the distribution of points, the results of each test, and the most
//! common failures. It contains no names.

use super::{caveats, page};
use crate::grades::gradebook::Gradebook;
use crate::grades::record::{Status, Student, TestResult, format_points, lab, labs};
use crate::html::Html;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Number of bins in the histogram of points.
const HISTOGRAM_BINS: usize = 10;
/// Maximum number of causes to list.
const MAX_CAUSES: usize = 12;
/// Height of the histogram's tallest bar, in pixels.
const MAX_BAR_HEIGHT: usize = 80;

/// Returns the page.
pub fn class(gradebook: &Gradebook) -> String {
    let submissions = submissions(gradebook);
    let students = Vec::from_iter(submissions.values());
    let students = &students[..];

    let mut body = html!("<h1>Class overview: {} submissions</h1>\n", students.len());
    body += caveats(&gradebook.caveats);
    body += html!(
        "<p class=\"soft\">This page contains no names. Its points are those of the tests, before \
         late penalties and adjustments.</p>\n"
    );
    for lab in labs(students.iter().copied()) {
        body += histogram(students, lab, &gradebook.lab_title(lab));
    }
    body += common_failures(students);
    body += pass_counts(students);
    page("Class grades", body)
}

/// Returns the results that count, by submission, so that a team is counted once even if teams
/// change between labs. A lab whose parts come from several submissions stays together.
fn submissions(gradebook: &Gradebook) -> BTreeMap<String, Student> {
    let mut submissions: BTreeMap<String, Student> = BTreeMap::new();
    for row in &gradebook.rows {
        for (name, part) in &row.student.parts {
            let same_lab = row.student.parts.keys().filter(|other| lab(other) == lab(name));
            let ids = same_lab.filter_map(|other| row.member.submission_for(other).cloned());
            let id = Vec::from_iter(ids.collect::<BTreeSet<_>>()).join("/");
            let submission = submissions.entry(id.clone()).or_default();
            submission.id = id;
            submission.parts.entry(name.clone()).or_insert_with(|| part.clone());
        }
    }
    submissions
}

/// Returns a histogram of the points for a lab.
fn histogram(students: &[&Student], lab: &str, title: &str) -> Html {
    let scores =
        students.iter().map(|student| student.points(lab)).filter(|points| points.max > 0.0);
    // Ungraded points must not count as zero.
    let (graded, ungraded): (Vec<_>, Vec<_>) = scores.partition(|points| points.ungraded == 0.0);
    let ungraded_note = match ungraded.len() {
        0 => Html::default(),
        count => {
            html!("<p class=\"soft\">{} not fully graded yet, and not included here.</p>\n", count)
        }
    };
    if graded.is_empty() {
        return html!("<h2>{}</h2>\n{}\n", title, ungraded_note);
    }

    // Count the students in each bin. Full points belong to the last one.
    let max = graded.iter().map(|points| points.max).fold(0.0, f64::max);
    let mut counts = [0_usize; HISTOGRAM_BINS];
    for score in &graded {
        let bin = (score.points / score.max * HISTOGRAM_BINS as f64) as usize;
        counts[bin.min(HISTOGRAM_BINS - 1)] += 1;
    }

    let mut sorted: Vec<f64> = graded.iter().map(|score| score.points).collect();
    sorted.sort_by(f64::total_cmp);
    let median = sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2]);
    let mut html = html!(
        "<h2>{0}: median {1} of {2} points</h2>\n<div class=\"columns\" role=\"img\" \
         aria-label=\"Distribution of points in {0}\">\n",
        title,
        format_points(median),
        format_points(max)
    );

    // Draw one bar per bin.
    let max_count = counts.iter().copied().max().unwrap_or(1).max(1);
    for (column, count) in counts.iter().enumerate() {
        let lower_bound = max * column as f64 / HISTOGRAM_BINS as f64;
        let height = count * MAX_BAR_HEIGHT / max_count;
        html += html!(
            "<div>{}<i style=\"height:{}px\"></i>{}+</div>\n",
            count,
            height,
            format_points(lower_bound)
        );
    }
    html!("{}</div>\n{}", html, ungraded_note)
}

/// The failures that have the same cause.
struct Cause<'a> {
    /// The IDs of the affected submissions.
    students: BTreeSet<&'a str>,
    example: &'a TestResult,
}

/// Returns the most common causes of failures, each with an example.
fn common_failures(students: &[&Student]) -> Html {
    let mut causes: BTreeMap<&str, Cause<'_>> = BTreeMap::new();
    for student in students {
        for result in student.results().filter(|result| result.status == Status::Failed) {
            let Some(name) = &result.cause else { continue };
            let cause =
                causes.entry(name).or_insert(Cause { students: BTreeSet::new(), example: result });
            cause.students.insert(&student.id);
        }
    }
    if causes.is_empty() {
        return Html::default();
    }

    // List the causes that affect the most students first.
    let mut causes: Vec<Cause<'_>> = causes.into_values().collect();
    causes.sort_by_key(|cause| (Reverse(cause.students.len()), &cause.example.test));
    let mut rows = Html::default();
    for Cause { students, example } in causes.iter().take(MAX_CAUSES) {
        rows += html!(
            "<tr><td class=\"number\">{}</td><td>{} <span class=\"soft\">({})</span></td></tr>\n",
            students.len(),
            example.reason.as_deref().unwrap_or_default(),
            &example.test
        );
    }
    html!(
        "<h2>Most common failures</h2>\n<table>\n<tr><th \
         class=\"number\">students</th><th>example</th></tr>\n{}</table>\n",
        rows
    )
}

/// How many students have each result in one test.
#[derive(Default)]
struct StatusCounts {
    passed: usize,
    failed: usize,
    not_graded: usize,
}

/// Returns the number of students who passed each test.
fn pass_counts(students: &[&Student]) -> Html {
    let mut tests: BTreeMap<&str, StatusCounts> = BTreeMap::new();
    for result in students.iter().flat_map(|student| student.results()) {
        let counts = tests.entry(&result.test).or_default();
        match result.status {
            Status::Passed => counts.passed += 1,
            Status::Failed => counts.failed += 1,
            Status::NotGraded => counts.not_graded += 1,
        }
    }

    let mut html = html!(
        "<h2>All tests</h2>\n<table>\n<tr><th>test</th><th class=\"number\">passed</th><th \
         class=\"number\">failed</th><th class=\"number\">not graded</th><th></th></tr>\n",
    );
    for (test, StatusCounts { passed, failed, not_graded }) in tests {
        let total = (passed + failed + not_graded) as f64;
        let mut cells = Html::default();
        let mut bar = Html::default();
        for (class, count) in [("passed", passed), ("failed", failed), ("not-graded", not_graded)] {
            let percent = format!("{:.1}", count as f64 / total * 100.0);
            cells += html!("<td class=\"number\">{}</td>", count);
            bar += html!("<i class=\"{}\" style=\"width:{}%\"></i>", class, percent);
        }
        html += html!(
            "<tr><td><code>{}</code></td>{}<td><div class=\"bar\" \
             aria-hidden=\"true\">{}</div></td></tr>\n",
            test,
            cells,
            bar
        );
    }
    html!("{}</table>\n", html)
}
