//! The helper program that runs each of a student's cores, servers and clients in a separate
//! process during grading.
//!
//! A *core* is a student's Raft state machine. The test program must not share a process with
//! student code, which could forge its verdicts. So the grader starts this helper, built from the
//! submission, in the sandbox, and the test program connects to its socket.

use crate::runner::workshop::Workshop;
use crate::sandbox::{Job, Outcome, Purpose};
use anyhow::Context;
use labs::error::CliError;
use labs::targets::{Binary, ErrorOutput};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

const NAME: &str = "The program that starts the servers (`--raftlab cores`)";

/// Says how the helper ended, followed by its own error message, if any.
fn describe(outcome: Outcome, error: &str) -> String {
    format!("{NAME} failed: {outcome}. {error}").trim_end().to_owned()
}

/// The running program. It is killed on drop.
#[derive(Debug)]
pub struct CoresProcess {
    process: Child,
    socket: PathBuf,
    error_output: ErrorOutput,
    /// Why the program has exited, once that is known.
    failure: Option<String>,
}

impl CoresProcess {
    /// Starts the program.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn start(program: &Binary, workshop: &Workshop) -> Result<CoresProcess, CliError> {
        let folder = workshop.empty_folder("cores")?;
        let socket = folder.join("socket");

        let mut command = workshop.sandbox.command(&Job {
            program: program.path(),
            directory: &folder,
            readable: &[],
            writable: std::slice::from_ref(&folder),
            limits: workshop.run_limits(),
            purpose: Purpose::Run,
        });
        command
            .args(["--raftlab", "cores"])
            .arg(&socket)
            .stdout(Stdio::null())
            .stderr(Stdio::piped());

        let mut process = command
            .spawn()
            .with_context(|| format!("cannot start {}", command.get_program().display()))?;
        let error_output = ErrorOutput::capture(&mut process);
        Ok(CoresProcess { process, socket, error_output, failure: None })
    }

    /// Waits until the program listens. Returns the reason if it never does.
    pub fn wait_until_ready(&mut self, timeout: Duration) -> Result<(), String> {
        let started_at = Instant::now();
        while !self.socket.exists() {
            if let Ok(Some(status)) = self.process.try_wait() {
                return Err(describe(Outcome::from_status(status), &self.error_output.take()));
            }
            if started_at.elapsed() > timeout {
                return Err(format!("{NAME} did not listen within {} s.", timeout.as_secs()));
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// Returns why the program has exited, if it has.
    pub fn failure(&mut self) -> Option<&str> {
        if self.failure.is_none()
            && let Ok(Some(status)) = self.process.try_wait()
        {
            let outcome = Outcome::from_status(status);
            // The student's servers write to the same stream, also during hidden tests. Only the
            // error with which the program itself exits is shown.
            let output = self.error_output.take();
            let own_error = match (outcome, output.rsplit_once("error: ")) {
                (Outcome::Code(_), Some((_, error))) => error.lines().next().unwrap_or_default(),
                _ => "",
            };
            self.failure = Some(describe(outcome, own_error));
        }
        self.failure.as_deref()
    }

    /// Returns the path of the socket on which the program accepts connections.
    pub fn socket(&self) -> &Path {
        &self.socket
    }
}

impl Drop for CoresProcess {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
