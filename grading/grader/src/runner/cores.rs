//! The helper program that runs each of a student's cores, servers and clients in a separate
//! process during grading.

use crate::runner::workshop::Workshop;
use crate::sandbox::{Job, Purpose};
use anyhow::Context;
use labs::error::CliError;
use labs::targets::Binary;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

/// The running program. It is killed on drop.
#[derive(Debug)]
pub struct CoresProcess {
    process: Child,
    socket: PathBuf,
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
            .stderr(Stdio::null());

        let process = command
            .spawn()
            .with_context(|| format!("cannot start {}", program.path().display()))?;
        Ok(CoresProcess { process, socket })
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
