//! A parent process that outlives the tests: it relaunches the test program as a child and waits
//! for it.
//!
//! Code that tries to terminate the program from a run's own thread is intercepted and reported
//! like any other failure. This module handles all other causes: an exit on another thread, an
//! external signal, the machine running out of memory, or a platform without that protection. A
//! program that exits with code 0 before its last test must not count as a pass, and only another
//! process can detect that.
//!
//! The child's standard input is a pipe through which it reports its progress to the parent, one
//! line per event.
//!
//! Under a debugger there is only one process.
//!
//! This module never judges a test or changes what the tests print.

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::OnceLock;

/// The exit code when any test fails.
pub(crate) const FAILURE_EXIT_CODE: u8 = 101;
/// Internal environment variable that passes the parent's process ID to the child.
const PARENT_PID_VAR: &str = "RAFTLAB_SUPERVISOR";
/// Number of printed lines to show if the program exits early.
const MAX_PRINTED_LINES: usize = 20;
/// The pipe to the parent process.
static PARENT_PIPE: OnceLock<File> = OnceLock::new();

/// Calls `run_tests` in a child process and returns its exit code. If the child cannot be started,
/// the tests run in this process.
pub(crate) fn supervise(run_tests: impl FnOnce() -> u8) -> u8 {
    if std::env::var(PARENT_PID_VAR).is_ok_and(|pid| Some(pid) == parent_pid()) {
        connect();
        let code = run_tests();
        report_end();
        return code;
    }
    if is_debugged() { run_tests() } else { run_child().unwrap_or_else(run_tests) }
}

/// Returns whether a debugger is attached to this process, since it would not follow the child.
/// Only Linux can detect this; on other systems, set `RAFTLAB_ONE_PROCESS` when debugging.
fn is_debugged() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let tracer = status.lines().find_map(|line| line.strip_prefix("TracerPid:"));
    tracer.is_some_and(|tracer| tracer.trim() != "0")
        || std::env::var_os("RAFTLAB_ONE_PROCESS").is_some()
}

/// Returns the process ID of the parent, or `None` on platforms that do not report it.
fn parent_pid() -> Option<String> {
    #[cfg(unix)]
    return Some(std::os::unix::process::parent_id().to_string());
    #[cfg(not(unix))]
    return None;
}

/// Opens the pipe to the parent, which is this process's standard input.
fn connect() {
    #[cfg(unix)]
    {
        use std::os::fd::AsFd;
        if let Ok(pipe) = std::io::stdin().as_fd().try_clone_to_owned() {
            let _ = PARENT_PIPE.set(File::from(pipe));
        }
    }
}

/// What the child has reported so far.
#[derive(Default)]
struct Progress {
    /// The tests that have started but not ended.
    running: BTreeSet<String>,
    /// The last lines that the code under test printed.
    printed_lines: VecDeque<String>,
    /// Whether the child has announced a normal exit.
    has_ended: bool,
}

impl Progress {
    /// Applies a line from the child: `+TEST` or `-TEST` when a test starts or ends
    /// ([`track_test`]), `=TEXT` for printed text ([`report_printed`]), or `end` ([`report_end`]).
    fn apply(&mut self, line: &str) {
        if let Some(test) = line.strip_prefix('+') {
            self.running.insert(test.to_owned());
        } else if let Some(test) = line.strip_prefix('-') {
            self.running.remove(test);
        } else if let Some(text) = line.strip_prefix('=') {
            self.printed_lines.push_back(text.to_owned());
            if self.printed_lines.len() > MAX_PRINTED_LINES {
                self.printed_lines.pop_front();
            }
        } else {
            self.has_ended = true;
        }
    }
}

/// Runs this program again as a child, and returns the exit code for this process. Returns `None`
/// if the child cannot be started.
fn run_child() -> Option<u8> {
    // The child recognizes its role by its parent's ID, which some platforms do not report.
    parent_pid()?;

    let (reader, writer) = std::io::pipe().ok()?;
    let mut command = Command::new(std::env::current_exe().ok()?);
    command
        .args(std::env::args_os().skip(1))
        .env(PARENT_PID_VAR, std::process::id().to_string())
        .stdin(Stdio::from(writer));
    let mut child = match command.spawn() {
        Ok(child) => child,
        Err(error) => {
            let program = command.get_program().display();
            eprintln!("warning: cannot start {program}: {error}. The tests run in this process");
            return None;
        }
    };
    // The command holds the other end of the pipe, which would otherwise never close.
    drop(command);

    // Follow the child until it exits.
    let mut progress = Progress::default();
    for line in BufReader::new(reader).lines().map_while(Result::ok) {
        progress.apply(&line);
    }
    let status = match child.wait() {
        Ok(status) => status,
        Err(error) => {
            eprintln!("\nerror: cannot wait for the test program: {error}");
            return Some(FAILURE_EXIT_CODE);
        }
    };

    // Trust its exit code only if it has announced its exit.
    if progress.has_ended
        && let Some(code) = status.code()
    {
        return Some(u8::try_from(code).unwrap_or(FAILURE_EXIT_CODE));
    }
    print_early_exit(progress, status);
    Some(FAILURE_EXIT_CODE)
}

fn print_early_exit(Progress { running, printed_lines, .. }: Progress, status: ExitStatus) {
    let running: Vec<String> = running.into_iter().collect();
    let suffix =
        if running.is_empty() { String::new() } else { format!(" during {}", running.join(", ")) };
    eprintln!(
        "\nerror: the test program ended early{suffix} ({status}). Tests without a result did not \
         pass. The whole program was terminated, either by the code under test or externally."
    );
    if !printed_lines.is_empty() {
        eprintln!("Last lines printed by the code:");
        for line in &printed_lines {
            eprintln!("  {line}");
        }
    }
}

/// Sends a line to the parent, if there is one.
fn report(line: &str) {
    let Some(mut parent) = PARENT_PIPE.get() else { return };
    // Use a single write per line so that lines from different threads do not interleave.
    if parent.write_all(format!("{line}\n").as_bytes()).is_err() {
        // The parent was killed, which means that the tests should stop.
        labrpc_interpose::end_program(FAILURE_EXIT_CODE);
    }
}

/// Exits if the parent was killed, which means that the tests should stop.
pub(crate) fn exit_with_parent() {
    if PARENT_PIPE.get().is_some() && std::env::var(PARENT_PID_VAR).ok() != parent_pid() {
        labrpc_interpose::end_program(FAILURE_EXIT_CODE);
    }
}

/// Reports that the program is exiting normally.
pub(crate) fn report_end() {
    report("end");
}

/// Runs a test, and reports its start and end to the parent, along with its name and seed.
pub(crate) fn track_test<T>(test: &str, seed: Option<u64>, action: impl FnOnce() -> T) -> T {
    let run = seed.map_or_else(|| test.to_owned(), |seed| format!("{test} with seed {seed}"));
    report(&format!("+{run}"));
    let result = action();
    report(&format!("-{run}"));
    result
}

/// Reports a line that the code under test printed.
pub(crate) fn report_printed(line: &str) {
    report(&format!("={}", line.replace('\n', " ")));
}
