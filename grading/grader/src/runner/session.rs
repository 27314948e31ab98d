//! Grades the reference solution, then many submissions in parallel.

use crate::grades::attempts::Attempt;
use crate::grades::choices::Choices;
use crate::grades::decisions::Decisions;
use crate::grades::gradebook::{Member, PEOPLE_FILE, RUBRIC_FILE};
use crate::grades::ledger::Ledger;
use crate::grades::record::{
    GradingConditions, PartResult, Scoring, Status, Student, Test, TestResult,
};
use crate::grades::released::Releases;
use crate::grades::store::{Store, hash};
use crate::intake::{Flag, History, Submission, SubmissionTime};
use crate::people::Rubric;
use crate::runner::earlier;
use crate::runner::kit::Kit;
use crate::runner::original_tests::{OriginalTests, original_scoring};
use crate::runner::prepared::{KitArtifacts, PartConditions};
use crate::runner::seeds::SeedsByPart;
use crate::runner::submission::{Grader, SubmittedFiles};
use crate::runner::time_budget::ReferenceTimes;
use crate::runner::workshop::{CourseLimits, Workshop};
use crate::sandbox::{Level, Sandbox};
use indicatif::{ProgressBar, ProgressStyle};
use labs::error::CliError;
use labs::run::default_jobs;
use labs::upgrade::kit_record;
use starter::course::secret;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Mutex;
use std::time::Duration;

/// Options for a grading run.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Prefixes of the parts to grade. If empty, all parts except the optional ones are graded.
    pub parts: Vec<String>,
    /// The number of submissions to grade in parallel.
    pub jobs: Option<NonZeroUsize>,
    /// The last part whose solution has been released to students.
    pub solved: Option<String>,
    /// The sandbox; `None` for the strongest available one.
    pub sandbox: Option<Level>,
}

impl Options {
    /// Returns the parts to grade and the sandbox.
    ///
    /// # Errors
    /// Returns an error if an option is invalid or not supported on this machine.
    pub fn check(&self, kit: &Kit) -> Result<(Vec<String>, Sandbox), CliError> {
        let parts = kit.select_parts(&self.parts)?;
        kit.released_raft(self.solved.as_deref())?;
        let sandbox = self.sandbox.map_or_else(Sandbox::best, Sandbox::at).map_err(|error| {
            CliError::usage(format!(
                "cannot run students' programs in a sandbox on this machine: {error:#}. Run `cargo \
                 grade doctor` for details, or grade without a sandbox with `--sandbox none`"
            ))
        })?;

        Ok((parts, sandbox))
    }
}

/// A submission to grade.
pub enum Work {
    /// A new submission. A part's results are reused if its conditions and the files that it
    /// depends on are unchanged.
    New(Submission),
    /// A stored submission, and the parts to regrade. Earlier results are never reused.
    Stored(SubmittedFiles, Vec<String>),
    /// The same for an earlier attempt.
    Earlier(SubmittedFiles, Vec<String>),
    /// A version in the ledger, its parts, and results that may still hold for it.
    Kept(SubmittedFiles, Vec<String>, Vec<Student>),
}

impl Work {
    fn id(&self) -> &str {
        match self {
            Work::New(submission) => &submission.id,
            Work::Stored(files, _) | Work::Earlier(files, _) | Work::Kept(files, ..) => &files.id,
        }
    }
}

/// A kit that is ready for grading.
#[derive(Debug)]
pub struct PreparedKit {
    /// The kit used to grade submissions.
    pub kit: Kit,
    /// The kit's build artifacts.
    pub artifacts: KitArtifacts,
    /// The parts to grade.
    pub parts: Vec<String>,
    /// The resource limits for students' programs.
    pub limits: CourseLimits,
    /// The rules of the parts that this class has been graded on before.
    scoring: BTreeMap<String, Scoring>,
    options: Options,
    workshop: Workshop,
    bar: ProgressBar,
}

/// A grading run.
struct Session<'a> {
    grader: Grader,
    sandbox: Sandbox,
    /// The tests to run, in course order.
    tests: Vec<Test>,
    store: &'a Store,
    decisions: Decisions,
    choices: Choices,
    /// The conditions under which each part is graded.
    conditions: BTreeMap<String, GradingConditions>,
    rubric: Rubric,
    members: Vec<Member>,
    /// Held while a student's file is updated. Parts that were submitted at different times are
    /// graded concurrently.
    save_lock: Mutex<()>,
    bar: ProgressBar,
}

