//! Groups the rows of some parts into one submission for each student or team.

use super::derive::{Derived, HandIn, Origin};
use super::table;
use crate::say::some_of;
use crate::submissions::lists::class_list::ClassList;
use crate::submissions::owners::index::{Index, People};
use crate::submissions::owners::link::{MatchedClass, link_owners};
use crate::submissions::owners::nearest::Nearest;
use crate::submissions::uploads::flags::{Concern, Flag};
use crate::submissions::uploads::submission::{Submission, TimeSource};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Parts that have the same rows.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Batch {
    /// The parts, in the order of the course.
    pub parts: Vec<String>,
    /// The newest upload of each student or team, with their [others](Submission::earlier).
    pub submissions: Vec<Submission>,
    /// For whom each counts.
    pub matches: MatchedClass,
    /// The hash of each submission's lab files, once they have been read.
    pub hashes: BTreeMap<String, String>,
}

impl Batch {
    pub(super) fn new(parts: &[String], derived: Derived, roster: Option<&ClassList>) -> Batch {
        let Derived { rows, mut notes, advice, unused, missing } = derived;
        notes.extend(advice);

        // A row of the table is graded only once it has a student.
        let mut unowned = Vec::new();
        let mut by_id: BTreeMap<String, Vec<HandIn>> = BTreeMap::new();
        for row in rows {
            if row.owners.is_empty() && (roster.is_some() || row.upload.id.is_empty()) {
                unowned.push(row.clone());
                if row.line.is_some() {
                    continue;
                }
            }
            by_id.entry(row.upload.id.clone()).or_default().push(row);
        }

        let lines =
            by_id.iter().map(|(id, rows)| (id.clone(), rows[rows.len() - 1].line)).collect();
        let owners = by_id.values().map(|rows| rows[0].owners.clone()).collect();
        let submissions = Vec::from_iter(by_id.values().cloned().filter_map(newest));
        let matches = link_owners(roster, &submissions, owners, notes);
        let mut batch = Batch { parts: parts.to_vec(), submissions, matches, ..Batch::default() };
        batch.ask_about_choices(&lines);
        batch.ask_about_sources(&by_id);
        batch.add_teammates_uploads();
        batch.ask_about_missing_times();
        let class = roster.cloned().unwrap_or_default();
        let index = Index::new(&class.people);
        batch.ask_about_unowned(&unowned, &class, &index);
        batch.ask_about_unused(&unused, &index);
        for (folder, owners) in &missing {
            let message = format!(
                "The clone `{folder}` is not in the class folder. Run `cargo grade clone` again."
            );
            batch.ask_about_absent_work(owners, message, &index);
        }
        batch.matches.notes.splice(..0, roster.iter().flat_map(|roster| roster.notes.clone()));
        batch
    }

    /// Flags a student's latest upload if a later row has them in another active submission.
    /// `lines` has each submission's last line in the table.
    fn ask_about_choices(&mut self, lines: &BTreeMap<String, Option<u64>>) {
        let counted = BTreeSet::from_iter(
            self.matches.people.iter().filter_map(|own| own.submission.as_ref()),
        );
        let mut related: BTreeMap<&String, Vec<&String>> = BTreeMap::new();
        for ids in &self.matches.related {
            for id in ids {
                related.entry(id).or_default().extend(ids);
            }
        }
        for submission in self.submissions.iter_mut().filter(|own| own.is_students_choice()) {
            let id = &submission.id;
            let mut others = related.get(id).into_iter().flatten();
            if counted.contains(id)
                && let Some(other) = others.find(|other| lines[**other] > lines[id])
            {
                let message = format!(
                    "`{}` was graded, but a later row shows {other} as the active submission.",
                    submission.platform_name
                );
                submission.flags.push(Flag::new(message, Concern::Version));
            }
        }
    }

    /// Flags the submissions of students who have both an imported upload and a repository.
    fn ask_about_sources(&mut self, rows: &BTreeMap<String, Vec<HandIn>>) {
        let mut flags = BTreeMap::new();
        for (student, ids) in self.matches.people.iter().zip(&self.matches.candidates) {
            let mut own = ids.iter().flat_map(|id| &rows[id]);
            let imported = own.clone().find(|row| row.origin == Origin::Import);
            let clone =
                own.find(|row| row.origin == Origin::Folder && row.upload.folder().is_some());
            if let (Some(id), Some(imported), Some(clone)) = (&student.submission, imported, clone)
            {
                let message = format!(
                    "Both the upload `{}` and the repository `{}` count.",
                    imported.upload.platform_name, clone.upload.platform_name
                );
                flags.insert(id, Flag::new(message, Concern::Sources));
            }
        }
        for submission in &mut self.submissions {
            submission.flags.extend(flags.remove(&submission.id));
        }
    }

    /// Makes the other submissions of a team versions of the one that counts.
    fn add_teammates_uploads(&mut self) {
        let MatchedClass { people, candidates, .. } = &self.matches;
        let mut common = BTreeMap::new();
        for (student, ids) in people.iter().zip(candidates) {
            if let Some(id) = &student.submission {
                common
                    .entry(id)
                    .or_insert(ids.clone())
                    .retain(|other| other != id && ids.contains(other));
            }
        }

        let all =
            BTreeMap::from_iter(self.submissions.iter().map(|own| (own.id.clone(), own.clone())));
        let merged = BTreeSet::from_iter(common.values().flatten());
        self.submissions.retain(|own| common.contains_key(&own.id) || !merged.contains(&own.id));
        for submission in &mut self.submissions {
            let Some(others) = common.get(&submission.id) else { continue };
            for other in others.iter().map(|id| &all[id]) {
                submission.flags.extend(doubt_about_order(other, submission));
                submission.earlier.extend(other.clone().into_uploads());
            }
            submission.earlier.sort_by_key(|upload| upload.submitted_at);
        }
    }

