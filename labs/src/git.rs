//! Runs git as a separate program.
//!
//! Never changes settings, runs hooks or prompts for input.

use anyhow::{Context, anyhow, bail};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The commit author to use if no git user is configured.
const AUTHOR_NAME: &str = "raftlab";
const AUTHOR_EMAIL: &str = "raftlab@localhost";

/// A handle for running git in a directory.
#[derive(Clone, Debug)]
pub struct Git {
    directory: PathBuf,
    environment: Vec<(&'static str, String)>,
}

impl Git {
    /// Returns a handle for this directory. `GIT_DIR` and similar environment variables are
    /// ignored.
    pub fn at(directory: &Path) -> Git {
        Git { directory: directory.to_owned(), environment: Vec::new() }
    }

    /// Sets the kit as the commit author.
    #[must_use]
    pub fn as_kit(mut self) -> Git {
        self.environment.extend(
            ["GIT_AUTHOR_NAME", "GIT_COMMITTER_NAME"].map(|name| (name, AUTHOR_NAME.into())),
        );
        self.environment.extend(
            ["GIT_AUTHOR_EMAIL", "GIT_COMMITTER_EMAIL"].map(|name| (name, AUTHOR_EMAIL.into())),
        );
        self
    }

    /// Sets the commit date, in seconds since the Unix epoch.
    #[must_use]
    pub fn with_date(mut self, seconds: u64) -> Git {
        for name in ["GIT_AUTHOR_DATE", "GIT_COMMITTER_DATE"] {
            self.environment.push((name, format!("@{seconds} +0000")));
        }
        self
    }

    /// Returns the abbreviated hash of the current commit, with `-dirty` appended if files have
    /// been modified.
    ///
    /// # Errors
    /// See [`Git::run`].
    pub fn head_commit(&self) -> anyhow::Result<String> {
        self.run(&["describe", "--always", "--dirty", "--exclude=*"])
    }

    /// Returns whether the directory is in a repository whose current branch has a commit.
    ///
    /// # Errors
    /// See [`Git::run`]. Git may refuse a repository, for example if another user owns it.
    pub fn has_commit(&self) -> anyhow::Result<bool> {
        if !in_checkout(&self.directory) {
            return Ok(false);
        }
        Ok(!self.run(&["rev-parse", "--revs-only", "HEAD"])?.is_empty())
    }

    /// Runs git. Returns its output without the trailing newlines.
    ///
    /// # Errors
    /// On failure, returns git's own error message, or the reason git could not be started.
    pub fn run(&self, arguments: &[&str]) -> anyhow::Result<String> {
        self.run_with_paths(arguments, &[])
    }

    /// Runs a git command that reads NUL-terminated paths from standard input.
    ///
    /// # Errors
    /// See [`Git::run`].
    pub fn run_with_paths(&self, arguments: &[&str], paths: &[&str]) -> anyhow::Result<String> {
        self.run_with_input(
            arguments,
            &paths.iter().map(|path| format!("{path}\0")).collect::<String>(),
        )
    }

    /// Runs a git command that reads this text from standard input.
    ///
    /// # Errors
    /// See [`Git::run`].
    pub fn run_with_input(&self, arguments: &[&str], input: &str) -> anyhow::Result<String> {
        // Disable hooks, ignore a repository that the environment names, and take paths literally.
        let mut command = Command::new("git");
        command
            .current_dir(&self.directory)
            .args(["-c", "core.hooksPath=.git/no-hooks"])
            .args(arguments);
        for name in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_PREFIX"] {
            command.env_remove(name);
        }
        command.env("GIT_LITERAL_PATHSPECS", "1").envs(self.environment.clone());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|error| match error.kind() {
            // A missing directory gives the same error.
            std::io::ErrorKind::NotFound if self.directory.is_dir() => {
                anyhow!("git is not installed or not in the PATH")
            }
            _ => anyhow!("cannot start git in {}: {error}", self.directory.display()),
        })?;

        // Write the input and close the pipe. Ignore a write error: if git exits before it has read
        // everything, its own error message gives the reason.
        if let Some(mut stdin) = child.stdin.take() {
            let _ = stdin.write_all(input.as_bytes());
        }
        let output = child.wait_with_output().context("cannot run git")?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).trim_end_matches('\n').to_owned());
        }

        // Some commands, such as `commit`, explain a failure on standard output.
        let message = if output.stderr.is_empty() { &output.stdout } else { &output.stderr };
        let message = String::from_utf8_lossy(message);
        let subcommand = arguments.first().unwrap_or(&"");
        if message.trim().is_empty() {
            bail!("git {subcommand} failed: {}", output.status);
        }
        bail!("git {subcommand} failed: {}", message.trim())
    }

    /// Runs a git command that prints NUL-terminated paths.
    ///
    /// # Errors
    /// See [`Git::run`].
    pub fn paths(&self, arguments: &[&str]) -> anyhow::Result<Vec<String>> {
        let output = self.run(arguments)?;
        Ok(output.split('\0').filter(|path| !path.is_empty()).map(str::to_owned).collect())
    }
}

/// Returns whether the workspace or a parent directory looks like a checkout. Does not ask git,
/// because git gives the same answer when it merely refuses access, for example to a checkout owned
/// by another user.
pub(crate) fn in_checkout(root: &Path) -> bool {
    let root = root.canonicalize().unwrap_or_else(|_| root.to_owned());
    root.ancestors().any(|directory| directory.join(".git").exists())
}
