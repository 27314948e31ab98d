//! Text widths in terminal cells: 名 occupies two cells, and a combining accent occupies none.

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// Returns the width of `text` in cells.
pub fn width(text: &str) -> usize {
    text.width()
}

/// Splits `text` after the longest prefix that fits in `width` cells.
pub fn split(text: &str, width: usize) -> (&str, &str) {
    let mut used = 0;
    let mut end = 0;
    for character in text.chars() {
        used += character.width().unwrap_or(0);
        if used > width {
            break;
        }
        end += character.len_utf8();
    }
    text.split_at(end)
}

/// Truncates `text` to at most `width` cells, adding an ellipsis if anything was removed.
pub fn ellipsize(text: &str, width: usize) -> String {
    if self::width(text) <= width {
        text.to_owned()
    } else {
        let (head, _) = split(text, width.saturating_sub(1));
        head.to_owned() + "…"
    }
}

/// Pads `text` with spaces to at least `width` cells.
pub fn pad(text: &str, width: usize) -> String {
    text.to_owned() + &" ".repeat(width.saturating_sub(self::width(text)))
}

/// Wraps text at spaces into lines of at most `width` terminal cells. Words are broken only if they
/// are longer than a line.
pub fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    let mut remaining_width = 0;

    for mut word in text.split_whitespace() {
        let size = self::width(word);
        if remaining_width > size
            && let Some(line) = lines.last_mut()
        {
            line.push(' ');
            line.push_str(word);
            remaining_width -= size + 1;
            continue;
        }

        // Start a new line, or several if the word is too long for one.
        while !word.is_empty() {
            let (mut part, mut rest) = split(word, width);
            if part.is_empty() {
                // The next character is wider than the line.
                (part, rest) = word.split_at(word.chars().next().map_or(0, char::len_utf8));
            }
            remaining_width = width.saturating_sub(self::width(part));
            lines.push(part.to_owned());
            word = rest;
        }
    }

    if lines.is_empty() {
        lines.push(String::new());
    }
    lines
}