    /// Flags the imported uploads without a time, if a list has given one to others. Staff may have
    /// forgotten the list for one download, or passed an old one.
    fn ask_about_missing_times(&mut self) {
        let is_imported = |upload: &Submission| upload.is_listed && !upload.has_entered_time;
        let has_listed_time = |upload: &Submission| {
            is_imported(upload)
                && upload.submitted().is_some_and(|own| own.source == TimeSource::List)
        };
        let uses_list =
            |own: &Submission| has_listed_time(own) || own.earlier.iter().any(has_listed_time);
        if !self.submissions.iter().any(uses_list) {
            return;
        }

        for submission in self.submissions.iter_mut().filter(|own| own.submitted_at.is_none()) {
            if is_imported(submission)
                && !submission.is_marked_on_time()
                && submission.flags.is_empty()
            {
                submission.flags.push(Flag::missing_time());
            }
        }
    }

    /// Asks staff about the students who may have handed in the rows without an owner.
    fn ask_about_unowned(&mut self, unowned: &[HandIn], roster: &ClassList, index: &Index) {
        /// A class list may leave out most of a download, on purpose.
        const MAX_QUESTIONS: usize = 3;
        let MatchedClass { people, flags, notes, .. } = &mut self.matches;
        for HandIn { upload, line, .. } in unowned {
            let name = upload.submitter_names();
            let nearest = Nearest::to(upload, roster);
            let mut suspects = nearest.likely(|student| people[student].submission.is_none());
            let remedy = match line {
                Some(line) => {
                    notes.push(format!(
                        "{}, line {line} (`{name}`) names no student of the class, so it is not \
                         graded.{nearest}",
                        table::FILE
                    ));
                    if suspects.is_empty() {
                        suspects
                            .extend(nearest.guess(|student| people[student].submission.is_none()));
                    }
                    format!("enter their ID in the column `student` of its row in {}", table::FILE)
                }
                None => "rename it to their ID".to_owned(),
            };

            let message = format!(
                "`{}` counts for nobody.{nearest} To assign it to a student, {remedy}.",
                upload.platform_name
            );
            let flag = Flag::new(message, Concern::Owner);
            for student in suspects.into_iter().flat_map(|student| index.team_of(student)) {
                let flags = flags.entry(roster.people[student].id.clone()).or_default();
                if flags.len() < MAX_QUESTIONS && !flags.contains(&flag) {
                    flags.push(flag.clone());
                }
            }
        }
    }

    /// Asks staff about the students who have nothing but an entry that does not count.
    fn ask_about_unused(&mut self, unused: &[HandIn], index: &Index) {
        let parts = self.parts.join(", ");
        let names =
            Vec::from_iter(unused.iter().map(|row| format!("`{}`", row.upload.platform_name)));
        if !names.is_empty() {
            self.matches.notes.push(format!(
                "{} has its own rows for {parts}, so these entries of the class folder do not count \
                 for that: {}.",
                table::FILE,
                some_of(&names, "entries")
            ));
        }
        for (HandIn { owners, .. }, name) in unused.iter().zip(&names) {
            let message = format!(
                "Nothing was handed in for {parts}. The student's {name} in the class folder does \
                 not count, unless a row of {} names it for that.",
                table::FILE
            );
            self.ask_about_absent_work(owners, message, index);
        }
    }

    fn ask_about_absent_work(&mut self, owners: &People, message: String, index: &Index) {
        let MatchedClass { people, flags, .. } = &mut self.matches;
        let flag = Flag::new(message, Concern::Owner);
        for student in People::from_iter(owners.iter().flat_map(|owner| index.team_of(*owner))) {
            if people[student].submission.is_none() {
                flags.entry(people[student].person.id.clone()).or_default().push(flag.clone());
            }
        }
    }
}

/// Returns a flag if a teammate's upload may be later than the one that counts as the last.
///
/// Each time that any source gives is possible. Even if the sources agree on the order, the
/// teammate's upload may be later than its listed time says, and nothing else asks about that.
fn doubt_about_order(teammates: &Submission, last: &Submission) -> Option<Flag> {
    let start = format!("`{}` may be the team's last upload", teammates.platform_name);
    if let Some(doubt) =
        teammates.flags.iter().find(|flag| flag.alternative_time() > last.submitted_at)
    {
        return Some(Flag::new(format!("{start}. {}", doubt.message), Concern::Order));
    }
    let latest = teammates.latest_claim()?.time;
    let mut doubts = last.flags.iter();
    let doubt = doubts.find(|flag| flag.alternative_time().is_some_and(|time| time < latest))?;
    let message = format!(
        "{start}, because the time of `{}` is in doubt. {}",
        last.platform_name, doubt.message
    );
    Some(Flag::new(message, Concern::Order))
}

/// Returns the last of a student's uploads, with the others.
fn newest(rows: Vec<HandIn>) -> Option<Submission> {
    let mut uploads: Vec<Submission> = Vec::new();
    for HandIn { upload, line, .. } in rows {
        // A download is in order already. Where students choose, the last import shows their choice.
        let may_move = line.is_some() && !upload.is_students_choice();
        let position = uploads.iter().position(|other| may_move && upload.is_known_earlier(other));
        uploads.insert(position.unwrap_or(uploads.len()), upload);
    }
    let is_listed = uploads.iter().any(|upload| upload.is_listed);
    let mut newest = uploads.pop()?;
    newest.earlier = uploads;
    newest.is_listed = is_listed;
    Some(newest)
}
