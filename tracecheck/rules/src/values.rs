//! Compares values by how they print. `tracing` records the same value as a number, as text or as
//! quoted text, depending on its declared type and on `%` and `?`.

use serde::de::DeserializeOwned;
use serde_json::Value;

/// Returns the same text for all values that print alike.
pub(crate) fn canonical(value: &Value) -> String {
    let text = value.as_str().map_or_else(|| value.to_string(), unquote);
    // Other spellings of a number, such as the version `1.10`, do not print alike.
    let is_float = |float: &f64| value.is_f64() || format!("{float:?}") == text;
    let is_widened =
        |float: &f64| float.fract() != 0.0 && text.len() > 15 && f64::from(*float as f32) == *float;
    match text.parse::<f64>() {
        // `tracing` records an `f32` as an `f64`, which prints with more digits.
        Ok(float) if is_widened(&float) => (float as f32).to_string(),
        Ok(float) if is_float(&float) => float.to_string(),
        _ => text,
    }
}

/// Converts a value, or one that prints alike.
pub(crate) fn read<T: DeserializeOwned>(value: &Value) -> serde_json::Result<T> {
    let plain = value.as_str().map_or_else(|| value.clone(), |text| unquote(text).into());
    T::deserialize(plain).or_else(|error| {
        let text = canonical(value);
        serde_json::from_str(&text).or_else(|_| T::deserialize(Value::from(text))).or(Err(error))
    })
}

/// Reverses what `Debug` does to a string or a character. Returns other text unchanged.
fn unquote(text: &str) -> String {
    let unescape = |quote: char| {
        let mut characters = text.strip_prefix(quote)?.strip_suffix(quote)?.chars();
        let mut plain = String::new();
        while let Some(character) = characters.next() {
            plain.push(match character {
                '\\' => match characters.next()? {
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    '0' => '\0',
                    'u' => {
                        let digits = characters.by_ref().skip(1).take_while(|next| *next != '}');
                        char::from_u32(u32::from_str_radix(&digits.collect::<String>(), 16).ok()?)?
                    }
                    other => other,
                },
                other => other,
            });
        }
        let is_character = plain.parse().is_ok_and(|only: char| format!("{only:?}") == text);
        (is_character || format!("{plain:?}") == text).then_some(plain)
    };
    unescape('"')
        .or_else(|| unescape('\''))
        .map_or_else(|| text.to_owned(), |plain| unquote(&plain))
}
