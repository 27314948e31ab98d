//! A student's page: their points and, for each test that did not pass, the report that their own kit would print.

use super::{escape_html, page};
use crate::grades::gradebook::Row;
use crate::grades::record::{Status, TestResult, format_points, labs};
use std::fmt::Write;

/// Returns the page.
pub fn student(row: &Row, hides: bool) -> String {
    let member = &row.member;
    let student = &row.student;
    let name = if member.name.is_empty() { &member.id } else { &member.name };
    let mut body = format!("<h1>{}</h1>\n", escape_html(name));
    let points = labs([student]).into_iter().map(|lab| {
        let points = row.points(lab);
        let shown = points.format_long();
        // Only the number is bold.
        let (first, rest) = shown
            .split_once([' ', ','])
            .map_or((shown.as_str(), ""), |(first, _)| shown.split_at(first.len()));
        format!("{lab}: <b>{first}</b>{rest}")
    });
    let _ = writeln!(body, "<p>{}</p>", points.collect::<Vec<_>>().join(" · "));
    let mut notes = row.remarks();
    if hides {
        notes.push(
            "Some tests are hidden. This page shows neither their results nor their points.".to_owned(),
        );
    }
    for note in notes {
        let _ = writeln!(body, "<p>{}</p>", escape_html(&note));
    }
    let first = student.first_problem().map(|result| result.test.clone());
    for (name, part) in &student.parts {
        let points = row.points(name);
        let _ = writeln!(
            body,
            "<h2>{name}: {}</h2>\n<table>\n<tr><th>test</th><th>result</th><th \
             class=\"number\">points</th></tr>",
            points.format_long()
        );
        for result in &part.results {
            write_test(&mut body, result, first.as_deref() == Some(&result.test));
        }
        body.push_str("</table>\n");
        let seeds = part.terms.seeds;
        let _ = writeln!(
            body,
            "<p class=\"soft\">Each test ran with seeds {} to {}, stopping at the first failure. Kit {}, \
             sandbox {}.</p>",
            seeds.first,
            seeds.first + seeds.count - 1,
            escape_html(&part.terms.kit),
            escape_html(&part.terms.sandbox)
        );
    }
    page(&format!("{name}: grades"), &body)
}

fn write_test(body: &mut String, result: &TestResult, open: bool) {
    let (class, word) = match result.status {
        Status::Passed => ("passed", "✓ passed"),
        Status::Failed => ("failed", "✗ failed"),
        Status::NotGraded => ("not-graded", "? not graded"),
    };
    let points = match result.status {
        Status::Passed => format_points(result.worth),
        Status::Failed => format!("0 of {}", format_points(result.worth)),
        Status::NotGraded => format!("? of {}", format_points(result.worth)),
    };
    let _ = write!(body, "<tr><td><code>{}</code>", escape_html(&result.test));
    if result.on_reference {
        body.push_str(
            "<p>This test passed with the reference Raft instead of your own, and counts as \
            passed.</p>",
        );
    }
    if let Some(reason) = &result.reason {
        let _ = write!(body, "<p>{}</p>", escape_html(reason));
    }
    if let Some(report) = &result.report {
        let open = if open { " open" } else { "" };
        let _ = write!(
            body,
            "<details{open}><summary>Test report</summary><pre>{}</pre></details>",
            escape_html(report)
        );
    }
    if let Some(command) = result.replay_command() {
        let _ = write!(body, "<p>To reproduce it, run <code>{}</code></p>", escape_html(&command));
    }
    let _ =
        writeln!(body, "</td><td class=\"state {class}\">{word}</td><td class=\"number\">{points}</td></tr>");
}
