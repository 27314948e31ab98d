//! Parses the names that course platforms give to submissions.

use super::names::{self, is_number};
use super::submission::{Identity, Platform, Submission};
use crate::naming::normalize;
use jiff::civil::DateTime;
use std::collections::BTreeSet;
use unicode_normalization::char::is_combining_mark;

/// The information encoded in a file or folder name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ParsedName {
    pub(super) platform: Platform,
    /// A key shared by all files from the same student.
    pub(super) key: String,
    pub(super) submitter: Identity,
    /// The time as it is written. Files that were uploaded together have the same.
    pub(super) time_text: String,
    /// That time, if it is understood. Platforms do not name its zone.
    pub(super) local_time: Option<DateTime>,
    pub(super) late: bool,
    /// The platform's number for the file; 0 if there is none. Later files have higher numbers.
    pub(super) number: u64,
    /// Whether the number may be part of a name that the student chose.
    pub(super) may_be_forged: bool,
    /// The student's name for the file; empty for a folder.
    pub(super) file: String,
}

/// Parses the name of a file or folder in a class.
///
/// | platform | names |
/// |---|---|
/// | Canvas | `carrolalice_LATE_1234_56789_raft.zip`: name, person, file; anonymous ones are `LATE_anon_aB3xY_56789_raft.zip` |
/// | Moodle | `Alice Carrol_1234567_assignsubmission_file_raft.zip`, or a folder without the last part |
/// | Blackboard | `Lab 2_alice_attempt_2026-10-01-23-59-00_raft.zip` |
/// | Brightspace | `1234-56789 - Alice Carrol - Oct 1, 2026 1159 PM`, and ` - raft.zip` if it is a file |
/// | Autolab | `alice@example.org_3_handin.zip`: address, version |
/// | others | `alice`, `alice.zip`, `alice.git` |
///
/// In every format the student's own file name comes last, so it could imitate another platform's
/// format and contain another student's number. If several patterns match, the one that leaves the
/// longest file name wins.
pub(super) fn parse(name: &str, is_folder: bool) -> ParsedName {
    let interpretations = [
        canvas(name).filter(has_canvas_spelling),
        brightspace(name),
        blackboard(name),
        moodle(name),
        canvas_anonymous(name),
    ];
    let best = interpretations.into_iter().flatten().max_by_key(|parsed| parsed.file.len());

    // The weaker patterns apply only if none of those matches.
    best.or_else(|| autolab(name, is_folder))
        .or_else(|| canvas(name))
        .unwrap_or_else(|| plain(name, is_folder))
}

/// Parses a name that only resembles Canvas's, such as `lab_2_2026_alice`.
pub(super) fn parse_without_canvas(name: &str, is_folder: bool) -> ParsedName {
    blackboard(name).or_else(|| autolab(name, is_folder)).unwrap_or_else(|| plain(name, is_folder))
}

/// Returns whether the person's name is spelled as by Canvas, which reduces it to lower-case
/// letters, digits and `_`.
fn has_canvas_spelling(parsed: &ParsedName) -> bool {
    let person = &parsed.submitter.identifiers[0];
    person.chars().all(|ch| ch.is_alphanumeric() || is_combining_mark(ch) || ch == '_')
        && *person == person.to_lowercase()
}

/// Interprets the whole name, without its extension, as the student's.
fn plain(name: &str, is_folder: bool) -> ParsedName {
    let word = names::strip_archive_extension(name);
    let word = if is_folder { word.strip_suffix(".git").unwrap_or(word) } else { word };
    let file = if is_folder { "" } else { name };
    parsed_name(Platform::Plain, word, &[word], file)
}

impl ParsedName {
    /// Whether no platform has written the name. Autolab's names differ from plain ones only by
    /// their version.
    pub(super) fn is_plain(&self) -> bool {
        self.platform == Platform::Plain && self.number == 0
    }
}

fn parsed_name(platform: Platform, key: &str, words: &[&str], file: &str) -> ParsedName {
    let identity =
        Identity { identifiers: words.iter().map(|word| word.trim().to_owned()).collect() };
    ParsedName {
        platform,
        key: normalize(key),
        submitter: identity,
        time_text: String::new(),
        local_time: None,
        late: false,
        number: 0,
        may_be_forged: false,
        file: file.to_owned(),
    }
}

