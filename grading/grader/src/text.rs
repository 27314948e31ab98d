//! Sanitizes untrusted text for files that other programs read.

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
