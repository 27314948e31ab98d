//! Tests of the commands that run scenarios, on a generated suite: `soak`, `stress`, `shrink`,
//! `replay` and `watch`. `step` uses a browser and the test program of lab 2.
//!
//! This program has two roles. Started directly, it is the test suite. Started by a command with
//! the internal variable `RAFTLAB_SUITE` set, it is a test program with simple scenarios.

#[macro_use]
extern crate scenario_fixtures;

mod seeds;
mod shrunk;
mod step;
mod suite;
// Uses a shell script in place of cargo.
#[cfg(unix)]
mod watch;

use std::path::Path;
use std::process::{Command, ExitCode};
use tempfile::TempDir;

fn main() -> ExitCode {
    match std::env::var("RAFTLAB_SUITE").as_deref() {
        #[cfg(unix)]
        Ok("slow") => return scenario::main(&watch::slow_scenarios(), Vec::new()),
        Ok("slow-first-seed") => return scenario::main(&[suite::slow_first_seed()], Vec::new()),
        Ok("editing") => return scenario::main(&suite::editing_scenarios(), Vec::new()),
        Ok(_) => return scenario::main(&suite::scenarios(), Vec::new()),
        Err(_) => {}
    }
    let tests = seeds::TESTS.iter().chain(shrunk::TESTS);
    #[cfg(unix)]
    let tests = tests.chain(watch::TESTS);
    let to_test = |&(name, test): &(&str, fn())| -> testkit::Test {
        (name.trim_start_matches("e2e::").to_owned(), Box::new(test))
    };
    let browser_tests = testkit::tests![
        step::an_election_can_be_played_and_explained,
        step::an_impossible_step_is_explained_and_not_added,
        step::a_scripted_test_needs_no_seed,
        step::guards_are_resolved_before_a_script_is_shown,
        step::tests_are_found_by_their_full_names,
        step::a_file_is_not_mistaken_for_a_test,
        step::scripts_that_cannot_start_are_reported,
        step::a_lost_message_is_sent_again,
        step::the_next_step_answers_a_question,
        step::automatic_play_has_the_selected_faults_and_is_reproducible,
        step::a_double_click_delivers_even_if_the_message_moves,
        step::nothing_is_obscured_on_a_small_screen,
        step::requests_with_a_wrong_path_or_host_are_rejected,
    ];
    testkit::run(tests.map(to_test).chain(browser_tests).collect())
}

/// Runs a `cargo labs` command on the generated suite.
fn labs(arguments: &[&str]) -> (Option<i32>, String, String) {
    output_of(&mut command(arguments))
}

/// Runs a command. Returns the exit code, standard output and standard error.
fn output_of(command: &mut Command) -> (Option<i32>, String, String) {
    let output = command.output().expect("the command starts");
    let to_text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), to_text(&output.stdout), to_text(&output.stderr))
}

/// Prepares a `cargo labs` command for the generated suite.
fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(testkit::built_program("labs"));
    let executable = std::env::current_exe().expect("a running program has a path");
    command.args(arguments).arg("--binary").arg(executable);
    command.env("RAFTLAB_SUITE", "all").env_remove("RAFTLAB_PATIENCE");
    command
}

fn directory() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

fn path_text(path: &Path) -> &str {
    path.to_str().expect("the path is UTF-8")
}
