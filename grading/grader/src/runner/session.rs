//! Grades the reference solution, then many submissions in parallel.
//!
//! The *kit* is the starter and the tests that submissions are graded against. `PreparedKit`
//! builds it once. A `Session` then gives each thread a *workshop*, a folder in which it builds
//! one submission after another, and stores each result in the grades folder as soon as it is
//! known.
//!
//! A submission can have several versions. Besides the newest, a session grades the earlier
//! *attempts* that may earn more because they were less late.

use crate::grades::candidates::{Candidates, Source};
use crate::grades::choices::Choices;
use crate::grades::decisions::Decisions;
use crate::grades::gradebook::{Member, PEOPLE_FILE, RUBRIC_FILE};
use crate::grades::ledger::Ledger;
use crate::grades::record::{
    GradingConditions, PartResult, Scoring, Status, Student, Test, TestResult,
};
use crate::grades::released::Releases;
use crate::grades::store::{Store, hash};
use crate::intake::Submission;
use crate::people::Rubric;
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
        kit.check_solved(self.solved.as_deref())?;
        if let Some(stand_in) = kit.stand_in {
            return Ok((parts, stand_in.sandbox.clone()));
        }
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
    /// The newest version of a stored submission. No results are reused.
    Stored {
        /// The version's files.
        files: SubmittedFiles,
        /// The parts to regrade.
        parts: Vec<String>,
    },
    /// An earlier attempt. Its results do not replace the newest ones.
    Earlier {
        /// The attempt's files.
        files: SubmittedFiles,
        /// The parts to regrade.
        parts: Vec<String>,
    },
    /// A version that still counts because the [ledger](crate::grades::keep) records it. Only the
    /// ledger is updated.
    Kept {
        /// The version's files.
        files: SubmittedFiles,
        /// The parts to regrade.
        parts: Vec<String>,
        /// Results that are reused if they still hold.
        cached: Vec<Student>,
    },
}

