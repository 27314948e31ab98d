//! How a sandboxed program ended. The watcher encodes this in its exit code. The program controls
//! only a subset of the possible values, so it cannot pretend that the sandbox stopped it.

use std::process::ExitStatus;

/// The first of the watcher's own exit codes. If a program exits with a code in this range,
/// `FIRST_WATCHER_CODE - 1` is reported instead.
const FIRST_WATCHER_CODE: i32 = 240;
/// As in a shell, a program killed by a signal is reported as this value plus the signal's number.
const SIGNAL_BASE: i32 = 128;
/// The highest signal number on Linux.
const MAX_SIGNAL: i32 = 64;

/// The limit that a program exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitKind {
    /// The running time.
    Time,
    /// Total memory across all of the program's processes.
    Memory,
    /// Disk usage in the program's folders.
    Disk,
    /// The amount of output.
    Output,
    /// The number of processes and threads.
    Processes,
}

/// How a program ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It exited with this code.
    Code(i32),
    /// It was killed by a signal, for example after an abort or a stack overflow.
    Signal(i32),
    /// It was stopped because it exceeded a limit.
    Exceeded(LimitKind),
    /// It was never started. The reason is on standard error.
    NotStarted,
    /// The grader or the watcher was killed, or the output pipe was closed.
    Abandoned,
}

impl Outcome {
    /// The outcomes that the watcher's own exit codes stand for, from [`FIRST_WATCHER_CODE`] up.
    const WATCHER_OUTCOMES: [Outcome; 7] = [
        Outcome::Exceeded(LimitKind::Time),
        Outcome::Exceeded(LimitKind::Memory),
        Outcome::Exceeded(LimitKind::Disk),
        Outcome::Exceeded(LimitKind::Output),
        Outcome::NotStarted,
        Outcome::Abandoned,
        Outcome::Exceeded(LimitKind::Processes),
    ];

    /// Interprets the exit status of a [`super::Sandbox::command`].
    pub fn from_status(status: ExitStatus) -> Outcome {
        match status.code() {
            None => Outcome::Abandoned,
            Some(code) if code >= FIRST_WATCHER_CODE => {
                let index = (code - FIRST_WATCHER_CODE) as usize;
                Outcome::WATCHER_OUTCOMES.get(index).copied().unwrap_or(Outcome::Abandoned)
            }
            Some(code) if (SIGNAL_BASE + 1..=SIGNAL_BASE + MAX_SIGNAL).contains(&code) => {
                Outcome::Signal(code - SIGNAL_BASE)
            }
            Some(code) => Outcome::Code(code),
        }
    }

    /// Returns the watcher's exit code for this outcome.
    #[cfg(target_os = "linux")]
    pub(super) fn to_code(self) -> i32 {
        match self {
            Outcome::Code(code) => code.clamp(0, FIRST_WATCHER_CODE - 1),
            Outcome::Signal(signal) => SIGNAL_BASE + signal,
            Outcome::Exceeded(_) | Outcome::NotStarted | Outcome::Abandoned => {
                let index = Outcome::WATCHER_OUTCOMES.iter().position(|outcome| *outcome == self);
                FIRST_WATCHER_CODE + index.expect("all of the watcher's outcomes are listed") as i32
            }
        }
    }
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let message = match self {
            Outcome::Code(code) => return write!(f, "it exited with code {code}"),
            Outcome::Signal(6) => "it aborted (signal 6)",
            Outcome::Signal(11) => "it accessed invalid memory (signal 11)",
            Outcome::Signal(25) => "it exceeded the file size limit (signal 25)",
            Outcome::Signal(signal) => return write!(f, "it was killed by signal {signal}"),
            Outcome::Exceeded(LimitKind::Time) => "it exceeded the time limit",
            Outcome::Exceeded(LimitKind::Memory) => "it exceeded the memory limit",
            Outcome::Exceeded(LimitKind::Disk) => "it exceeded the disk limit",
            Outcome::Exceeded(LimitKind::Output) => "it exceeded the output limit",
            Outcome::Exceeded(LimitKind::Processes) => "it exceeded the process limit",
            Outcome::NotStarted => "the sandbox could not start it",
            Outcome::Abandoned => "it was interrupted externally",
        };
        f.write_str(message)
    }
}
