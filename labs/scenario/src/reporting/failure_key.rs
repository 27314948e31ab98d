//! Failure keys. All failures with the same cause share a key, regardless of the seed.

use crate::line::CauseKind;
use crate::reporting::judge::Failure;

/// Returns the key for a failure: the rule's ID (with a suffix unless the rule was violated), the
/// location of a panic, or the failure's sentence as masked by [`from_message`].
pub(crate) fn from_failure(failure: &Failure) -> String {
    match (failure.kind, failure.rule, failure.location()) {
        (CauseKind::Rule, Some(rule), _) => rule.to_owned(),
        (CauseKind::Undecided, Some(rule), _) => format!("{rule} undecided"),
        (CauseKind::Missed, Some(rule), _) => format!("{rule} not exercised"),
        (CauseKind::Panic, _, Some(location)) => format!("panic at {location}"),
        // Do not mask this sentence, because function names may contain numbers.
        (CauseKind::NotImplemented, ..) => failure.message().to_owned(),
        _ => from_message(failure.message()),
    }
}

/// Returns the sentence with `#` in place of every number, and with a single server in place of a
/// list of servers.
pub(crate) fn from_message(message: &str) -> String {
    let masked = mask_numbers(message);
    let mut words: Vec<&str> = Vec::new();
    for word in masked.split(' ') {
        // If this ID continues a list, let it replace the previous one and the separator.
        if is_id(word) {
            match words[..] {
                [.., previous, "and"] if is_id(previous) => words.truncate(words.len() - 2),
                [.., previous] if is_id(previous) && previous.ends_with(',') => {
                    words.pop();
                }
                _ => {}
            }
        }
        words.push(word);
    }
    words.join(" ")
}

/// Returns whether a word of a masked sentence names a server or a client.
fn is_id(word: &str) -> bool {
    matches!(word.trim_end_matches([',', '.', ':', ';']), "s#" | "c#")
}

/// Returns the text with `#` in place of every number.
pub(crate) fn mask_numbers(text: &str) -> String {
    let mut out = String::new();
    for character in text.chars() {
        match character {
            '0'..='9' if out.ends_with('#') => {}
            '0'..='9' => out.push('#'),
            other => out.push(other),
        }
    }
    out
}
