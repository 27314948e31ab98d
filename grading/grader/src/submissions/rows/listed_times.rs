//! Gives uploads their times from a list, and compares the list with the download.
//!
//! Invariant: a row belongs to at most one student, and a note names each time that is not used.

use crate::naming::fuzzy_key;
use crate::people::{Person, Rubric};
use crate::say::some_of;
use crate::submissions::lists::notes::Notes;
use crate::submissions::lists::times::{Entry, Times};
use crate::submissions::owners::index::{self, Index, People, only};
use crate::submissions::owners::link::MatchedClass;
use crate::submissions::uploads::flags::{Concern, Flag};
use crate::submissions::uploads::submission::{Submission, TimeSource};
use jiff::Timestamp;
use jiff::civil::DateTime;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

const OTHER_ASSIGNMENT: &str = "An upload has another participant number than in the grading \
    worksheet, so they seem to be for different assignments, and the worksheet's times are \
    not used.";

/// Which student an entry belongs to, as a position in the class.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    ById(usize),
    /// By name, or by the email address up to the `@`.
    ByName(usize),
    /// Several students have this name, or several entries do.
    Ambiguous,
    Unknown,
}

impl Owner {
    fn student(self) -> Option<usize> {
        match self {
            Owner::ById(student) | Owner::ByName(student) => Some(student),
            Owner::Ambiguous | Owner::Unknown => None,
        }
    }
}

/// The entries of a list, by what a download can have of them.
struct Numbers<'a> {
    times: &'a Times,
    /// The position of each number's entry.
    entries: BTreeMap<u64, usize>,
    /// The simplified names of the people with a number, and of the groups.
    names: BTreeSet<String>,
    groups: BTreeSet<String>,
}

impl Numbers<'_> {
    fn of(times: &Times) -> Numbers<'_> {
        let mut numbers = Numbers {
            times,
            entries: BTreeMap::new(),
            names: BTreeSet::new(),
            groups: BTreeSet::new(),
        };
        for (position, Entry { person, number, .. }) in times.entries.iter().enumerate() {
            let Some(number) = number else { continue };
            numbers.entries.insert(*number, position);
            numbers.names.insert(fuzzy_key(&person.name));
            numbers.names.insert(fuzzy_key(&format!("{}-{}", person.group, person.name)));
            numbers.groups.insert(fuzzy_key(&person.group));
        }
        numbers
    }

    /// Returns an upload's number, if it is of the same kind as the list's. A group's is not.
    fn comparable(&self, upload: &Submission) -> Option<u64> {
        let number = upload.submitter_number()?.parse().ok()?;
        let is_group = self.groups.contains(&submitter_key(upload));
        let is_same_kind = self.times.platform == Some(upload.platform) && !is_group;
        (is_same_kind && !upload.may_be_forged).then_some(number)
    }

    fn entry_of(&self, upload: &Submission) -> Option<usize> {
        self.entries.get(&self.comparable(upload)?).copied()
    }

    /// Returns whether the list has an upload's name, but only with other participants' numbers.
    fn is_other_assignment(&self, upload: &Submission) -> bool {
        upload.participant().is_some()
            && self.comparable(upload).is_some_and(|number| !self.entries.contains_key(&number))
            && self.names.contains(&submitter_key(upload))
    }
}

fn submitter_key(upload: &Submission) -> String {
    fuzzy_key(&upload.submitters[0].identifiers[0])
}

