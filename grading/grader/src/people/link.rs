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
    /// The ID of the submission that counts for this student, either their own or their group's; `None` if there is
    /// none.
    pub submission: Option<String>,
}

/// Finds each student's submission. Without a class list, the class consists of everyone who submitted.
pub fn link(list: Option<&ClassList>, submissions: &[Submission]) -> MatchedClass {
    let Some(list) = list else { return link_without_list(submissions) };
    let index = Index::new(&list.people);
    let mut linked = MatchedClass::default();
    // The flag is true if the student submitted it personally, and false if another group member did.
    let mut by_person: BTreeMap<usize, Vec<(&Submission, bool)>> = BTreeMap::new();
    let found = owners(&index, list, submissions, &mut linked.notes);
    let groups: Vec<String> = list.people.iter().map(|person| normalize(&person.group)).collect();
    let apart = doubtful_teams(&groups, &found, list, &mut linked.notes);
    for (submission, found) in submissions.iter().zip(found) {
        if found.is_empty() {
            linked.unmatched.push(submission.id.clone());
        }
        let mut owners = found.clone();
        let own: BTreeSet<&String> = owners.iter().map(|at| &groups[*at]).collect();
        let is_shared = |group: &String| !group.is_empty() && own.contains(group) && !apart.contains(group);
        owners.extend((0..groups.len()).filter(|at| is_shared(&groups[*at])));
        for owner in owners {
            by_person.entry(owner).or_default().push((submission, found.contains(&owner)));
        }
    }
    let mut told = BTreeSet::new();
    for (at, person) in list.people.iter().enumerate() {
        let mut all = by_person.remove(&at).unwrap_or_default();
        all.sort_by_key(|(one, _)| (one.submitted_at, one.number, &one.id));
        let mut last = all.pop();
        if let (Some((newest, _)), false) = (last, all.is_empty()) {
            let others: Vec<&str> = all.iter().map(|(one, _)| one.id.as_str()).collect();
            let is_earlier = |(one, _): &(&Submission, bool)| match (one.submitted_at, newest.submitted_at) {
                (Some(one), Some(newest)) => one < newest,
                _ => 0 < one.number && one.number < newest.number,
            };
            let id = &newest.id;
            let why = if all.iter().all(is_earlier) {
                format!("{id} was submitted last, so it counts")
            } else {
                let own = last.into_iter().chain(all.iter().rev().copied()).find(|(_, is_own)| *is_own);
                last = own.or(last);
                format!(
                    "it is unclear which was submitted last. Students who submitted are graded on their own \
                     submission, and the rest on {id}"
                )
            };
            let sentence =
                format!("{} and {id} belong to the same student or group: {why}.", others.join(", "));
            // One note is enough for a whole group.
            if told.insert(sentence.clone()) {
                linked.notes.push(sentence);
            }
        }
        let last = last.map(|(last, _)| last.id.clone());
        linked.people.push(MatchedStudent { person: person.clone(), submission: last });
    }
    let nothing: Vec<String> = linked
        .people
        .iter()
        .filter(|one| one.submission.is_none())
        .map(|one| one.person.display_name())
        .collect();
    if !nothing.is_empty() {
        linked.notes.push(format!("No submission from {}.", nothing.join(", ")));
    }
    if !linked.unmatched.is_empty() {
        linked.notes.push(format!(
            "Submissions that do not match anyone in the class list: {}.",
            linked.unmatched.join(", ")
        ));
    }
    linked
}

/// Returns the groups that may not be teams: a platform's placeholder for "no group", or a lab section. Their members
/// do not share submissions until the instructor has specified which groups are teams.
fn doubtful_teams(
    groups: &[String],
    owners: &[BTreeSet<usize>],
    list: &ClassList,
    notes: &mut Vec<String>,
) -> BTreeSet<String> {
    /// The instructor must check groups that are larger than this or have too many separate submissions.
    const MAX_TEAM_MEMBERS: usize = 10;
    const MAX_SEPARATE_SUBMISSIONS: usize = 2;
    let mut apart = BTreeSet::new();
    let all: BTreeSet<&String> = groups.iter().filter(|group| !group.is_empty()).collect();
    for group in all.into_iter().filter(|_| !list.teams_known) {
        let members: Vec<usize> = (0..groups.len()).filter(|at| groups[*at] == *group).collect();
        let own = members.iter().filter(|at| owners.iter().any(|owners| owners.iter().eq([*at]))).count();
        if own > MAX_SEPARATE_SUBMISSIONS || (own > 0 && members.len() > MAX_TEAM_MEMBERS) {
            let name = &list.people[members[0]].group;
            notes.push(format!(
                "It is unclear whether `{name}` is a team: {own} of its {} members submitted separately. For now, \
                 each of them is graded on their own submission. If it is a team, add `teams = \"{name}\"` to \
                 rubric.toml; if not, clear these cells in the class list.",
                members.len()
            ));
            apart.insert(group.clone());
        }
    }
    apart
}