impl Work {
    fn id(&self) -> &str {
        match self {
            Work::New(submission) => &submission.id,
            Work::Stored { files, .. } | Work::Earlier { files, .. } | Work::Kept { files, .. } => {
                &files.id
            }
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

        let workshop = match kit.stand_in {
            Some(stand_in) => {
                Workshop::acquire_with(&kit.root, &sandbox, stand_in.toolchain.clone())?
            }
            None => Workshop::acquire(&kit.root, &sandbox)?,
        };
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
        // The released Raft only replaces a student's own in the labs that build on Raft.
        let builds_on_raft = !self.kit.student_files.needs_only_raft(part);
        let solved = if builds_on_raft { self.options.solved.clone() } else { None };
        let released_raft = self.kit.released_raft(solved.as_deref()).unwrap_or_default();
        let released = self.kit.inputs_of(part, &released_raft);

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
            solved: if released.is_empty() { None } else { solved },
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
        let mut conditions: Vec<PartConditions> = Vec::new();
        for test in &self.tests {
            let grading = self.conditions[&test.part].clone();
            conditions.push(PartConditions { part: test.part.clone(), grading, limits });
        }
        conditions.dedup();

        // Skip the run if the reference has already passed under these conditions.
        if let Some(times) = self.grader.artifacts.reference_times(&conditions) {
            return Ok(times);
        }

        self.bar.set_message("grading the reference solution first");
        self.bar.set_length(self.tests.len() as u64);
        let submission = SubmittedFiles {
            files: self.grader.kit.reference.clone(),
            approved_parts: self.tests.iter().map(|test| test.part.clone()).collect(),
            ..SubmittedFiles::default()
        };
        let tests: Vec<&Test> = self.tests.iter().collect();
        let results = self.grader.grade(workshop, &tests, &submission, |_| self.bar.inc(1))?;
        if let Some(failure) = results.iter().find(|result| result.status != Status::Passed) {
            return Err(self.reference_error(failure));
        }

        // Record each test's time per seed, in milliseconds.
        let mut times = ReferenceTimes::new();
        for (test, result) in tests.iter().zip(&results) {
            let seed_count = self.grader.seeds.for_part(&test.part).count;
            let total_ms = result.duration.as_secs_f64() * 1_000.0;
            times.insert(test.name.clone(), total_ms / seed_count as f64);
        }
        self.grader.artifacts.record_reference(&conditions, &times);
        Ok(times)
    }

    /// Explains that the reference solution fails a test, and what is likely to be at fault.
    fn reference_error(&self, failure: &TestResult) -> CliError {
        let mut secret_tests = self.grader.kit.secret_tests.iter();
        let advice = match secret_tests.find(|test| test.listed.name == failure.test) {
            Some(test) => {
                format!("Correct code must pass it, so check {}/{}", secret::DIR, test.file)
            }
            None => "The kit or the machine is at fault, not the students".to_owned(),
        };
        CliError::failed(format!(
            "no submission was graded, because the reference solution fails {} on this machine: \
             {}. {advice}",
            failure.test,
            failure.reason.as_deref().unwrap_or("unknown reason").trim_end_matches('.')
        ))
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

        // Give each thread its own workshop, starting from a copy of the first one's build.
        let mut workshops = vec![first_workshop];
        for _ in 1..jobs.min(queue.len()) {
            let mut workshop = Workshop::acquire(&self.grader.kit.root, &self.sandbox)?;
            workshop.limits = workshops[0].limits;
            workshop.copy_build_from(&workshops[0]);
            workshops.push(workshop);
        }

        // Each thread takes submissions from the queue until it is empty or an error occurs.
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

    /// Grades one entry of the queue, and stores its results.
    fn grade_one(&self, workshop: &Workshop, work: &Work) -> Result<(), CliError> {
        match work {
            Work::New(submission) => self.grade_new(workshop, submission),
            Work::Stored { files, parts } => {
                self.save_newest(&self.grade_parts(workshop, files.clone(), parts, &[])?)
            }
            Work::Earlier { files, parts } => {
                let results = self.grade_parts(workshop, files.clone(), parts, &[])?;
                let _save_guard =
                    self.save_lock.lock().expect("no thread panics while it holds the lock");
                self.update_attempts(&results)
            }
            Work::Kept { files, parts, cached } => {
                let results = self.grade_parts(workshop, files.clone(), parts, cached)?;
                let _save_guard = self.save_lock.lock();
                Ledger::replace_results(self.store, &results)
            }
        }
    }

    /// Grades a downloaded submission: its newest version, and the earlier ones that may count.
    fn grade_new(&self, workshop: &Workshop, submission: &Submission) -> Result<(), CliError> {
        let newest_files = SubmittedFiles::extract(submission, &self.grader.kit);
        let cached = [self.store.student(&newest_files.id)?.unwrap_or_default()];

        // Where staff have chosen a commit for a part, grade that instead of the newest version.
        let mut other_parts = Vec::new();
        for part in self.conditions.keys().cloned() {
            let Some(version) = self.choices.version(&submission.id, &part) else {
                other_parts.push(part);
                continue;
            };
            let chosen = SubmittedFiles::from_choice(self.store, &submission.id, version)?;
            self.bar.inc_length(self.tests.len() as u64);
            self.save_newest(&self.grade_parts(workshop, chosen, &[part], &cached)?)?;
        }

        // Store the attempts before the newest results, because the time of the previous newest
        // version would otherwise be lost if the run were interrupted.
        let newest = self.grade_parts(workshop, newest_files, &other_parts, &cached)?;
        self.grade_attempts(workshop, submission, &newest)?;
        self.save_newest(&newest)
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

        // Reuse the results that running the tests would only repeat.
        for (part, result) in cached.iter().flat_map(|cached| &cached.parts) {
            if parts.contains(part) && self.still_holds(part, result, &submission) {
                let notes = submission.notes.clone();
                let reused = PartResult { files: files.clone(), notes, ..result.clone() };
                student.parts.insert(part.clone(), reused);
            }
        }

        // Run the tests of the remaining parts.
        let mut tests: Vec<&Test> = self.tests.iter().collect();
        tests.retain(|test| parts.contains(&test.part) && !student.parts.contains_key(&test.part));
        self.bar.inc((self.tests.len() - tests.len()) as u64);
        if tests.is_empty() {
            return Ok(student);
        }
        self.bar.set_message(submission.id.clone());
        submission.approved_parts =
            self.decisions.approved_parts(&submission.id, parts.iter(), &files, &submission.notes);
        let results = self.grader.grade(workshop, &tests, &submission, |_| self.bar.inc(1))?;

        // Group the new results by part.
        for part_tests in tests.chunk_by(|previous, next| previous.part == next.part) {
            let part = &part_tests[0].part;
            let mut part_results = results.clone();
            part_results.retain(|result| part_tests.iter().any(|test| test.name == result.test));
            let result = PartResult {
                conditions: self.conditions[part].clone(),
                files: files.clone(),
                notes: submission.notes.clone(),
                results: part_results,
                ceiling: None,
            };
            student.parts.insert(part.clone(), result);
        }
        Ok(student)
    }

    /// Returns whether an earlier `result` of a part is still valid for this submission, so that
    /// the tests need not run again.
    fn still_holds(&self, part: &str, result: &PartResult, submission: &SubmittedFiles) -> bool {
        // Ungraded tests are retried, because the machine's problem may have been temporary.
        if result.has_ungraded_tests() || !result.conditions.is_equivalent(&self.conditions[part]) {
            return false;
        }
        if submission.review_reason.is_some() && result.notes != submission.notes {
            return false;
        }
        let Ok(graded_files) = self.store.load_files(&result.files) else { return false };
        if graded_files == submission.files {
            return true;
        }

        // If the tests ran, only the files that the part depends on matter. A failure without a
        // seed is a compile error, whose cause can be in any file.
        let kit = &self.grader.kit;
        let has_run =
            result.results.iter().all(|test| test.status == Status::Passed || test.seed.is_some());
        has_run && kit.inputs_of(part, &graded_files) == kit.inputs_of(part, &submission.files)
    }

    /// Stores the newest version's results in the student's file and in the matching attempts.
    fn save_newest(&self, new: &Student) -> Result<(), CliError> {
        let _save_guard = self.save_lock.lock().expect("no thread panics while it holds the lock");
        self.update_attempts(new)?;
        if new.parts.is_empty() {
            return Ok(());
        }

        let mut student = self.store.student(&new.id)?.unwrap_or_default();
        student.id.clone_from(&new.id);
        student.parts.extend(new.parts.clone());
        self.store.save(&student)
    }

    /// Replaces the results of every stored attempt with the same files, but not its notes. The
    /// caller must hold `save_lock`.
    fn update_attempts(&self, new: &Student) -> Result<(), CliError> {
        let mut attempts = self.store.attempts(&new.id)?;
        for (part, stored) in attempts.iter_mut().flat_map(|attempt| &mut attempt.results.parts) {
            if let Some(result) = new.parts.get(part)
                && result.files == stored.files
            {
                *stored = PartResult { notes: stored.notes.clone(), ..result.clone() };
            }
        }
        self.store.save_attempts(&new.id, &attempts)
    }

    /// Grades the versions that may count instead of the newest.
    fn grade_attempts(
        &self,
        workshop: &Workshop,
        submission: &Submission,
        newest: &Student,
    ) -> Result<(), CliError> {
        let kit = &self.grader.kit;
        let mut releases = Releases::load(self.store)?;
        releases.add(&kit.student_files, self.grader.solved.as_deref());
        let candidates = Candidates {
            store: self.store,
            rubric: &self.rubric,
            members: &self.members,
            student_files: &kit.student_files,
            released: &Vec::from_iter(releases.parts().cloned()),
            is_solution: &|part, files| kit.is_solution(part, files),
        };

        candidates.update_attempts(submission, newest, &|source, parts, cached| {
            let id = &submission.id;
            let files = match source {
                Source::Stored(result) => SubmittedFiles::from_stored(self.store, id, result)?,
                Source::Read(files) => SubmittedFiles::new(id, *files, kit),
            };
            self.bar.inc_length(self.tests.len() as u64);
            self.grade_parts(workshop, files, parts, cached)
        })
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
