//! Matches submissions to students, whichever platform's naming scheme is used.

use super::index::Index;
use super::{ClassList, Person};
use crate::intake::{Identity, Platform, Submission};
use crate::naming::normalize;
use std::collections::{BTreeMap, BTreeSet};

/// The result of matching students to submissions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MatchedClass {
    /// All students, in class list order.
    pub people: Vec<MatchedStudent>,
    /// IDs of submissions that do not match anyone in the class list.
    pub unmatched: Vec<String>,
    /// Notes about ambiguous, missing and duplicate submissions.
    pub notes: Vec<String>,
}

/// A student and their submission.
#[derive(Clone, Debug, PartialEq)]
pub struct MatchedStudent {
    /// The student.
    pub person: Person,
    /// The ID of the submission that counts for this student, either their own or their group's;
    /// `None` if there is none.
    pub submission: Option<String>,
}

/// Finds each student's submission. Without a class list, the class consists of everyone who
/// submitted.
pub fn link(roster: Option<&ClassList>, submissions: &[Submission]) -> MatchedClass {
    let Some(roster) = roster else { return link_without_list(submissions) };
    let index = Index::new(&roster.people);
    let mut matches = MatchedClass::default();
    // The flag is true if the student submitted it personally, and false if another group member
    // did.
    let mut by_person: BTreeMap<usize, Vec<(&Submission, bool)>> = BTreeMap::new();
    let submitters = owners(&index, roster, submissions, &mut matches.notes);
    let groups: Vec<String> = roster.people.iter().map(|person| normalize(&person.group)).collect();
    let uncertain_teams = find_uncertain_teams(&groups, &submitters, roster, &mut matches.notes);
    for (submission, submitters) in submissions.iter().zip(submitters) {
        if submitters.is_empty() {
            matches.unmatched.push(submission.id.clone());
        }
        let mut owners = submitters.clone();
        let owner_groups: BTreeSet<&String> = owners.iter().map(|index| &groups[*index]).collect();
        let is_shared = |group: &String| {
            !group.is_empty() && owner_groups.contains(group) && !uncertain_teams.contains(group)
        };
        owners.extend((0..groups.len()).filter(|index| is_shared(&groups[*index])));
        for owner in owners {
            by_person.entry(owner).or_default().push((submission, submitters.contains(&owner)));
        }
    }
    let mut reported = BTreeSet::new();
    for (index, person) in roster.people.iter().enumerate() {
        let mut candidates = by_person.remove(&index).unwrap_or_default();
        candidates.sort_by_key(|(submission, _)| {
            (submission.submitted_at, submission.number, &submission.id)
        });
        let mut last = candidates.pop();
        if let (Some((newest, _)), false) = (last, candidates.is_empty()) {
            let others: Vec<&str> =
                candidates.iter().map(|(submission, _)| submission.id.as_str()).collect();
            let is_earlier = |(submission, _): &(&Submission, bool)| match (
                submission.submitted_at,
                newest.submitted_at,
            ) {
                (Some(time), Some(newest)) => time < newest,
                _ => 0 < submission.number && submission.number < newest.number,
            };
            let id = &newest.id;
            let reason = if candidates.iter().all(is_earlier) {
                format!("{id} was submitted last, so it counts")
            } else {
                let own_submission = last
                    .into_iter()
                    .chain(candidates.iter().rev().copied())
                    .find(|(_, is_own)| *is_own);
                last = own_submission.or(last);
                format!(
                    "it is unclear which was submitted last. Students who submitted are graded on \
                     their own submission, and the rest on {id}"
                )
            };
            let message = format!(
                "{} and {id} belong to the same student or group: {reason}.",
                others.join(", ")
            );
            // One note is enough for a whole group.
            if reported.insert(message.clone()) {
                matches.notes.push(message);
            }
        }
        let last = last.map(|(last, _)| last.id.clone());
        matches.people.push(MatchedStudent { person: person.clone(), submission: last });
    }
    let without_submission: Vec<String> = matches
        .people
        .iter()
        .filter(|student| student.submission.is_none() && !student.person.standing.has_left)
        .map(|student| student.person.display_name())
        .collect();
    if !without_submission.is_empty() {
        matches.notes.push(format!("No submission from {}.", without_submission.join(", ")));
    }
    if !matches.unmatched.is_empty() {
        matches.notes.push(format!(
            "Submissions that do not match anyone in the class list: {}.",
            matches.unmatched.join(", ")
        ));
    }
    matches
}

