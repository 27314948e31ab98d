//! Black-box tests for the harness. This binary has two roles: it is the test suite, and it is also
//! a fake scenario suite that the tests launch with the internal variable `RAFTLAB_FAKE` set.

#[macro_use]
extern crate scenario_fixtures;

mod endings;
mod fake;
mod habits;
mod machine;
#[cfg(target_os = "linux")]
mod processes;
mod reports;
mod shrinks;
mod tools;
mod trials;

use scenario::line::{Line, RunLine};
use std::path::Path;
use std::process::{Command, ExitCode, Output};

fn main() -> ExitCode {
    match std::env::var("RAFTLAB_FAKE").as_deref() {
        Ok("habits") => return scenario::main(&habits::suite::scenarios(), Vec::new()),
        Ok("tools") => {
            return scenario::main_with(&fake::scenarios(), Vec::new(), Some(&tools::FAKE_TOOLS));
        }
        #[cfg(target_os = "linux")]
        Ok("processes") => {
            use processes::{programs, suite};
            programs::PROGRAMS.offer();
            let scenarios = [suite::scenarios(), programs::scenarios()].concat();
            return scenario::main_with(&scenarios, Vec::new(), Some(&suite::TOOLS));
        }
        Ok("pipes") => return scenario::main(&[], trials::tests_with_broken_pipes()),
        Ok("reports") => return scenario::main(&reports::suite::scenarios(), Vec::new()),
        Ok("troubled") => return scenario::main(&fake::shrinkable_scenarios(), Vec::new()),
        Ok(_) => return scenario::main(&fake::scenarios(), Vec::new()),
        Err(_) => {}
    }
    let tests = [
        trials::TESTS,
        reports::TESTS,
        reports::clients::TESTS,
        machine::TESTS,
        endings::TESTS,
        habits::TESTS,
        shrinks::TESTS,
        tools::TESTS,
        #[cfg(target_os = "linux")]
        processes::TESTS,
    ];
    scenario::main(&[], tests.concat().iter().map(scenario_fixtures::extra_test).collect())
}

/// Runs the fake suite with the given arguments and environment variables.
fn run_fake_suite(arguments: &[&str], environment: &[(&str, &str)], traces: &Path) -> Output {
    command(arguments, environment, traces).output().expect("the suite starts")
}

/// Returns the command that runs the fake suite.
fn command(arguments: &[&str], environment: &[(&str, &str)], traces: &Path) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("a running program has a path"));
    command.args(arguments).env("RAFTLAB_FAKE", "1").env("RAFTLAB_TRACE_DIR", traces);
    for name in ["SEED", "SEEDS", "PATIENCE", "HASHES", "UNPROTECTED"] {
        command.env_remove(format!("RAFTLAB_{name}"));
    }
    command.env_remove("RUST_BACKTRACE").envs(environment.iter().copied());
    command
}

/// Returns the runs that the fake suite has reported in machine mode. There must be at least one.
fn reported_runs(output: &Output) -> Vec<RunLine> {
    let stdout = text(&output.stdout);
    let runs = stdout.lines().filter_map(|line| match serde_json::from_str(line) {
        Ok(Line::Run(run)) => Some(run),
        _ => None,
    });
    let runs: Vec<RunLine> = runs.collect();
    assert!(!runs.is_empty(), "{}{stdout}", text(&output.stderr));
    runs
}

/// Compares a text with a file of this crate, or updates the file if `RAFTLAB_UPDATE_GOLDEN` is
/// set.
fn assert_golden(file: &str, actual: &str) {
    let path = testkit::workspace_root().join("labs/scenario").join(file);
    if std::env::var_os("RAFTLAB_UPDATE_GOLDEN").is_some() {
        return std::fs::write(path, actual).expect("the golden file is writable");
    }
    let expected = std::fs::read_to_string(path).expect("the golden file exists");
    let difference =
        expected.lines().zip(actual.lines()).find(|(expected, actual)| expected != actual);
    assert!(
        expected == actual,
        "{file} differs from the output: {difference:?}. Review the difference, and accept it with \
         RAFTLAB_UPDATE_GOLDEN=1 cargo test -p scenario"
    );
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing in {text}");
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn temp_dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("a temporary directory can be created")
}
