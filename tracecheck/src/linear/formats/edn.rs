//! A parser for EDN, Clojure's data notation: <https://github.com/edn-format/edn>.
//!
//! Supports the complete format and Clojure's extensions: records, namespaced maps, metadata,
//! `#"…"` and `##NaN`.
//!
//! Existing crates are unsuitable: `clojure-reader` does not decode string escapes, and `edn-rs` is
//! unmaintained.

use std::fmt::{self, Write};

/// An EDN or JSON value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Edn {
    Nil,
    /// `:name`, without the colon.
    Keyword(String),
    /// A number, a symbol, `true` or `false`.
    Word(String),
    Text(String),
    /// A list or a vector. Clojure also treats the two as equal.
    List(Vec<Edn>),
    /// Sorted, because the order is not significant.
    Set(Vec<Edn>),
    /// Sorted, because the order is not significant.
    Map(Vec<(Edn, Edn)>),
    Tagged(String, Box<Edn>),
}

impl Edn {
    /// Returns the value as a string, for comparisons and messages. A word equals the string with
    /// the same characters: `7` is `"7"`.
    pub(super) fn text(&self) -> String {
        match self {
            Edn::Nil => String::new(),
            Edn::Keyword(word) | Edn::Word(word) | Edn::Text(word) => word.clone(),
            other => other.to_string(),
        }
    }

    /// Returns the value without its tags, so that a record becomes a map.
    pub(super) fn untagged(self) -> Edn {
        if let Edn::Tagged(_, value) = self { value.untagged() } else { self }
    }

    /// Returns the value of the key `:name` in a map.
    pub(super) fn get(&self, name: &str) -> Option<&Edn> {
        let Edn::Map(pairs) = self else { return None };
        let is_key = |key: &Edn| matches!(key, Edn::Keyword(keyword) if keyword == name);
        pairs.iter().find(|(key, _)| is_key(key)).map(|(_, value)| value)
    }
}

/// Formats the value as EDN.
impl fmt::Display for Edn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Edn::Nil => f.write_str("nil"),
            Edn::Keyword(word) => write!(f, ":{word}"),
            Edn::Word(word) => f.write_str(word),
            Edn::Text(text) => write!(f, "{text:?}"),
            Edn::List(values) => write_list(f, "[", values, ']'),
            Edn::Set(values) => write_list(f, "#{", values, '}'),
            Edn::Map(pairs) => {
                f.write_char('{')?;
                for (index, (key, value)) in pairs.iter().enumerate() {
                    write!(f, "{}{key} {value}", if index > 0 { ", " } else { "" })?;
                }
                f.write_char('}')
            }
            Edn::Tagged(tag, value) => write!(f, "#{tag} {value}"),
        }
    }
}

fn write_list(f: &mut fmt::Formatter<'_>, opening: &str, values: &[Edn], end: char) -> fmt::Result {
    f.write_str(opening)?;
    for (index, value) in values.iter().enumerate() {
        write!(f, "{}{value}", if index > 0 { " " } else { "" })?;
    }
    f.write_char(end)
}

/// An EDN syntax error, worded to follow a prefix such as `line 7 `.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EdnError {
    /// The text ends inside a value.
    UnexpectedEnd,
    Invalid(String),
}

fn syntax_error<T>(problem: impl Into<String>) -> Result<T, EdnError> {
    Err(EdnError::Invalid(problem.into()))
}

/// Parses a sequence of values.
pub(super) struct Parser<'a> {
    text: &'a str,
    /// The current byte offset in the text.
    pub(super) offset: usize,
    depth: usize,
}

/// The maximum nesting depth. No history needs more.
const MAX_DEPTH: usize = 64;

/// Whether a character ends a word.
fn ends_word(c: char) -> bool {
    c.is_whitespace() || ",\"{}[]();".contains(c)
}

impl<'a> Parser<'a> {
    pub(super) fn new(text: &'a str, offset: usize) -> Parser<'a> {
        Parser { text, offset, depth: 0 }
    }

    pub(super) fn rest(&self) -> &'a str {
        &self.text[self.offset..]
    }

    /// Consumes `expected` if it comes next.
    pub(super) fn eat(&mut self, expected: &str) -> bool {
        let is_next = self.rest().starts_with(expected);
        if is_next {
            self.offset += expected.len();
        }
        is_next
    }

