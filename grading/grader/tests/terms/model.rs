//! What each student should get, according to the instructors' book. Uses none of the grader's code.

use super::downloads;
use super::points::{self, Outcome, Version};
use super::term::{Action, Code, DAY, END, Platform, Step, Term, Time, Upload, deadline, head};
use std::collections::BTreeSet;

/// A reason for which staff may be asked about a student.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Ambiguity {
    /// A commit would earn more, or save late days, if its date were believed.
    Backdated,
    /// So would a copy of a released solution.
    Copy,
    /// A part earns less than after an earlier run.
    Lower,
    /// A version that has been graded was followed by a worse one before the same cutoff.
    Superseded,
    /// A branch has work that is not merged.
    Unmerged,
    /// An unpacked download does not say which of two namesakes handed something in.
    Namesake,
    /// The class folder has the times of another lab.
    StaleTimes,
    /// Two downloads are equal to the byte, but their lists of times differ. The student has
    /// uploaded the same files again, but staff could also be correcting the first list.
    TwoLists,
    /// Moodle has an extension that the class list lacks.
    Extension,
    /// Moodle's folder has two uploads.
    KeptFiles,
    /// Canvas's report has no time for an upload that a late one has replaced, or for one that may
    /// have come during an extension.
    Untimed,
}

/// What is taken at face value.
#[derive(Clone, Copy, PartialEq)]
enum Trust {
    Nothing,
    Dates,
    Copies,
}

/// The state of one student after the runs so far.
#[derive(Default)]
pub(super) struct Expected {
    /// The candidates for each lab. A version that a run has graded remains one.
    pub(super) candidates: [Vec<Version>; 3],
    /// The same, with those that staff could accept.
    with_dates: [Vec<Version>; 3],
    with_copies: [Vec<Version>; 3],
    /// The candidates that are still the last before a cutoff, and their total.
    current: [Vec<Version>; 3],
    pub(super) current_total: i64,
    /// All ways to reach the highest total.
    pub(super) best: Vec<Outcome>,
    pub(super) ambiguities: BTreeSet<Ambiguity>,
}

pub(super) struct Model<'a> {
    term: &'a Term,
    fetches: Vec<Time>,
    /// The lab and the time of each import.
    imports: Vec<(usize, Time)>,
    /// The uploads in the class folder.
    uploads: Vec<&'a Upload>,
    /// Those that were there during a run of their lab.
    seen: Vec<&'a Upload>,
    pub(super) students: Vec<Expected>,
}

impl<'a> Model<'a> {
    pub(super) fn new(term: &'a Term) -> Self {
        let students = term.students.iter().map(|_| Expected::default()).collect();
        Model {
            term,
            fetches: Vec::new(),
            imports: Vec::new(),
            uploads: Vec::new(),
            seen: Vec::new(),
            students,
        }
    }

    pub(super) fn apply(&mut self, step: &Step) {
        match &step.action {
            Action::Fetch(_) => self.fetches.push(step.time),
            Action::Import(lab) => {
                self.declare_two_lists(*lab, step.time);
                if self.term.platform == Platform::Gradescope {
                    self.uploads.retain(|upload| upload.lab != *lab);
                }
                self.uploads.extend(self.term.download(*lab, step.time));
            }
            Action::ImportWithOldList(lab) => {
                self.uploads.extend(self.term.download(*lab, step.time));
                for student in &mut self.students {
                    student.ambiguities.insert(Ambiguity::StaleTimes);
                }
            }
            Action::Unpack(lab) => {
                self.uploads = self.term.download(*lab, step.time);
                if self.term.platform == Platform::Brightspace {
                    self.declare_namesakes(*lab);
                }
            }
            Action::LeaveTimes(lab) => {
                // Only the right worksheet says whose number is whose.
                if self.term.platform == Platform::Moodle {
                    self.declare_namesakes(lab + 1);
                }
                for student in &mut self.students {
                    student.ambiguities.insert(Ambiguity::StaleTimes);
                }
            }
            // Nobody has a solution before its release.
            Action::Release(_) => {}
            Action::Run(labs) => {
                if self.term.platform == Platform::Gradescope {
                    self.seen.clear();
                }
                self.seen.extend(self.uploads.iter().filter(|upload| labs.contains(&upload.lab)));
                for student in 0..self.students.len() {
                    self.grade(student, labs, step.time);
                }
            }
        }
    }

    pub(super) fn has(&self, ambiguity: Ambiguity) -> bool {
        self.students.iter().any(|student| student.ambiguities.contains(&ambiguity))
    }

    fn declare_two_lists(&mut self, lab: usize, now: Time) {
        let term = self.term;
        for &(_, earlier) in self.imports.iter().filter(|(other, _)| *other == lab) {
            if downloads::files(term, lab, earlier) != downloads::files(term, lab, now) {
                continue;
            }
            for upload in term.download(lab, now).iter().filter(|upload| upload.time > earlier) {
                for &student in term.labs[lab].teammates(upload.student) {
                    self.students[student].ambiguities.insert(Ambiguity::TwoLists);
                }
            }
        }
        self.imports.push((lab, now));
    }

    fn declare_namesakes(&mut self, lab: usize) {
        let term = self.term;
        if !self.uploads.iter().any(|upload| term.has_namesake(upload.student)) {
            return;
        }
        for (student, expected) in self.students.iter_mut().enumerate() {
            if term.labs[lab].teammates(student).iter().any(|mate| term.has_namesake(*mate)) {
                expected.ambiguities.insert(Ambiguity::Namesake);
            }
        }
    }

