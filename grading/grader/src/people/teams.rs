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
    // `Smith, Jones` may be a single name. If one of its parts also occurs in another cell, it is a
    // list.
    let mut cells: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for cell in people.iter().map(|person| &person.group) {
        for name in split(cell) {
            cells.entry(normalize(&name)).or_default().insert(normalize(cell));
        }
    }
    let is_shared =
        |name: &String| cells.get(&normalize(name)).is_some_and(|cells| cells.len() > 1);
    let prefix = teams.map(|teams| normalize(teams.trim_end_matches('*')));
    let is_team = |name: &String| {
        prefix.as_ref().is_none_or(|prefix| normalize(name).starts_with(prefix.as_str()))
    };
    let mut notes = Vec::new();
    let all_groups: BTreeSet<String> =
        people.iter().flat_map(|person| split(&person.group)).collect();
    if let (Some(teams), false, false) =
        (teams, all_groups.is_empty(), all_groups.iter().any(is_team))
    {
        notes.push(format!(
            "no group name starts with `{teams}`, the value of `teams` in rubric.toml, so no \
             submissions are shared. The groups are {}",
            all_groups
                .iter()
                .take(5)
                .map(|name| format!("`{name}`"))
                .collect::<Vec<_>>()
                .join(", ")
        ));
    }
    let mut ambiguous: Option<(String, Vec<String>)> = None;
    let mut count = 0;
    for person in people {
        let mut groups = split(&person.group);
        if groups.len() > 1 && !is_list && !groups.iter().any(is_shared) {
            groups = vec![person.group.clone()];
        }
        groups.retain(is_team);
        groups.dedup_by_key(|name| normalize(name));
        if groups.len() > 1 {
            count += 1;
            ambiguous.get_or_insert((person.display_name(), groups.clone()));
        }
        person.group = if let [team] = &groups[..] { team.clone() } else { String::new() };
    }
    if let Some((name, groups)) = ambiguous {
        let example =
            groups.last().map_or("Team", |name| name.split([' ', '-', '_']).next().unwrap_or(name));
        let others_note = match count {
            1 => String::new(),
            2 => ", and one other student is in several groups, too".to_owned(),
            _ => format!(", and {} other students are in several groups, too", count - 1),
        };
        notes.push(format!(
            "it is unclear which groups are teams: {name} is in {}{others_note}. Until this is \
             specified, these students do not share submissions. Add the team name prefix to \
             rubric.toml, for example `teams = \"{example}\"`",
            groups.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(" and ")
        ));
    }
    notes
}

/// Returns a warning about groups whose names differ only in punctuation and spaces.
pub(super) fn similar_names_note(people: &[Person]) -> Option<String> {
    let strip_punctuation = |name: &str| -> String {
        normalize(name).chars().filter(|ch| !ch.is_whitespace() && !"-_.:#".contains(*ch)).collect()
    };
    let mut spellings: BTreeMap<String, BTreeMap<String, &str>> = BTreeMap::new();
    for group in people.iter().map(|person| person.group.as_str()).filter(|group| !group.is_empty())
    {
        spellings
            .entry(strip_punctuation(group))
            .or_default()
            .entry(normalize(group))
            .or_insert(group);
    }
    let numbers_in = |name: &str| -> Vec<String> {
        name.split(|ch: char| !ch.is_numeric())
            .filter(|part| !part.is_empty())
            .map(str::to_owned)
            .collect()
    };
    let similar_names = spellings.values().find(|names| {
        let mut group_numbers = names.values().map(|name| numbers_in(name));
        let first = group_numbers.next();
        names.len() > 1 && group_numbers.all(|other| Some(other) == first)
    })?;
    let names: Vec<String> = similar_names.values().map(|name| format!("`{name}`")).collect();
    Some(format!(
        "{} are treated as different groups. If they are the same group, spell the name \
         consistently",
        names.join(" and ")
    ))
}
