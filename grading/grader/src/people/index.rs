//! Looks up people by ID, login, email address or name, without guessing.

use super::Person;
use super::file_names::file_name_form;
use crate::intake::{Identity, Platform};
use crate::naming::{fuzzy_key, normalize};
use std::collections::{BTreeMap, BTreeSet};

/// A set of people, identified by their list indexes.
type People = BTreeSet<usize>;
/// A map from a normalized word to the people it identifies.
type PeopleByWord = BTreeMap<String, People>;

/// An index of people by all of their identifiers.
#[derive(Default)]
pub(crate) struct Index {
    /// By course ID.
    course_ids: PeopleByWord,
    /// By numbers, logins and complete email addresses.
    ids: PeopleByWord,
    /// By the local part of the email address (before the `@`).
    logins: PeopleByWord,
    names: PeopleByWord,
    groups: PeopleByWord,
    /// By names and groups, as each platform writes them in file names.
    by_platform: Vec<(Platform, PeopleByWord, PeopleByWord)>,
    /// By a simplified form, to find similar names, logins and numbers.
    similar: PeopleByWord,
}

impl Index {
    pub(crate) fn new(people: &[Person]) -> Index {
        let mut index = Index::default();
        for (position, person) in people.iter().enumerate() {
            let login = person.email.split('@').next().unwrap_or_default();
            add(&mut index.course_ids, normalize_id(&person.id), position);
            for word in person.other_ids.iter().chain([&person.id, &person.email]) {
                add(&mut index.ids, normalize_id(word), position);
            }
            add(&mut index.logins, normalize_id(login), position);
            for name in name_forms(&person.name) {
                add(&mut index.names, normalize(&name), position);
            }
            add(&mut index.groups, normalize(&person.group), position);
            let words = person.other_ids.iter().map(String::as_str).chain([
                person.id.as_str(),
                login,
                &person.group,
            ]);
            let names = name_rotations(&person.name);
            for word in words.chain(names.iter().map(String::as_str)) {
                add(&mut index.similar, fuzzy_key(word), position);
            }
        }
        index.by_platform = Platform::ALL.map(|platform| index_file_names(platform, people)).into();
        index
    }

    /// Returns the people with this number, login or email address.
    pub(crate) fn by_id(&self, word: &str) -> Option<&People> {
        let word = normalize_id(word);
        self.ids.get(&word).or_else(|| self.logins.get(&word))
    }

    /// Resolves an ID typed by an instructor: the person with this course ID, or else those with
    /// this number, login or email address.
    pub(crate) fn resolve_id(&self, id: &str) -> Option<&People> {
        self.course_ids.get(&normalize_id(id)).or_else(|| self.by_id(id))
    }

    /// Resolves a word typed by an instructor, trying it first as an ID, then as a person's name,
    /// then as a group name.
    pub(crate) fn resolve_name(&self, word: &str) -> People {
        let find_by_name =
            || name_forms(word).iter().find_map(|name| self.names.get(&normalize(name)));
        let people = self
            .resolve_id(word)
            .or_else(find_by_name)
            .or_else(|| self.groups.get(&normalize(word)));
        people.cloned().unwrap_or_default()
    }

    /// Returns the owners of a submission with this name on this platform: nobody, one person, or a
    /// whole group.
    ///
    /// # Errors
    /// Returns the candidates if the owner is ambiguous and only the instructor can decide.
    pub(crate) fn find(&self, platform: Platform, identity: &Identity) -> Result<People, People> {
        let Some((_, names, groups)) = self.by_platform.iter().find(|(key, ..)| *key == platform)
        else {
            return Ok(People::new());
        };
        let find_person = |word: &String| {
            let find_by_name =
                || name_forms(word).iter().find_map(|name| self.names.get(&normalize(name)));
            let people =
                self.by_id(word).or_else(find_by_name).or_else(|| names.get(&normalize(word)));
            // Blackboard puts the assignment's name before the login, which may itself contain `_`.
            let may_have_prefix = platform == Platform::Blackboard;
            people.cloned().or_else(|| self.by_login_suffix(word).filter(|_| may_have_prefix))
        };
        let candidates: Vec<People> = identity.identifiers.iter().filter_map(find_person).collect();
        let Some(first) = candidates.first() else {
            let group = |word: &String| {
                self.groups.get(&normalize(word)).or_else(|| groups.get(&normalize(word)))
            };
            return match identity.identifiers.iter().find_map(group) {
                Some(people) if self.groups.values().any(|group| group == people) => {
                    Ok(people.clone())
                }
                Some(candidates) => Err(candidates.clone()),
                None => self.similar(identity),
            };
        };
        let common = candidates.iter().fold(first.clone(), |common, next| &common & next);
        match common.len() {
            1 => Ok(common),
            0 => Err(candidates.into_iter().flatten().collect()),
            _ => Err(common),
        }
    }

