//! The job description that is passed to the watcher as a single-line JSON argument.
//!
//! The *watcher* is a separate process that starts a sandboxed program and enforces its limits. A
//! `Plan` tells it how to isolate the program. The watcher fills in the remaining fields, and
//! passes the plan on to the process that applies it.

use super::{Job, Level};
use anyhow::anyhow;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The kind of program. Compiling runs no student code, because there are no build scripts and no
/// procedural macros.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Purpose {
    /// `cargo` or `rustc`. It can access the machine's compilers and `/proc`, and runs as the
    /// grader's own user.
    Build,
    /// A program that contains student code.
    Run,
}

/// The resource limits of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Maximum wall-clock running time.
    pub time: Duration,
    /// Maximum memory in bytes, for each process and for all of them together.
    pub memory: u64,
    /// Maximum number of concurrent processes and threads.
    pub processes: u64,
    /// Maximum number of open files per process.
    pub open_files: u64,
    /// Maximum number of bytes that the program may add to its writable folders, and maximum size
    /// of each file.
    pub disk: u64,
    /// Maximum number of bytes of output.
    pub output: u64,
}

impl Limits {
    /// Limits that are generous enough to build any submission.
    pub const BUILD: Limits = Limits {
        time: Duration::from_secs(300),
        memory: 4 << 30,
        processes: 512,
        open_files: 4096,
        disk: 4 << 30,
        output: 64 << 20,
    };
    /// Limits that are generous enough for any test program.
    pub const RUN: Limits = Limits {
        time: Duration::from_secs(120),
        memory: 2 << 30,
        processes: 128,
        open_files: 1024,
        disk: 256 << 20,
        output: 256 << 20,
    };
}

/// A [`Job`] in the form passed to the watcher.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) level: Level,
    pub(super) purpose: Purpose,
    pub(super) limits: Limits,
    pub(super) directory: PathBuf,
    pub(super) readable: Vec<PathBuf>,
    pub(super) writable: Vec<PathBuf>,
    /// The `grade` executable.
    pub(super) helper: PathBuf,
    /// The process ID of the grader. When it exits, the program is killed. `None` for whichever
    /// process starts the watcher.
    pub(super) grader: Option<u32>,
    /// The user that the program runs as; `None` for the grader's own.
    pub(super) user: Option<u32>,
    /// The folder that becomes the program's root directory, at the `chroot` level.
    pub(super) root: Option<PathBuf>,
    /// The allowance for other programs' processes and threads, if the kernel counts them towards
    /// the program's limit. The watcher then enforces the limit itself.
    pub(super) other_tasks: Option<u64>,
}

impl Plan {
    pub(super) fn new(level: Level, helper: &Path, job: &Job<'_>) -> Plan {
        Plan {
            level,
            purpose: job.purpose,
            limits: job.limits,
            directory: job.directory.to_owned(),
            readable: job.readable.to_vec(),
            writable: job.writable.to_vec(),
            helper: helper.to_owned(),
            grader: Some(std::process::id()),
            user: None,
            root: None,
            other_tasks: None,
        }
    }

    /// Serializes the plan. If a path is not UTF-8, the result is an empty plan, which the watcher
    /// rejects.
    pub(super) fn to_text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    pub(super) fn parse(text: &str) -> anyhow::Result<Plan> {
        serde_json::from_str(text).map_err(|error| {
            anyhow!(
                "the sandbox received an invalid plan, possibly because a path is not UTF-8: \
                 {error}"
            )
        })
    }
}
