//! Runs a bundle on its platform: builds the shared dependencies and grades one submission.
//!
//! The results file is always valid, or absent on Classroom 50, and a separate thread exits the program before the deadline, because platforms
//! award zero points when their time limit is exceeded. Checking the time between tests would not be enough: a build or
//! a test can take minutes.

use super::{BundleConfig, CONFIG_FILE, hosts, metadata};
use crate::delivery::cli::{BundledArguments, Host};
use crate::delivery::platforms::other_formats;
use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::record::{GradingConditions, PartResult, Status, Student, Test, TestResult};
use crate::grades::store::hash;
use crate::grades::summary;
use crate::intake::Submission;
use crate::runner::kit::Kit;
use crate::runner::prepared::KitArtifacts;
use crate::runner::seeds::SeedsByPart;
use crate::runner::submission::{Grader, SubmittedFiles};
use crate::runner::time_budget::ReferenceTimes;
use crate::runner::workshop::{CourseLimits, Product, Workshop};
use crate::sandbox::{Level, Sandbox};
use labs::error::CliError;
use labs::files::Files;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The percentage of the platform's time limit that grading may use. The platform also needs time to start and stop the
/// container.
const USABLE_PERCENT: u64 = 90;
/// The placeholder reason that every test starts with. It remains if the test never runs.
const TIMED_OUT: &str = "The platform's time limit was reached before this test finished.";

/// Runs the command.
///
/// # Errors
/// Returns an error if the bundle is damaged or the shared build fails. Errors in a submission are reported in its
/// results instead.
pub fn main(arguments: &BundledArguments) -> Result<ExitCode, CliError> {
    let began = Instant::now();
    let root = &arguments
        .bundle
        .canonicalize()
        .map_err(|why| invalid_bundle_error(&arguments.bundle, &why.to_string()))?;
    let built = read_config(&root.join(CONFIG_FILE))?;
    let (Some(submission), Some(results)) = (&arguments.submission, &arguments.results) else {
        return prepare(root, &built);
    };
    let plan = arguments.config.as_deref().map_or_else(|| Ok(built.clone()), read_config)?;
    let fail = |why: &str| write(results, hosts::error_results(&plan, why));
    // The platform may kill the grader at any moment, for example if memory runs out.
    fail("The grader stopped before it ran any test.");
    let done = match plan.kit == built.kit {
        true => grade(root, &plan, submission, results, began),
        false => Err(CliError::failed(
            "the assignment and the container image are from different kit versions. Build the image again",
        )),
    };
    done.inspect_err(|why| fail(&format!("{why}.")))
}

fn read_config(path: &Path) -> Result<BundleConfig, CliError> {
    let folder = path.parent().unwrap_or(path);
    let bytes = std::fs::read(path).map_err(|why| invalid_bundle_error(folder, &why.to_string()))?;
    serde_json::from_slice(&bytes).map_err(|why| invalid_bundle_error(folder, &why.to_string()))
}

fn invalid_bundle_error(root: &Path, why: &str) -> CliError {
    CliError::usage(format!(
        "{} does not contain a bundle written by `cargo grade bundle`: {why}",
        root.display()
    ))
}

/// Returns the sandbox that the instructor chose, or the strongest one that works in the platform's containers.
fn sandbox(plan: &BundleConfig) -> Result<Sandbox, CliError> {
    // At the `chroot` level the compiler can read every file, but here there is no solution and no other submission.
    let best =
        || Sandbox::best().or_else(|why| Sandbox::at(Level::Chroot).map_err(|last| format!("{why}; {last}")));
    plan.sandbox.map_or_else(best, Sandbox::at).map_err(|why| {
        CliError::failed(format!(
            "cannot isolate students' programs on this machine: {why}. If the platform offers no other \
             machine, rebuild the bundle with `--sandbox none`. Students' programs then run with time and \
             memory limits, but without isolation"
        ))
    })
}

/// Builds the shared dependencies and does one trial build of a submission, so that later builds are fast.
fn prepare(root: &Path, plan: &BundleConfig) -> Result<ExitCode, CliError> {
    let kit = Kit::load(root)?;
    let workshop = Workshop::acquire(root, &sandbox(plan)?)?;
    let prepared = KitArtifacts::load_or_build(&kit, &workshop)?;
    // On other platforms, assignments with other parts share the image.
    if plan.host != Host::Gradescope || plan.parts.keys().any(|part| kit.needs_only_raft(part)) {
        workshop.build(&kit, &Files::new(), Product::Cores)?;
    }
    say!("{} tests are ready.", prepared.listed.len());
    Ok(ExitCode::SUCCESS)
}

/// The results so far, mirrored to the results file.
struct LiveResults {
    /// A gradebook with a single row.
    book: Gradebook,
    host: Host,
    place: PathBuf,
    began: Instant,
}

impl LiveResults {
    fn results(&mut self) -> impl Iterator<Item = &mut TestResult> {
        let rows = self.book.rows.iter_mut();
        rows.flat_map(|row| row.student.parts.values_mut()).flat_map(|part| &mut part.results)
    }

