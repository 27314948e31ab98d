//! Matches submissions to students, whichever platform's naming scheme is used.

use super::index::Index;
use super::{ClassList, Person};
use crate::intake::{Identity, Platform, Submission};
use crate::naming::normalize;
use std::collections::BTreeSet;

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

    // Find who submitted what, and which of their groups share submissions.
    let submitters = owners(&index, roster, submissions, &mut matches.notes);
    let groups: Vec<String> = roster.people.iter().map(|person| normalize(&person.group)).collect();
    let uncertain_teams = find_uncertain_teams(&groups, &submitters, roster, &mut matches.notes);

    // A submission is a candidate for its submitters and for the other members of their teams.
    let mut candidates: Vec<Vec<Candidate<'_>>> = vec![Vec::new(); roster.people.len()];
    for (submission, submitters) in submissions.iter().zip(submitters) {
        if submitters.is_empty() {
            matches.unmatched.push(submission.id.clone());
        }
        let mut teams: BTreeSet<&String> = submitters.iter().map(|index| &groups[*index]).collect();
        teams.retain(|group| !group.is_empty() && !uncertain_teams.contains(*group));
        for (person, group) in groups.iter().enumerate() {
            let is_own = submitters.contains(&person);
            if is_own || teams.contains(group) {
                candidates[person].push(Candidate { submission, is_own });
            }
        }
    }

    // Choose one submission for each student.
    for (person, candidates) in roster.people.iter().zip(candidates) {
        let submission = choose(candidates, &mut matches.notes).map(|chosen| chosen.id.clone());
        matches.people.push(MatchedStudent { person: person.clone(), submission });
    }

    add_unmatched_notes(&mut matches);
    matches
}

/// A submission that may count for a student.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    submission: &'a Submission,
    /// Whether the student submitted it personally, as opposed to another member of their team.
    is_own: bool,
}

/// Returns the submission that counts for a student. If there are several, adds a note.
fn choose<'a>(
    mut candidates: Vec<Candidate<'a>>,
    notes: &mut Vec<String>,
) -> Option<&'a Submission> {
    candidates.sort_by_key(|candidate| {
        let submission = candidate.submission;
        (submission.submitted_at, submission.number, &submission.id)
    });
    let (last, others) = candidates.split_last()?;
    let newest = last.submission;
    if others.is_empty() {
        return Some(newest);
    }

    // The newest counts if the order is certain. Otherwise, prefer the student's own.
    let id = &newest.id;
    let mut chosen = newest;
    let reason = if others.iter().all(|other| is_known_earlier(other.submission, newest)) {
        format!("{id} was submitted last, so it counts")
    } else {
        if let Some(own) = candidates.iter().rfind(|candidate| candidate.is_own) {
            chosen = own.submission;
        }
        format!(
            "it is unclear which was submitted last. Students who submitted are graded on their \
             own submission, and the rest on {id}"
        )
    };

    // One note is enough for a whole group.
    let other_ids: Vec<&str> = others.iter().map(|other| other.submission.id.as_str()).collect();
    let note =
        format!("{} and {id} belong to the same student or group: {reason}.", other_ids.join(", "));
    if !notes.contains(&note) {
        notes.push(note);
    }
    Some(chosen)
}

/// Returns whether the times, or else the platform's numbers, show that a submission came first.
fn is_known_earlier(submission: &Submission, newest: &Submission) -> bool {
    match (submission.submitted_at, newest.submitted_at) {
        (Some(time), Some(newest_time)) => time < newest_time,
        _ => 0 < submission.number && submission.number < newest.number,
    }
}