/// Returns the groups that may not be teams: a platform's placeholder for "no group", or a lab
/// section. Their members do not share submissions until the instructor has specified which groups
/// are teams.
fn find_uncertain_teams(
    groups: &[String],
    owners: &[BTreeSet<usize>],
    roster: &ClassList,
    notes: &mut Vec<String>,
) -> BTreeSet<String> {
    /// The instructor must check groups that are larger than this or have too many separate
    /// submissions.
    const MAX_TEAM_MEMBERS: usize = 10;
    const MAX_SEPARATE_SUBMISSIONS: usize = 2;
    let mut uncertain_teams = BTreeSet::new();
    let distinct_groups: BTreeSet<&String> =
        groups.iter().filter(|group| !group.is_empty()).collect();
    for group in distinct_groups.into_iter().filter(|_| !roster.teams_known) {
        let members: Vec<usize> =
            (0..groups.len()).filter(|index| groups[*index] == *group).collect();
        let separate_count = members
            .iter()
            .filter(|index| owners.iter().any(|owners| owners.iter().eq([*index])))
            .count();
        if separate_count > MAX_SEPARATE_SUBMISSIONS
            || (separate_count > 0 && members.len() > MAX_TEAM_MEMBERS)
        {
            let name = &roster.people[members[0]].group;
            notes.push(format!(
                "It is unclear whether `{name}` is a team: {separate_count} of its {} members \
                 submitted separately. For now, each of them is graded on their own submission. If \
                 it is a team, add `teams = \"{name}\"` to rubric.toml; if not, clear these cells \
                 in the class list.",
                members.len()
            ));
            uncertain_teams.insert(group.clone());
        }
    }
    uncertain_teams
}

/// Returns the actual submitters of each submission, excluding their other group members.
fn owners(
    index: &Index,
    roster: &ClassList,
    submissions: &[Submission],
    notes: &mut Vec<String>,
) -> Vec<BTreeSet<usize>> {
    let full_name_of = |submission: &Submission| {
        let has_prefix = matches!(
            submission.platform,
            Platform::Plain | Platform::GitHub | Platform::Blackboard
        );
        submission
            .submitters
            .first()
            .and_then(|identity| identity.identifiers.last())
            .filter(|_| has_prefix)
            .cloned()
    };
    let names: Vec<String> = submissions.iter().filter_map(full_name_of).collect();
    let prefix = index.common_prefix(names.iter());
    let match_after_prefix = |submission: &Submission| {
        let login =
            normalize(&full_name_of(submission)?).strip_prefix(prefix.as_ref()?)?.to_owned();
        index.by_id(&login).filter(|people| people.len() == 1).cloned()
    };
    let mut all_owners = Vec::new();
    for submission in submissions {
        let mut owners = BTreeSet::new();
        for identity in &submission.submitters {
            let people = index.find(submission.platform, identity).and_then(|people| {
                // A number in a student-chosen file name is trusted only if the preceding name
                // belongs to the same person.
                let name = Identity {
                    identifiers: identity.identifiers.iter().take(1).cloned().collect(),
                };
                let is_known = !submission.may_be_forged
                    || index.find(submission.platform, &name).as_ref() == Ok(&people);
                if is_known { Ok(people) } else { Err(people) }
            });
            let people =
                people.or_else(|candidates| match_after_prefix(submission).ok_or(candidates));
            match people {
                Ok(people) => owners.extend(people),
                Err(candidates) => {
                    let names: Vec<String> = candidates
                        .iter()
                        .map(|index| roster.people[*index].display_name())
                        .collect();
                    notes.push(format!(
                        "{} may belong to {}, so it does not count yet. To assign it, enter `{}` \
                         in the student's `login` column.",
                        submission.id,
                        names.join(" or "),
                        identity.identifiers.first().unwrap_or(&submission.id)
                    ));
                }
            }
        }
        all_owners.push(owners);
    }
    unassign_namesakes(index, roster, submissions, &mut all_owners, notes);
    all_owners
}

