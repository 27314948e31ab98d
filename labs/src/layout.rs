//! Text layout for 80-column terminals. Commands in backticks are never split across lines, so that
//! they can be copied.

use textwrap::{Options, WordSplitter};

/// The maximum width of text.
pub(crate) const WIDTH: usize = 80;
/// A non-breaking space.
const NO_BREAK_SPACE: char = '\u{a0}';
/// The column where a row's text starts.
const ROW_INDENT: usize = 14;

/// Wraps the text, without a trailing newline. The first line is prefixed with `first_prefix`, the
/// others with `indent`.
pub(crate) fn paragraph(text: &str, first_prefix: &str, indent: &str) -> String {
    wrap(text, Options::new(WIDTH).initial_indent(first_prefix).subsequent_indent(indent))
}

fn wrap(text: &str, options: Options<'_>) -> String {
    let words: Vec<&str> = text.split([' ', '\n']).filter(|word| !word.is_empty()).collect();

    // Make the spaces between backticks non-breaking while the text is wrapped.
    let mut protected_text = String::new();
    let mut is_quoted = false;
    for character in words.join(" ").chars() {
        if character == '`' {
            is_quoted = !is_quoted;
        }
        protected_text.push(if is_quoted && character == ' ' { NO_BREAK_SPACE } else { character });
    }
    let options = options.break_words(false).word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(&protected_text, options).replace(NO_BREAK_SPACE, " ")
}

/// Adds a row with a label and wrapped text. Consecutive rows with the same label print it only
/// once. The width leaves room for a comment prefix.
pub(crate) fn row(out: &mut String, label: &str, text: &str) {
    let prefix = format!("  {label:<width$}", width = ROW_INDENT - 2);
    let indent = " ".repeat(ROW_INDENT);

    // Find the last line with a label. The others are blank or indented further.
    let last_labeled = out.lines().rev().find(|line| line.len() > 2 && !line.starts_with("   "));
    let is_repeated = last_labeled.is_some_and(|line| line.starts_with(&prefix));

    let first_prefix = if is_repeated { &indent } else { &prefix };
    let options = Options::new(WIDTH - 2).initial_indent(first_prefix).subsequent_indent(&indent);
    out.push_str(&format!("{}\n", wrap(text, options)));
}
