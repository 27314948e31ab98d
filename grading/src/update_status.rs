//! The final message and exit code of commands that write generated files or, with `--check`,
//! report which are out of date.

use std::process::ExitCode;

/// Reports which files changed or would change. `command` is the command that regenerates them.
pub fn finish(changed: &[String], check: bool, command: &str) -> ExitCode {
    if changed.is_empty() {
        println!("Everything is up to date.");
        return ExitCode::SUCCESS;
    }

    let files = changed.join(", ");
    if check {
        eprintln!("error: out of date: {files}. Update with `{command}`, and review the diff");
        return ExitCode::from(1);
    }
    println!("Updated; review the diff: {files}");
    ExitCode::SUCCESS
}
