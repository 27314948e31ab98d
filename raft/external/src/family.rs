//! Starts a program so that none of its processes outlives the test program, even if that is
//! killed.
//!
//! On Unix, the program joins the process group of a *guard*: a shell that waits for its standard
//! input to close, and then kills the whole group.

use std::io;
use std::process::{Child, Command};

/// A program and all processes that it starts.
pub(crate) struct Family {
    pub(crate) program: Child,
    /// The shell that leads the process group.
    #[cfg(unix)]
    guard: Child,
}

impl Family {
    #[cfg(unix)]
    pub(crate) fn spawn(mut command: Command) -> io::Result<Family> {
        let mut guard = labrpc::process::spawn_group_guard(&mut command, "KILL")?;
        match command.spawn() {
            Ok(program) => Ok(Family { program, guard }),
            Err(error) => {
                // End the guard: `wait` closes its standard input.
                guard.wait()?;
                Err(error)
            }
        }
    }

    #[cfg(not(unix))]
    pub(crate) fn spawn(mut command: Command) -> io::Result<Family> {
        Ok(Family { program: command.spawn()? })
    }

    /// Kills all processes. `wait` closes the guard's standard input, so it kills the group.
    /// Errors mean that a process has exited already.
    pub(crate) fn kill(&mut self) {
        #[cfg(unix)]
        let _ = self.guard.wait();
        let _ = self.program.kill();
        let _ = self.program.wait();
    }
}
