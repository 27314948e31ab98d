//! Runs the program the way users and service managers do: as a process, with files, options, signals and sockets.

mod access;
mod cluster;
mod join;
mod operators;
mod restore;
mod settings;
mod upgrade;

use std::process::{Command, Output};
use std::time::{Duration, Instant};

/// Long enough for any step, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a command with these options that does not inherit settings from the test environment.
fn kvserver(options: &[&str]) -> Command {
    let mut command = labrpc::process::command(env!("CARGO_BIN_EXE_kvserver"));
    command.args(options);
    command
}

fn output(command: &mut Command) -> (Option<i32>, String, String) {
    let Output { status, stdout, stderr } = command.output().expect("the program starts");
    let text = |bytes| String::from_utf8(bytes).expect("the output is text");
    (status.code(), text(stdout), text(stderr))
}

/// Polls `check` until it returns a value.
fn wait_for<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let begin = Instant::now();
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(begin.elapsed() < TIMEOUT, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
