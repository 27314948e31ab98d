//! Runs built test programs, and reads their results.
//!
//! Output from student code is never mistaken for a result. A program that crashed or was stopped
//! is distinguished from one that finished.

use super::ErrorOutput;
use crate::cargo::Artifact;
use crate::error::CliError;
use anyhow::Context;
use raftlab_cargo::Failure;
use scenario::line::{Line, Listed, RunLine};
use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

/// The internal environment variable that holds a launcher command for test programs, one argument
/// per line. It is set to the grader's sandbox when an instructor examines a student's code.
const LAUNCHER_VAR: &str = "RAFTLAB_LAUNCHER";

/// A built test program.
#[derive(Clone, Debug)]
pub struct Binary {
    path: PathBuf,
    /// The directory of its package, which is the working directory under `cargo test`.
    directory: PathBuf,
    /// Additional environment variables.
    variables: Vec<(&'static str, String)>,
    /// The command that starts the program, with its leading arguments; empty to start the program
    /// directly.
    launcher: Vec<OsString>,
    /// Whether the environment contains only `variables`.
    clears_env: bool,
    /// The socket of the process that manages the servers' cores; `None` if they run inside this
    /// program.
    cores_socket: Option<PathBuf>,
}

/// What a test program should run.
#[derive(Clone, Debug)]
pub struct Request {
    /// The full names of the scenarios.
    pub names: Vec<String>,
    /// The seeds.
    pub seeds: Seeds,
    /// The number of parallel runs.
    pub jobs: usize,
    /// The traces to write.
    pub traces: Traces,
}

/// The seeds to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seeds {
    /// This many seeds, starting at 0.
    UpTo(u64),
    /// This many seeds, starting at 0, but stopping at a scenario's first failing seed.
    UntilFailure(u64),
    /// A half-open range of seeds, stopping at a scenario's first failing seed.
    RangeUntilFailure(u64, u64),
    /// Only this seed.
    Only(u64),
}

/// The traces to write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Traces {
    /// No traces, and no hashes of runs.
    Never,
    /// The traces of failing runs, in the default directory.
    Failing {
        /// Whether to report a hash for every run. Hashing slows runs down.
        hashes: bool,
    },
    /// All traces, in this directory.
    All(PathBuf),
    /// The trace of a single run, in this file.
    File(PathBuf),
}

/// How a test program ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Termination {
    /// It finished all requested runs.
    Finished,
    /// It crashed, as described by this message.
    Crashed(String),
    /// It was stopped by the caller or by a timeout.
    Stopped,
}

/// Describes a test program crash that occurred while running `request`. `last_run` describes the
/// last result, and `failure` how the program ended.
pub fn describe_crash(
    request: &Request,
    last_run: Option<String>,
    failure: impl std::fmt::Display,
) -> String {
    let crash_point = match (&request.names[..], request.seeds, last_run) {
        ([name], Seeds::Only(seed), _) => format!("in {name} with seed {seed}"),
        (_, _, None) => "before its first result".to_owned(),
        (_, _, Some(last_run)) if request.jobs == 1 => format!("right after {last_run}"),
        (_, _, Some(last_run)) => format!("some time after {last_run}"),
    };
    let advice = if request.jobs == 1 { "" } else { "\nUse --jobs 1 to find the scenario" };
    format!("the test program crashed {crash_point}: {failure}{advice}")
}

/// Splits a line of output into text printed by student code and the program's own message, since
/// both can end up on the same line.
fn split_output(line: &str) -> (&str, Option<Line>) {
    let (printed, json) = line.split_at(line.rfind("{\"type\":\"").unwrap_or(line.len()));
    match serde_json::from_str(json) {
        Ok(message) => (printed, Some(message)),
        Err(_) => (line, None),
    }
}

/// Reads the lines of a stream in a separate thread, so that the receiver can time out.
fn read_lines(stream: Option<ChildStdout>) -> Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        for line in stream.into_iter().flat_map(|stream| BufReader::new(stream).split(b'\n')) {
            let Ok(line) = line else { return };
            // Stop if the receiver has been dropped.
            if sender.send(String::from_utf8_lossy(&line).into_owned()).is_err() {
                return;
            }
        }
    });
    receiver
}

