//! Text helpers shared by several modules.

use std::borrow::Cow;

/// Formats a list: "s1, s2 and s3", or "none" if it is empty.
pub fn list<T: ToString>(items: &[T]) -> String {
    match items {
        [] => "none".to_owned(),
        [item] => item.to_string(),
        [first @ .., last] => {
            let first: Vec<String> = first.iter().map(T::to_string).collect();
            format!("{} and {}", first.join(", "), last.to_string())
        }
    }
}

/// Quotes a path or name if necessary, so that it can be pasted into a shell.
pub fn shell_word(text: &str) -> Cow<'_, str> {
    let is_plain =
        |character: char| character.is_alphanumeric() || "-_./\\:=,+@%~".contains(character);
    let is_plain = |character: char| is_plain(character) && (cfg!(windows) || character != '\\');
    if !text.is_empty() && text.chars().all(is_plain) {
        Cow::Borrowed(text)
    } else if cfg!(windows) {
        Cow::Owned(format!("\"{text}\""))
    } else {
        Cow::Owned(format!("'{}'", text.replace('\'', r"'\''")))
    }
}

/// Formats a virtual time: "0.420 s".
pub(crate) fn seconds(t_ns: u64) -> String {
    format!("{:.3} s", t_ns as f64 / 1e9)
}

/// Adds the source to a sentence, before the full stop: "It leads (§5.2)."
pub(crate) fn with_citation(message: &str, source: &str) -> String {
    format!("{} ({}).", message.trim_end_matches('.'), section(source))
}

/// Returns the first of several sources, without explanations.
pub(crate) fn section(source: &str) -> &str {
    source.split(['(', ';', ',', ':']).next().unwrap_or(source).trim()
}
