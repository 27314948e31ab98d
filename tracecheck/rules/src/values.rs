//! Compares values by how they print. `tracing` records the same value as a number, as text or as
//! quoted text, depending on its declared type and on `%` and `?`.

use serde::de::DeserializeOwned;
use serde_json::Value;
use std::str::Chars;

/// A longer number is assumed to have more digits than an `f32` would print.
const MAX_F32_CHARS: usize = 15;

/// Returns the same text for all values that print alike.
pub(crate) fn canonical(value: &Value) -> String {
    let text = match value.as_str() {
        Some(text) => unquote(text),
        None => value.to_string(),
    };
    let Ok(float) = text.parse::<f64>() else { return text };

    // `tracing` records an `f32` as an `f64`, which prints with more digits.
    let is_widened =
        float.fract() != 0.0 && text.len() > MAX_F32_CHARS && f64::from(float as f32) == float;
    if is_widened {
        return (float as f32).to_string();
    }

    // Other spellings of a number, such as the version `1.10`, do not print alike.
    if value.is_f64() || format!("{float:?}") == text { float.to_string() } else { text }
}

/// Returns whether a field with this [`canonical`] text has this value. `tracing` records lists and
/// maps only as `Debug` prints them, in which strings have quotes, but names such as `s1` do not.
pub(crate) fn prints_like(text: &str, value: &Value) -> bool {
    if text == canonical(value) {
        return true;
    }
    let quoted = |item: &str| format!("{item:?}");
    !value.is_string() && (text == debug(value, &quoted) || text == debug(value, &str::to_owned))
}

/// Prints a value as `Debug` would print the Rust value that it was converted from.
fn debug(value: &Value, print_string: &dyn Fn(&str) -> String) -> String {
    match value {
        Value::Null => "None".to_owned(),
        Value::String(text) => print_string(text),
        Value::Array(items) => {
            let items = Vec::from_iter(items.iter().map(|item| debug(item, print_string)));
            format!("[{}]", items.join(", "))
        }
        Value::Object(entries) => {
            let mut printed = Vec::new();
            for (key, item) in entries {
                printed.push(format!("{}: {}", print_string(key), debug(item, print_string)));
            }
            format!("{{{}}}", printed.join(", "))
        }
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

/// Converts a value, or one that prints alike.
pub(crate) fn read<T: DeserializeOwned>(value: &Value) -> serde_json::Result<T> {
    let plain = match value.as_str() {
        Some(text) => unquote(text).into(),
        None => value.clone(),
    };
    let error = match T::deserialize(plain) {
        Ok(converted) => return Ok(converted),
        Err(error) => error,
    };

    // Read the printed value as JSON, which turns `"7"` into a number, and then as text, which
    // turns 7 into a string. If neither works, the first error describes the value best.
    let text = canonical(value);
    if let Ok(converted) = serde_json::from_str(&text) {
        return Ok(converted);
    }
    T::deserialize(Value::from(text)).map_err(|_| error)
}

/// Reverses what `Debug` does to a string or a character. Returns other text unchanged.
fn unquote(text: &str) -> String {
    match unquote_once(text, '"').or_else(|| unquote_once(text, '\'')) {
        Some(plain) => unquote(&plain),
        None => text.to_owned(),
    }
}

/// Removes one pair of quotes. Returns `None` unless `Debug` prints the result as `text`.
fn unquote_once(text: &str, quote: char) -> Option<String> {
    let mut characters = text.strip_prefix(quote)?.strip_suffix(quote)?.chars();
    let mut plain = String::new();
    while let Some(character) = characters.next() {
        plain.push(if character == '\\' { unescape(&mut characters)? } else { character });
    }

    let is_character = plain.parse().is_ok_and(|only: char| format!("{only:?}") == text);
    if is_character || format!("{plain:?}") == text { Some(plain) } else { None }
}

/// Reads the rest of an escape sequence, after its backslash.
fn unescape(characters: &mut Chars<'_>) -> Option<char> {
    match characters.next()? {
        'n' => Some('\n'),
        'r' => Some('\r'),
        't' => Some('\t'),
        '0' => Some('\0'),
        'u' => {
            let digits: String = characters.skip(1).take_while(|next| *next != '}').collect();
            char::from_u32(u32::from_str_radix(&digits, 16).ok()?)
        }
        other => Some(other),
    }
}