    fn grade(&mut self, student: usize, labs: &[usize], now: Time) {
        let mut expected = std::mem::take(&mut self.students[student]);
        for &lab in labs {
            expected.ambiguities.extend(self.ambiguity_of_site(student, lab, now));
            let find = |trust| self.candidates(student, lab, now, trust);
            expected.current[lab] = find(Trust::Nothing);
            expected.candidates[lab].extend(find(Trust::Nothing));
            expected.with_dates[lab].extend([find(Trust::Nothing), find(Trust::Dates)].concat());
            expected.with_copies[lab].extend([find(Trust::Nothing), find(Trust::Copies)].concat());
        }

        let due = Vec::from_iter((0..self.term.labs.len()).map(|lab| self.due(student, lab, now)));
        let best_of = |candidates| points::best(&self.term.rules, &due, candidates);
        let best = best_of(&expected.candidates);
        if best_of(&expected.with_dates)[0].rank() > best[0].rank() {
            expected.ambiguities.insert(Ambiguity::Backdated);
        }
        if best_of(&expected.with_copies)[0].rank() > best[0].rank() {
            expected.ambiguities.insert(Ambiguity::Copy);
        }
        let current_total = best_of(&expected.current)[0].total();
        if current_total < best[0].total() {
            expected.ambiguities.insert(Ambiguity::Superseded);
        }
        if expected.best.iter().any(|old| best.iter().any(|new| new.lowers_a_part_of(old))) {
            expected.ambiguities.insert(Ambiguity::Lower);
        }
        let mut commits = labs.iter().flat_map(|lab| self.term.commits(student, *lab));
        if commits.any(|commit| commit.pushed <= now && now < commit.merged) {
            expected.ambiguities.insert(Ambiguity::Unmerged);
        }
        self.students[student] = Expected { best, current_total, ..expected };
    }

    fn ambiguity_of_site(&self, student: usize, lab: usize, now: Time) -> Option<Ambiguity> {
        let (term, team) = (self.term, self.term.labs[lab].teammates(student));
        let mut uploads = self.seen.iter().filter(|it| it.lab == lab && team.contains(&it.student));
        let is_late = uploads.clone().any(|upload| upload.time > deadline(lab));
        let is_listed =
            |mate: &usize| term.labs[lab].extension(*mate, 0) == term.labs[lab].extensions[*mate];
        if term.platform == Platform::Moodle && is_late && !team.iter().all(is_listed) {
            return Some(Ambiguity::Extension);
        }
        if term.site.uses_late_report
            && (is_late || term.labs[lab].extensions[student] > 0)
            && now > deadline(lab)
            && uploads.clone().count() > 1
        {
            return Some(Ambiguity::Untimed);
        }
        uploads.any(|upload| term.kept_with(upload).is_some()).then_some(Ambiguity::KeptFiles)
    }

    fn due(&self, student: usize, lab: usize, now: Time) -> Time {
        let is_on_moodle = self.term.platform == Platform::Moodle && !self.term.is_pushed(lab);
        let days = self.term.labs[lab].extension(student, if is_on_moodle { END } else { now });
        deadline(lab) + self.term.rules.grace + days * DAY
    }

    /// Returns the last versions before each cutoff. Extensions are whole days, so every member's
    /// cutoffs are among the course's. The last cutoff is after the newest version.
    fn candidates(&self, student: usize, lab: usize, now: Time, trust: Trust) -> Vec<Version> {
        let mut found = Vec::new();
        let first_cutoff = deadline(lab) + self.term.rules.grace;
        for cutoff in (first_cutoff..=now + DAY).step_by(DAY as usize) {
            let qualifies = |version: &Version| {
                version.time <= cutoff && (version.code != Code::Solution || trust == Trust::Copies)
            };
            let last = if self.term.is_pushed(lab) {
                self.last_commits(student, lab, now, trust, qualifies)
            } else {
                Vec::from_iter(self.last_upload(student, lab, qualifies))
            };
            for version in last {
                if !found.contains(&version) {
                    found.push(version);
                }
            }
        }
        found
    }

    fn last_upload(
        &self,
        student: usize,
        lab: usize,
        qualifies: impl Fn(&Version) -> bool,
    ) -> Option<Version> {
        let team = self.term.labs[lab].teammates(student);
        let own = self.seen.iter().filter(|it| it.lab == lab && team.contains(&it.student));
        let versions = own.map(|upload| Version { time: upload.time, code: upload.work[lab] });
        versions.filter(qualifies).max_by_key(|version| version.time)
    }

    /// Follows each line of work back from the head to its first commit that qualifies.
    fn last_commits(
        &self,
        student: usize,
        lab: usize,
        now: Time,
        trust: Trust,
        qualifies: impl Fn(&Version) -> bool,
    ) -> Vec<Version> {
        let commits = self.term.commits(student, lab);
        let mut found = Vec::new();
        let mut reached = BTreeSet::from([head(commits, now)]);
        while let Some(index) = reached.pop_last() {
            let commit = &commits[index];
            let mut version = Version { time: commit.date, code: commit.work[lab] };
            if trust != Trust::Dates
                && let Some(fetch) = self.fetches.iter().rfind(|fetch| **fetch < commit.pushed)
            {
                version.time = version.time.max(*fetch);
            }
            if qualifies(&version) {
                found.push(version);
            } else {
                reached.extend(&commit.parents);
            }
        }
        found
    }
}