/// Unassigns submissions whose owner is ambiguous because two people share a name. Platforms tell
/// such people apart by number, but the class list may contain only one of them.
fn unassign_namesakes(
    index: &Index,
    roster: &ClassList,
    submissions: &[Submission],
    owners: &mut [BTreeSet<usize>],
    notes: &mut Vec<String>,
) {
    for (person, entry) in roster.people.iter().enumerate() {
        // Of the submissions that only this person claims, the class list confirms those whose
        // number it contains.
        let mut confirmed = Vec::new();
        let mut others = Vec::new();
        for (position, claimants) in owners.iter().enumerate() {
            if claimants.iter().eq([&person])
                && let Some(number) = platform_number(&submissions[position])
            {
                if index.by_id(number).is_some() {
                    confirmed.push(position);
                } else {
                    others.push(position);
                }
            }
        }
        if others.is_empty() || confirmed.len() + others.len() < 2 {
            continue;
        }

        let ids: Vec<&str> = others.iter().map(|index| submissions[*index].id.as_str()).collect();
        let example = platform_number(&submissions[others[0]]).unwrap_or_default();
        notes.push(format!(
            "{} may belong to {} or to another person with the same name, so it does not count \
             yet. To assign it, enter the platform's number, for example `{example}`, in the \
             student's `login` column.",
            ids.join(" and "),
            entry.display_name()
        ));
        for index in others {
            owners[index].remove(&person);
        }
    }
}

/// Returns the number by which a platform identifies the only submitter.
fn platform_number(submission: &Submission) -> Option<&str> {
    match (submission.platform, &submission.submitters[..]) {
        (Platform::Canvas | Platform::Moodle | Platform::Brightspace, [identity]) => {
            identity.identifiers.get(1).map(String::as_str)
        }
        _ => None,
    }
}

fn link_without_list(submissions: &[Submission]) -> MatchedClass {
    let people = submissions.iter().flat_map(|submission| {
        let to_member = |(number, identity): (usize, &Identity)| {
            let word = |predicate: fn(&&String) -> bool| {
                identity.identifiers.iter().find(predicate).cloned().unwrap_or_default()
            };
            let email = word(|word| word.contains('@'));
            let name = word(|word| word.contains(' '));
            // The submission's ID is derived from the first member of a group.
            let alternative_id = email
                .split('@')
                .next()
                .filter(|login| !login.is_empty())
                .unwrap_or(&name)
                .to_owned();
            let is_free = !alternative_id.is_empty()
                && submissions.iter().all(|submission| submission.id != alternative_id);
            let id = match number {
                0 => submission.id.clone(),
                _ if is_free => alternative_id,
                _ => format!("{}-{}", submission.id, number + 1),
            };
            // Canvas uses the same number in its gradebook. Moodle's number is only valid for this
            // assignment.
            let numbers = identity.identifiers.iter().skip(1);
            let is_known = submission.platform == Platform::Canvas && !submission.may_be_forged;
            let numbers = numbers.filter(|_| is_known);
            MatchedStudent {
                person: Person {
                    id,
                    name,
                    email,
                    other_ids: numbers.cloned().collect(),
                    ..Person::default()
                },
                submission: Some(submission.id.clone()),
            }
        };
        submission.submitters.iter().enumerate().map(to_member)
    });
    MatchedClass { people: people.collect(), ..MatchedClass::default() }
}
