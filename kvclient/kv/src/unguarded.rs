//! Runs a command on systems where its child processes cannot be tracked. Those processes keep
//! running after the command exits.

use std::cell::{Cell, RefCell};
use std::io;
use std::process::{Child, Command, ExitCode};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Grace period before the command is killed.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// Interval at which to check whether the command has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A running command. Dropping this kills it.
pub(crate) struct RunningCommand {
    command: RefCell<Child>,
    kill_at: Cell<Option<Instant>>,
}

impl RunningCommand {
    pub(crate) fn start(
        command: &[String],
        environment: &[(&str, String)],
        _: Duration,
    ) -> io::Result<RunningCommand> {
        let mut process = Command::new(&command[0]);
        process.args(&command[1..]).envs(environment.iter().map(|(name, value)| (name, value)));
        Ok(RunningCommand { command: process.spawn()?.into(), kill_at: Cell::default() })
    }

    pub(crate) fn extend_deadline(&self, _: Duration) {}

    /// Kills the command after a grace period. Ctrl-C in a terminal also reaches the command, so it
    /// may exit on its own first.
    pub(crate) fn end(&self) {
        self.kill_at.set(Some(Instant::now() + GRACE_PERIOD));
    }

    /// Waits until the command has exited. Returns its exit code.
    pub(crate) async fn wait_for_exit(&self) -> i32 {
        loop {
            if let Ok(Some(status)) = self.command.borrow_mut().try_wait() {
                return status.code().unwrap_or(1);
            }
            if self.kill_at.get().is_some_and(|deadline| Instant::now() >= deadline) {
                let _ = self.command.borrow_mut().kill();
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        // This fails if the command has already exited.
        let command = self.command.get_mut();
        let _ = command.kill();
        let _ = command.wait();
    }
}

/// Guards exist only on Linux.
pub(crate) fn main() -> Option<ExitCode> {
    None
}
