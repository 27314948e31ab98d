//! Text helpers shared by several modules.

use std::borrow::Cow;

/// Formats a list: "s1, s2 and s3", or "none" if it is empty.
pub fn list<T: ToString>(things: &[T]) -> String {
    match things {
        [] => "none".to_owned(),
        [one] => one.to_string(),
        [first @ .., last] => {
            let first: Vec<String> = first.iter().map(T::to_string).collect();
            format!("{} and {}", first.join(", "), last.to_string())
        }
    }
}

/// Quotes a path or name if necessary, so that it can be pasted into a shell.
pub fn shell_word(text: &str) -> Cow<'_, str> {
    let plain = |letter: char| letter.is_alphanumeric() || "-_./\\:=,+@%~".contains(letter);
    let plain = |letter: char| plain(letter) && (cfg!(windows) || letter != '\\');
    if !text.is_empty() && text.chars().all(plain) {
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
pub(crate) fn with_citation(sentence: &str, source: &str) -> String {
    format!("{} ({}).", sentence.trim_end_matches('.'), section(source))
}

/// Returns the first of several sources, without explanations.
pub(crate) fn section(source: &str) -> &str {
    source.split(['(', ';', ',', ':']).next().unwrap_or(source).trim()
}