impl Times {
    /// Gives the submissions their times. A team's submission gets the latest time of those members
    /// who have not handed in another.
    pub fn apply(&self, submissions: &mut [Submission], class: &MatchedClass) -> Notes {
        let mut notes = self.notes.clone();
        let numbers = Numbers::of(self);
        if submissions.iter().any(|upload| numbers.is_other_assignment(upload)) {
            for submission in submissions {
                submission.flags.push(Flag::maybe_later(OTHER_ASSIGNMENT));
            }
            return notes;
        }

        let owners = self.owners(class);
        let mut entries_by_student = vec![Vec::new(); class.people.len()];
        for (position, owner) in owners.iter().enumerate() {
            if let Some(student) = owner.student() {
                entries_by_student[student].push(position);
            }
        }
        let index =
            Index::new(&Vec::from_iter(self.entries.iter().map(|entry| entry.person.clone())));
        let students_by_id = students_by_submission(class);
        let mut used = BTreeSet::new();
        let mut by_name = Vec::new();
        for submission in submissions {
            let students = students_by_id.get(&submission.id).cloned().unwrap_or_default();
            let mut found = BTreeSet::from_iter(numbers.entry_of(submission).filter(|entry| {
                owners[*entry]
                    .student()
                    .is_none_or(|own| students.is_empty() || students.contains(&own))
            }));
            for &student in &students {
                for &entry in &entries_by_student[student] {
                    if found.insert(entry) && owners[entry] == Owner::ByName(student) {
                        by_name.extend(
                            self.entries[entry].describe_guess(&class.people[student].person),
                        );
                    }
                }
            }

            // Otherwise use the platform's names, unless a student could have forged them.
            if found.is_empty() && !submission.may_be_forged {
                for identity in &submission.submitters {
                    found.extend(index.find(submission.platform, identity).unwrap_or_default());
                }
                found.retain(|entry| students.is_empty() || owners[*entry] == Owner::Unknown);
            }

            let entries = Vec::from_iter(found.iter().map(|entry| &self.entries[*entry]));
            self.set_times(submission, &entries);
            used.extend(found);
        }

        notes.list(&by_name, "rows", |rows| {
            format!(
                "The list of times has unknown IDs or addresses, so it is matched by name: {rows}."
            )
        });
        self.note_unused_times(&used, &owners, &mut notes);
        notes
    }

    /// Gives a student's uploads the times of these entries, and flags what contradicts them.
    fn set_times(&self, submission: &mut Submission, entries: &[&Entry]) {
        let times: BTreeMap<Timestamp, Option<DateTime>> =
            entries.iter().flat_map(|entry| entry.times.clone()).collect();
        let Some((&time, &local)) = times.last_key_value() else {
            if !entries.is_empty() && submission.submitted_at.is_none() {
                submission.flags.push(Flag::missing_time());
            }
            return;
        };
        submission.flags.extend(match submission.submitted() {
            Some(own) if own.source == TimeSource::Platform && own.time != time => {
                Some(Flag::other_time(time, own.time, "The download"))
            }
            // A commit can be older than its upload, but not newer.
            Some(own) if own.time > time => {
                Some(Flag::other_time(time, own.time, "The last commit"))
            }
            _ => None,
        });
        submission.flags.extend(self.doubt_by_marks(submission, entries));
        submission.set_listed_time(time, local);

        // A list with a row for each of the numbered uploads also has the times of the earlier ones.
        let lacks_time = |upload: &Submission| upload.submitted_at.is_none() && upload.number > 0;
        if times.len() == submission.earlier.len() + 1 && submission.earlier.iter().all(lacks_time)
        {
            for (upload, (time, local)) in submission.earlier.iter_mut().zip(times) {
                upload.set_listed_time(time, local);
            }
        }
    }

    /// Returns what the platform says about an upload's lateness. The flag is shown only if the
    /// course's deadlines say something else.
    fn doubt_by_marks(&self, upload: &Submission, entries: &[&Entry]) -> Option<Flag> {
        let (platform, is_late) = if upload.platform.info().marks_late {
            (upload.platform, Some(upload.marked_late))
        } else {
            (self.platform?, entries.iter().filter_map(|entry| entry.is_late).min())
        };
        let name = platform.info().name;
        match (entries.iter().filter_map(|entry| entry.due).max(), is_late) {
            (Some(due), _) => Some(Flag::extension(name, due)),
            (None, Some(false)) => Some(Flag::maybe_on_time(format!(
                "The list of times makes the upload late, but {name} does not mark it as late."
            ))),
            (None, Some(true)) => Some(Flag::marked_late(name)),
            (None, None) => None,
        }
    }

