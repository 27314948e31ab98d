//! A student's page: their points and, for each test that did not pass, the report that their own kit would print.

use super::page;
use crate::grades::gradebook::Row;
use crate::grades::record::{Status, TestResult, format_points, labs};
use crate::html::Html;

/// Returns the page.
pub fn student(row: &Row, has_hidden_tests: bool) -> String {
    let student = &row.student;
    let name = row.member.name_or_id();
    let points = labs([student]).into_iter().enumerate().map(|(index, lab)| {
        let points = row.points(lab).format_long();
        // Only the number is bold.
        let (number, rest) = points.split_at(points.find([' ', ',']).unwrap_or(points.len()));
        html!("{}{}: <b>{}</b>{}", if index == 0 { "" } else { " · " }, lab, number, rest)
    });
    let mut body = html!("<h1>{}</h1>\n<p>{}</p>\n", name, points.collect::<Html>());
    let mut notes = row.remarks();
    if has_hidden_tests {
        notes.push(
            "Some tests are hidden. This page shows neither their results nor their points.".to_owned(),
        );
    }
    for note in notes {
        body += html!("<p>{}</p>\n", note);
    }
    let first_problem = student.first_problem().map(|result| &result.test);
    for (name, part) in &student.parts {
        body += html!("<h2>{}: {}</h2>\n<table>\n", name, row.points(name).format_long());
        body += html!("<tr><th>test</th><th>result</th><th class=\"number\">points</th></tr>\n");
        for result in &part.results {
            body += test_row(result, first_problem == Some(&result.test));
        }
        let seeds = part.conditions.seeds;
        body += html!(
            "</table>\n<p class=\"soft\">Each test ran with seeds {} to {}, stopping at the first failure. Kit {}, \
             sandbox {}.</p>\n",
            seeds.first,
            seeds.first + seeds.count - 1,
            &part.conditions.kit,
            &part.conditions.sandbox
        );
    }
    page(&format!("{name}: grades"), body)
}

fn test_row(result: &TestResult, is_expanded: bool) -> Html {
    let (class, label) = match result.status {
        Status::Passed => ("passed", "✓ passed"),
        Status::Failed => ("failed", "✗ failed"),
        Status::NotGraded => ("not-graded", "? not graded"),
    };
    let points = match result.status {
        Status::Passed => format_points(result.worth),
        Status::Failed => format!("0 of {}", format_points(result.worth)),
        Status::NotGraded => format!("? of {}", format_points(result.worth)),
    };
    let mut cell = html!("<code>{}</code>", &result.test);
    if result.on_reference {
        cell += html!(
            "<p>This test passed with the reference Raft instead of your own, and counts as passed.</p>"
        );
    }
    if let Some(reason) = &result.reason {
        cell += html!("<p>{}</p>", reason);
    }
    if let Some(report) = &result.report {
        let attribute = if is_expanded { html!(" open") } else { Html::default() };
        cell += html!("<details{}><summary>Test report</summary><pre>{}</pre></details>", attribute, report);
    }
    if let Some(command) = result.replay_command() {
        cell += html!("<p>To reproduce it, run <code>{}</code></p>", command);
    }
    html!(
        "<tr><td>{}</td><td class=\"state {}\">{}</td><td class=\"number\">{}</td></tr>\n",
        cell,
        class,
        label,
        points
    )
}