impl PreparedKit {
    /// Builds everything that is shared by all submissions.
    ///
    /// # Errors
    /// Returns an error if an option is invalid, or if the kit or the machine is at fault.
    pub fn new(kit: Kit, options: Options) -> Result<PreparedKit, CliError> {
        let (parts, sandbox) = options.check(&kit)?;

        let style = ProgressStyle::with_template("{bar:30} {pos}/{len} tests  {msg}");
        let bar =
            ProgressBar::new(0).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
        bar.set_message("building the kit (this takes minutes the first time)");
        bar.enable_steady_tick(Duration::from_millis(500));
        crate::say::log_progress(&bar);

        let workshop = Workshop::acquire(&kit.root, &sandbox)?;
        let artifacts = KitArtifacts::for_parts(&kit, &workshop, &parts)?;
        Ok(PreparedKit {
            kit,
            artifacts,
            parts,
            limits: CourseLimits::default(),
            scoring: BTreeMap::new(),
            options,
            workshop,
            bar,
        })
    }

    /// Restricts the run to the tests and rules that these students were originally graded on.
    pub fn restrict_tests(&mut self, graded: &[Student]) {
        self.scoring = original_scoring(graded);
        let mut added_tests =
            OriginalTests::from_results(graded).restore(&mut self.artifacts.listed_tests);
        added_tests.retain(|name| self.parts.iter().any(|part| name.starts_with(part)));
        if !added_tests.is_empty() {
            note!(
                "this class was first graded without {}; these tests remain excluded",
                added_tests.join(", ")
            );
        }
    }

    /// Returns the conditions under which a part is graded.
    pub fn conditions(&self, part: &str, seeds: &SeedsByPart) -> GradingConditions {
        let solved =
            self.options.solved.clone().filter(|_| !self.kit.student_files.needs_only_raft(part));
        let released = self
            .kit
            .inputs_of(part, &self.kit.released_raft(solved.as_deref()).unwrap_or_default());

        let setup = format!(
            "{} {} {}",
            self.workshop.toolchain.description,
            self.limits.memory,
            hash(&released)
        );

        GradingConditions {
            kit: self.kit.version.clone(),
            sandbox: self.workshop.sandbox.level().to_string(),
            seeds: seeds.for_part(part),
            solved: solved.filter(|_| !released.is_empty()),
            setup: kit_record::hash(setup.as_bytes()),
            compiler: self.workshop.toolchain.version().to_owned(),
            scoring: self.scoring.get(part).copied().unwrap_or(Scoring::Deductions),
            apart: self.limits.is_apart(&self.kit, part, seeds.for_part(part)),
        }
    }

    /// Grades these submissions and stores their results.
    ///
    /// # Errors
    /// Returns an error if the kit or the machine is at fault.
    pub fn grade(self, store: &Store, seeds: SeedsByPart, work: &[Work]) -> Result<(), CliError> {
        let conditions =
            self.parts.iter().map(|part| (part.clone(), self.conditions(part, &seeds))).collect();
        let PreparedKit { kit, artifacts, parts, limits, options, mut workshop, bar, .. } = self;
        workshop.limits = limits;
        hide_new_secret_tests(store, &kit)?;

        let mut tests = artifacts.tests();
        tests.retain(|test| parts.contains(&test.part));
        let sandbox = workshop.sandbox.clone();
        let grader =
            Grader { kit, artifacts, seeds, solved: options.solved, times: ReferenceTimes::new() };

        let mut session = Session {
            grader,
            sandbox,
            tests,
            store,
            decisions: Decisions::load(store)?,
            choices: Choices::load(store)?,
            conditions,
            rubric: store.read_json(RUBRIC_FILE)?.unwrap_or_default(),
            members: store.read_json(PEOPLE_FILE)?.unwrap_or_default(),
            save_lock: Mutex::new(()),
            bar,
        };

        session.grader.times = session.grade_reference(&workshop)?;
        session.grade_all(
            workshop,
            work,
            options.jobs.map_or_else(default_jobs, NonZeroUsize::get),
        )?;

        session.bar.finish_and_clear();
        Ok(())
    }
}

