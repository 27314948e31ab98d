//! Support for the project's own tests: tools that may be missing, waits with a deadline, generated
//! files, HTTP and a browser.
//!
//! - Choice: a test that needs a tool is in a target with `harness = false`, whose `main` is
//!   [`run`]. If the tool is missing, the test is reported as ignored, with the reason. With
//!   `RAFTLAB_TOOLS=required`, it fails.
//! - Reason: libtest cannot ignore a test once it has started, and reports one that returns early
//!   as passed.
//! - Rejected: looking for tools at build time, because the result is stale once a tool has been
//!   installed.

pub mod browser;
pub mod http;

pub use raftlab_cargo::workspace_root;

use libtest_mimic::{Arguments, Completion, Failed, Trial};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// A wait that takes longer is considered hung. This is long enough even if many tests share a
/// processor.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A test with its name.
pub type Test = (String, Box<dyn FnOnce() + Send>);

/// Lists tests by their paths, for [`run`]. The compiler reports a test that is not listed as
/// unused.
#[macro_export]
macro_rules! tests {
    ($($test:path),* $(,)?) => {
        vec![$((stringify!($test).replace(' ', ""), Box::new($test) as Box<dyn FnOnce() + Send>)),*]
    };
}

/// Returns the step between the seeds of a long sweep. `cargo test` tries every fifth one, and
/// `.ci/run` sets `RAFTLAB_SWEEPS=full` to try all.
pub fn sweep_step() -> usize {
    if std::env::var_os("RAFTLAB_SWEEPS").is_some_and(|value| value == "full") { 1 } else { 5 }
}

/// Returns the commits of this version and of the later releases, from the table in
/// `COMPATIBILITY.md`.
pub fn releases_since(version: &str) -> Vec<String> {
    let page = std::fs::read_to_string(workspace_root().join("COMPATIBILITY.md"));
    let page = page.expect("the page is readable");
    let rows = page.lines().skip_while(|line| !line.contains(&format!("` | {version} |")));
    let commits = Vec::from_iter(rows.map_while(|row| row.split('`').nth(1).map(str::to_owned)));
    assert!(!commits.is_empty(), "COMPATIBILITY.md lists no release {version}");
    commits
}

/// A missing prerequisite. It unwinds the test like a panic.
struct Missing(String);

/// Ends the test because a prerequisite is missing, with a reason such as "git is not installed".
/// Outside [`run`], the test fails.
pub fn missing(reason: impl std::fmt::Display) -> ! {
    resume_unwind(Box::new(Missing(reason.to_string())))
}

/// Returns the path of a program in the `PATH`.
pub fn find_program(name: &str) -> Option<PathBuf> {
    let file = format!("{name}{}", std::env::consts::EXE_SUFFIX);
    std::env::split_paths(&std::env::var_os("PATH")?)
        .map(|folder| folder.join(&file))
        .find(|path| path.is_file())
}

/// Returns the path of a program in the `PATH`, or ends the test as [`missing`] does.
pub fn program(name: &str) -> PathBuf {
    find_program(name).unwrap_or_else(|| missing(format!("{name} is not installed")))
}

/// Returns the path of one of the workspace's programs, and builds it if necessary.
///
/// # Panics
/// Panics if the build fails.
pub fn built_program(name: &str) -> PathBuf {
    raftlab_cargo::program(name).unwrap_or_else(|error| panic!("{error}"))
}

/// Runs the tests that the command line selects.
pub fn run(tests: Vec<Test>) -> ExitCode {
    // Nextest only sees the exit code, so it would report an ignored test as passed.
    let are_tools_required = std::env::var_os("RAFTLAB_TOOLS")
        .is_some_and(|value| value == "required")
        || std::env::var_os("NEXTEST").is_some();
    let trials = tests.into_iter().map(|(name, test)| {
        Trial::ignorable_test(name, move || run_test(test, are_tools_required))
    });

    let mut arguments = Arguments::from_args();
    // Unlike libtest, libtest-mimic does not read this variable.
    if arguments.test_threads.is_none()
        && let Ok(count) = std::env::var("RUST_TEST_THREADS")
    {
        arguments.test_threads = count.parse().ok();
    }
    libtest_mimic::run(&arguments, trials.collect()).exit_code()
}

/// Runs one test. If it ends with [`missing`], it is ignored or fails. Any other panic propagates.
fn run_test(test: impl FnOnce(), are_tools_required: bool) -> Result<Completion, Failed> {
    let Err(payload) = catch_unwind(AssertUnwindSafe(test)) else {
        return Ok(Completion::Completed);
    };
    let Missing(reason) = *payload.downcast().unwrap_or_else(|panic| resume_unwind(panic));
    if are_tools_required {
        return Err(Failed::from(format!("cannot run this test: {reason}")));
    }
    Ok(Completion::ignored_with(reason))
}

/// Waits until `is_done` returns true. `condition` completes the phrase "waiting until …".
///
/// # Panics
/// Panics after [`TIMEOUT`].
#[track_caller]
pub fn wait_until(condition: &str, mut is_done: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !is_done() {
        assert!(
            Instant::now() < deadline,
            "timed out after {TIMEOUT:?}, waiting until {condition}"
        );
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Checks that a generated file has this content. With `RAFTLAB_UPDATE_GOLDEN` set, writes the file
/// instead.
///
/// # Panics
/// Panics if the file differs, or cannot be read or written.
#[track_caller]
pub fn assert_golden(path: &str, content: &str) {
    // Rewriting a current file would rebuild the crate that includes it.
    let is_current = std::fs::read_to_string(path).is_ok_and(|stored| stored == content);
    if !is_current && std::env::var_os("RAFTLAB_UPDATE_GOLDEN").is_some() {
        std::fs::write(path, content).expect("the file is writable");
    }
    let stored = std::fs::read_to_string(path).expect("the file is readable");
    assert!(stored == content, "{path} is out of date; run this test with RAFTLAB_UPDATE_GOLDEN=1");
}
