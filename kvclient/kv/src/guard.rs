//! Runs a command and ensures that every process it starts, directly or indirectly, is terminated
//! when the lease ends.
//!
//! ```text
//! kv lock ─messages─▶ guard ──▶ the command ──▶ its child processes
//! ```
//!
//! The guard is a second instance of this program. It adopts orphaned descendants, so it can find
//! them all. It terminates them when `kv` tells it to, when `kv` exits, or when `kv` fails to renew
//! the lease in time. If the guard is killed, `kv` terminates them itself.
//!
//! Decision: the command stays in the process group of `kv`, so an interactive command keeps its
//! terminal, Ctrl-C and Ctrl-Z. Only the guard has its own session, so that it survives a signal to
//! the whole group. Rejected: signalling a separate process group or session for the command,
//! because shells and daemons leave the group.

use crate::show::note;
use crate::signals::{self, stat};
use crate::terminal::Terminal;
use anyhow::{Context, anyhow};
use nix::errno::Errno;
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, close, getppid, getsid, setsid};
use rustix::io::{FdFlags, fcntl_setfd};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, PipeWriter, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitCode};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The name under which this program runs as a guard. Its command line contains neither `kv` nor
/// the command, so killing those by name does not kill the guard.
const GUARD_NAME: &str = "lock-guard";
/// The name under which this program waits for the guard and then becomes the command.
const LAUNCHER_NAME: &str = "lock-launcher";
/// Grace period for processes to exit while the lock is still held.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(5);
/// Interval between checks for exited processes.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Added to the signal number in the exit code of a killed command, as shells do.
const SIGNAL_EXIT_CODE: i32 = 128;
/// Reported if the command's own exit code is not known.
const UNKNOWN_EXIT_CODE: i32 = 1;

/// Messages from `kv` to the guard, one JSON object per line.
#[derive(Serialize, Deserialize)]
enum GuardMessage {
    /// Run this command. Always the first message. If the lock is lost, the command's processes
    /// have `grace` to exit.
    Run { command: Vec<String>, grace: Duration },
    /// The lease was renewed. Unless this message is repeated within the given time, the lock is
    /// lost.
    Renewed(Duration),
    /// Terminate the command: `kv` is stopping, but still holds the lock.
    End,
}

/// A running command. Dropping this terminates it and waits until all its processes have exited.
pub(crate) struct RunningCommand {
    messages: Option<PipeWriter>,
    /// The thread that waits for the guard.
    waiter: Option<JoinHandle<()>>,
    /// The exit code of the command, once all its processes have exited.
    exit_code: watch::Receiver<Option<i32>>,
    terminal: Option<Terminal>,
}

impl RunningCommand {
    /// Starts a command. `grace` is how long its processes get to exit if the lock is lost.
    pub(crate) fn start(
        command: &[String],
        environment: &[(&str, String)],
        grace: Duration,
    ) -> io::Result<RunningCommand> {
        // If the guard is killed, its descendants become children of this process.
        set_child_subreaper(true)?;
        let terminal = Terminal::save();

        // Start the guard, and let it inherit the reading end of the pipe. Use `/proc/self/exe`,
        // because the executable on disk may have been replaced by another version.
        let (reader, messages) = io::pipe()?;
        fcntl_setfd(&reader, FdFlags::empty())?;
        let guard = Command::new("/proc/self/exe")
            .arg0(GUARD_NAME)
            .arg(reader.as_raw_fd().to_string())
            .envs(environment.iter().map(|(name, value)| (name, value)))
            .spawn()?;
        drop(reader);

        let (sender, exit_code) = watch::channel(None);
        let waiter = spawn(move || {
            sender.send_replace(Some(wait_for_guard(guard, grace)));
        });
        let running =
            RunningCommand { messages: Some(messages), waiter: Some(waiter), exit_code, terminal };
        running.send_to_guard(&GuardMessage::Run { command: command.to_vec(), grace });
        Ok(running)
    }

    fn send_to_guard(&self, message: &GuardMessage) {
        let line =
            serde_json::to_string(message).expect("guard messages are always serializable") + "\n";
        if let Some(mut messages) = self.messages.as_ref() {
            // The write fails if the guard has exited, which is harmless.
            let _ = messages.write_all(line.as_bytes());
        }
    }

    /// Postpones the deadline at which the command is terminated.
    pub(crate) fn extend_deadline(&self, remaining: Duration) {
        self.send_to_guard(&GuardMessage::Renewed(remaining));
    }

    /// Terminates the command, and kills it after a grace period.
    pub(crate) fn end(&self) {
        self.send_to_guard(&GuardMessage::End);
    }

    /// Waits until the command and all its processes have exited. Returns its exit code.
    pub(crate) async fn wait_for_exit(&self) -> i32 {
        let mut exit_code = self.exit_code.clone();
        match exit_code.wait_for(Option::is_some).await {
            Ok(code) => code.unwrap_or(UNKNOWN_EXIT_CODE),
            // The waiting thread has panicked.
            Err(_) => UNKNOWN_EXIT_CODE,
        }
    }
}

