//! Starts a program so that none of its processes outlives the test program, even if that is
//! killed.
//!
//! On Unix, the program joins the process group of a *guard*: a shell that waits for its standard
//! input to close, and then kills the whole group. Only the test program holds the other end of
//! that pipe, so the system closes it however the test program ends.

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
        use std::os::unix::process::CommandExt;
        use std::process::Stdio;

        // `read` returns when standard input is closed, and `kill 0` signals the shell's own group.
        let mut guard = Command::new("/bin/sh");
        guard.args(["-c", "read line; kill -s KILL 0"]).process_group(0);
        let mut guard =
            guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        match command.process_group(guard.id() as i32).spawn() {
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