/// Autolab inserts the address before the last two words of the stored name. The address therefore
/// follows the version if the hand-in's name has a `_`, and appears twice for files that older
/// versions stored with the address.
fn autolab(name: &str, is_folder: bool) -> Option<ParsedName> {
    let (before, rest) = name.split_once('@')?;
    let (domain, rest) = rest.split_once('_')?;
    let rest = rest.strip_prefix(&format!("{before}@{domain}_")).unwrap_or(rest);

    // The name is either `USER@DOMAIN_VERSION_FILE` or `VERSION_USER@DOMAIN_FILE`.
    let (next_word, after_next_word) = rest.split_once('_')?;
    let (version, user, file) = if is_number(next_word) {
        (next_word, before, after_next_word)
    } else {
        let (version, user) = before.split_once('_').filter(|(version, _)| is_number(version))?;
        (version, user, rest)
    };
    let number = version.parse().ok()?;
    let email = format!("{user}@{domain}");
    Some(ParsedName {
        number,
        ..parsed_name(Platform::Plain, &email, &[&email], if is_folder { "" } else { file })
    })
}

fn moodle(name: &str) -> Option<ParsedName> {
    let (person, rest) = name.split_once("_assignsubmission_")?;
    // Moodle removes every `_` from names.
    let (person, number) = person
        .split_once('_')
        .filter(|(person, number)| !person.is_empty() && is_number(number))?;
    let file = rest.split_once('_').map_or("", |(_, file)| file);
    Some(parsed_name(Platform::Moodle, number, &[person, number], file))
}

fn blackboard(name: &str) -> Option<ParsedName> {
    let (person, rest) = name.split_once("_attempt_")?;
    let (_, login) = person.rsplit_once('_')?;
    let (time, file) = rest.split_at_checked("2026-10-01-23-59-00".len())?;
    let local_time = DateTime::strptime("%Y-%m-%d-%H-%M-%S", time).ok()?;

    // A login can also contain `_`, and `a_smith` is not `b_smith`. So the key has everything that
    // may be part of it, and the class list lookup considers the text before the last `_` as well.
    let (_, key) = person.split_once('_')?;
    let file = file.trim_start_matches('_');
    Some(ParsedName {
        time_text: time.to_owned(),
        local_time: Some(local_time),
        ..parsed_name(Platform::Blackboard, key, &[login, person], file)
    })
}

fn brightspace(name: &str) -> Option<ParsedName> {
    let fields: Vec<&str> = name.split(" - ").collect();
    let [numbers, person, rest @ ..] = &fields[..] else { return None };
    let (number, _) = numbers
        .split_once('-')
        .filter(|(user, assignment)| is_number(user) && is_number(assignment))?;

    // After a group or a login, the submitter's name comes before the time.
    let time_index = rest.iter().position(|field| field.contains(char::is_numeric)).unwrap_or(0);
    let (time, file) = rest[time_index..].split_first()?;
    Some(ParsedName {
        time_text: (*time).to_owned(),
        local_time: brightspace_time(time),
        ..parsed_name(Platform::Brightspace, number, &[person, number], &file.join(" - "))
    })
}

/// Parses a time such as `Oct 1, 2026 926 PM`, which has no colon. If the month name is in another
/// language, the time remains unknown.
fn brightspace_time(time: &str) -> Option<DateTime> {
    let (rest, meridiem) = time.trim().rsplit_once(' ')?;
    let (day, clock) = rest.rsplit_once(' ')?;
    let (hour, minute) = clock.split_at_checked(clock.len().checked_sub(2)?)?;
    let text = format!("{day} {hour}:{minute} {meridiem}");
    DateTime::strptime("%b %d, %Y %I:%M %p", text).ok()
}

