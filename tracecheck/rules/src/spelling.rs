//! Finds the name that a rule probably means.

use std::collections::BTreeSet;
use tracecheck_judge::wording::{ellipsize, join_and};

/// The number of names that a hint lists.
const MAX_LISTED: usize = 8;
/// The width of a listed name. An event's name is its message, which can be long.
const MAX_NAME_WIDTH: usize = 30;

/// Returns the closest name that differs by no more than a typo. `Put failed` and `Get failed`, or
/// `Phase 1` and `Phase 2`, differ on purpose.
pub(crate) fn similar<'a>(name: &str, known: &BTreeSet<&'a str>) -> Option<&'a str> {
    let name = simplify(name);
    let mut candidates = Vec::new();
    for &other in known {
        if let Some(distance) = typo_distance(&name, &simplify(other)) {
            candidates.push((distance, other));
        }
    }
    let (_, closest) = candidates.into_iter().min()?;
    Some(closest)
}

fn simplify(name: &str) -> String {
    name.replace([' ', '_', '-'], "").to_lowercase()
}

/// Returns the edit distance between two simplified names, if a typo can explain it.
fn typo_distance(name: &str, other: &str) -> Option<usize> {
    // Different digits are never a typo.
    if !name.matches(char::is_numeric).eq(other.matches(char::is_numeric)) {
        return None;
    }

    // Allow more edits in longer names, especially if they begin alike.
    let limit = match name.len().max(other.len()) {
        0..4 => 0,
        6.. if name.starts_with(other) || other.starts_with(name) => 3,
        6.. if name.chars().next() == other.chars().next() => 2,
        _ => 1,
    };
    let distance = strsim::damerau_levenshtein(name, other);
    if distance <= limit { Some(distance) } else { None }
}

/// Whether two similar names can hardly both be meant, unlike `Prepare` and `Prepared`, `Ack` and
/// `Nack`, or `Promised` and `Proposed`.
pub(crate) fn is_certain_typo(name: &str, other: &str) -> bool {
    let name = name.to_lowercase();
    let other = other.to_lowercase();
    let is_extension = name != other && (name.contains(&other) || other.contains(&name));
    !is_extension && strsim::damerau_levenshtein(&name, &other) <= 1
}

/// Returns a sentence that suggests a similar name, or else lists the known ones.
pub(crate) fn suggest(similar: Option<&str>, known: &BTreeSet<&str>, quote: char) -> String {
    let listed = known.iter().take(MAX_LISTED).map(|name| ellipsize(name, MAX_NAME_WIDTH));
    let mut names: Vec<String> = listed.map(|name| format!("{quote}{name}{quote}")).collect();
    if known.len() > MAX_LISTED {
        names.push("others".to_owned());
    }
    match similar {
        Some(name) => format!("Did you mean {quote}{name}{quote}?"),
        None if names.is_empty() => "Nothing else was recorded either.".to_owned(),
        None => format!("Check the spelling; the known names are {}.", join_and(&names)),
    }
}
