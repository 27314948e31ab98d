//! Cleans up table cells that were saved by a spreadsheet.

use anyhow::{Context, bail};
use unicode_normalization::UnicodeNormalization;

/// Strips invisible content from a cell: unusual spaces, control characters, and the markers in
/// `="00123"` and `'00123`, which keep numbers as text.
pub(super) fn clean(cell: &str) -> String {
    let is_visible = |ch: &char| {
        // Zero-width joiners are legitimate in emojis and, in some languages, in names.
        let invisible = matches!(
            ch,
            '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{feff}'
        );
        ch.is_whitespace() || !(ch.is_control() || invisible)
    };
    let cell: String = cell.nfc().filter(is_visible).collect();
    let cell = cell.split_whitespace().collect::<Vec<_>>().join(" ");
    let quoted = cell.strip_prefix("=\"").and_then(|cell| cell.strip_suffix('"'));
    let without_apostrophe =
        cell.strip_prefix('\'').filter(|rest| rest.starts_with(|ch: char| ch.is_ascii_digit()));
    quoted.or(without_apostrophe).map(str::to_owned).unwrap_or(cell)
}

/// Parses an ID or login. Returns an empty string for the placeholders that spreadsheets and
/// platforms use for missing values.
///
/// # Errors
/// Returns an error if a spreadsheet has rounded a long number and lost digits. The message is
/// meant to follow a prefix such as `line 7: `.
pub(super) fn parse_id(cell: &str) -> anyhow::Result<String> {
    const MISSING_VALUES: [&str; 5] = ["n/a", "N/A", "NaN", "-", "--"];
    if MISSING_VALUES.contains(&cell) || cell.starts_with('#') {
        return Ok(String::new());
    }
    // Some keyboards produce full-width digits.
    let normalized: String = cell.nfkc().collect();
    let cell = if normalized.is_ascii() { normalized.as_str() } else { cell };
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if let Some((number, zeros)) = cell.split_once(['.', ','])
        && is_digits(number)
        && !zeros.is_empty()
        && zeros.bytes().all(|byte| byte == b'0')
        && zeros.len() < 3
    {
        return Ok(number.to_owned());
    }
    if let Some(number) = strip_thousands_separators(cell) {
        return Ok(number);
    }
    let lower = cell.to_ascii_lowercase();
    if let Some((number, exponent)) = lower.split_once("e+")
        && is_digits(exponent)
        && number.split(['.', ',']).all(is_digits)
    {
        let (integer, rest) = number.split_once(['.', ',']).unwrap_or((number, ""));
        // If the number of digits matches the exponent, no precision was lost.
        return match exponent.parse::<usize>() {
            Ok(exponent) if exponent == rest.len() && integer.len() == 1 => {
                Ok(format!("{integer}{rest}"))
            }
            _ => bail!(
                "a spreadsheet has rounded the number {cell}. Format the column as text, and enter \
                 the number again"
            ),
        };
    }
    Ok(cell.to_owned())
}

/// Parses a whole number that a spreadsheet displays with thousands separators: `1,234,567`.
fn strip_thousands_separators(cell: &str) -> Option<String> {
    let separator = cell.chars().find(|ch| !ch.is_ascii_digit())?;
    let groups: Vec<&str> = cell.split(separator).collect();
    let is_full_group =
        |group: &&str| group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit());
    let (first, others) = groups.split_first()?;
    let has_valid_start = (1..=3).contains(&first.len()) && !first.starts_with('0');
    (" ,.'’".contains(separator) && has_valid_start && others.iter().all(is_full_group))
        .then(|| groups.concat())
}

/// Parses a number of days.
///
/// # Errors
/// Returns an error if the cell does not contain a number of days. The message is meant to follow a
/// prefix such as `line 7: `.
pub(super) fn parse_days(cell: &str) -> anyhow::Result<f64> {
    let lower = deunicode::deunicode(cell).to_lowercase();
    let number = ["days", "day", "d"]
        .iter()
        .find_map(|unit| lower.strip_suffix(unit))
        .unwrap_or(&lower)
        .trim();
    if ["", "-", "--", "n/a", "na", "nan", "none"].contains(&number) {
        return Ok(0.0);
    }
    let days = number.replace(',', ".").parse().ok().filter(|days| (0.0..=366.0).contains(days));
    days.with_context(|| {
        format!("invalid number of extra days `{cell}`; expected a number, for example 2")
    })
}