fn canvas(name: &str) -> Option<ParsedName> {
    // Find the person's number and the file's, which are adjacent words in the middle of the name.
    let parts: Vec<&str> = name.split('_').collect();
    let mut positions = (1..parts.len().saturating_sub(2)).filter(|index| {
        let person = parts[*index];
        let file = parts[index + 1];
        is_number(person) && is_number(file) && file.len() > 2
    });
    let index = positions.next()?;
    // A second match means that either the file name or the person's name resembles Canvas's
    // pattern.
    let may_be_forged = positions.next().is_some();

    // The person's name comes before the numbers, and the student's file name after them.
    let late = parts[index - 1] == "LATE" && index > 1;
    let name_end = if late { index - 1 } else { index };
    let person = parts[..name_end].join("_");
    let file = parts[index + 2..].join("_");
    // Canvas always pairs a number with the same name, so a different name indicates a forgery.
    let key = format!("{person}_{}", parts[index]);
    let number = parts[index + 1].parse().unwrap_or(0);
    Some(ParsedName {
        late,
        number,
        may_be_forged,
        ..parsed_name(Platform::Canvas, &key, &[&person, parts[index]], &file)
    })
}

impl Submission {
    /// Returns the archive path at which the platform expects this student's feedback page; `None`
    /// if the platform does not accept feedback pages.
    pub fn feedback_path(&self) -> Option<String> {
        // Remove the student-chosen part of the name, because it could refer to another student.
        let name = &self.platform_name;
        match self.platform {
            Platform::Canvas => {
                let parsed = canvas(name)?;
                let prefix = name.strip_suffix(&parsed.file)?;
                Some(format!("{prefix}grades.html"))
            }
            Platform::Moodle => {
                let (person, _) = name.split_once("_assignsubmission_")?;
                Some(format!("{person}_assignsubmission_file_/grades.html"))
            }
            _ => None,
        }
    }
}

/// Parses a Canvas file name from an anonymous assignment. The IDs are case-sensitive.
fn canvas_anonymous(name: &str) -> Option<ParsedName> {
    let late = name.starts_with("LATE_");
    let rest = name.strip_prefix("LATE_").unwrap_or(name);
    let (id, rest) = rest.strip_prefix("anon_")?.split_once('_')?;
    let (number, file) = rest.split_once('_')?;
    let is_id = !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if !is_id || !is_number(number) {
        return None;
    }

    let person = format!("anon_{id}");
    Some(ParsedName {
        late,
        number: number.parse().unwrap_or(0),
        key: person.clone(),
        ..parsed_name(Platform::Canvas, "", &[&person], file)
    })
}

/// The prefix and suffix that most submission names share: `lab2-` in `lab2-alice` and `lab2-bob`,
/// `_lab2` in `alice_lab2` and `bob_lab2`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Affixes {
    prefix: String,
    suffix: String,
}

impl Affixes {
    pub(super) fn from_names(names: &[&str]) -> Affixes {
        const SEPARATORS: [char; 3] = ['-', '_', ' '];
        let mut prefixes = BTreeSet::new();
        let mut suffixes = BTreeSet::new();
        for name in names {
            for (index, _) in name.match_indices(SEPARATORS) {
                prefixes.insert(&name[..=index]);
                // A class shares the domain in `alice@tu-example.org`, but it is part of the name.
                let is_in_domain = name[..index].contains('@') && name[index..].contains('.');
                if !is_in_domain {
                    suffixes.insert(&name[index..]);
                }
            }
        }
        Affixes {
            prefix: longest_shared(prefixes, names, |name, prefix| name.starts_with(prefix)),
            suffix: longest_shared(suffixes, names, |name, suffix| name.ends_with(suffix)),
        }
    }

    /// Returns the name without the common prefix and suffix; `None` if it has neither.
    pub(super) fn strip<'a>(&self, name: &'a str) -> Option<&'a str> {
        let rest = name.strip_prefix(self.prefix.as_str()).unwrap_or(name);
        let rest = rest.strip_suffix(self.suffix.as_str()).unwrap_or(rest);
        if rest.is_empty() || rest == name { None } else { Some(rest) }
    }
}

/// Returns the longest of these affixes that most `names` have, or an empty string.
fn longest_shared(
    mut affixes: BTreeSet<&str>,
    names: &[&str],
    has_affix: fn(&str, &str) -> bool,
) -> String {
    const MIN_PERCENT: usize = 80;
    affixes.retain(|affix| {
        let count = names.iter().filter(|name| has_affix(name, affix)).count();
        count * 100 >= names.len() * MIN_PERCENT
    });
    affixes.into_iter().max_by_key(|affix| affix.len()).unwrap_or_default().to_owned()
}