impl Session<'_> {
    /// Fails unless the reference passes every test on this machine, so that students do not lose
    /// points for problems with the kit or the machine. Returns each test's running time.
    fn grade_reference(&self, workshop: &Workshop) -> Result<ReferenceTimes, CliError> {
        // The course's time limit does not apply to the reference, which is the baseline for
        // students' time limits.
        let limits = CourseLimits { total_time: None, ..workshop.limits };
        let conditions =
            |test: &Test| (test.part.clone(), self.conditions[&test.part].clone(), limits);
        let mut conditions: Vec<PartConditions> = self.tests.iter().map(conditions).collect();
        conditions.dedup();

        if let Some(times) = self.grader.artifacts.reference_times(&conditions) {
            return Ok(times);
        }

        self.bar.set_message("grading the reference solution first");
        self.bar.set_length(self.tests.len() as u64);
        let approved = self.tests.iter().map(|test| test.part.clone()).collect();
        let submission = SubmittedFiles {
            files: self.grader.kit.reference.clone(),
            approved_parts: approved,
            ..SubmittedFiles::default()
        };

        let tests: Vec<&Test> = self.tests.iter().collect();
        let on_progress = |_: &TestResult| self.bar.inc(1);
        let results = self.grader.grade(workshop, &tests, &submission, on_progress)?;

        let Some(failure) = results.iter().find(|result| result.status != Status::Passed) else {
            let ms_per_run = |test: &Test, result: &TestResult| {
                result.duration.as_secs_f64() * 1_000.0
                    / self.grader.seeds.for_part(&test.part).count as f64
            };
            let times = tests
                .iter()
                .zip(&results)
                .map(|(test, result)| (test.name.clone(), ms_per_run(test, result)))
                .collect();
            self.grader.artifacts.record_reference(&conditions, &times);
            return Ok(times);
        };

        let mut secret_tests = self.grader.kit.secret_tests.iter();
        let advice = match secret_tests.find(|test| test.listed.name == failure.test) {
            Some(test) => {
                format!("Correct code must pass it, so check {}/{}", secret::DIR, test.file)
            }
            None => "The kit or the machine is at fault, not the students".to_owned(),
        };
        Err(CliError::failed(format!(
            "no submission was graded, because the reference solution fails {} on this machine: \
             {}. {advice}",
            failure.test,
            failure.reason.as_deref().unwrap_or("unknown reason").trim_end_matches('.')
        )))
    }

    /// Grades all submissions in parallel.
    fn grade_all(
        &self,
        first_workshop: Workshop,
        queue: &[Work],
        jobs: usize,
    ) -> Result<(), CliError> {
        self.bar.set_position(0);
        self.bar.set_length((queue.len() * self.tests.len()) as u64);

        let mut workshops = vec![first_workshop];
        for _ in 1..jobs.min(queue.len()) {
            let mut workshop = Workshop::acquire(&self.grader.kit.root, &self.sandbox)?;
            workshop.limits = workshops[0].limits;
            workshop.copy_build_from(&workshops[0]);
            workshops.push(workshop);
        }

        let remaining = Mutex::new(queue.iter());
        let run_worker = |workshop: Workshop| -> Result<(), CliError> {
            loop {
                let next =
                    remaining.lock().expect("no thread panics while it holds the lock").next();
                let Some(next) = next else { return Ok(()) };
                self.grade_one(&workshop, next)?;
                crate::say::log_graded(&self.bar, next.id());
            }
        };

        std::thread::scope(|scope| {
            let threads: Vec<_> = workshops
                .into_iter()
                .map(|workshop| scope.spawn(|| run_worker(workshop)))
                .collect();
            let results =
                threads.into_iter().map(|thread| thread.join().expect("grading does not panic"));
            results.collect::<Result<Vec<()>, CliError>>()
        })?;
        Ok(())
    }

    fn grade_one(&self, workshop: &Workshop, work: &Work) -> Result<(), CliError> {
        match work {
            Work::New(submission) => {
                let submitted_files = SubmittedFiles::extract(submission, &self.grader.kit);
                let cached = [self.store.student(&submitted_files.id)?.unwrap_or_default()];

                let mut parts = Vec::new();
                for part in self.conditions.keys().cloned() {
                    let Some(version) = self.choices.version(&submission.id, &part) else {
                        parts.push(part);
                        continue;
                    };
                    let chosen = SubmittedFiles::from_choice(self.store, &submission.id, version)?;
                    self.bar.inc_length(self.tests.len() as u64);
                    self.save(&self.grade_parts(workshop, chosen, &[part], &cached)?, true)?;
                }

                let newest = self.grade_parts(workshop, submitted_files, &parts, &cached)?;
                // First, because the time of the previous newest version would be lost if the run
                // were interrupted.
                self.grade_attempts(workshop, submission, &newest)?;
                self.save(&newest, true)
            }
            Work::Stored(submission, parts) | Work::Earlier(submission, parts) => {
                let results = self.grade_parts(workshop, submission.clone(), parts, &[])?;
                self.save(&results, matches!(work, Work::Stored(..)))
            }
            Work::Kept(submission, parts, cached) => {
                let results = self.grade_parts(workshop, submission.clone(), parts, cached)?;
                let _save_guard = self.save_lock.lock();
                Ledger::replace_results(self.store, &results)
            }
        }
    }

    /// Returns the results of these parts. Reuses those in `cached` that still hold.
    fn grade_parts(
        &self,
        workshop: &Workshop,
        mut submission: SubmittedFiles,
        parts: &[String],
        cached: &[Student],
    ) -> Result<Student, CliError> {
        let files = self.store.save_files(&submission.files)?;
        let mut student = Student { id: submission.id.clone(), ..Student::default() };

        for (part, result) in
            cached.iter().flat_map(|cached| &cached.parts).filter(|(part, _)| parts.contains(part))
        {
            if self.still_holds(part, result, &submission) {
                let notes = submission.notes.clone();
                student.parts.insert(
                    part.clone(),
                    PartResult { files: files.clone(), notes, ..result.clone() },
                );
            }
        }

        let is_needed =
            |test: &&Test| parts.contains(&test.part) && !student.parts.contains_key(&test.part);
        let tests: Vec<&Test> = self.tests.iter().filter(is_needed).collect();
        self.bar.inc((self.tests.len() - tests.len()) as u64);
        if tests.is_empty() {
            return Ok(student);
        }

        self.bar.set_message(submission.id.clone());
        submission.approved_parts =
            self.decisions.approved_parts(&submission.id, parts.iter(), &files, &submission.notes);
        let results = self.grader.grade(workshop, &tests, &submission, |_| self.bar.inc(1))?;

        for tests in tests.chunk_by(|previous, next| previous.part == next.part) {
            let part = tests[0].part.clone();
            let is_in_part =
                |result: &&TestResult| tests.iter().any(|test| test.name == result.test);
            let results = results.iter().filter(is_in_part).cloned().collect();
            let conditions = self.conditions[&part].clone();
            let notes = submission.notes.clone();
            student.parts.insert(
                part,
                PartResult { conditions, files: files.clone(), notes, results, ceiling: None },
            );
        }

        Ok(student)
    }

    /// Returns whether grading this submission would repeat an earlier result.
    fn still_holds(&self, part: &str, result: &PartResult, submission: &SubmittedFiles) -> bool {
        let kit = &self.grader.kit;
        // A compile error has no seed. Its cause can be in any file.
        let has_run =
            result.results.iter().all(|test| test.status == Status::Passed || test.seed.is_some());
        let has_same_inputs = |old| {
            old == submission.files
                || (has_run && kit.inputs_of(part, &old) == kit.inputs_of(part, &submission.files))
        };
        // Ungraded tests are retried, because the machine's problem may have been temporary.
        !result.has_ungraded_tests()
            && result.conditions.is_equivalent(&self.conditions[part])
            && (submission.review_reason.is_none() || result.notes == submission.notes)
            && self.store.load_files(&result.files).is_ok_and(has_same_inputs)
    }

    /// Stores results for every attempt with the same files and, if they are the newest, in the
    /// student's file.
    fn save(&self, new: &Student, is_newest: bool) -> Result<(), CliError> {
        let _save_guard = self.save_lock.lock().expect("no thread panics while it holds the lock");

        let mut attempts = self.store.attempts(&new.id)?;
        for (part, old) in attempts.iter_mut().flat_map(|attempt| &mut attempt.results.parts) {
            if let Some(result) = new.parts.get(part).filter(|result| result.files == old.files) {
                *old = PartResult { notes: std::mem::take(&mut old.notes), ..result.clone() };
            }
        }
        self.store.save_attempts(&new.id, &attempts)?;

        if !is_newest || new.parts.is_empty() {
            return Ok(());
        }

        let mut student = self.store.student(&new.id)?.unwrap_or_default();
        student.id.clone_from(&new.id);
        student.parts.extend(new.parts.clone());
        self.store.save(&student)
    }

    /// Returns whether a version matches a part's released solution. `graded` is the version, if
    /// its files are stored.
    fn is_copy(
        &self,
        part: &str,
        version: &SubmissionTime,
        graded: Option<&Attempt>,
        history: Option<&History>,
    ) -> bool {
        let kit = &self.grader.kit;
        let is_recorded = Releases::load(self.store)
            .is_ok_and(|releases| releases.parts().any(|lab| lab == part));
        if !is_recorded && !kit.is_released(part, self.grader.solved.as_deref()) {
            return false;
        }

        let result = graded.and_then(|attempt| attempt.results.parts.values().next());
        let files = match (result, history, &version.commit) {
            (Some(result), ..) => self.store.load_files(&result.files).ok(),
            (_, Some(history), Some(commit)) => history.lab_files(commit, &kit.student_files).ok(),
            _ => None,
        };
        files.is_some_and(|files| kit.is_solution(part, &files))
    }

    /// Grades the [earlier](super::earlier) versions that may count, and replaces the attempts at
    /// the parts of this run.
    fn grade_attempts(
        &self,
        workshop: &Workshop,
        submission: &Submission,
        newest: &Student,
    ) -> Result<(), CliError> {
        let id = &submission.id;
        let kit = &self.grader.kit;
        let mut stored = self.store.attempts(id)?;

        // Keep the attempts at the parts that this run does not grade.
        let mut attempts = Vec::new();
        for attempt in &stored {
            let mut others = attempt.clone();
            others.results.parts.retain(|part, _| !newest.parts.contains_key(part));
            attempts.push(others);
        }

        let has_deadline = newest.parts.keys().any(|part| self.rubric.deadlines.contains_key(part));
        if let Some(submitted) = submission.submitted().filter(|_| has_deadline) {
            let files = newest.parts.values().next().map(|result| &result.files);
            stored.retain(|old| {
                let has_same_files =
                    old.results.parts.values().any(|result| Some(&result.files) == files);
                earlier::still_applies(old, &submitted, has_same_files)
            });

            let (history, lines) = match History::for_grading(submission, &kit.student_files) {
                Ok(found) => found.unzip(),
                // A lasting failure has been flagged for staff, and must not stop the whole class.
                Err(_) if submission.flags.iter().any(Flag::is_about_missing_history) => {
                    (None, None)
                }
                Err(error) => {
                    return Err(CliError::failed(format!(
                        "cannot read the commits of {id}: {error}. Fix this, and grade again"
                    )));
                }
            };
            let mut lines = lines.unwrap_or_default();
            for line in &mut lines {
                line.extend(stored.iter().map(|old| old.submitted.clone()));
            }

            let mut cached: Vec<Student> =
                stored.iter().map(|old| old.results.clone()).chain([newest.clone()]).collect();
            let newest = Attempt { submitted, results: newest.clone() };

            let grade = |version: &SubmissionTime, parts: &[String]| {
                let old = stored.iter().find(|old| old.submitted == *version);
                let old = old.and_then(|old| old.results.parts.values().next());
                // Git may succeed this time.
                let can_read_again = history.is_some() && version.commit.is_some();
                let old = old.filter(|old| !(can_read_again && old.has_ungraded_tests()));
                let submission = match (old, &history, &version.commit) {
                    (Some(old), ..) => Some(SubmittedFiles::from_stored(self.store, id, old)?),
                    (_, Some(history), Some(commit)) => history
                        .graded_files(commit, &kit.student_files)
                        .map(|files| SubmittedFiles::new(id, files, kit)),
                    _ => None,
                };
                let Some(submission) = submission else { return Ok(None) };

                self.bar.inc_length(self.tests.len() as u64);
                let results = self.grade_parts(workshop, submission, parts, &cached)?;
                cached.push(results.clone());
                Ok::<_, CliError>(Some(results))
            };

            let is_copy = |part: &str, version: &SubmissionTime| {
                let old = stored.iter().chain([&newest]).find(|old| old.submitted == *version);
                self.is_copy(part, version, old, history.as_ref())
            };
            attempts.extend(earlier::grade_versions_and_own_work(
                &self.rubric,
                &self.members,
                &newest,
                &lines,
                is_copy,
                grade,
            )?);

            // A later run may find a newer version, and this one no longer in the download.
            attempts.push(newest);
        }

        attempts.retain(|attempt| !attempt.results.parts.is_empty());
        attempts.sort_by_key(|attempt| attempt.submitted.time);
        self.store.save_attempts(id, &attempts)
    }
}

/// Hides the secret tests that were added after the last run. A regrade runs them under that run's
/// rules, which would show them.
///
/// # Errors
/// Returns an error if the grades folder cannot be read or written.
pub fn hide_new_secret_tests(store: &Store, kit: &Kit) -> Result<(), CliError> {
    let mut rubric: Rubric = store.read_json(RUBRIC_FILE)?.unwrap_or_default();
    let old = rubric.clone();
    kit.hide_secret_tests(&mut rubric);
    if rubric == old {
        return Ok(());
    }
    store.write_json(&store.path.join(RUBRIC_FILE), &rubric)
}
