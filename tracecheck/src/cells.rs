//! Text widths in terminal cells: 名 occupies two cells, and a combining accent occupies none.

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// Returns the width of `text` in cells.
pub(crate) fn width(text: &str) -> usize {
    text.width()
}

/// Splits `text` after the longest prefix that fits in `width` cells.
pub(crate) fn split(text: &str, width: usize) -> (&str, &str) {
    let mut used = 0;
    let fits = |(_, letter): &(usize, char)| {
        used += letter.width().unwrap_or(0);
        used <= width
    };
    let end =
        text.char_indices().take_while(fits).last().map_or(0, |(place, letter)| place + letter.len_utf8());
    text.split_at(end)
}

/// Truncates `text` to at most `width` cells, adding an ellipsis if anything was removed.
pub(crate) fn ellipsize(text: &str, width: usize) -> String {
    if self::width(text) <= width {
        text.to_owned()
    } else {
        split(text, width.saturating_sub(1)).0.to_owned() + "…"
    }
}

/// Pads `text` with spaces to at least `width` cells.
pub(crate) fn pad(text: &str, width: usize) -> String {
    text.to_owned() + &" ".repeat(width.saturating_sub(self::width(text)))
}
