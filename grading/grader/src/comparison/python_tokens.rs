//! Splits untrusted Python into statements. Any text is accepted.
//!
//! - Choice: a small lexer of our own.
//! - Reason: the comparison needs no syntax tree, and `release` must work without Python.
//! - Rejected: Python's `ast`, which would have to run in the sandbox for every version.

use super::definition::is_in_word;

/// The statements whose body may follow the colon on the same line.
const BLOCK_KEYWORDS: [&str; 11] =
    ["if", "elif", "else", "for", "while", "try", "except", "finally", "with", "def", "class"];

#[derive(Debug)]
pub(super) struct Token {
    /// A string always has one pair of double quotes here.
    pub(super) text: String,
    /// The number of brackets around it. A bracket is not around itself.
    pub(super) depth: usize,
}

/// A simple statement, or the first line of a block.
#[derive(Debug)]
pub(super) struct Statement {
    /// The number of blocks around it.
    pub(super) level: usize,
    /// Never empty.
    pub(super) tokens: Vec<Token>,
}

impl Statement {
    /// Returns the text of a token, or an empty string beyond the last one.
    pub(super) fn word(&self, index: usize) -> &str {
        self.tokens.get(index).map_or("", |token| &token.text)
    }
}

/// Returns the statements, without comments and without strings that serve as comments.
pub(super) fn statements(source: &str) -> Vec<Statement> {
    let source = source.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
    let mut rest = source.as_str();
    let mut indents: Vec<usize> = Vec::new();
    let mut statements = Vec::new();
    while !rest.is_empty() {
        let indent = rest.len() - rest.trim_start_matches([' ', '\t']).len();
        let line = take_line(&mut rest);
        if !line.is_empty() {
            indents.truncate(indents.partition_point(|outer| *outer < indent));
            statements.extend(split_line(line, indents.len()));
            indents.push(indent);
        }
    }
    statements.retain(|statement| !statement.tokens.iter().all(|token| token.text.ends_with('"')));
    statements
}

/// Splits a line such as `if done: stop(); return` into its statements.
fn split_line(line: Vec<Token>, mut level: usize) -> Vec<Statement> {
    let mut statements = Vec::new();
    let mut tokens = Vec::new();
    for token in line {
        if token.text == ";" {
            statements.push(Statement { level, tokens: std::mem::take(&mut tokens) });
            continue;
        }
        let is_colon = token.text == ":" && token.depth == 0;
        tokens.push(token);
        if is_colon && BLOCK_KEYWORDS.contains(&tokens[0].text.as_str()) {
            statements.push(Statement { level, tokens: std::mem::take(&mut tokens) });
            level += 1;
        }
    }
    statements.push(Statement { level, tokens });
    statements
}

/// Takes the tokens of a logical line, which continues inside brackets and after a backslash.
fn take_line(rest: &mut &str) -> Vec<Token> {
    let mut tokens: Vec<Token> = Vec::new();
    let mut depth = 0_usize;
    while let Some(ch) = rest.chars().next() {
        if ch == '#' {
            *rest = rest.trim_start_matches(|ch| ch != '\n');
        } else if let Some(next_line) = rest.strip_prefix("\\\n") {
            *rest = next_line;
        } else if ch.is_whitespace() {
            *rest = &rest[ch.len_utf8()..];
            if ch == '\n' && depth == 0 {
                break;
            }
        } else {
            if matches!(ch, ')' | ']' | '}') {
                depth = depth.saturating_sub(1);
                tokens.pop_if(|token| token.text == ",");
            }
            tokens.push(Token { text: take_token(rest, ch), depth });
            depth += usize::from(matches!(ch, '(' | '[' | '{'));
        }
    }
    tokens
}

/// Takes a word, a string or an operator. `first` is its first character.
fn take_token(rest: &mut &str, first: char) -> String {
    let (word, after) = rest.split_at(rest.find(|ch| !is_in_word(ch)).unwrap_or(rest.len()));
    if after.starts_with(['"', '\'']) && word.chars().all(|ch| "bfruBFRU".contains(ch)) {
        *rest = after;
        return format!("{}\"{}\"", word.to_lowercase(), take_string(rest));
    }

    let length = if !word.is_empty() {
        word.len()
    } else if "=!<>:+-*/%&|^".contains(first) && rest[1..].starts_with('=') {
        2
    } else {
        first.len_utf8()
    };
    let (token, after) = rest.split_at(length);
    *rest = after;
    token.to_owned()
}

/// Takes a string, and returns what is between its quotes.
fn take_string<'a>(rest: &mut &'a str) -> &'a str {
    let is_triple = rest.starts_with("\"\"\"") || rest.starts_with("'''");
    let (quotes, text) = rest.split_at(if is_triple { 3 } else { 1 });
    let mut is_escaped = false;
    for (index, ch) in text.char_indices() {
        if !is_escaped && let Some(after) = text[index..].strip_prefix(quotes) {
            *rest = after;
            return &text[..index];
        }
        is_escaped = ch == '\\' && !is_escaped;
    }
    *rest = "";
    text
}