/// Waits until the guard exits, and returns its exit code, which is that of the command. If the
/// guard was killed, terminates the command's processes in its place.
fn wait_for_guard(mut guard: Child, grace: Duration) -> i32 {
    let status = guard.wait().ok();
    if let Some(code) = status.and_then(|status| status.code()) {
        return code;
    }

    note!("the guard process was killed; terminating the command");
    // A closed channel means that the lock is lost.
    let (_, closed) = channel();
    supervise(&mut Children::default(), &closed, grace);
    match status.and_then(|status| status.signal()) {
        Some(signal) => SIGNAL_EXIT_CODE + signal,
        None => UNKNOWN_EXIT_CODE,
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        // Close the pipe, which makes the guard terminate the command.
        drop(self.messages.take());
        if let Some(waiter) = self.waiter.take() {
            let _ = waiter.join();
        }

        // Restore the terminal only if the command was killed, as shells do. A command that exits
        // normally may have changed the settings on purpose.
        let killed = self.exit_code.borrow().is_none_or(|code| code > SIGNAL_EXIT_CODE);
        if killed && let Some(terminal) = &self.terminal {
            terminal.restore();
        }
    }
}

/// Runs as a guard or a launcher if this process was started as one, and otherwise returns `None`.
/// A guard returns when all supervised processes have exited.
pub(crate) fn main() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    let name = arguments.next().filter(|name| name == GUARD_NAME || name == LAUNCHER_NAME)?;
    let argument = arguments.next()?;
    let argument = argument.to_str()?;
    let result = if name == GUARD_NAME {
        let pipe: RawFd = argument.parse().ok()?;
        guard(pipe)
    } else {
        let guard_pid = Pid::from_raw(argument.parse().ok()?);
        Err(launch(guard_pid, arguments))
    };
    Some(match result {
        Ok(code) => ExitCode::from(code as u8),
        Err(error) => {
            note!("error: {error:#}");
            ExitCode::from(2)
        }
    })
}

/// Runs the command given in the first message. Returns its exit code.
fn guard(pipe: RawFd) -> anyhow::Result<i32> {
    signals::survive_signals().context("cannot handle signals")?;
    let messages = listen(reopen(pipe).context("cannot read messages from `kv`")?);
    set_child_subreaper(true).context("cannot adopt the command's processes")?;

    let Ok(GuardMessage::Run { command, grace }) = messages.recv() else {
        return Ok(UNKNOWN_EXIT_CODE);
    };
    let main_pid = Command::new("/proc/self/exe")
        .arg0(LAUNCHER_NAME)
        .arg(std::process::id().to_string())
        .args(command)
        .spawn()
        .context("cannot start a process for the command")?
        .id();
    let mut children = Children { main_pid: Some(Pid::from_raw(main_pid as i32)), exit_code: None };

    // Called after the launcher has started, so that the command stays in the session of `kv`. This
    // fails only for a process group leader, which the guard never is.
    let _ = setsid();
    supervise(&mut children, &messages, grace);
    Ok(children.exit_code.unwrap_or(UNKNOWN_EXIT_CODE))
}

/// Replaces an inherited file descriptor with a file that the command will not inherit.
fn reopen(descriptor: RawFd) -> io::Result<File> {
    let file = File::open(format!("/proc/self/fd/{descriptor}"))?;
    close(descriptor)?;
    Ok(file)
}

/// Replaces this process with the command, once the guard has its own session. Until then, a signal
/// to the process group of `kv` would kill the guard too, and a command that had already left the
/// group would outlive its lock. Returns only on failure.
fn launch(guard: Pid, mut command: impl Iterator<Item = OsString>) -> anyhow::Error {
    while getsid(Some(guard)) != Ok(guard) {
        if getppid() != guard {
            return anyhow!("the guard process was killed before the command started");
        }
        sleep(Duration::from_millis(1));
    }
    let Some(program) = command.next() else { return anyhow!("the command is empty") };
    let error = Command::new(&program).args(command).exec();
    anyhow!("cannot run `{}`: {error}", program.to_string_lossy().escape_debug())
}

/// Forwards messages from `kv` to a channel, which closes when `kv` exits.
fn listen(messages: File) -> Receiver<GuardMessage> {
    let (sender, receiver) = channel();
    spawn(move || {
        for line in BufReader::new(messages).lines().map_while(Result::ok) {
            let Ok(message) = serde_json::from_str(&line) else { return };
            if sender.send(message).is_err() {
                return;
            }
        }
    });
    receiver
}

