//! Parses the names that course platforms give to submissions.

use super::class_entries::Entry;
use super::format::Scheme;
use super::names::{self, is_number};
use super::submission::{Identity, Platform, Submission};
use crate::naming::normalize;
use jiff::Timestamp;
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
    /// That time, if it is understood and names no zone.
    pub(super) local_time: Option<DateTime>,
    /// That time, if it names a zone.
    pub(super) exact_time: Option<Timestamp>,
    /// Why that time is not understood.
    pub(super) time_error: Option<String>,
    /// Whether only old versions or modified sites write the name this way.
    pub(super) is_unusual: bool,
    pub(super) late: bool,
    /// The platform's number for the file; 0 if there is none. Later files have higher numbers.
    pub(super) number: u64,
    /// Whether the number may be part of a name that the student chose.
    pub(super) may_be_forged: bool,
    /// The student's name for the file; empty for a folder.
    pub(super) file: String,
}

/// An entry of a class, with the information in its name.
pub(super) struct ParsedEntry {
    pub(super) parsed: ParsedName,
    pub(super) entry: Entry,
}

/// The schemes that a name can show. Of two that fit a download equally well, the first is used.
pub(super) const SCHEMES: [Scheme; 5] =
    [Scheme::Moodle, Scheme::Brightspace, Scheme::Canvas, Scheme::Blackboard, Scheme::Autolab];

/// Parses the name of a file or folder in a class; `None` if it does not fit the scheme.
///
/// | platform | names |
/// |---|---|
/// | Canvas | `carrolalice_LATE_1234_56789_raft.zip`: name, person, file; anonymous ones are `LATE_anon_aB3xY_56789_raft.zip` |
/// | Moodle | `Alice Carrol_1234567_assignsubmission_file_raft.zip`, or a folder without the last part |
/// | Blackboard | `Lab 2_alice_attempt_2026-10-01-23-59-00_raft.zip` |
/// | Brightspace | `1234-56789 - Alice Carrol - Oct 1, 2026 1159 PM`, and ` - raft.zip` if it is a file |
/// | Autolab | `alice@example.org_3_handin.zip`: address, version |
pub(super) fn parse(scheme: Scheme, entry: &Entry) -> Option<ParsedName> {
    let name = &entry.name;
    match scheme {
        Scheme::Canvas => canvas_anonymous(name).or_else(|| canvas(name)),
        Scheme::Moodle => moodle(name),
        Scheme::Blackboard => blackboard(name),
        Scheme::Brightspace => brightspace(name),
        Scheme::Autolab => autolab(name, entry.is_folder),
        Scheme::Gradescope | Scheme::Plain => None,
    }
}

/// Returns whether the person's name is spelled as by Canvas, which reduces it to lower-case
/// letters, digits and `_`.
fn has_canvas_spelling(person: &str) -> bool {
    person.chars().all(|ch| ch.is_alphanumeric() || is_combining_mark(ch) || ch == '_')
        && person == person.to_lowercase()
}

/// Interprets the whole name, without its extension, as the student's.
pub(super) fn plain(name: &str, is_folder: bool) -> ParsedName {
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

pub(super) fn parsed_name(platform: Platform, key: &str, words: &[&str], file: &str) -> ParsedName {
    let identity =
        Identity { identifiers: words.iter().map(|word| word.trim().to_owned()).collect() };
    ParsedName {
        platform,
        key: normalize(key),
        submitter: identity,
        time_text: String::new(),
        local_time: None,
        exact_time: None,
        time_error: None,
        is_unusual: false,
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
    let file = rest.split_once('_').map_or("", |(_, file)| file);
    let Some((person, number)) = person.rsplit_once('_') else {
        // The group of all students without a group has no number.
        return Some(parsed_name(Platform::Moodle, person, &[person], file));
    };
    (!person.is_empty() && is_number(number)).then(|| ParsedName {
        // Moodle removes every `_` from names.
        is_unusual: person.contains('_'),
        ..parsed_name(Platform::Moodle, number, &[person, number], file)
    })
}

pub(super) fn blackboard(name: &str) -> Option<ParsedName> {
    let (person, time, file) = name.match_indices('_').find_map(|(index, _)| {
        let (time, file) = name[index + 1..].split_at_checked("2026-10-01-23-59-00".len())?;
        DateTime::strptime("%Y-%m-%d-%H-%M-%S", time).ok()?;
        // The word before the time is `attempt` in the site's language.
        let (person, attempt) = name[..index].rsplit_once('_')?;
        (!attempt.contains(char::is_numeric)).then_some((person, time, file))
    })?;
    let (_, login) = person.rsplit_once('_')?;

    // A login can also contain `_`, and `a_smith` is not `b_smith`. So the key has everything that
    // may be part of it, and the class list lookup considers the text before the last `_` as well.
    let (_, key) = person.split_once('_')?;
    let file = file.trim_start_matches('_');
    Some(ParsedName {
        time_text: time.to_owned(),
        ..parsed_name(Platform::Blackboard, key, &[login, person], file)
    })
}

fn brightspace(name: &str) -> Option<ParsedName> {
    // The space before a hyphen may be missing.
    let fields: Vec<&str> = name.split("- ").collect();
    let [numbers, _, rest @ ..] = &fields[..] else { return None };
    let (number, _) = numbers
        .trim_end()
        .split_once('-')
        .filter(|(user, assignment)| is_number(user) && is_number(assignment))?;

    // After a group or a login, the submitter's name comes before the time.
    let is_time = |field: &&str| {
        field.split(|ch: char| !ch.is_numeric()).filter(|number| !number.is_empty()).count() > 1
    };
    let time_index = rest.iter().position(is_time).unwrap_or(0);
    let (time, file) = rest[time_index..].split_first()?;
    let person = fields[1..time_index.max(1) + 1].join("- ");
    Some(ParsedName {
        time_text: time.trim().to_owned(),
        ..parsed_name(Platform::Brightspace, number, &[&person, number], &file.join("- "))
    })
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
    let late = matches!(parts[index - 1], "LATE" | "late") && index > 1;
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
        is_unusual: !has_canvas_spelling(&person),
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
