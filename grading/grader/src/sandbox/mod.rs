//! Runs programs that contain student code with minimal privileges.
//!
//! Each program is supervised by a separate process, the watcher. The watcher limits time, memory,
//! disk space and output, and kills everything the program started, even if the grader itself is
//! killed. Isolation relies on Linux kernel mechanisms and is set up from the inside, by a process
//! that then executes the program:
//!
//! | level | isolation |
//! |---|---|
//! | full | bubblewrap: a private file system, private process IDs and a network without peers; plus everything from the next level |
//! | contained | a separate user if the grader runs as root; Landlock for files, seccomp for system calls; resource limits |
//! | chroot | as above, with a root directory of copies instead of Landlock; the compiler can access the grader's files |
//! | none | resource limits only |
//!
//! Requirements: bubblewrap 0.5, and user namespaces unless the grader runs as root; Linux 5.13 for
//! Landlock, and 6.12 to restrict signals with it; Linux 5.14 for the kernel to count only the
//! sandbox's own processes. Where it counts all of the user's, the watcher does the counting.
//!
//! This module never interprets a program's output, and never trusts a path, an exit code or a line
//! that a program prints.

#[cfg(target_os = "linux")]
pub mod doctor;
#[cfg(not(target_os = "linux"))]
pub mod doctor {
    //! `cargo grade doctor` on systems without a sandbox.

    /// Explains that the sandbox needs Linux.
    pub fn main() -> std::process::ExitCode {
        if let Err(error) = super::Sandbox::best() {
            println!("{error:#}");
        }
        std::process::ExitCode::FAILURE
    }
}
#[cfg(target_os = "linux")]
pub mod inside;
mod outcome;
mod plan;

pub use outcome::{LimitKind, Outcome};
pub use plan::{Limits, Purpose};

use anyhow::{Context, anyhow};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The degree of isolation.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// Resource limits only. Never selected automatically.
    None,
    /// A separate user, a chroot and seccomp, for root in containers without Landlock. The compiler
    /// can read your files, so only bundles select it automatically.
    Chroot,
    /// Landlock and seccomp, and a separate user if the grader runs as root.
    Contained,
    /// Adds namespaces: no other processes, no network, and only the specified files.
    Full,
}

impl std::fmt::Display for Level {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Level::None => "none",
            Level::Chroot => "chroot",
            Level::Contained => "contained",
            Level::Full => "full",
        })
    }
}

/// A sandbox that has been verified to work on this machine.
#[derive(Clone, Debug)]
pub struct Sandbox {
    level: Level,
    /// The `grade` executable, whose hidden `inside` command supervises and isolates programs.
    #[cfg_attr(
        not(target_os = "linux"),
        expect(dead_code, reason = "there is no isolation on other systems")
    )]
    helper: PathBuf,
}

/// A program to run, and the resources that it may access.
#[derive(Clone, Copy, Debug)]
pub struct Job<'a> {
    /// The executable, which is readable and executable inside the sandbox.
    pub program: &'a Path,
    /// The working directory. It is accessible only if `readable` or `writable` includes it.
    pub directory: &'a Path,
    /// Files and folders that the program may read and execute.
    pub readable: &'a [PathBuf],
    /// Folders with full access. If the grader runs as root, they are owned by another user while
    /// the program runs.
    pub writable: &'a [PathBuf],
    /// The resource limits.
    pub limits: Limits,
    /// The kind of program.
    pub purpose: Purpose,
}

impl Sandbox {
    /// Returns the highest level that works on this machine, but never one below
    /// [`Level::Contained`].
    ///
    /// # Errors
    /// Returns an error that says what is missing for each level and how to fix it.
    pub fn best() -> anyhow::Result<Sandbox> {
        Sandbox::at(Level::Full).or_else(|full| {
            Sandbox::at(Level::Contained)
                .map_err(|contained_error| anyhow!("{full:#}; {contained_error:#}"))
        })
    }

    /// Returns a sandbox at this level, provided that a program can be started in it.
    ///
    /// # Errors
    /// Returns an error that says what is missing and how to fix it.
    #[cfg(target_os = "linux")]
    pub fn at(level: Level) -> anyhow::Result<Sandbox> {
        let sandbox = Sandbox { level, helper: find_helper()? };
        doctor::check_starts(&sandbox).map(|()| sandbox)
    }

    /// Returns a sandbox at this level. This platform supports only the lowest level.
    ///
    /// # Errors
    /// Returns an error if a higher level is requested.
    #[cfg(not(target_os = "linux"))]
    pub fn at(level: Level) -> anyhow::Result<Sandbox> {
        match level {
            Level::None => Ok(Sandbox { level, helper: PathBuf::new() }),
            _ => anyhow::bail!(
                "the `{level}` sandbox requires Linux. Grade in a Linux virtual machine or \
                 container"
            ),
        }
    }

    /// Returns the level of isolation.
    pub fn level(&self) -> Level {
        self.level
    }

    /// Returns the command that starts this program. The caller adds its arguments.
    ///
    /// The environment is empty except for what the caller adds, and standard input is empty unless
    /// the caller sets it. Once the command has exited or been killed, all processes that the
    /// program started are gone. [`Outcome::from_status`] interprets the exit status.
    #[cfg(target_os = "linux")]
    pub fn command(&self, job: &Job<'_>) -> Command {
        let plan = plan::Plan::new(self.level, &self.helper, job);
        let mut command = Command::new(&self.helper);
        command.args([inside::COMMAND, inside::WATCH_COMMAND, &plan.to_text()]).arg(job.program);
        command.env_clear().stdin(Stdio::null());
        command
    }

    /// Like [`command`](Sandbox::command), for an interpreter that another program starts many
    /// times. What the sandbox has to copy for it is copied once, to the empty folder `scratch`.
    #[cfg(target_os = "linux")]
    pub(crate) fn reusable_command(
        &self,
        job: &Job<'_>,
        scratch: &Path,
    ) -> anyhow::Result<Command> {
        let mut plan = plan::Plan::new(self.level, &self.helper, job);
        plan.grader = None;
        if self.level == Level::Chroot {
            inside::chroot::create_for_interpreter(&mut plan, job.program, scratch)
                .context("cannot create the interpreter's root directory")?;
        }
        let mut command = Command::new(&self.helper);
        command.args([inside::COMMAND, inside::WATCH_COMMAND, &plan.to_text()]).arg(job.program);
        Ok(command)
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn reusable_command(&self, job: &Job<'_>, _: &Path) -> anyhow::Result<Command> {
        Ok(self.command(job))
    }

    /// Returns the command that starts this program. The caller adds its arguments. No limits are
    /// enforced on this platform.
    #[cfg(not(target_os = "linux"))]
    pub fn command(&self, job: &Job<'_>) -> Command {
        let mut command = Command::new(job.program);
        command.current_dir(job.directory).env_clear().stdin(Stdio::null());
        command
    }
}

/// Finds the `grade` executable: the current one or, in tests, the one that Cargo reports.
pub(crate) fn find_helper() -> anyhow::Result<PathBuf> {
    #[cfg(target_os = "linux")]
    if !inside::IS_SERVED.load(std::sync::atomic::Ordering::Relaxed) {
        return Ok(raftlab_cargo::program("grade")?);
    }
    std::env::current_exe().context("cannot determine the path of this executable")
}