fn stop(mut child: Child) -> Termination {
    // An error means that the program has already exited.
    let _ = child.kill();
    let _ = child.wait();
    Termination::Stopped
}

impl From<Artifact> for Binary {
    fn from(artifact: Artifact) -> Binary {
        let directory = artifact.package_directory().to_owned();
        Binary::at(artifact.executable, directory)
    }
}

impl Binary {
    /// Creates a handle for the test program at `path`, with `directory` as its working directory.
    pub fn at(path: PathBuf, directory: PathBuf) -> Binary {
        let launcher = std::env::var_os(LAUNCHER_VAR).unwrap_or_default();
        let launcher = launcher.to_string_lossy().lines().map(OsString::from).collect();
        Binary {
            path,
            directory,
            variables: Vec::new(),
            launcher,
            clears_env: false,
            cores_socket: None,
        }
    }

    /// Returns a copy that is started through `launcher`, which receives the program and its
    /// arguments as extra arguments. The program does not inherit the environment.
    #[must_use]
    pub fn with_launcher(&self, launcher: Vec<OsString>) -> Binary {
        Binary { launcher, clears_env: true, ..self.clone() }
    }

    /// Returns this program with an additional environment variable.
    #[must_use]
    pub fn with_variable(&self, variable: &'static str, value: &str) -> Binary {
        let mut binary = self.clone();
        binary.variables.push((variable, value.to_owned()));
        binary
    }

    /// Returns a copy that takes `directory` for its package, and reads that workspace's files.
    pub(crate) fn in_directory(&self, directory: PathBuf) -> Binary {
        Binary { directory, ..self.clone() }
    }

    /// Returns a copy that writes traces and results to `folder`. In the grader's sandbox, that is
    /// the only writable directory.
    #[must_use]
    pub fn with_results(&self, folder: &Path) -> Binary {
        self.with_variable(super::RESULTS_DIR_VAR, &folder.to_string_lossy())
    }

    /// Returns this program configured to run the servers' cores in other processes, reached
    /// through this socket (`--raftlab cores`).
    #[must_use]
    pub fn with_cores_at(&self, socket: &Path) -> Binary {
        Binary { cores_socket: Some(socket.to_owned()), ..self.clone() }
    }

    /// Renames the file so that later builds do not overwrite it.
    ///
    /// # Errors
    /// Returns an error if the file cannot be renamed.
    pub fn move_aside(&self, name: &str) -> Result<Binary, CliError> {
        let stem = self.path.file_stem().unwrap_or_default().display();
        let path =
            self.path.with_file_name(format!("{stem}.{name}{}", std::env::consts::EXE_SUFFIX));
        std::fs::rename(&self.path, &path)
            .with_context(|| format!("cannot rename the test program {}", self.path.display()))?;
        Ok(Binary { path, ..self.clone() })
    }

    /// Copies the program to `path`, where later builds will not overwrite it.
    ///
    /// # Errors
    /// Returns an error if the file cannot be copied.
    pub fn copy_to(&self, path: &Path) -> Result<Binary, CliError> {
        let temp_path = path.with_extension("part");
        // An older program at `path` may still be running, so it is replaced instead of
        // overwritten.
        let copy_result =
            std::fs::copy(&self.path, &temp_path).and_then(|_| std::fs::rename(&temp_path, path));
        copy_result
            .with_context(|| format!("cannot copy the test program {}", self.path.display()))?;
        Ok(Binary { path: path.to_owned(), ..self.clone() })
    }

    /// Returns the path to the executable.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the directory of its package.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the target directory of its package's workspace.
    pub(crate) fn target(&self) -> PathBuf {
        super::directory(raftlab_cargo::workspace_of(&self.directory))
    }