    /// Skips whitespace, commas, comments, and values after `#_`.
    pub(super) fn skip(&mut self) -> Result<(), EdnError> {
        loop {
            let rest = self.rest();
            let trimmed =
                rest.trim_start_matches(|c: char| c.is_whitespace() || c == ',' || c == '\u{feff}');
            self.offset += rest.len() - trimmed.len();
            if trimmed.starts_with(';') || trimmed.starts_with("#!") {
                self.offset += trimmed.find('\n').unwrap_or(trimmed.len());
            } else if self.eat("#_") {
                self.value()?;
            } else {
                return Ok(());
            }
        }
    }

    /// Parses the next value.
    pub(super) fn value(&mut self) -> Result<Edn, EdnError> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return syntax_error("is nested too deeply for an event");
        }
        self.skip()?;
        let value = self.value_at_offset()?;
        self.depth -= 1;
        Ok(value)
    }

    /// Parses the value at the current offset, without checking the depth.
    fn value_at_offset(&mut self) -> Result<Edn, EdnError> {
        let first = self.rest().chars().next().ok_or(EdnError::UnexpectedEnd)?;
        match first {
            '"' => self.string().map(Edn::Text),
            '\\' => self.character(),
            '{' => self.map(""),
            '[' => self.values_until(']').map(Edn::List),
            '(' => self.values_until(')').map(Edn::List),
            '}' | ']' | ')' => syntax_error(format!("has an unmatched `{first}`")),
            '#' => self.hash_prefixed_value(),
            '^' => {
                // Metadata describes the value and is not part of it.
                self.offset += 1;
                self.value()?;
                self.value()
            }
            _ => {
                let word = self.word();
                Ok(match word.strip_prefix(':') {
                    Some("") => return syntax_error("has a colon that is not followed by a name"),
                    Some(name) => Edn::Keyword(name.trim_start_matches(':').to_owned()),
                    None if word == "nil" => Edn::Nil,
                    None => Edn::Word(normalize_integer(word).unwrap_or_else(|| word.to_owned())),
                })
            }
        }
    }

    /// Parses a value that starts with `#`: a set, a Clojure extension or a tag.
    fn hash_prefixed_value(&mut self) -> Result<Edn, EdnError> {
        self.offset += 1;
        match self.rest().chars().next().ok_or(EdnError::UnexpectedEnd)? {
            '{' => {
                let mut values = self.values_until('}')?;
                values.sort();
                Ok(Edn::Set(values))
            }
            '"' => self.regex(),
            // `##NaN`, or the variable `#'a/b`.
            '#' | '\'' => {
                self.offset += 1;
                Ok(Edn::Word(self.word().to_owned()))
            }
            ':' => {
                // `#:name{:a 1}` is `{:name/a 1}`.
                let name = self.word().trim_start_matches(':').to_owned();
                self.skip()?;
                self.map(&name)
            }
            first if first.is_alphabetic() => {
                let tag = self.word().to_owned();
                Ok(Edn::Tagged(tag, Box::new(self.value()?)))
            }
            other => syntax_error(format!("has `#{other}`, which is not valid EDN")),
        }
    }

    /// Parses a regular expression, whose escapes are not those of a string.
    fn regex(&mut self) -> Result<Edn, EdnError> {
        let rest = &self.rest()[1..];
        let mut is_escaped = false;
        for (index, character) in rest.char_indices() {
            if character == '"' && !is_escaped {
                self.offset += index + 2;
                return Ok(Edn::Text(rest[..index].to_owned()));
            }
            is_escaped = character == '\\' && !is_escaped;
        }
        Err(EdnError::UnexpectedEnd)
    }

    fn word(&mut self) -> &'a str {
        let rest = self.rest();
        let word = &rest[..rest.find(ends_word).unwrap_or(rest.len())];
        self.offset += word.len();
        word
    }

    /// Parses a map. Keywords without a namespace get this one, unless it is empty.
    fn map(&mut self, namespace: &str) -> Result<Edn, EdnError> {
        if !self.rest().starts_with('{') {
            return if self.rest().is_empty() {
                Err(EdnError::UnexpectedEnd)
            } else {
                syntax_error("has a namespace that is not followed by a map")
            };
        }

        let mut values = self.values_until('}')?.into_iter();
        let mut pairs = Vec::with_capacity(values.len() / 2);
        while let Some(key) = values.next() {
            let Some(value) = values.next() else {
                return syntax_error("has a key without a value");
            };
            let key = match key {
                Edn::Keyword(name) if !namespace.is_empty() && !name.contains('/') => {
                    Edn::Keyword(format!("{namespace}/{name}"))
                }
                key => key,
            };
            pairs.push((key, value));
        }
        pairs.sort();
        Ok(Edn::Map(pairs))
    }

    /// Parses all values up to the closing bracket.
    fn values_until(&mut self, close: char) -> Result<Vec<Edn>, EdnError> {
        self.offset += 1;
        let mut items = Vec::new();
        loop {
            self.skip()?;
            if self.rest().starts_with(close) {
                self.offset += 1;
                return Ok(items);
            }
            items.push(self.value()?);
        }
    }

    /// Parses a string, starting at its opening quote.
    fn string(&mut self) -> Result<String, EdnError> {
        self.offset += 1;
        let mut text = String::new();
        loop {
            // Copy the text up to the closing quote or the next escape.
            let rest = self.rest();
            let end = rest.find(['"', '\\']).ok_or(EdnError::UnexpectedEnd)?;
            text.push_str(&rest[..end]);
            self.offset += end + 1;
            if rest[end..].starts_with('"') {
                return Ok(text);
            }

            let escaped = self.rest().chars().next().ok_or(EdnError::UnexpectedEnd)?;
            self.offset += escaped.len_utf8();
            match escaped {
                'n' => text.push('\n'),
                't' => text.push('\t'),
                'r' => text.push('\r'),
                'b' => text.push('\u{8}'),
                'f' => text.push('\u{c}'),
                'u' => text.push(self.unicode_escape()?),
                '"' | '\\' | '/' | '\'' => text.push(escaped),
                other => {
                    return syntax_error(format!(
                        "has a string with an unknown escape `\\{other}`"
                    ));
                }
            }
        }
    }

    /// Parses a `\u` escape, or two of them if they form a surrogate pair.
    fn unicode_escape(&mut self) -> Result<char, EdnError> {
        let mut units = vec![self.code_unit()?];
        let is_high_surrogate = (0xd800..0xdc00).contains(&units[0]);
        if is_high_surrogate && self.eat("\\u") {
            units.push(self.code_unit()?);
        }
        match char::decode_utf16(units).next() {
            Some(Ok(c)) => Ok(c),
            _ => syntax_error("has a string with an incomplete surrogate pair after `\\u`"),
        }
    }

    /// Parses four hexadecimal digits.
    fn code_unit(&mut self) -> Result<u16, EdnError> {
        let rest = self.rest();
        let digits =
            rest.get(..4).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
        match digits.and_then(|digits| u16::from_str_radix(digits, 16).ok()) {
            Some(unit) => {
                self.offset += 4;
                Ok(unit)
            }
            None if rest.len() < 4 && !rest.contains('"') => Err(EdnError::UnexpectedEnd),
            None => syntax_error(
                "has a string in which `\\u` is not followed by four hexadecimal digits",
            ),
        }
    }

    /// Parses a character such as `\a`, `\newline` or `\u00e9`, which is treated as a string.
    fn character(&mut self) -> Result<Edn, EdnError> {
        self.offset += 1;
        let first = self.rest().chars().next().ok_or(EdnError::UnexpectedEnd)?;
        self.offset += first.len_utf8();
        let name = format!("{first}{}", self.word());
        let parse_code_point =
            || u32::from_str_radix(name.strip_prefix('u')?, 16).ok().and_then(char::from_u32);
        let c = match name.as_str() {
            "newline" => '\n',
            "return" => '\r',
            "space" => ' ',
            "tab" => '\t',
            "backspace" => '\u{8}',
            "formfeed" => '\u{c}',
            _ if name.chars().count() == 1 => first,
            _ => match parse_code_point() {
                Some(c) => c,
                None => {
                    return syntax_error(format!("has `\\{name}`, which is not a valid character"));
                }
            },
        };
        Ok(Edn::Text(c.to_string()))
    }
}

/// Normalizes an integer: `+7` and `7N` both become `7`.
fn normalize_integer(word: &str) -> Option<String> {
    let digits = word.strip_suffix('N').unwrap_or(word);
    let (sign, digits) = match digits.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", digits.strip_prefix('+').unwrap_or(digits)),
    };
    if digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let digits = digits.trim_start_matches('0');
    Some(if digits.is_empty() { "0".to_owned() } else { format!("{sign}{digits}") })
}
