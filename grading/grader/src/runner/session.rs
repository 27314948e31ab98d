//! Grades the reference solution, then many submissions in parallel.

use crate::grades::decisions::Decisions;
use crate::grades::gradebook::Gradebook;
use crate::grades::record::{GradingConditions, PartResult, Status, Student, Test, TestResult};
use crate::grades::store::{Store, hash};
use crate::grades::summary;
use crate::intake::Submission;
use crate::runner::kit::{Kit, OPTIONAL_PARTS};
use crate::runner::original_tests::OriginalTests;
use crate::runner::prepared::{KitArtifacts, PartConditions};
use crate::runner::seeds::SeedsByPart;
use crate::runner::submission::{Grader, SubmittedFiles};
use crate::runner::time_budget::ReferenceTimes;
use crate::runner::workshop::{CourseLimits, Workshop};
use crate::sandbox::{Level, Sandbox};
use indicatif::{ProgressBar, ProgressStyle};
use labs::error::CliError;
use labs::run::default_jobs;
use labs::suggest;
use std::num::NonZeroUsize;
use std::sync::Mutex;
use std::time::Duration;

/// Options for a grading run.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Prefixes of the parts to grade. If empty, all parts except [`OPTIONAL_PARTS`] are graded.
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
        let known: Vec<String> = kit.list.parts.iter().map(|part| part.lab.clone()).collect();
        let begins_so = |known: &&String| match &self.parts[..] {
            [] => !OPTIONAL_PARTS.contains(&known.as_str()),
            parts => parts.iter().any(|part| known.starts_with(part.as_str())),
        };
        let unknown = self.parts.iter().find(|part| !known.iter().any(|one| one.starts_with(part.as_str())));
        if let Some(unknown) = unknown {
            return Err(CliError::usage(suggest::unknown_prefix(unknown, &known)));
        }
        kit.released_raft(self.solved.as_deref())?;
        let sandbox = self.sandbox.map_or_else(Sandbox::best, Sandbox::at).map_err(|why| {
            CliError::usage(format!(
                "cannot run students' programs in a sandbox on this machine: {why}. Run `cargo grade \
                 doctor` for details, or grade without a sandbox with `--sandbox none`"
            ))
        })?;
        Ok((known.iter().filter(begins_so).cloned().collect(), sandbox))
    }
}

/// A submission to grade.
pub enum Work {
    /// A new submission. Existing results are reused if the files and conditions are unchanged.
    New(Submission),
    /// A stored submission, and the parts to regrade. Earlier results are never reused.
    Stored(SubmittedFiles, Vec<String>),
}

/// A kit that is ready for grading.
#[derive(Debug)]
pub struct PreparedKit {
    /// The kit used to grade submissions.
    pub kit: Kit,
    /// The kit's build artifacts.
    pub prepared: KitArtifacts,
    /// The parts to grade.
    pub parts: Vec<String>,
    /// The resource limits for students' programs.
    pub allowance: CourseLimits,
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
    /// Held while a student's file is updated. Parts that were submitted at different times are graded concurrently.
    saving: Mutex<()>,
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
        let bar = ProgressBar::new(0).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
        bar.set_message("building the kit (this takes minutes the first time)");
        bar.enable_steady_tick(Duration::from_millis(500));
        let workshop = Workshop::acquire(&kit.root, &sandbox)?;
        let prepared = KitArtifacts::load_or_build(&kit, &workshop)?;
        Ok(PreparedKit { kit, prepared, parts, allowance: CourseLimits::default(), options, workshop, bar })
    }

    /// Restricts the run to the tests that these students were originally graded on.
    pub fn restrict_tests(&mut self, graded: &[Student]) {
        let later = OriginalTests::from_results(graded).restore(&mut self.prepared.listed);
        let later: Vec<String> = later
            .into_iter()
            .filter(|name| self.parts.iter().any(|part| name.starts_with(part.as_str())))
            .collect();
        if !later.is_empty() {
            note!("this class was first graded without {}; these tests remain excluded", later.join(", "));
        }
    }

    /// Grades these submissions and writes the grades of the whole class.
    ///
    /// # Errors
    /// Returns an error if the kit or the machine is at fault.
    pub fn grade(self, store: &Store, seeds: SeedsByPart, work: &[Work]) -> Result<Gradebook, CliError> {
        let PreparedKit { kit, prepared, parts, allowance, options, mut workshop, bar } = self;
        workshop.allowance = allowance;
        let mut tests = prepared.tests();
        tests.retain(|test| parts.contains(&test.part));
        let sandbox = workshop.sandbox.clone();
        let grader = Grader { kit, prepared, seeds, solved: options.solved, times: ReferenceTimes::new() };
        let mut session = Session {
            grader,
            sandbox,
            tests,
            store,
            decisions: Decisions::load(store)?,
            saving: Mutex::new(()),
            bar,
        };
        session.grader.times = session.grade_reference(&workshop)?;
        session.grade_all(workshop, work, options.jobs.map_or_else(default_jobs, NonZeroUsize::get))?;
        session.bar.finish_and_clear();
        summary::write(store)
    }
}