    /// Compares what the platform says about lateness with the deadlines of these parts. If the marks
    /// in a download's names contradict any listed time, every penalty is in doubt.
    pub(super) fn compare_marks(
        &self,
        submissions: &mut [Submission],
        class: &MatchedClass,
        rubric: &Rubric,
        parts: &[String],
    ) {
        let students = students_by_submission(class);
        let mut ids = Vec::new();
        for upload in submissions.iter_mut() {
            let (Some(time), Some(window)) =
                (upload.submitted_at, due_times(students.get(&upload.id), class, rubric, parts))
            else {
                continue;
            };

            // An upload for several parts is marked by the first of their deadlines.
            if time > *window.start() {
                let platform =
                    self.platform.filter(|_| !upload.marked_late).unwrap_or(upload.platform);
                upload.flags.retain(|flag| *flag != Flag::marked_late(platform.info().name));
            }
            let is_contradicted = if upload.marked_late {
                time <= *window.start()
            } else {
                self.has_only_late_rows || time > *window.end()
            };
            if upload.platform.info().marks_late && is_contradicted {
                ids.push(upload.id.clone());
            }
        }

        for upload in submissions.iter_mut().filter(|upload| upload.marked_late && !ids.is_empty())
        {
            upload.flags.push(Flag::maybe_on_time(format!(
                "The list of times contradicts {}'s marks for {}, so it may be out of date or for \
                 another assignment.",
                upload.platform.info().name,
                some_of(&ids, "uploads")
            )));
        }
    }

    /// Gives the students their participants' numbers, which tell namesakes apart.
    pub(super) fn add_participant_numbers(&self, people: &mut [Person], uploads: &[Submission]) {
        let index = Index::new(people);
        let numbers = Numbers::of(self);
        for upload in uploads {
            if let Some(number) = upload.participant()
                && let Some(entry) = numbers.entry_of(upload)
                && let Owner::ById(student) = self.entries[entry].owner(&index)
            {
                people[student].other_ids.push(index::participant_id(&number.to_string()));
            }
        }
    }

    /// If a student has folders from several assignments, leaves the one that the list names. The
    /// others have no time, so they are only compared with it.
    pub(super) fn set_aside_other_assignments(
        &self,
        submissions: &mut Vec<Submission>,
        notes: &mut Notes,
    ) {
        let numbers = Numbers::of(self);
        let mut others: BTreeMap<String, Vec<Submission>> = BTreeMap::new();
        for other in submissions.extract_if(.., |own| numbers.is_other_assignment(own)) {
            others.entry(other.submitters[0].identifiers[0].clone()).or_default().push(other);
        }

        let mut names = BTreeSet::new();
        for submission in submissions.iter_mut() {
            for other in others.get(&submission.submitters[0].identifiers[0]).into_iter().flatten()
            {
                names.insert(format!("`{}`", other.platform_name));
                submission.earlier.push(other.clone());
            }
        }
        let others = others.into_values().flatten();
        submissions
            .extend(others.filter(|own| !names.contains(&format!("`{}`", own.platform_name))));
        notes.list(&Vec::from_iter(names), "uploads", |names| {
            format!("The grading worksheet has other numbers, so these are not graded: {names}.")
        });
    }

    /// Finds the student of each entry.
    fn owners(&self, class: &MatchedClass) -> Vec<Owner> {
        let students = class.people.iter().map(|student| student.person.clone());
        let index = Index::new(&Vec::from_iter(students));
        let mut owners = Vec::from_iter(self.entries.iter().map(|entry| entry.owner(&index)));

        // A name is enough only if no other entry claims the student, and half an address never is.
        let mut claims = vec![0; class.people.len()];
        for student in owners.iter().filter_map(|owner| owner.student()) {
            claims[student] += 1;
        }
        for (entry, owner) in self.entries.iter().zip(&mut owners) {
            if let Owner::ByName(student) = *owner
                && (claims[student] > 1
                    || entry.person.shares_only_login(&class.people[student].person))
            {
                *owner = Owner::Ambiguous;
            }
        }
        owners
    }

    /// Notes the times that belong to no submission, or that a later attempt replaces.
    fn note_unused_times(&self, used: &BTreeSet<usize>, owners: &[Owner], notes: &mut Notes) {
        let mut unused = Vec::new();
        let mut repeated = Vec::new();
        let mut seen = BTreeSet::new();
        for (position, Entry { person, times, .. }) in self.entries.iter().enumerate() {
            if times.is_empty() {
                continue;
            }
            let is_seen = owners[position].student().is_some_and(|student| !seen.insert(student));
            if !used.contains(&position) {
                unused.push(person.display_name());
            } else if times.len() > 1 || is_seen {
                repeated.push(person.id.clone());
            }
        }

        notes.list(&unused, "people", |names| {
            format!("The list of times matches no submission for {names}.")
        });
        notes.list(&repeated, "people", |ids| {
            format!(
                "The list of times has several attempts, of which the latest counts, for {ids}."
            )
        });
    }
}

