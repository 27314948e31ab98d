//! Text helpers shared by several modules.

use std::borrow::Cow;

/// A row of a report: a word in the left column, such as `happened`, and the text next to it.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) label: &'static str,
    pub(crate) text: String,
}

impl Row {
    pub(crate) fn new(label: &'static str, text: impl Into<String>) -> Row {
        Row { label, text: text.into() }
    }
}

/// Formats a list: "s1, s2 and s3", or "none" if it is empty.
pub fn list<T: ToString>(items: &[T]) -> String {
    if items.is_empty() {
        return "none".to_owned();
    }
    tracecheck::join_and(&Vec::from_iter(items.iter().map(T::to_string)))
}

/// Quotes a path or name if necessary, so that it can be pasted into a shell.
pub fn shell_word(text: &str) -> Cow<'_, str> {
    // A shell expands a tilde at the start of a word.
    if !text.is_empty() && !text.starts_with('~') && text.chars().all(is_shell_safe) {
        Cow::Borrowed(text)
    } else if cfg!(windows) {
        Cow::Owned(format!("\"{text}\""))
    } else {
        Cow::Owned(format!("'{}'", text.replace('\'', r"'\''")))
    }
}

fn is_shell_safe(character: char) -> bool {
    // A backslash separates paths on Windows, and escapes the next character elsewhere.
    if character == '\\' {
        return cfg!(windows);
    }
    character.is_alphanumeric() || "-_./:=,+@%~".contains(character)
}

/// Formats a virtual time: "0.420 s".
pub(crate) fn seconds(t_ns: u64) -> String {
    format!("{:.3} s", t_ns as f64 / 1e9)
}

/// Adds the source to a sentence, before the full stop: "It leads (§5.2)." An empty source adds
/// nothing.
pub(crate) fn with_citation(message: &str, source: &str) -> String {
    if source.is_empty() {
        return message.to_owned();
    }
    format!("{} ({}).", message.trim_end_matches('.'), section(source))
}

/// Returns the first of several sources, without explanations.
pub(crate) fn section(source: &str) -> &str {
    let first = source.split(';').next().unwrap_or(source);
    // A section of the book has its title after a comma: `Lab 1, "Execute requests"`.
    if first.ends_with('"') {
        return first;
    }
    first.split(['(', ',', ':']).next().unwrap_or(first).trim()
}