/// Returns the actual submitters of each submission, excluding their other group members.
fn owners(
    index: &Index,
    list: &ClassList,
    submissions: &[Submission],
    notes: &mut Vec<String>,
) -> Vec<BTreeSet<usize>> {
    let whole = |submission: &Submission| {
        let has_prefix =
            matches!(submission.platform, Platform::Plain | Platform::GitHub | Platform::Blackboard);
        submission.submitters.first().and_then(|who| who.identifiers.last()).filter(|_| has_prefix).cloned()
    };
    let names: Vec<String> = submissions.iter().filter_map(whole).collect();
    let beginning = index.common_prefix(names.iter());
    let after_prefix = |submission: &Submission| {
        let login = normalize(&whole(submission)?).strip_prefix(beginning.as_ref()?)?.to_owned();
        index.by_id(&login).filter(|people| people.len() == 1).cloned()
    };
    let mut all = Vec::new();
    for submission in submissions {
        let mut owners = BTreeSet::new();
        for who in &submission.submitters {
            let found = index.find(submission.platform, who).and_then(|found| {
                // A number in a student-chosen file name is trusted only if the preceding name belongs to the same
                // person.
                let name = Identity { identifiers: who.identifiers.iter().take(1).cloned().collect() };
                let is_known = !submission.may_be_forged
                    || index.find(submission.platform, &name).as_ref() == Ok(&found);
                if is_known { Ok(found) } else { Err(found) }
            });
            let found = found.or_else(|candidates| after_prefix(submission).ok_or(candidates));
            match found {
                Ok(found) => owners.extend(found),
                Err(candidates) => {
                    let names: Vec<String> =
                        candidates.iter().map(|at| list.people[*at].display_name()).collect();
                    notes.push(format!(
                        "{} may belong to {}, so it does not count yet. To assign it, enter `{}` in the \
                         student's `login` column.",
                        submission.id,
                        names.join(" or "),
                        who.identifiers.first().unwrap_or(&submission.id)
                    ));
                }
            }
        }
        all.push(owners);
    }
    unassign_namesakes(index, list, submissions, &mut all, notes);
    all
}

/// Unassigns submissions whose owner is ambiguous because two people share a name. Platforms tell such people apart by
/// number, but the class list may contain only one of them.
fn unassign_namesakes(
    index: &Index,
    list: &ClassList,
    submissions: &[Submission],
    owners: &mut [BTreeSet<usize>],
    notes: &mut Vec<String>,
) {
    let number = |at: &usize| match (submissions[*at].platform, &submissions[*at].submitters[..]) {
        (Platform::Canvas | Platform::Moodle | Platform::Brightspace, [who]) => who.identifiers.get(1),
        _ => None,
    };
    for (person, about) in list.people.iter().enumerate() {
        let claims: Vec<usize> =
            (0..owners.len()).filter(|at| owners[*at].iter().eq([&person]) && number(at).is_some()).collect();
        let is_sure = |at: &usize| number(at).and_then(|number| index.by_id(number)).is_some();
        let (sure, others): (Vec<usize>, Vec<usize>) = claims.into_iter().partition(is_sure);
        if others.is_empty() || sure.len() + others.len() < 2 {
            continue;
        }
        let ids: Vec<&str> = others.iter().map(|at| submissions[*at].id.as_str()).collect();
        let example = number(&others[0]).map_or("", String::as_str);
        notes.push(format!(
            "{} may belong to {} or to another person with the same name, so it does not count yet. To \
             assign it, enter the platform's number, for example `{example}`, in the student's `login` \
             column.",
            ids.join(" and "),
            about.display_name()
        ));
        for at in others {
            owners[at].remove(&person);
        }
    }
}

fn link_without_list(submissions: &[Submission]) -> MatchedClass {
    let people = submissions.iter().flat_map(|submission| {
        let member = |(number, who): (usize, &Identity)| {
            let word = |wanted: fn(&&String) -> bool| {
                who.identifiers.iter().find(wanted).cloned().unwrap_or_default()
            };
            let email = word(|word| word.contains('@'));
            let name = word(|word| word.contains(' '));
            // The submission's ID is derived from the first member of a group.
            let other = email.split('@').next().filter(|login| !login.is_empty()).unwrap_or(&name).to_owned();
            let is_free = !other.is_empty() && submissions.iter().all(|one| one.id != other);
            let id = match number {
                0 => submission.id.clone(),
                _ if is_free => other,
                _ => format!("{}-{}", submission.id, number + 1),
            };
            // Canvas uses the same number in its gradebook. Moodle's number is only valid for this assignment.
            let numbers = who.identifiers.iter().skip(1);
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
        submission.submitters.iter().enumerate().map(member)
    });
    MatchedClass { people: people.collect(), ..MatchedClass::default() }
}
