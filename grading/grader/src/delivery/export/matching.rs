//! Matches gradebook entries to graded students.
//!
//! A gradebook exported from a platform has its own list of people. Before points can be entered,
//! each graded student (a `Row`) must be found in that list. Entering one student's points for
//! another is worse than entering none, so an ambiguous student stays unmatched.

use crate::grades::gradebook::{Member, Row};
use crate::intake::{Identity, Platform};
use crate::people::Index;
use std::collections::{BTreeMap, BTreeSet};

/// The result of matching gradebook entries to graded students.
#[derive(Default)]
pub(super) struct Matches<'a> {
    /// The grades of each person, by their position in the gradebook.
    pub(super) rows_by_person: BTreeMap<usize, &'a Row>,
    /// People who were matched by name only.
    pub(super) by_name: Vec<String>,
    /// The IDs of the graded students who were not found.
    pub(super) unmatched: Vec<String>,
}

/// Matches people by student number, login and email address. Two people in the class may share a
/// name while the gradebook lists only one of them, so a name is used only if nothing else is known
/// about a person and nobody else matches.
pub(super) fn match_people<'a>(index: &Index, rows: &'a [Row]) -> Matches<'a> {
    let mut matches = Matches::default();
    let mut rows_by_name: BTreeMap<usize, Vec<&Row>> = BTreeMap::new();
    for row in rows {
        match find_person(index, &row.member) {
            // The first row wins. Submissions that match no student come last, so they never
            // replace the one that counts.
            Lookup::ById(person) => {
                matches.rows_by_person.entry(person).or_insert(row);
            }
            Lookup::ByName(person) => rows_by_name.entry(person).or_default().push(row),
            Lookup::NotFound => matches.unmatched.push(row.member.id.clone()),
        }
    }

    // Accept a match by name only if no other row claims the same person.
    for (person, rows) in rows_by_name {
        if let [row] = rows[..]
            && !matches.rows_by_person.contains_key(&person)
        {
            matches.by_name.push(row.member.id.clone());
            matches.rows_by_person.insert(person, row);
        } else {
            matches.unmatched.extend(rows.iter().map(|row| row.member.id.clone()));
        }
    }
    matches
}

/// How a student was found in the gradebook, and at which position.
enum Lookup {
    ById(usize),
    ByName(usize),
    /// Nobody matches, or several people do.
    NotFound,
}

/// Finds a graded student in the gradebook.
fn find_person(index: &Index, member: &Member) -> Lookup {
    // All IDs that the gradebook knows must agree on one person.
    let ids = member.other_ids.iter().chain([&member.email, &member.id]);
    let candidates = ids.filter_map(|id| index.by_id(id).cloned());
    if let Some(common) = candidates.reduce(|left, right| &left & &right) {
        return match only_person(&common) {
            Some(person) => Lookup::ById(person),
            None => Lookup::NotFound,
        };
    }
    if !member.other_ids.is_empty() || !member.email.is_empty() {
        return Lookup::NotFound;
    }

    // Try each platform's spelling of names. Without a class list, the ID is the name that the
    // platform gave to the submission.
    let identity = Identity { identifiers: vec![member.name_or_id().to_owned()] };
    for platform in Platform::ALL {
        if let Ok(people) = index.find(platform, &identity)
            && let Some(person) = only_person(&people)
        {
            return Lookup::ByName(person);
        }
    }
    Lookup::NotFound
}

/// Returns the person in a set of exactly one.
fn only_person(people: &BTreeSet<usize>) -> Option<usize> {
    if people.len() == 1 { people.first().copied() } else { None }
}