    /// Lists the scenarios.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started, or does not respond like a scenario test
    /// program.
    pub fn list(&self) -> Result<Vec<Listed>, CliError> {
        let mut command = self.command("list");
        let output =
            command.stderr(Stdio::piped()).output().map_err(|error| self.spawn_error(&error))?;
        let text = String::from_utf8_lossy(&output.stdout);
        if !output.status.success() {
            let failure = self.failure("list", output.status, &output.stderr);
            return Err(CliError::failed(format!("cannot list the scenarios: {failure}")));
        }
        let scenarios: Result<Vec<Listed>, _> = text.lines().map(serde_json::from_str).collect();
        scenarios.map_err(|error| {
            let path = self.path.display();
            CliError::failed(format!("cannot read the output of `{path} --raftlab list`: {error}"))
        })
    }

    /// Executes the requested runs, and forwards each result as it arrives.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started or crashes.
    pub fn run(&self, request: &Request, on_result: impl FnMut(RunLine)) -> Result<(), CliError> {
        match self.run_within(request, None, on_result)? {
            Termination::Finished | Termination::Stopped => Ok(()),
            Termination::Crashed(message) => Err(CliError::failed(message)),
        }
    }

    /// Executes the requested runs, and forwards each result as it arrives. If `timeout` is set,
    /// stops the program when no result arrives within that time, and hides its other output.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn run_within(
        &self,
        request: &Request,
        timeout: Option<Duration>,
        mut on_result: impl FnMut(RunLine),
    ) -> Result<Termination, CliError> {
        self.run_while(request, timeout, |line| match line {
            Some(line) => {
                on_result(line);
                true
            }
            // The timeout has elapsed.
            None => false,
        })
    }

    /// Executes the requested runs until `on_result` returns false. `on_result` receives each
    /// result as it arrives, and `None` whenever `poll_interval` elapses without a result. With a
    /// `poll_interval`, the program's other output is hidden.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn run_while(
        &self,
        request: &Request,
        poll_interval: Option<Duration>,
        mut on_result: impl FnMut(Option<RunLine>) -> bool,
    ) -> Result<Termination, CliError> {
        let mut command = self.run_command(request);
        if poll_interval.is_some() {
            command.stderr(Stdio::piped());
        }
        let mut child =
            command.stdout(Stdio::piped()).spawn().map_err(|error| self.spawn_error(&error))?;
        let error_output = ErrorOutput::capture(&mut child);
        let lines = read_lines(child.stdout.take());

        let mut has_ended = false;
        let mut last_run = None;
        loop {
            let line = match poll_interval {
                None => lines.recv().map_err(|_| RecvTimeoutError::Disconnected),
                Some(poll_interval) => lines.recv_timeout(poll_interval),
            };
            let line = match line {
                Ok(line) => line,
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => {
                    let should_continue = on_result(None);
                    if !should_continue {
                        return Ok(stop(child));
                    }
                    continue;
                }
            };

            let (printed, message) = split_output(&line);
            if !printed.is_empty() && poll_interval.is_none() {
                eprintln!("{printed}");
            }
            match message {
                Some(Line::Run(line)) => {
                    last_run = Some(format!("{} with seed {}", line.scenario, line.seed));
                    let should_continue = on_result(Some(line));
                    if !should_continue {
                        return Ok(stop(child));
                    }
                }
                Some(Line::End { .. }) => has_ended = true,
                _ => {}
            }
        }

        // A program that exits without its last message has crashed, whatever its status.
        let status = child.wait().map_err(|error| self.spawn_error(&error))?;
        if has_ended {
            return Ok(Termination::Finished);
        }
        let failure = self.failure("run", status, error_output.take());
        Ok(Termination::Crashed(describe_crash(request, last_run, failure)))
    }

    /// Describes a subcommand that failed. Its options are left out, because students read the
    /// grader's messages, and the options name hidden tests and secret seeds.
    pub fn failure(
        &self,
        subcommand: &str,
        status: ExitStatus,
        stderr: impl AsRef<[u8]>,
    ) -> Failure {
        Failure::new(Command::new(&self.path).args(["--raftlab", subcommand]), status, stderr)
    }

    fn run_command(&self, request: &Request) -> Command {
        let mut command = self.command("run");
        command.args(["--names", &request.names.join(","), "--jobs", &request.jobs.to_string()]);
        match request.seeds {
            Seeds::UpTo(count) => command.args(["--seeds", &count.to_string()]),
            Seeds::UntilFailure(count) => {
                command.args(["--until-failure", "--seeds", &count.to_string()])
            }
            Seeds::RangeUntilFailure(from, to) => {
                command.args(["--until-failure", "--seed-range", &format!("{from}..{to}")])
            }
            Seeds::Only(seed) => command.args(["--seed", &seed.to_string()]),
        };
        match &request.traces {
            Traces::Failing { hashes: true } => &mut command,
            Traces::Failing { hashes: false } => command.arg("--no-hash"),
            Traces::Never => command.args(["--no-traces", "--no-hash"]),
            Traces::All(directory) => command.arg("--trace-dir").arg(directory),
            Traces::File(path) => command.arg("--trace-file").arg(path),
        };
        command
    }

    /// Runs a command and returns the last response that `extract` finds in its output. `task`
    /// describes the command in the error that is returned if there is none.
    pub(crate) fn query<T>(
        &self,
        command: Command,
        task: &str,
        mut extract: impl FnMut(&Line) -> Option<T>,
    ) -> Result<T, CliError> {
        let mut response = None;
        let status = self.messages(command, |line| match (extract(&line), line) {
            (Some(value), _) => response = Some(Ok(value)),
            (None, Line::Refused { sentence }) => response = Some(Err(CliError::usage(sentence))),
            (None, _) => {}
        })?;
        response.unwrap_or_else(|| Err(self.no_answer_error(task, status)))
    }

    /// Runs one of this program's commands, and forwards each message that it prints.
    pub(crate) fn messages(
        &self,
        mut command: Command,
        mut on_message: impl FnMut(Line),
    ) -> Result<ExitStatus, CliError> {
        self.lines(&mut command, |line| {
            if let (_, Some(message)) = split_output(line) {
                on_message(message);
            }
        })
    }

    /// Like `messages`, but forwards the unparsed lines.
    pub(crate) fn lines(
        &self,
        command: &mut Command,
        mut on_line: impl FnMut(&str),
    ) -> Result<ExitStatus, CliError> {
        let mut child =
            command.stdout(Stdio::piped()).spawn().map_err(|error| self.spawn_error(&error))?;
        for text in &read_lines(child.stdout.take()) {
            on_line(&text);
        }
        child.wait().map_err(|error| self.spawn_error(&error))
    }

    /// Returns a process builder for the subcommand `subcommand`, to which arguments can be added.
    pub fn command(&self, subcommand: &str) -> Command {
        let mut words =
            self.launcher.iter().map(OsString::as_os_str).chain([self.path.as_os_str()]);
        let mut command = Command::new(words.next().unwrap_or_default());
        command.args(words);
        if self.clears_env {
            command.env_clear();
        }
        command.current_dir(&self.directory).env("CARGO_MANIFEST_DIR", &self.directory);
        command.envs(self.variables.iter().map(|(variable, value)| (variable, value)));
        command.args(["--raftlab", subcommand]);
        if subcommand == "run"
            && let Some(socket) = &self.cores_socket
        {
            command.arg("--cores").arg(socket);
        }
        command.stdin(Stdio::null()).stderr(Stdio::inherit());
        command
    }

    pub(crate) fn spawn_error(&self, error: &std::io::Error) -> CliError {
        let launcher = self.launcher.first().map(|path| format!(" with {}", path.display()));
        CliError::failed(format!(
            "cannot start the test program {}{}: {error}",
            self.path.display(),
            launcher.unwrap_or_default()
        ))
    }

    /// Creates the error for a program that exited without responding. The user has seen its
    /// standard error.
    pub(crate) fn no_answer_error(&self, task: &str, status: ExitStatus) -> CliError {
        CliError::failed(format!(
            "the test program {} failed to {task} ({status})",
            self.path.display()
        ))
    }
}
