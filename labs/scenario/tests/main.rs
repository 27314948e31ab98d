//! Black-box tests for the harness. This binary has two roles: it is the test suite, and it is also a fake scenario
//! suite that the tests launch with `RAFTLAB_FAKE` set.

#[macro_use]
mod test_list;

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

use std::path::Path;
use std::process::{Command, ExitCode, Output};

fn main() -> ExitCode {
    match std::env::var("RAFTLAB_FAKE").as_deref() {
        Ok("habits") => return scenario::main(&habits::suite::scenarios(), Vec::new()),
        Ok("tools") => return scenario::main_with(&fake::scenarios(), Vec::new(), Some(&tools::FAKE_TOOLS)),
        #[cfg(target_os = "linux")]
        Ok("processes") => {
            return scenario::main_with(
                &processes::suite::scenarios(),
                Vec::new(),
                Some(&processes::suite::TOOLS),
            );
        }
        Ok("troubled") => return scenario::main(&fake::shrinkable_scenarios(), Vec::new()),
        Ok(_) => return scenario::main(&fake::scenarios(), Vec::new()),
        Err(_) => {}
    }
    let tests = trials::TESTS
        .iter()
        .chain(reports::TESTS)
        .chain(machine::TESTS)
        .chain(endings::TESTS)
        .chain(habits::TESTS)
        .chain(shrinks::TESTS)
        .chain(tools::TESTS);
    #[cfg(target_os = "linux")]
    let tests = tests.chain(processes::TESTS);
    scenario::main(&[], tests.map(test_list::extra_test).collect())
}

/// Runs the fake suite with the given arguments and environment variables.
fn run_fake_suite(arguments: &[&str], environment: &[(&str, &str)], traces: &Path) -> Output {
    command(arguments, environment, traces).output().expect("the suite starts")
}

/// Returns the command that runs the fake suite.
fn command(arguments: &[&str], environment: &[(&str, &str)], traces: &Path) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("a running program has a path"));
    command.args(arguments).env("RAFTLAB_FAKE", "1").env("RAFTLAB_TRACE_DIR", traces);
    command
        .env_remove("RAFTLAB_SEED")
        .env_remove("RAFTLAB_SEEDS")
        .env_remove("RAFTLAB_PATIENCE")
        .env_remove("RAFTLAB_HASHES")
        .env_remove("RAFTLAB_UNPROTECTED")
        .env_remove("RUST_BACKTRACE");
    command.envs(environment.iter().copied());
    command
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn temp_dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("a temporary directory can be created")
}
