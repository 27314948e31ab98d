//! Tables of tests, points and rules for the books, read from the sources.

use anyhow::bail;
use labs::files::Files;
use std::fmt::Write;

/// A test, as declared in the scenario table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Test {
    /// Its full name.
    pub name: String,
    /// Its points.
    pub points: u32,
    /// What it checks.
    pub description: String,
}

/// Returns the table that a page asks for: `tests of lab2a`, or `rules E` for the rules whose ids
/// start with E.
///
/// # Errors
/// Returns an error if the table is unknown or would be empty.
pub fn table(block_name: &str, files: &Files) -> anyhow::Result<String> {
    let mut out = String::new();
    let rows = match block_name.split_once(' ') {
        None if block_name == "points" => {
            out.push_str("| part | tests | points |\n|---|---:|---:|\n");
            points(&tests(files))
        }
        Some(("tests", part)) => {
            out.push_str("| test | points | what it shows |\n|---|---:|---|\n");
            let part = part.trim_start_matches("of ");
            let rows =
                tests(files).into_iter().filter(|test| test.name.starts_with(&format!("{part}_")));
            rows.map(|Test { name, points, description }| {
                format!("| `{name}` | {points} | {description} |")
            })
            .collect()
        }
        Some(("rules", family)) => {
            out.push_str("| rule | from | |\n|---|---|---|\n");
            let is_in_family =
                |id: &str| id.trim_end_matches(|ch: char| ch.is_ascii_digit()) == family;
            let rules = tracecheck::rules().iter().filter(|rule| is_in_family(rule.id));
            rules
                .map(|rule| format!("| `{}` | {} | {} |", rule.id, rule.lab, rule.sentence))
                .collect()
        }
        _ => Vec::new(),
    };
    if rows.is_empty() {
        bail!("unknown table `{block_name}`; expected a part or the first letter of a rule ID");
    }
    for row in rows {
        let _ = writeln!(out, "{row}");
    }
    Ok(out)
}

/// Returns one row per part, giving its test count and total points.
fn points(tests: &[Test]) -> Vec<String> {
    let part_of = |test: &Test| test.name.split('_').next().unwrap_or_default().to_owned();
    let parts = tests.chunk_by(|previous, next| part_of(previous) == part_of(next));
    let sum_points = |tests: &[Test]| tests.iter().map(|test| test.points).sum::<u32>();
    parts
        .map(|tests| {
            format!("| {} | {} | {} |", part_of(&tests[0]), tests.len(), sum_points(tests))
        })
        .collect()
}

/// Returns every scenario, parsed from the sources: one line holds its name and points, and its
/// description starts on the next.
pub fn tests(files: &Files) -> Vec<Test> {
    let sources =
        files.iter().filter(|(path, _)| path.contains("/tests/labs/") && path.ends_with(".rs"));
    let texts = sources.filter_map(|(_, bytes)| std::str::from_utf8(bytes).ok());
    let mut tests: Vec<Test> = texts.flat_map(parse_tests).collect();
    tests.sort();
    tests
}

fn parse_tests(text: &str) -> Vec<Test> {
    let line_ends = text.match_indices('\n').map(|(end, _)| end);
    let starts = std::iter::once(0).chain(line_ends.clone().map(|end| end + 1));
    starts
        .zip(line_ends)
        .filter_map(|(start, end)| parse_test(&text[start..end], &text[end..]))
        .collect()
}

/// Parses the line with a scenario's name, and the description in the text below it.
fn parse_test(line: &str, following_text: &str) -> Option<Test> {
    let name = line.split('"').find(|word| is_test_name(word))?;
    let after = line.split_once(&format!("\"{name}\""))?.1;
    let points = after.split(',').find_map(|word| word.trim().parse().ok())?;
    Some(Test {
        name: name.to_owned(),
        points,
        description: parse_literal(following_text.trim_start())?,
    })
}

/// Returns the value of the string literal at the start of `text`. The literal can span several
/// lines using `\` continuations.
fn parse_literal(text: &str) -> Option<String> {
    let mut value = String::new();
    let mut rest = text.strip_prefix('"')?;
    loop {
        let end = rest.find(['"', '\\'])?;
        value.push_str(&rest[..end]);
        let Some(next) = rest[end..].strip_prefix('\\') else { return Some(value) };
        if next.starts_with('\n') {
            rest = next.trim_start();
        } else {
            let escaped = next.chars().next()?;
            value.push(escaped);
            rest = &next[escaped.len_utf8()..];
        }
    }
}

/// Returns whether `word` looks like the full name of a scenario, such as `lab2a_01_first_leader`.
pub fn is_test_name(word: &str) -> bool {
    let mut parts = word.splitn(3, '_');
    let lab = parts.next().is_some_and(|lab| lab.starts_with("lab") && lab.len() > 3);
    let has_number = parts
        .next()
        .is_some_and(|digits| digits.len() == 2 && digits.bytes().all(|b| b.is_ascii_digit()));
    lab && has_number && parts.next().is_some_and(|rest| !rest.is_empty())
}
