//! `grade inside …`: the internal processes between the grader and a program that contains student
//! code. This command is not meant to be run by users.
//!
//! ```text
//! grader ─▶ watch ─┬▶ guard                      kills the process group when the watcher is gone
//!                  └▶ (bubblewrap ─▶) apply      isolates itself, and executes the program
//! ```

mod apply;
mod bubblewrap;
pub(super) mod chroot;
mod processes;
mod seccomp;
mod watch;

use super::plan::Plan;
use anyhow::{anyhow, bail};
use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

/// The hidden command.
pub const COMMAND: &str = "inside";
/// The subcommand for the watcher, which stays outside the sandbox.
pub(super) const WATCH_COMMAND: &str = "watch";
const GUARD_COMMAND: &str = "guard";
const APPLY_COMMAND: &str = "apply";
/// The subcommand for the doctor's test program.
pub(super) const TRY_COMMAND: &str = "try";

/// `apply` prints this marker immediately before executing the program. If it is missing, the
/// program never started.
const STARTED_MARKER: &[u8] = b"\0the walls stand\n";

/// Whether the running executable handles `grade inside`. A test program does not.
pub(super) static IS_SERVED: AtomicBool = AtomicBool::new(false);

/// Handles `grade inside …`. Returns `None` for all other commands.
pub fn serve(mut arguments: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    IS_SERVED.store(true, Ordering::Relaxed);
    if arguments.next()? != COMMAND {
        return None;
    }
    let subcommand = arguments.next().unwrap_or_default();
    let result = match subcommand.to_str() {
        Some(GUARD_COMMAND) => watch::guard(arguments.next()),
        Some(TRY_COMMAND) => return Some(super::doctor::attempt(arguments)),
        Some(WATCH_COMMAND) => {
            parse_job(arguments).and_then(|(plan, program)| watch::watch(plan, &program))
        }
        Some(APPLY_COMMAND) => {
            parse_job(arguments).and_then(|(plan, program)| apply::apply(&plan, &program))
        }
        _ => Err(anyhow!("`grade inside` is internal to the sandbox. Use `cargo grade run`")),
    };
    Some(result.unwrap_or_else(|error| {
        eprintln!("the sandbox cannot start a program: {error:#}");
        exit_code(super::Outcome::NotStarted)
    }))
}

/// Parses the arguments of `watch` and `apply`: a plan, followed by the program's command line.
fn parse_job(
    mut arguments: impl Iterator<Item = OsString>,
) -> anyhow::Result<(Plan, Vec<OsString>)> {
    let plan = Plan::parse(&arguments.next().unwrap_or_default().to_string_lossy())?;
    let program: Vec<OsString> = arguments.collect();
    if program.is_empty() {
        bail!("no program was given");
    }
    Ok((plan, program))
}

fn exit_code(outcome: super::Outcome) -> ExitCode {
    ExitCode::from(u8::try_from(outcome.to_code()).unwrap_or(u8::MAX))
}