/// Returns when all descendants have exited, either on their own or because the command has
/// finished or the lock was lost.
fn supervise(
    children: &mut Children,
    messages: &Receiver<GuardMessage>,
    lock_loss_grace: Duration,
) {
    // When the lock counts as lost, unless `kv` reports a renewal first.
    let mut lost_at = None;
    // When the remaining processes are killed. Set once they have been told to terminate.
    let mut kill_at: Option<Instant> = None;

    while children.reap() && kill_at.is_none_or(|deadline| Instant::now() < deadline) {
        // Decide whether the processes must end, and how much time they get. They must end when the
        // command has exited, when `kv` says so, and when the lock is lost.
        let mut grace = None;
        if children.exit_code.is_some() {
            grace = Some(SHUTDOWN_GRACE_PERIOD);
        }
        match messages.recv_timeout(POLL_INTERVAL) {
            Ok(GuardMessage::Renewed(remaining)) => lost_at = Some(Instant::now() + remaining),
            Ok(GuardMessage::End) => grace = Some(SHUTDOWN_GRACE_PERIOD),
            // `kv` has closed the pipe or exited, so the lease will not be renewed.
            Err(RecvTimeoutError::Disconnected) => {
                lost_at = Some(Instant::now());
                sleep(POLL_INTERVAL);
            }
            Ok(GuardMessage::Run { .. }) | Err(RecvTimeoutError::Timeout) => {}
        }
        if lost_at.is_some_and(|deadline| Instant::now() >= deadline) {
            grace = Some(lock_loss_grace);
        }

        // Send SIGTERM only once. The deadline can still move closer, because the lock may be lost
        // during the grace period.
        if let Some(grace) = grace {
            let deadline = Instant::now() + grace;
            match kill_at {
                Some(earlier) => kill_at = Some(earlier.min(deadline)),
                None => {
                    let _ = signal_all(Signal::SIGTERM);
                    // A stopped process does not handle SIGTERM until it is resumed.
                    let _ = signal_all(Signal::SIGCONT);
                    kill_at = Some(deadline);
                }
            }
        }
    }
    children.kill();
}

/// The descendants of this process.
#[derive(Default)]
struct Children {
    /// The process of the command itself.
    main_pid: Option<Pid>,
    /// Its exit code, once it has exited.
    exit_code: Option<i32>,
}

impl Children {
    /// Reaps processes that have exited. Returns whether any are left.
    fn reap(&mut self) -> bool {
        loop {
            let (pid, code) = match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::Exited(pid, code)) => (pid, code),
                Ok(WaitStatus::Signaled(pid, signal, _)) => (pid, SIGNAL_EXIT_CODE + signal as i32),
                Ok(WaitStatus::StillAlive) => return true,
                Ok(_) | Err(Errno::EINTR) => continue,
                // nix has reaped a process that a real-time signal killed, and does not say which.
                Err(Errno::EINVAL) => match self.main_pid {
                    Some(pid) if kill(pid, None) == Err(Errno::ESRCH) => (pid, UNKNOWN_EXIT_CODE),
                    _ => continue,
                },
                Err(_) => return false,
            };
            if self.main_pid == Some(pid) {
                self.exit_code.get_or_insert(code);
            }
        }
    }

    /// Kills processes until none is left, or none of those left may be signalled.
    fn kill(&mut self) {
        while self.reap() {
            if let Err(refused) = signal_all(Signal::SIGKILL) {
                let pids: Vec<String> = refused.iter().map(ToString::to_string).collect();
                note!(
                    "cannot terminate processes owned by another user; they are still running: {}",
                    pids.join(", ")
                );
                return;
            }
            sleep(POLL_INTERVAL);
        }
    }
}

/// Sends a signal to every descendant. Fails with their IDs if permission is denied for all.
fn signal_all(signal: Signal) -> Result<(), Vec<Pid>> {
    let mut is_delivered = false;
    let mut refused = Vec::new();
    for pid in descendants(Pid::this()) {
        match kill(pid, signal) {
            Ok(()) => is_delivered = true,
            Err(Errno::EPERM) => refused.push(pid),
            // The process has just exited.
            Err(_) => {}
        }
    }
    if is_delivered || refused.is_empty() { Ok(()) } else { Err(refused) }
}

/// Returns all descendants of a process.
fn descendants(root: Pid) -> Vec<Pid> {
    // Group all processes by their parent.
    let mut children_of: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        if let Some(name) = entry.file_name().to_str()
            && let Ok(pid) = name.parse::<i32>()
            && let Some(stat) = stat(pid)
        {
            children_of.entry(stat.parent).or_default().push(pid);
        }
    }

    // Walk down from the root, one generation after the other.
    let mut descendants = Vec::new();
    let mut parents = VecDeque::from([root.as_raw()]);
    while let Some(parent) = parents.pop_front() {
        for child in children_of.remove(&parent).unwrap_or_default() {
            descendants.push(Pid::from_raw(child));
            parents.push_back(child);
        }
    }
    descendants
}
