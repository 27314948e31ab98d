//! Starts a program so that none of its processes outlives the test program, even if that is killed.

use std::io;
use std::process::{Child, Command};

/// A program and all processes that it starts.
pub(crate) struct Family {
    pub(crate) program: Child,
    /// Leads their process group, and kills it as soon as its standard input is closed. The system
    /// does that even if the test program is killed.
    #[cfg(unix)]
    guard: Child,
}

impl Family {
    #[cfg(unix)]
    pub(crate) fn spawn(mut command: Command) -> io::Result<Family> {
        use std::os::unix::process::CommandExt;
        use std::process::Stdio;

        let mut guard = Command::new("/bin/sh");
        guard.args(["-c", "read line; kill -s KILL 0"]).process_group(0);
        let mut guard =
            guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        match command.process_group(guard.id() as i32).spawn() {
            Ok(program) => Ok(Family { program, guard }),
            Err(error) => guard.wait().and(Err(error)),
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