impl Session<'_> {
    /// Returns the conditions under which this part is graded.
    fn conditions(&self, part: &str) -> GradingConditions {
        GradingConditions {
            kit: self.grader.kit.version.clone(),
            sandbox: self.sandbox.level().to_string(),
            seeds: self.grader.seeds.for_part(part),
            solved: self.grader.solved.clone().filter(|_| !self.grader.kit.needs_only_raft(part)),
        }
    }

    /// Fails unless the reference passes every test on this machine, so that students do not lose points for problems
    /// with the kit or the machine. Returns each test's running time.
    fn grade_reference(&self, workshop: &Workshop) -> Result<ReferenceTimes, CliError> {
        // The course's time limit does not apply to the reference, which is the baseline for students' time limits.
        let allowance = CourseLimits { whole: None, ..workshop.allowance };
        let terms = |test: &Test| (test.part.clone(), self.conditions(&test.part), allowance);
        let mut terms: Vec<PartConditions> = self.tests.iter().map(terms).collect();
        terms.dedup();
        if let Some(times) = self.grader.prepared.reference_times(&terms) {
            return Ok(times);
        }
        self.bar.set_message("grading the reference solution first");
        self.bar.set_length(self.tests.len() as u64);
        let approved = self.tests.iter().map(|test| test.part.clone()).collect();
        let handed = SubmittedFiles {
            files: self.grader.kit.reference.clone(),
            approved,
            ..SubmittedFiles::default()
        };
        let tests: Vec<&Test> = self.tests.iter().collect();
        let progress = |_: &TestResult| self.bar.inc(1);
        let results = self.grader.grade(workshop, &tests, &handed, progress)?;
        let Some(failed) = results.iter().find(|result| result.status != Status::Passed) else {
            let run = |test: &Test, result: &TestResult| {
                result.took.as_secs_f64() * 1_000.0 / self.grader.seeds.for_part(&test.part).count as f64
            };
            let times =
                tests.iter().zip(&results).map(|(test, one)| (test.name.clone(), run(test, one))).collect();
            self.grader.prepared.record_reference(&terms, &times);
            return Ok(times);
        };
        Err(CliError::failed(format!(
            "no submission was graded, because the reference solution fails {} on this machine: {}. The kit \
             or the machine is at fault, not the students",
            failed.test,
            failed.reason.as_deref().unwrap_or("unknown reason").trim_end_matches('.')
        )))
    }

    /// Grades all submissions in parallel.
    fn grade_all(&self, first: Workshop, all: &[Work], jobs: usize) -> Result<(), CliError> {
        self.bar.set_position(0);
        self.bar.set_length((all.len() * self.tests.len()) as u64);
        let mut workshops = vec![first];
        for _ in 1..jobs.min(all.len()) {
            let mut workshop = Workshop::acquire(&self.grader.kit.root, &self.sandbox)?;
            workshop.allowance = workshops[0].allowance;
            workshop.copy_build_from(&workshops[0]);
            workshops.push(workshop);
        }
        let left = Mutex::new(all.iter());
        let work = |workshop: Workshop| -> Result<(), CliError> {
            loop {
                let next = left.lock().expect("no thread panics while it holds the lock").next();
                let Some(next) = next else { return Ok(()) };
                self.grade_one(&workshop, next)?;
            }
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> =
                workshops.into_iter().map(|workshop| scope.spawn(|| work(workshop))).collect();
            let ends = threads.into_iter().map(|thread| thread.join().expect("grading does not panic"));
            ends.collect::<Result<Vec<()>, CliError>>()
        })?;
        Ok(())
    }

    /// Grades one submission. For new submissions, skips the parts for which the same files were already graded under
    /// the same conditions.
    fn grade_one(&self, workshop: &Workshop, work: &Work) -> Result<(), CliError> {
        let (mut handed, kept) = match work {
            Work::New(submission) => (SubmittedFiles::extract(submission, &self.grader.kit), None),
            Work::Stored(handed, parts) => (handed.clone(), Some(parts)),
        };
        let student = self.store.student(&handed.id)?.unwrap_or_default();
        let files = hash(&handed.files);
        let parts = self.tests.iter().map(|test| &test.part);
        handed.approved = self.decisions.approved_parts(&handed.id, parts, &files, &handed.notes);
        let is_known = |test: &&Test| match kept {
            Some(parts) => !parts.contains(&test.part),
            None => student.parts.get(&test.part).is_some_and(|part| {
                // Retries ungraded tests, because the machine problem may have been temporary.
                let is_open = part.results.iter().any(|result| result.status == Status::NotGraded);
                let is_same = part.files == files && part.notes == handed.notes;
                !is_open && is_same && part.terms == self.conditions(&test.part)
            }),
        };
        let (known, tests): (Vec<&Test>, Vec<&Test>) = self.tests.iter().partition(is_known);
        self.bar.inc(known.len() as u64);
        if tests.is_empty() {
            return Ok(());
        }
        self.bar.set_message(handed.id.clone());
        self.store.save_files(&handed.files)?;
        let progress = |_: &TestResult| self.bar.inc(1);
        let results = self.grader.grade(workshop, &tests, &handed, progress)?;
        let _saving = self.saving.lock().expect("no thread panics while it holds the lock");
        let mut student = self.store.student(&handed.id)?.unwrap_or_default();
        student.id.clone_from(&handed.id);
        for tests in tests.chunk_by(|one, next| one.part == next.part) {
            let part = tests[0].part.clone();
            let is_of_part = |result: &&TestResult| tests.iter().any(|test| test.name == result.test);
            let results = results.iter().filter(is_of_part).cloned().collect();
            let (terms, notes) = (self.conditions(&part), handed.notes.clone());
            student
                .parts
                .insert(part, PartResult { terms, files: files.clone(), notes, results, ceiling: None });
        }
        self.store.save(&student)
    }
}
