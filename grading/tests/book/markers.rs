//! Checks that pages read correctly in the repository and the site, which hide the markers for
//! starters and show every passage. `labs/starter/src/handouts.rs` describes the markers.

use super::assert_no_problems;
use crate::files;

/// The condition of a passage: `with NAME` or `without NAME`.
#[derive(Clone, Copy)]
struct Condition<'a> {
    name: &'a str,
    is_present: bool,
}

impl Condition<'_> {
    fn parse(comment: &str) -> Option<Condition<'_>> {
        match Vec::from_iter(comment.split_whitespace())[..] {
            ["with", name] => Some(Condition { name, is_present: true }),
            ["without", name] => Some(Condition { name, is_present: false }),
            _ => None,
        }
    }

    /// Whether a starter that meets this condition never meets the other one.
    fn rules_out(self, other: Condition<'_>) -> bool {
        let has_other = match (self.is_present, self.name, other.name) {
            _ if self.name == other.name => self.is_present,
            // A prebuilt starter is a course in Python that has nothing but parts of lab 2.
            (true, "prebuilt", "course" | "python" | "starter") => true,
            (true, "prebuilt", name) if !name.starts_with("lab2") => false,
            // Only a course file leaves out the store, or a lab after lab 0.
            (false, "course", "store") => true,
            (false, "course", name) if name.starts_with("lab") && !name.starts_with("lab0") => true,
            _ => return false,
        };
        has_other != other.is_present
    }
}

/// Returns the conditions on a line, except those that are quoted as inline code.
fn conditions(line: &str) -> Vec<Condition<'_>> {
    let mut conditions = Vec::new();
    for (start, opening) in line.match_indices("<!--") {
        let Some((comment, after)) = line[start + opening.len()..].split_once("-->") else { break };
        let is_quoted = line[..start].ends_with('`') && after.starts_with('`');
        if !is_quoted {
            conditions.extend(Condition::parse(comment));
        }
    }
    conditions
}

/// Whether a line starts with a comment, also in a list or a quotation. It is then an HTML block.
fn is_html_block(line: &str) -> bool {
    let is_prefix = |word: &str| {
        let is_number = word.strip_suffix('.').is_some_and(|word| word.parse::<u32>().is_ok());
        is_number || [">", "-", "*"].contains(&word)
    };
    let first_word = line.split_whitespace().find(|word| !is_prefix(word));
    first_word.is_some_and(|word| word.starts_with("<!--"))
}

/// Whether the first of these lines that is not a comment belongs to a paragraph, list or table.
fn starts_with_text<'a>(mut lines: impl Iterator<Item = &'a &'a str>) -> bool {
    let line = lines.find(|line| !is_html_block(line)).map_or("", |line| line.trim());
    !line.is_empty() && !line.starts_with('#') && !line.starts_with("```")
}

/// Returns how a comment on this line, which is not in a code block, breaks the rendered page.
fn rendering_problem(lines: &[&str], index: usize) -> Option<&'static str> {
    let (line, before, after) = (lines[index], &lines[..index], &lines[index + 1..]);
    if is_html_block(line) {
        let mut between_comments = line.split("-->").skip(1).map(str::trim);
        if between_comments.any(|text| !text.is_empty() && !text.starts_with("<!--")) {
            return Some("a line that starts with a comment is rendered as HTML");
        }
        if starts_with_text(before.iter().rev()) && starts_with_text(after.iter()) {
            return Some("a comment on its own line splits a paragraph, list or table");
        }
        return None;
    }

    // Renderers ignore an additional cell only in the body of a table.
    let is_header = lines[index..].iter().take(2).any(|line| line.starts_with("|--"));
    if is_header && line.ends_with("-->") {
        return Some("a comment after its header breaks a table");
    }
    let mut code_spans = line.split('`').skip(1).step_by(2);
    if code_spans.any(|code| code.contains("<!-- with") && code.contains("<!-- end")) {
        return Some("a marker in code is visible");
    }
    None
}

/// Returns a page's problems, each after its line number.
fn check_page(text: &str) -> Vec<String> {
    let lines = Vec::from_iter(text.lines());
    let mut problems = Vec::new();
    let mut earlier: Vec<(usize, Condition<'_>)> = Vec::new();
    let mut code_language = None;
    for (index, line) in lines.iter().enumerate() {
        let number = index + 1;
        if let Some(language) = line.trim_start().strip_prefix("```") {
            code_language = if code_language.is_some() { None } else { Some(language) };
        }
        if let Some(language) = code_language {
            let shows_a_page = ["markdown", "diff"].contains(&language);
            if !shows_a_page && !conditions(line).is_empty() {
                problems.push(format!("{number}: a marker in code is visible"));
            }
            continue;
        }

        if let Some(problem) = rendering_problem(&lines, index) {
            problems.push(format!("{number}: {problem}"));
        }
        for new in conditions(line) {
            let opposite =
                earlier.iter().rfind(|(_, old)| old.rules_out(new) || new.rules_out(*old));
            if let Some((other_number, _)) = opposite {
                problems.push(format!(
                    "{number}: this passage excludes the one on line {other_number}, but the \
                     repository shows both; write a sentence that is always true"
                ));
            }
            earlier.push((number, new));
        }
    }
    problems
}

#[test]
fn pages_read_correctly_with_all_their_passages() {
    let mut problems = Vec::new();
    for (path, bytes) in files().iter().filter(|(path, _)| path.ends_with(".md")) {
        for problem in check_page(&String::from_utf8_lossy(bytes)) {
            problems.push(format!("{path}:{problem}"));
        }
    }
    assert_no_problems(&problems);
}

/// Checks a page in which braces stand for comments.
fn check_sample(page: &str) -> Vec<String> {
    check_page(&page.replace('{', "<!-- ").replace('}', " -->"))
}

#[test]
fn alternatives_and_misplaced_markers_are_found() {
    for (page, expected) in [
        ("a{with course}b{end}{without course}c{end}", "excludes"),
        ("a{without lab1}b{end}\n\n# c\n\nd{with store}e{with lab1}f{end}{end}", "on line 1"),
        ("a{with store}b{without store}c{end}{end}", "excludes"),
        ("a{with store}b{end}{with prebuilt}c{end}", "excludes"),
        ("a{without course}b{end}{without lab5}c{end}", "excludes"),
        ("a\n{with lab1}*b*{end}", "as HTML"),
        ("> 1. {with lab1}*a*{end}", "as HTML"),
        ("| a |\n|---|\n{with lab1}\n| b |\n{end}", "splits"),
        ("{with lab1}\na\n{end}\nb", "splits"),
        ("| a |\n|---|{with lab1}\n| b |{end}", "header"),
        ("```sh\nls{with lab1} a{end}\n```", "visible"),
        ("`ls{with lab1} a{end}`", "visible"),
    ] {
        let problems = check_sample(page);
        assert!(problems.len() == 1 && problems[0].contains(expected), "{page}: {problems:?}");
    }
}

#[test]
fn additions_and_quoted_markers_are_accepted() {
    for page in [
        "a{with lab1}b{without prebuilt}c{end}{end}{without course}d{end}",
        "a\n\n{with lab1}\nb\n\n{end}\n{with lab5}\nc\n{end}",
        "| a |\n|---|\n| b |{with lab1}\n| c |{end}",
        "Write `{with course}` or `{without course}`.",
        "```markdown\na{with course}b{end}{without course}c{end}\n```",
    ] {
        assert_eq!(check_sample(page), [""; 0], "{page}");
    }
}
