//! What the comparison knows about a source file, in either language.

/// A function or a constant.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) name: String,
    /// Its tokens with spaces between them. Local names are numbered: `$0`, `$1` and so on.
    pub(super) code: String,
    pub(super) body: Body,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Body {
    /// It ends by failing with "not implemented".
    Stub,
    Empty,
    Code,
}

pub(super) fn is_in_word(ch: char) -> bool {
    ch.is_alphanumeric() || ch == '_'
}

/// Replaces the local names between the braces of a format string with their numbers.
pub(super) fn number_placeholders(text: &str, number_of: impl Fn(&str) -> Option<usize>) -> String {
    let mut out = String::new();
    let mut is_in_braces = false;
    for piece in text.split_inclusive(|ch| !is_in_word(ch)) {
        let word = piece.trim_end_matches(|ch| !is_in_word(ch));
        let separator = &piece[word.len()..];
        if is_in_braces
            && !out.ends_with('.')
            && let Some(number) = number_of(word)
        {
            out += &format!("${number}{separator}");
        } else {
            out += piece;
        }
        is_in_braces = separator == "{" || (is_in_braces && separator != "}");
    }
    out
}
