//! Finds the name that a rule probably means.

use std::collections::BTreeSet;
use tracecheck_judge::wording::join_and;

/// The number of names that a hint lists.
const MAX_LISTED: usize = 8;

/// Returns the closest name that differs by no more than a typo. `Put failed` and `Get failed`, or
/// `Phase 1` and `Phase 2`, differ on purpose.
pub(crate) fn similar<'a>(name: &str, known: &BTreeSet<&'a str>) -> Option<&'a str> {
    let simplify = |name: &str| name.replace([' ', '_', '-'], "").to_lowercase();
    let digits = |name: &str| name.matches(char::is_numeric).collect::<String>();
    let name = simplify(name);
    let distance = |other: &str| {
        let other = simplify(other);
        let limit = match name.len().max(other.len()) {
            0..4 => 0,
            6.. if name.starts_with(&other) || other.starts_with(&name) => 3,
            6.. if name.chars().next() == other.chars().next() => 2,
            _ => 1,
        };
        Some(strsim::damerau_levenshtein(&name, &other))
            .filter(|distance| *distance <= limit && digits(&name) == digits(&other))
    };
    known.iter().filter_map(|other| Some((distance(other)?, *other))).min().map(|(_, other)| other)
}

/// Returns a sentence that suggests a similar name, or else lists the known ones.
pub(crate) fn suggest(similar: Option<&str>, known: &BTreeSet<&str>, quote: char) -> String {
    let quoted = |name: &&str| format!("{quote}{name}{quote}");
    let mut names: Vec<String> = known.iter().take(MAX_LISTED).map(quoted).collect();
    names.extend((known.len() > MAX_LISTED).then(|| "others".to_owned()));
    match similar {
        Some(name) => format!("Did you mean {}?", quoted(&name)),
        None if names.is_empty() => "Nothing else was recorded either.".to_owned(),
        None => format!("Check the spelling; the known names are {}.", join_and(&names)),
    }
}
