//! Sanitizes untrusted text for files that other programs read.

use crate::dates::MONTHS;

/// Replaces terminal and bidirectional control characters with U+FFFD, and `\r\n` with `\n`.
pub fn sanitize(text: &str) -> String {
    let replace_control = |ch: char| match ch {
        '\n' | '\t' => ch,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
            '\u{fffd}'
        }
        _ if ch.is_control() => '\u{fffd}',
        _ => ch,
    };
    text.replace("\r\n", "\n").chars().map(replace_control).collect()
}

/// Returns plain text on a single line, because a line break could be used to forge output for
/// another student.
pub fn single_line(text: &str) -> String {
    sanitize(text).split(['\n', '\t']).map(str::trim_end).collect::<Vec<_>>().join(" ")
}

/// Returns the first `max_chars` characters of the sanitized text. If there are more, a line that
/// says so is appended.
pub fn truncate(text: &str, max_chars: usize) -> String {
    let text = sanitize(text);
    match text.char_indices().nth(max_chars) {
        None => text,
        Some((end, _)) => format!("{}\n… (truncated)", &text[..end]),
    }
}

/// Returns the text on a single line with Markdown syntax escaped.
pub fn escape_markdown(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for ch in sanitize(text).chars() {
        match ch {
            '\n' | '\t' => out.push(' '),
            // A backslash makes any ASCII punctuation character literal, including the one that
            // ends a table cell.
            _ if ch.is_ascii_punctuation() => out.extend(['\\', ch]),
            _ => out.push(ch),
        }
    }
    out
}

/// Prevents spreadsheets from interpreting text as a formula.
pub(crate) fn escape_formula(text: &str) -> String {
    let starts_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r']);
    if starts_formula { format!("'{text}") } else { text.to_owned() }
}

/// Returns whether a spreadsheet would convert this text to a number or a date.
pub(crate) fn would_be_converted(text: &str) -> bool {
    /// The maximum number of digits that Excel shows in full.
    const MAX_DIGITS: usize = 11;
    let is_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    if is_digits {
        return text.len() > MAX_DIGITS || (text.starts_with('0') && text.len() > 1);
    }

    // A number, a time or a numeric date, such as `1e5` or `1-12`.
    let starts_with_digit = text.starts_with(|ch: char| ch.is_ascii_digit());
    let is_number = text.chars().all(|ch| ch.is_ascii_digit() || " .,:/-+eE%".contains(ch));

    // A date with the name of a month, such as `Sep-12`.
    let word: String =
        text.chars().filter(|ch| ch.is_alphabetic()).collect::<String>().to_lowercase();
    let is_month = word.len() > 2 && MONTHS.iter().any(|names| names[0].starts_with(&word));
    let is_date = text.chars().all(|ch| ch.is_ascii_alphanumeric() || " .,/-".contains(ch))
        && text.contains(|ch: char| ch.is_ascii_digit());

    (starts_with_digit && is_number) || (is_month && is_date)
}
