//! The final message and exit code of commands that write generated files or, with `--check`,
//! report which are out of date.

use std::process::ExitCode;

/// Reports which files changed or would change. `command` is the command that regenerates them.
pub fn finish(changed: &[String], check: bool, command: &str) -> ExitCode {
    match (changed, check) {
        ([], _) => println!("Everything is up to date."),
        (changed, false) => println!("Updated; review the diff: {}", changed.join(", ")),
        (changed, true) => {
            eprintln!(
                "error: out of date: {}. Update with `{command}`, and review the diff",
                changed.join(", ")
            );
            return ExitCode::from(1);
        }
    }
    ExitCode::SUCCESS
}
