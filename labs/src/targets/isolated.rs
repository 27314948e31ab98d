//! Runs each server's core in a separate process, managed by a second instance of the test program.

use super::{Binary, ErrorOutput};
use crate::error::CliError;
use anyhow::Context;
use std::process::{Child, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// The instance that manages the core processes. It is stopped when this value is dropped.
#[derive(Debug)]
pub struct Cores {
    program: Child,
    /// Contains the socket.
    _folder: TempDir,
}

impl Drop for Cores {
    fn drop(&mut self) {
        // An error means that it has already exited.
        let _ = self.program.kill();
        let _ = self.program.wait();
    }
}

impl Binary {
    /// Returns the program with isolated cores if `is_isolated` is set, and unchanged otherwise.
    ///
    /// # Errors
    /// See [`Binary::isolated`].
    pub fn isolated_if(&self, is_isolated: bool) -> Result<(Binary, Option<Cores>), CliError> {
        if !is_isolated {
            return Ok((self.clone(), None));
        }
        self.isolated().map(|(binary, cores)| (binary, Some(cores)))
    }

    /// Returns this program with isolated cores: each server's core runs in a separate process
    /// until the returned [`Cores`] is dropped.
    ///
    /// # Errors
    /// Returns the program's own error if it does not start, for example on an unsupported system.
    pub fn isolated(&self) -> Result<(Binary, Cores), CliError> {
        let folder = tempfile::Builder::new().prefix("raftlab-").tempdir();
        let folder = folder.context("cannot create a directory for the socket")?;
        let socket = folder.path().join("cores");
        let mut command = self.command("cores");
        let program = command.arg(&socket).stderr(Stdio::piped()).spawn();
        let program = program.map_err(|error| self.spawn_error(&error))?;
        let mut cores = Cores { program, _folder: folder };
        let error_output = ErrorOutput::capture(&mut cores.program);

        // Wait until the instance listens on its socket, or has exited.
        while !socket.exists() {
            if let Some(status) = cores.program.try_wait().context("cannot wait for a process")? {
                let failure = self.failure("cores", status, error_output.take());
                return Err(CliError::usage(format!("cannot run with --apart: {failure}")));
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok((self.with_cores_at(&socket), cores))
    }
}
