//! The program's output: results, and what the code under test prints.
//!
//! In machine mode (`--raftlab`), other programs parse standard output, so only this module writes
//! to it. Anything else written there, for example by student code, is redirected to standard
//! error so that it cannot be mistaken for a result.

use anyhow::Context;
use serde::Serialize;
use std::cell::Cell;
use std::fs::File;
use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use tracecheck_schema::{Header, Node};

/// The original standard output, once other output is redirected.
static ORIGINAL_STDOUT: OnceLock<File> = OnceLock::new();
/// Whether printed lines are shown immediately.
static SHOW_PRINTS: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// Whether this thread is repeating a run whose output has already been shown.
    static IS_REPEATING: Cell<bool> = const { Cell::new(false) };
}

/// Reserves standard output for results.
pub(crate) fn reserve_stdout() {
    #[cfg(unix)]
    {
        use std::os::fd::AsFd;
        if let Ok(descriptor) = io::stdout().as_fd().try_clone_to_owned() {
            let _ = ORIGINAL_STDOUT.set(File::from(descriptor));
            labrpc_interpose::divert_output();
        }
    }
}

/// Prints a JSON object on one line.
pub(crate) fn print(line: &impl Serialize) -> anyhow::Result<()> {
    let text = serde_json::to_string(line)?;
    write_line(&text).context("cannot write the results")
}

/// Prints one line immediately.
pub(crate) fn write_line(line: &str) -> io::Result<()> {
    let line = format!("{line}\n");
    match ORIGINAL_STDOUT.get() {
        Some(mut results) => results.write_all(line.as_bytes()),
        None => {
            io::stdout().write_all(line.as_bytes())?;
            io::stdout().flush()
        }
    }
}

/// From now on, echoes every line that the code under test prints.
pub(crate) fn show_prints() {
    SHOW_PRINTS.store(true, Ordering::Relaxed);
}

/// Sets whether this thread is repeating a run.
pub(crate) fn set_repeating(is_repeating: bool) {
    IS_REPEATING.set(is_repeating);
}

pub(crate) fn is_repeating() -> bool {
    IS_REPEATING.get()
}

/// Forwards a printed line to the supervisor, and echoes it if echoing is enabled.
pub(crate) fn show(header: &Header, t_ns: u64, node: Node, line: &str) {
    if is_repeating() {
        return;
    }
    let run = &header.run;
    let seconds = t_ns as f64 / 1e9;
    let line = format!("{} {}, {node} at {seconds:.4} s: {line}", run.name, run.seed);
    if SHOW_PRINTS.load(Ordering::Relaxed) {
        // If standard output is closed, there is no reader.
        let _ = writeln!(io::stdout(), "{line}");
    }
    crate::running::supervisor::report_printed(&line);
}