    /// Returns people with similar names as candidates. A similar name is never enough to assign a
    /// submission.
    fn similar(&self, identity: &Identity) -> Result<People, People> {
        let find_similar = |word: &String| self.similar.get(&fuzzy_key(word)).cloned();
        match identity
            .identifiers
            .iter()
            .find_map(find_similar)
            .or_else(|| identity.identifiers.iter().find_map(|word| self.by_login_suffix(word)))
        {
            Some(candidates) => Err(candidates),
            None => Ok(People::new()),
        }
    }

    /// Returns the people whose login is a suffix of a word, as in `lab2-alice`. If both `brown`
    /// and `a_brown` match, the longer one wins.
    fn by_login_suffix(&self, word: &str) -> Option<People> {
        let shortest =
            self.login_prefixes(word).into_iter().min_by_key(|(before, _)| before.len())?;
        Some(shortest.1.clone())
    }

    /// Returns the text before each login that is a suffix of a word.
    fn login_prefixes(&self, word: &str) -> Vec<(String, &People)> {
        let word = normalize(word);
        let before = |login: &String| {
            let before = word.strip_suffix(login.as_str()).filter(|_| login.len() > 2)?;
            before.ends_with(['-', '_', ' ']).then(|| before.to_owned())
        };
        let logins = self.ids.iter().chain(&self.logins);
        logins.filter_map(|entry| Some((before(entry.0)?, entry.1))).collect()
    }

    /// Returns the prefix that precedes the login in several submission names, for example `lab2-`.
    /// A single occurrence is not enough, because `joe-alice` could itself be a login.
    pub(crate) fn common_prefix<'a>(
        &self,
        names: impl Iterator<Item = &'a String>,
    ) -> Option<String> {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for name in names {
            // A person's number and email address may contain the same login.
            let before: BTreeSet<String> =
                self.login_prefixes(name).into_iter().map(|(before, _)| before).collect();
            for before in before {
                *counts.entry(before).or_default() += 1;
            }
        }
        let (before, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
        (count > 1).then_some(before)
    }
}

fn add(map: &mut PeopleByWord, word: String, index: usize) {
    if !word.is_empty() {
        map.entry(word).or_default().insert(index);
    }
}

/// Indexes people and groups by the names that a platform gives to their files.
fn index_file_names(
    platform: Platform,
    people: &[Person],
) -> (Platform, PeopleByWord, PeopleByWord) {
    let mut names = PeopleByWord::new();
    let mut groups = PeopleByWord::new();
    for (index, person) in people.iter().enumerate() {
        // On these platforms each site chooses the order of first and last names.
        let is_ordered =
            matches!(platform, Platform::Canvas | Platform::Moodle | Platform::Brightspace);
        for name in if is_ordered { name_rotations(&person.name) } else { name_forms(&person.name) }
        {
            // Moodle prefixes each member's name with the team name.
            if platform == Platform::Moodle && !person.group.is_empty() {
                add(
                    &mut names,
                    file_name_form(platform, &format!("{}-{name}", person.group)),
                    index,
                );
            }
            add(&mut names, file_name_form(platform, &name), index);
        }
        add(&mut groups, file_name_form(platform, &person.group), index);
    }
    (platform, names, groups)
}

/// Returns a name as written and, if it has the form `Last, First`, also as `First Last`.
fn name_forms(name: &str) -> Vec<String> {
    let reversed =
        name.split_once(',').map(|(last, first)| format!("{} {}", first.trim(), last.trim()));
    std::iter::once(name.to_owned()).chain(reversed).collect()
}

/// Returns a name in every order in which a platform may write it: `Alice Brown` can also be
/// `Brown, Alice`.
fn name_rotations(name: &str) -> Vec<String> {
    let name = name_forms(name).pop().unwrap_or_default();
    let parts: Vec<&str> = name.split_whitespace().collect();
    (0..parts.len()).map(|first| [&parts[first..], &parts[..first]].concat().join(" ")).collect()
}

/// Normalizes a number, login or email address. Leading zeros are removed, because spreadsheets
/// drop them.
fn normalize_id(word: &str) -> String {
    let word = normalize(word);
    match word.trim_start_matches('0') {
        number if !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()) => {
            number.to_owned()
        }
        _ => word,
    }
}
