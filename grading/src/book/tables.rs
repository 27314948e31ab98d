//! Tables of tests, points and rules for the books.

use anyhow::{Context, anyhow};
use labs::error::CliError;
use labs::files::Files;
use labs::targets::Workspace;
use scenario::line::Listed;
use starter::course::TESTS_PATH;
use std::fmt::Write;

/// Returns the table that a page asks for: `tests of lab2a`, `rules E` for the rules whose ids
/// start with E, or `format etrace` for a part of the trace format. `file PATH` returns a Python
/// file as a code block.
///
/// # Errors
/// Returns an error if the table is unknown or would be empty.
pub fn table(block_name: &str, files: &Files) -> anyhow::Result<String> {
    let (header, rows) = match block_name.split_once(' ') {
        None if block_name == "points" => {
            ("| part | tests | points |\n|---|---:|---:|\n", points(&tests(files)))
        }
        Some(("tests", part)) => {
            let rows = test_rows(part.trim_start_matches("of "), files);
            ("| test | points | what it shows |\n|---|---:|---|\n", rows)
        }
        Some(("rules", family)) => ("| rule | from | |\n|---|---|---|\n", rule_rows(family)),
        Some(("format", part)) => {
            let table = tracecheck::reference::table(part);
            return table.with_context(|| format!("the trace format has no part `{part}`"));
        }
        _ => return Err(unknown_table_error(block_name)),
    };
    if rows.is_empty() {
        return Err(unknown_table_error(block_name));
    }

    let mut out = header.to_owned();
    for row in rows {
        let _ = writeln!(out, "{row}");
    }
    Ok(out)
}

fn unknown_table_error(block_name: &str) -> anyhow::Error {
    anyhow!("unknown table `{block_name}`; expected a part or the first letter of a rule ID")
}

/// Returns one row per test of this part.
fn test_rows(part: &str, files: &Files) -> Vec<String> {
    tests(files)
        .into_iter()
        .filter(|test| test.part == part)
        .map(|test| {
            let points = labs::points::describe_default(test.points);
            format!("| `{}` | {points} | {} |", test.name, test.sentence)
        })
        .collect()
}

/// Returns one row per rule whose ID is `family` followed by a number.
fn rule_rows(family: &str) -> Vec<String> {
    tracecheck::rules()
        .iter()
        .filter(|rule| rule.id.trim_end_matches(|ch: char| ch.is_ascii_digit()) == family)
        .map(|rule| format!("| `{}` | {} | {} |", rule.id, rule.lab, rule.sentence))
        .collect()
}

/// Returns one row per part, giving its test count and total points.
fn points(tests: &[Listed]) -> Vec<String> {
    let mut rows = Vec::new();
    for part in tests.chunk_by(|previous, next| previous.part == next.part) {
        let points: u32 = part.iter().map(|test| test.points).sum();
        rows.push(format!("| {} | {} | {points} |", part[0].part, part.len()));
    }
    rows
}

/// Builds the test programs, and returns their scenarios in the format of [`TESTS_PATH`].
///
/// # Errors
/// Returns an error if a program does not compile.
pub fn list_scenarios(workspace: &Workspace) -> Result<String, CliError> {
    let suites = labs::run::suites(workspace, &[])?;
    let mut scenarios: Vec<Listed> = suites.into_iter().flat_map(|suite| suite.scenarios).collect();
    scenarios.sort_by(|left, right| left.name.cmp(&right.name));

    let mut text = String::new();
    for scenario in &scenarios {
        text += &(serde_json::to_string(scenario).map_err(CliError::failed)? + "\n");
    }
    Ok(text)
}

/// Returns every scenario of the stored list, ordered by name.
pub fn tests(files: &Files) -> Vec<Listed> {
    let text = String::from_utf8_lossy(files.get(TESTS_PATH).map_or(&[], Vec::as_slice));
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}
