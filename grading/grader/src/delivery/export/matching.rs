//! Matches gradebook entries to graded students.

use crate::grades::gradebook::Row;
use crate::intake::{Identity, Platform};
use crate::people::Index;
use std::collections::{BTreeMap, BTreeSet};

/// The result of matching gradebook entries to graded students.
#[derive(Default)]
pub(super) struct Matches<'a> {
    pub(super) found: BTreeMap<usize, &'a Row>,
    /// People who were matched by name only.
    pub(super) by_name: Vec<String>,
    pub(super) unmatched: Vec<String>,
}

/// Matches people by student number, login and email address. Two people in the class may share a name while the
/// gradebook lists only one of them, so a name is used only if nothing else is known about a person and nobody else
/// matches.
pub(super) fn match_people<'a>(index: &Index, rows: &'a [Row]) -> Matches<'a> {
    let mut whose = Matches::default();
    let mut named: BTreeMap<usize, Vec<&Row>> = BTreeMap::new();
    for row in rows {
        let member = &row.member;
        let ids = member.also.iter().chain([&member.email, &member.id]);
        let known: Vec<&BTreeSet<usize>> = ids.filter_map(|id| index.by_id(id)).collect();
        let common = known.iter().copied().cloned().reduce(|one, other| &one & &other).unwrap_or_default();
        let has_only_a_name = member.also.is_empty() && member.email.is_empty();
        match (common.first(), known.is_empty()) {
            // Submissions that match no student come last, and never replace the one that counts.
            (Some(person), _) if common.len() == 1 => drop(whose.found.entry(*person).or_insert(row)),
            (_, true) if has_only_a_name => {
                // Without a class list, the ID is the name that the platform gave to the submission.
                let who = Identity { identifiers: vec![member.name_or_id().to_owned()] };
                let found = Platform::ALL
                    .into_iter()
                    .find_map(|platform| index.find(platform, &who).ok().filter(|people| people.len() == 1));
                match found {
                    Some(people) => {
                        people.into_iter().for_each(|person| named.entry(person).or_default().push(row));
                    }
                    None => whose.unmatched.push(member.id.clone()),
                }
            }
            _ => whose.unmatched.push(member.id.clone()),
        }
    }
    for (person, rows) in named {
        let ids = rows.iter().map(|row| row.member.id.clone());
        match (&rows[..], whose.found.contains_key(&person)) {
            ([only], false) => {
                whose.by_name.extend(ids);
                whose.found.insert(person, only);
            }
            _ => whose.unmatched.extend(ids),
        }
    }
    whose
}
