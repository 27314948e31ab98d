//! Matches gradebook entries to graded students.

use crate::grades::gradebook::Row;
use crate::intake::{Identity, Platform};
use crate::people::Index;
use std::collections::{BTreeMap, BTreeSet};

/// The result of matching gradebook entries to graded students.
#[derive(Default)]
pub(super) struct Matches<'a> {
    pub(super) rows_by_person: BTreeMap<usize, &'a Row>,
    /// People who were matched by name only.
    pub(super) by_name: Vec<String>,
    pub(super) unmatched: Vec<String>,
}

/// Matches people by student number, login and email address. Two people in the class may share a
/// name while the gradebook lists only one of them, so a name is used only if nothing else is known
/// about a person and nobody else matches.
pub(super) fn match_people<'a>(index: &Index, rows: &'a [Row]) -> Matches<'a> {
    let mut matches = Matches::default();
    let mut rows_by_name: BTreeMap<usize, Vec<&Row>> = BTreeMap::new();
    for row in rows {
        let member = &row.member;
        let ids = member.other_ids.iter().chain([&member.email, &member.id]);
        let candidates: Vec<&BTreeSet<usize>> = ids.filter_map(|id| index.by_id(id)).collect();
        let common = candidates
            .iter()
            .copied()
            .cloned()
            .reduce(|left, right| &left & &right)
            .unwrap_or_default();
        let has_only_name = member.other_ids.is_empty() && member.email.is_empty();
        match (common.first(), candidates.is_empty()) {
            // Submissions that match no student come last, and never replace the one that counts.
            (Some(person), _) if common.len() == 1 => {
                matches.rows_by_person.entry(*person).or_insert(row);
            }
            (_, true) if has_only_name => {
                // Without a class list, the ID is the name that the platform gave to the
                // submission.
                let identity = Identity { identifiers: vec![member.name_or_id().to_owned()] };
                let people = Platform::ALL.into_iter().find_map(|platform| {
                    index.find(platform, &identity).ok().filter(|people| people.len() == 1)
                });
                match people {
                    Some(people) => {
                        for person in people {
                            rows_by_name.entry(person).or_default().push(row);
                        }
                    }
                    None => matches.unmatched.push(member.id.clone()),
                }
            }
            _ => matches.unmatched.push(member.id.clone()),
        }
    }
    for (person, rows) in rows_by_name {
        let ids = rows.iter().map(|row| row.member.id.clone());
        match (&rows[..], matches.rows_by_person.contains_key(&person)) {
            ([row], false) => {
                matches.by_name.extend(ids);
                matches.rows_by_person.insert(person, row);
            }
            _ => matches.unmatched.extend(ids),
        }
    }
    matches
}
