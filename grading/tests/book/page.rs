//! Extracts names and links from a Markdown page.

use std::collections::BTreeSet;

/// The names and links of a page, with their line numbers.
#[derive(Default)]
pub(crate) struct Page<'a> {
    /// Inline code, and the commands in `sh` blocks.
    pub(crate) code: Vec<(usize, &'a str)>,
    /// Links to other files or to headings.
    pub(crate) links: Vec<(usize, &'a str)>,
}

impl<'a> Page<'a> {
    pub(crate) fn parse(text: &'a str) -> Page<'a> {
        let mut page = Page::default();
        let mut fence: Option<&str> = None;
        for (number, line) in (1..).zip(text.lines()) {
            if let Some(language) = line.trim_start().strip_prefix("```") {
                fence = if fence.is_some() { None } else { Some(language) };
                continue;
            }
            match fence {
                Some("sh") => {
                    let command = line.split(" #").next().unwrap_or_default().trim();
                    // Other programs' arguments are not names from this project. A shell splits
                    // quotes and variables.
                    let is_checked = command.starts_with("cargo ") && !command.contains(['"', '$']);
                    page.code.extend(is_checked.then_some((number, command)));
                }
                Some(_) => {}
                None => {
                    let code = line.split('`').skip(1).step_by(2);
                    page.code.extend(code.map(|code| (number, code)));
                    let links = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
                    let links = links.filter(|link| !link.contains("://"));
                    page.links.extend(links.map(|link| (number, link)));
                }
            }
        }
        page
    }
}

/// Returns the words in `text` that could be Rust identifiers.
pub(crate) fn identifiers(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|ch: char| !ch.is_alphanumeric() && ch != '_');
    words.filter(|word| word.starts_with(|ch: char| ch.is_alphabetic() || ch == '_'))
}

/// Returns the anchors of a page's headings.
pub(crate) fn anchors(text: &str) -> BTreeSet<String> {
    let headings = text.lines().filter(|line| line.starts_with('#'));
    headings.map(|line| anchor(line.trim_start_matches('#').trim())).collect()
}

fn anchor(heading: &str) -> String {
    let chars = heading.chars().filter(|ch| ch.is_alphanumeric() || matches!(ch, ' ' | '-' | '_'));
    chars.map(|ch| if ch == ' ' { '-' } else { ch.to_ascii_lowercase() }).collect()
}

/// Returns the file that a link in `folder` points to.
pub(crate) fn resolve(folder: &str, link: &str) -> String {
    let mut parts: Vec<&str> = folder.split_terminator('/').collect();
    for part in link.split('/') {
        match part {
            ".." => drop(parts.pop()),
            "." => {}
            part => parts.push(part),
        }
    }
    parts.join("/")
}
