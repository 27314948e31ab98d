//! Runs git in a student's clone, with the instructor's settings and credentials.
//!
//! Invariant: a command never prompts, runs no hook, ends within its time limit, and never falls
//! back on a repository in a parent folder.

use anyhow::{Context, anyhow, bail};
use std::fs::File;
use std::io::{Read, Seek};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The variables that could point git to another repository.
const REPOSITORY_VARIABLES: [&str; 5] = [
    "GIT_INDEX_FILE",
    "GIT_COMMON_DIR",
    "GIT_OBJECT_DIRECTORY",
    "GIT_ALTERNATE_OBJECT_DIRECTORIES",
    "GIT_NAMESPACE",
];
const ENVIRONMENT: [(&str, &str); 6] = [
    // Other transports, such as `ext::`, run programs.
    ("GIT_ALLOW_PROTOCOL", "file:git:http:https:ssh"),
    ("GIT_TERMINAL_PROMPT", "0"),
    ("GIT_ASKPASS", ""),
    ("GCM_INTERACTIVE", "never"),
    // This makes ssh's prompts fail, without replacing the instructor's ssh command.
    ("SSH_ASKPASS", "false"),
    ("SSH_ASKPASS_REQUIRE", "force"),
];
/// The commands that wait for a server. The others end by themselves, and a checkout that is
/// stopped halfway would look like an edit.
#[cfg(target_os = "linux")]
const REMOTE_COMMANDS: [&str; 3] = ["clone", "fetch", "ls-remote"];
/// Maximum size of git's error message. A server can add any text to it.
const MAX_MESSAGE_BYTES: u64 = 1024;

/// A handle for running git in one folder.
pub(super) struct Git {
    folder: PathBuf,
    timeout: Duration,
}

impl Git {
    pub(super) fn new(folder: &Path, timeout: Duration) -> anyhow::Result<Git> {
        Ok(Git { folder: std::path::absolute(folder)?, timeout })
    }

    /// Runs a command. Returns its output without the last line break.
    pub(super) fn run(&self, arguments: &[&str]) -> anyhow::Result<String> {
        // Reading a pipe would block for as long as one of git's children lives.
        let mut output = tempfile::tempfile().context("cannot create a temporary file")?;
        let mut errors = tempfile::tempfile().context("cannot create a temporary file")?;
        let mut command = self.command(arguments);
        command.stdout(output.try_clone()?).stderr(errors.try_clone()?);

        #[cfg(target_os = "linux")]
        let _guard = if REMOTE_COMMANDS.contains(&arguments[0]) {
            Some(Guard::spawn(&mut command).context("cannot start /bin/sh")?)
        } else {
            None
        };
        let child = command.spawn().context("cannot start git")?;
        let status = self.wait(child)?;
        if status.success() {
            return Ok(read(&mut output, u64::MAX)?.trim_end().to_owned());
        }

        let message = read(&mut errors, MAX_MESSAGE_BYTES)?;
        let message = Vec::from_iter(message.split_whitespace()).join(" ");
        let cause = if message.is_empty() { status.to_string() } else { message };
        Err(anyhow!("git {} failed: {}", arguments[0], cause.trim_end_matches('.')))
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("git");
        for setting in ["core.hooksPath=/dev/null", "gc.auto=0", "submodule.recurse=false"] {
            command.args(["-c", setting]);
        }
        command.args(arguments).current_dir(&self.folder).stdin(Stdio::null());

        for name in REPOSITORY_VARIABLES {
            command.env_remove(name);
        }
        command.env("GIT_DIR", self.folder.join(".git")).env("GIT_WORK_TREE", &self.folder);
        command.envs(ENVIRONMENT);
        if arguments[0] == "clone" {
            command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE");
        }

        #[cfg(target_os = "linux")]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        command
    }

    fn wait(&self, mut child: Child) -> anyhow::Result<ExitStatus> {
        let start = Instant::now();
        while start.elapsed() < self.timeout {
            if let Some(status) = child.try_wait()? {
                return Ok(status);
            }
            std::thread::sleep(Duration::from_millis(5));
        }

        // This also ends ssh, and lets git remove its lock files.
        #[cfg(target_os = "linux")]
        {
            use nix::sys::signal::{Signal, killpg};
            use nix::unistd::{Pid, getpgid};
            if let Ok(group) = getpgid(Some(Pid::from_raw(child.id() as i32))) {
                let _ = killpg(group, Signal::SIGTERM);
            }
            std::thread::sleep(Duration::from_millis(200));
        }
        let _ = child.kill();
        let _ = child.wait();
        bail!("git timed out after {} s. Try again, or raise --timeout", self.timeout.as_secs())
    }
}

/// A shell that ends git's process group if the grader exits first. Ctrl-C does not reach that group.
#[cfg(target_os = "linux")]
struct Guard(Child);

#[cfg(target_os = "linux")]
impl Guard {
    /// Starts the shell, and sets `git` to start in its group, so that git is never unguarded.
    fn spawn(git: &mut Command) -> std::io::Result<Guard> {
        labrpc::process::spawn_group_guard(git, "TERM").map(Guard)
    }
}

#[cfg(target_os = "linux")]
impl Drop for Guard {
    fn drop(&mut self) {
        // Spare the rest of the group, which may include git's credential cache.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn read(file: &mut File, max_bytes: u64) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.take(max_bytes).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