impl Entry {
    fn owner(&self, class: &Index) -> Owner {
        let Person { id, name, email, other_ids, .. } = &self.person;
        let login = self.person.email_login();
        if let Some(student) = class.by_id(email).and_then(only) {
            return Owner::ById(student);
        }

        // The start of an unknown address proves nothing. Nor does an ID next to another student's
        // name: the two lists may number people differently.
        let namesakes = class.by_name(name);
        let own_id = if self.is_id_from_email { None } else { Some(id) };
        for id in own_id.into_iter().chain(other_ids) {
            if let Some(student) = class.resolve_id(id).and_then(only)
                && namesakes.is_none_or(|namesakes| namesakes.contains(&student))
            {
                return Owner::ById(student);
            }
        }

        let candidates =
            [namesakes, class.resolve_id(login), class.resolve_id(name), class.by_name(id)];
        match candidates.into_iter().flatten().find_map(only) {
            Some(student) => Owner::ByName(student),
            None if candidates.iter().any(Option::is_some) => Owner::Ambiguous,
            None => Owner::Unknown,
        }
    }

    /// Describes a match by name, if the entry's ID or address could be somebody else's.
    fn describe_guess(&self, student: &Person) -> Option<String> {
        let Person { id, name, email, .. } = &self.person;
        let has_other_email = !email.is_empty() && !student.email.is_empty();
        let has_other_id = id != name && id != self.person.email_login();
        let word = if has_other_email { email } else { id };
        (has_other_email || has_other_id).then(|| format!("`{word}` as {}", student.display_name()))
    }
}

/// Removes the doubts about penalties that today's class list explains. One member's extension
/// explains the platform's view of the whole team's upload.
pub(super) fn drop_explained_doubts(
    submissions: &mut [Submission],
    class: &MatchedClass,
    rubric: &Rubric,
    parts: &[String],
) {
    let mut teams: BTreeMap<&String, People> = BTreeMap::new();
    for (position, student) in class.people.iter().enumerate() {
        if let Some(id) = &student.submission {
            teams.entry(id).or_default().insert(position);
        }
    }
    for submission in submissions {
        let Some(window) = due_times(teams.get(&submission.id), class, rubric, parts) else {
            continue;
        };
        let drop_doubts = |upload: &mut Submission| {
            let time = upload.submitted_at;
            upload.flags.retain(|flag| match flag.concern {
                Concern::Penalty { due } => due.or(time) > Some(*window.end()),
                _ => true,
            });
        };
        drop_doubts(submission);
        submission.earlier.iter_mut().for_each(drop_doubts);
    }
}

/// Returns the course's deadline for the first of these parts that is due, up to the latest time at
/// which a member of the team is on time for it.
fn due_times(
    team: Option<&People>,
    class: &MatchedClass,
    rubric: &Rubric,
    parts: &[String],
) -> Option<RangeInclusive<Timestamp>> {
    let (deadline, part) =
        parts.iter().filter_map(|part| Some((*rubric.deadlines.get(part)?, part))).min()?;
    let members = team.into_iter().flatten().map(|student| &class.people[*student].person);
    let own = members.map(|person| person.deadline(part, deadline, &rubric.time_zone()));
    Some(deadline..=own.fold(deadline, Ord::max).checked_add(rubric.grace).ok()?)
}

/// Returns the students whose times apply to each submission: its submitters, and those for whom it
/// counts and who have submitted nothing.
fn students_by_submission(class: &MatchedClass) -> BTreeMap<String, People> {
    let mut students = class.submitters.clone();
    let submitters: People = students.values().flatten().copied().collect();
    for (position, student) in class.people.iter().enumerate() {
        if let Some(id) = student.submission.as_ref().filter(|_| !submitters.contains(&position)) {
            students.entry(id.clone()).or_default().insert(position);
        }
    }
    students
}
