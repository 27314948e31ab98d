//! Determines which group in a class list is a student's team, whose members submit together.
//!
//! Moodle lists all of a person's groups in one cell, such as the lab section and the project team.
//! The course's `rubric.toml` specifies which of them are teams. Without that setting, the grader
//! asks the instructor and does not share any submissions.

use super::Person;
use crate::naming::normalize;
use std::collections::{BTreeMap, BTreeSet};

/// Placeholders that platforms and people write for students without a group.
const NO_GROUP_PLACEHOLDERS: [&str; 27] = [
    "-",
    "--",
    "–",
    "—",
    "?",
    "n/a",
    "na",
    "#n/a",
    "nil",
    "null",
    "none",
    "no",
    "no group",
    "no groups",
    "no team",
    "not in a group",
    "not assigned",
    "unassigned",
    "ungrouped",
    "keine",
    "keine gruppe",
    "keine gruppen",
    "ohne gruppe",
    "aucun groupe",
    "sin grupo",
    "sin grupos",
    "nessun gruppo",
];
/// Separators between group names.
const SEPARATORS: [char; 3] = [',', ';', '|'];

/// Returns whether this is a placeholder for "no group".
pub(super) fn is_placeholder(group: &str) -> bool {
    NO_GROUP_PLACEHOLDERS.contains(&normalize(group).trim_matches(['(', ')', '[', ']', '<', '>']))
}

/// Returns the group names in a cell.
fn split(cell: &str) -> Vec<String> {
    cell.split(SEPARATORS)
        .map(str::trim)
        .filter(|name| !name.is_empty() && !is_placeholder(name))
        .map(str::to_owned)
        .collect()
}

/// Determines each person's team. Before the call, `group` contains the whole cell. `is_list` means
/// that the column's name implies several groups per cell, and `teams` is the prefix of team names.
/// Returns questions for the instructor.
pub(super) fn assign(people: &mut [Person], is_list: bool, teams: Option<&str>) -> Vec<String> {
    let prefix = teams.map(|teams| normalize(teams.trim_end_matches('*'))).unwrap_or_default();
    let mut notes = Vec::new();
    if let Some(teams) = teams {
        notes.extend(unused_prefix_note(people, teams, &prefix));
    }

    let shared_names = names_in_several_cells(people);
    let mut ambiguous = Vec::new();
    for person in people {
        // `Smith, Jones` may be a single name. It is a list if the column's title says so, or if
        // one of its parts also occurs in another cell.
        let mut groups = split(&person.group);
        let has_shared_name = groups.iter().any(|name| shared_names.contains(&normalize(name)));
        if groups.len() > 1 && !is_list && !has_shared_name {
            groups = vec![person.group.clone()];
        }

        // The person has a team if exactly one of their groups has the prefix.
        groups.retain(|name| normalize(name).starts_with(&prefix));
        groups.dedup_by_key(|name| normalize(name));
        person.group = if let [team] = &groups[..] { team.clone() } else { String::new() };
        if groups.len() > 1 {
            ambiguous.push(AmbiguousMember { name: person.display_name(), groups });
        }
    }

    notes.extend(ambiguity_note(&ambiguous));
    notes
}

/// A student with several groups that could be their team.
struct AmbiguousMember {
    name: String,
    groups: Vec<String>,
}

/// Returns the normalized group names that occur in cells with different contents.
fn names_in_several_cells(people: &[Person]) -> BTreeSet<String> {
    let mut cells_by_name: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for person in people {
        for name in split(&person.group) {
            cells_by_name.entry(normalize(&name)).or_default().insert(normalize(&person.group));
        }
    }
    cells_by_name.retain(|_, cells| cells.len() > 1);
    cells_by_name.into_keys().collect()
}

/// Returns a note if there are groups, but none has the `prefix` that the setting `teams` gives.
fn unused_prefix_note(people: &[Person], teams: &str, prefix: &str) -> Option<String> {
    const MAX_LISTED: usize = 5;
    let groups: BTreeSet<String> = people.iter().flat_map(|person| split(&person.group)).collect();
    if groups.is_empty() || groups.iter().any(|name| normalize(name).starts_with(prefix)) {
        return None;
    }

    let names: Vec<String> =
        groups.iter().take(MAX_LISTED).map(|name| format!("`{name}`")).collect();
    Some(format!(
        "no group name starts with `{teams}`, the value of `teams` in rubric.toml, so no \
         submissions are shared. The groups are {}",
        names.join(", ")
    ))
}

/// Asks which groups are teams, with the first of these students as an example.
fn ambiguity_note(ambiguous: &[AmbiguousMember]) -> Option<String> {
    let (AmbiguousMember { name, groups }, others) = ambiguous.split_first()?;
    let example =
        groups.last().map_or("Team", |name| name.split([' ', '-', '_']).next().unwrap_or(name));
    let others_note = match others.len() {
        0 => String::new(),
        1 => ", and one other student is in several groups, too".to_owned(),
        count => format!(", and {count} other students are in several groups, too"),
    };
    Some(format!(
        "it is unclear which groups are teams: {name} is in {}{others_note}. Until this is \
         specified, these students do not share submissions. Add the team name prefix to \
         rubric.toml, for example `teams = \"{example}\"`",
        groups.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(" and ")
    ))
}

/// Returns a warning about groups whose names differ only in punctuation and spaces.
pub(super) fn similar_names_note(people: &[Person]) -> Option<String> {
    // Collect the distinct names, and the first spelling of each, by their form without
    // punctuation.
    let mut spellings: BTreeMap<String, BTreeMap<String, &str>> = BTreeMap::new();
    for person in people.iter().filter(|person| !person.group.is_empty()) {
        let name = normalize(&person.group);
        let bare = name.replace(|ch: char| ch.is_whitespace() || "-_.:#".contains(ch), "");
        spellings.entry(bare).or_default().entry(name).or_insert(&person.group);
    }

    // Names with different numbers are not similar: `Team 1-12` and `Team 11-2`.
    let similar_names = spellings.values().find(|names| {
        let numbers: BTreeSet<Vec<&str>> = names.values().map(|name| numbers_in(name)).collect();
        names.len() > 1 && numbers.len() == 1
    })?;
    let names: Vec<String> = similar_names.values().map(|name| format!("`{name}`")).collect();
    Some(format!(
        "{} are treated as different groups. If they are the same group, spell the name \
         consistently",
        names.join(" and ")
    ))
}

fn numbers_in(name: &str) -> Vec<&str> {
    name.split(|ch: char| !ch.is_numeric()).filter(|part| !part.is_empty()).collect()
}