    /// Records a result, keeping the test's maximum points unchanged.
    fn record(&mut self, result: &TestResult) {
        self.results()
            .filter(|one| one.test == result.test)
            .for_each(|one| *one = TestResult { worth: one.worth, ..result.clone() });
        let Row { member, student, .. } = self.book.rows.remove(0);
        self.book.rows.push(Row::new(member, student, Vec::new(), &self.book.rubric));
        self.write();
    }

    /// Records why the remaining tests cannot be graded.
    fn give_up(&mut self, why: &str) {
        let open = self.results().filter(|one| one.reason.as_deref() == Some(TIMED_OUT));
        open.for_each(|one| one.reason = Some(format!("The kit or the platform's machine failed: {why}")));
        self.write();
    }

    /// Prints a summary where only instructors can see the output, and otherwise nothing about hidden tests.
    fn report(&self, what: &str) {
        say!("{what} after {} s.", self.began.elapsed().as_secs());
        match self.host {
            Host::Gradescope | Host::Prairielearn => {
                say!("{}", summary::table(&self.book));
                self.book.time_notes().iter().for_each(|note| say!("{note}"));
            }
            Host::Classroom50 => {
                say!("{}", other_formats::feedback(&self.book.rows[0], &self.book.rubric.hidden))
            }
            // The results file has the feedback.
            Host::Autolab => {}
        }
    }

    fn write(&self) {
        let seconds = self.began.elapsed().as_secs();
        write(&self.place, self.host.results(&self.book.rows[0], &self.book.rubric.hidden, seconds));
    }
}

/// Replaces the file atomically, because the platform may read it at any moment.
fn write(place: &Path, results: Option<String>) {
    let Some(results) = results else { return };
    let part = place.with_extension("part");
    if let Err(why) = std::fs::write(&part, results).and_then(|()| std::fs::rename(&part, place)) {
        say!("error: cannot write {}: {why}", place.display());
    }
}

/// Grades a submission. The results file always contains everything known so far, even after an error.
fn grade(
    root: &Path,
    plan: &BundleConfig,
    submission: &Path,
    place: &Path,
    began: Instant,
) -> Result<ExitCode, CliError> {
    let kit = Kit::load(root)?;
    let sandbox = sandbox(plan)?;
    let mut workshop = Workshop::acquire(root, &sandbox)?;
    let prepared = KitArtifacts::load_or_build(&kit, &workshop)?;
    workshop.allowance = CourseLimits::from_rubric(&plan.rubric);
    let all = prepared.tests();
    let tests: Vec<&Test> = all.iter().filter(|test| plan.parts.contains_key(&test.part)).collect();
    let handed = SubmittedFiles::extract(&Submission::from_path(submission), &kit);
    let student = initial_results(plan, &tests, &handed, &sandbox);
    let metadata = std::fs::read(submission.with_file_name(metadata::FILE)).unwrap_or_default();
    let member = metadata::member(&handed.id, &metadata, &plan.rubric, plan.parts.keys());
    let book = Gradebook {
        rows: vec![Row::new(member, student, Vec::new(), &plan.rubric)],
        rubric: plan.rubric.clone(),
        ..Gradebook::default()
    };
    let board = Arc::new(Mutex::new(LiveResults { book, host: plan.host, place: place.to_owned(), began }));
    let lock = || board.lock().expect("no thread panics while it holds the lock");
    lock().write();
    let watched = board.clone();
    let end = began + Duration::from_secs(plan.seconds * USABLE_PERCENT / 100);
    std::thread::spawn(move || {
        std::thread::sleep(end.saturating_duration_since(Instant::now()));
        // Nothing else is written while this thread holds the lock.
        if let Ok(board) = watched.lock() {
            board.write();
            board.report("Time limit reached");
        }
        std::process::exit(0);
    });
    let seeds = SeedsByPart::reuse(plan.parts.clone());
    // There are no reference timings, so the platform's time limit applies.
    let grader = Grader { kit, prepared, seeds, solved: None, times: ReferenceTimes::new() };
    if let Err(why) = grader.grade(&workshop, &tests, &handed, |result| lock().record(result)) {
        say!("error: {why}");
        lock().give_up(&why.sentence);
    }
    lock().report("Graded");
    Ok(ExitCode::SUCCESS)
}

/// Returns the initial results, in which every test is ungraded.
fn initial_results(
    plan: &BundleConfig,
    tests: &[&Test],
    handed: &SubmittedFiles,
    sandbox: &Sandbox,
) -> Student {
    let mut student = Student { id: handed.id.clone(), ..Student::default() };
    for test in tests {
        let terms = GradingConditions {
            kit: plan.kit.clone(),
            sandbox: sandbox.level().to_string(),
            seeds: plan.parts[&test.part],
            solved: None,
        };
        let files = hash(&handed.files);
        let notes = handed.notes.clone();
        let part = PartResult { terms, files, notes, results: Vec::new(), ceiling: None };
        let part = student.parts.entry(test.part.clone()).or_insert(part);
        part.results.push(TestResult::not_passed(test, Status::NotGraded, TIMED_OUT));
    }
    student
}