/// Names the students without a submission, and the submissions without a student.
fn add_unmatched_notes(matches: &mut MatchedClass) {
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
    if roster.teams_known {
        return BTreeSet::new();
    }

    let mut uncertain_teams = BTreeSet::new();
    let distinct_groups: BTreeSet<&String> =
        groups.iter().filter(|group| !group.is_empty()).collect();
    for group in distinct_groups {
        // Count the members who are the only submitter of some submission.
        let members: Vec<usize> =
            (0..groups.len()).filter(|index| groups[*index] == *group).collect();
        let separate_count = members
            .iter()
            .filter(|member| owners.iter().any(|submitters| is_only(submitters, **member)))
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

/// Returns whether `person` is the only one in a set.
fn is_only(people: &BTreeSet<usize>, person: usize) -> bool {
    people.len() == 1 && people.contains(&person)
}

/// Returns the actual submitters of each submission, excluding their other group members.
fn owners(
    index: &Index,
    roster: &ClassList,
    submissions: &[Submission],
    notes: &mut Vec<String>,
) -> Vec<BTreeSet<usize>> {
    let prefix = index.common_prefix(submissions.iter().filter_map(prefixed_name));
    let mut all_owners = Vec::new();
    for submission in submissions {
        let mut owners = BTreeSet::new();
        for identity in &submission.submitters {
            // If the identity is ambiguous, try the login after the prefix that the names share.
            let people = find_submitter(index, submission, identity).or_else(|candidates| {
                find_after_prefix(index, submission, prefix.as_deref()).ok_or(candidates)
            });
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

/// Like [`Index::find`], but a number that may be part of a student-chosen file name is trusted
/// only if the name before it belongs to the same person.
fn find_submitter(
    index: &Index,
    submission: &Submission,
    identity: &Identity,
) -> Result<BTreeSet<usize>, BTreeSet<usize>> {
    let people = index.find(submission.platform, identity)?;
    if submission.may_be_forged {
        let name = Identity { identifiers: identity.identifiers.iter().take(1).cloned().collect() };
        if index.find(submission.platform, &name).as_ref() != Ok(&people) {
            return Err(people);
        }
    }
    Ok(people)
}

/// Returns a submission's name if it may be an assignment's name followed by a login, as in
/// `lab2-alice`.
fn prefixed_name(submission: &Submission) -> Option<&String> {
    match submission.platform {
        Platform::Plain | Platform::GitHub | Platform::Blackboard => {
            submission.submitters.first()?.identifiers.last()
        }
        _ => None,
    }
}

/// Returns the only person whose login follows `prefix` in a submission's name.
fn find_after_prefix(
    index: &Index,
    submission: &Submission,
    prefix: Option<&str>,
) -> Option<BTreeSet<usize>> {
    let name = normalize(prefixed_name(submission)?);
    let login = name.strip_prefix(prefix?)?;
    index.by_id(login).filter(|people| people.len() == 1).cloned()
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
        let mut unconfirmed = Vec::new();
        for (position, claimants) in owners.iter().enumerate() {
            if is_only(claimants, person)
                && let Some(number) = platform_number(&submissions[position])
            {
                if index.by_id(number).is_some() {
                    confirmed.push(position);
                } else {
                    unconfirmed.push(position);
                }
            }
        }
        if unconfirmed.is_empty() || confirmed.len() + unconfirmed.len() < 2 {
            continue;
        }

        let ids: Vec<&str> =
            unconfirmed.iter().map(|index| submissions[*index].id.as_str()).collect();
        let example = platform_number(&submissions[unconfirmed[0]]).unwrap_or_default();
        notes.push(format!(
            "{} may belong to {} or to another person with the same name, so it does not count \
             yet. To assign it, enter the platform's number, for example `{example}`, in the \
             student's `login` column.",
            ids.join(" and "),
            entry.display_name()
        ));
        for index in unconfirmed {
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

/// Returns a class that consists of the submitters.
fn link_without_list(submissions: &[Submission]) -> MatchedClass {
    let mut people = Vec::new();
    for submission in submissions {
        for (position, identity) in submission.submitters.iter().enumerate() {
            let person = unlisted_person(submission, position, identity, submissions);
            people.push(MatchedStudent { person, submission: Some(submission.id.clone()) });
        }
    }
    MatchedClass { people, ..MatchedClass::default() }
}

/// Describes the submitter at `position` with what the platform reports about them.
fn unlisted_person(
    submission: &Submission,
    position: usize,
    identity: &Identity,
    class: &[Submission],
) -> Person {
    let words = &identity.identifiers;
    let email = words.iter().find(|word| word.contains('@')).cloned().unwrap_or_default();
    let name = words.iter().find(|word| word.contains(' ')).cloned().unwrap_or_default();

    // The first member of a group has the submission's ID. The others are known by their login or
    // name, unless that is another submission's ID.
    let login = email.split('@').next().unwrap_or_default();
    let own_id = if login.is_empty() { name.as_str() } else { login };
    let id = if position == 0 {
        submission.id.clone()
    } else if !own_id.is_empty() && class.iter().all(|other| other.id != own_id) {
        own_id.to_owned()
    } else {
        format!("{}-{}", submission.id, position + 1)
    };

    // Keep Canvas's number, which its gradebook uses too. Moodle's is only valid for this
    // assignment.
    let mut other_ids = Vec::new();
    if submission.platform == Platform::Canvas && !submission.may_be_forged {
        other_ids.extend(words.iter().skip(1).cloned());
    }
    Person { id, name, email, other_ids, ..Person::default() }
}
