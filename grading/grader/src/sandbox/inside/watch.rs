//! The process between the grader and the isolated program. It starts the program, forwards its
//! output, and kills it when it exceeds a limit.
//!
//! Seccomp keeps all processes that the program starts in one process group. The group leader is
//! our guard process, which does nothing but wait for the watcher to exit. This ensures that the
//! group is killed even if the watcher itself is killed.
//!
//! The plan's *level* says how the program is isolated: `Full` uses bubblewrap's namespaces,
//! `Contained` relies on Landlock, `Chroot` gives it another root directory, and `None` only limits
//! its resources. A *task* is a process or a thread.

use super::super::plan::Plan;
use super::super::{Level, LimitKind, Outcome, Purpose};
use super::{
    APPLY_COMMAND, COMMAND, GUARD_COMMAND, STARTED_MARKER, bubblewrap, chroot, exit_code, processes,
};
use anyhow::{Context, bail};
use nix::sys::signal::{SigSet, Signal, killpg};
use nix::unistd::Pid;
use std::ffi::OsString;
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::{CommandExt, ExitStatusExt, parent_id};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

/// How often to check the time limit and whether the grader is still running.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Measuring memory and disk usage is slow, so the interval between measurements is this multiple
/// of the time a measurement takes.
const MEASUREMENT_INTERVAL_FACTOR: u32 = 20;

/// Why the program must be stopped.
enum StopReason {
    Exceeded(LimitKind),
    /// The grader has exited, or the output pipe was closed.
    Abandoned,
}

/// Starts the program, and returns when all of its processes have exited.
pub(super) fn watch(mut plan: Plan, program: &[OsString]) -> anyhow::Result<ExitCode> {
    if plan.grader.is_none() {
        plan.grader = Some(parent_id());
    }

    // Run student code as a separate user if possible. Otherwise, the user's other processes may
    // count towards the program's limit, and need an allowance.
    if plan.level != Level::None && plan.purpose == Purpose::Run && processes::is_root() {
        plan.user = Some(processes::unused_uid());
    } else if plan.level != Level::Full || !processes::counts_by_namespace() {
        plan.other_tasks = Some(processes::other_tasks());
    }
    if plan.user.is_some() {
        check_access(&plan, Path::new(&program[0]))?;
    }

    // Prepare the program's root directory and its writable folders.
    let temporary_root = match (plan.level, plan.purpose, plan.user) {
        (Level::Chroot, Purpose::Run, None) => {
            bail!("changing the root directory and the user requires root. Run as root");
        }
        (Level::Chroot, Purpose::Run, _) if plan.root.is_none() => {
            chroot::create(&mut plan, Path::new(&program[0]))
                .context("cannot create the program's root directory")?
        }
        _ => None,
    };
    let chown_guard = ChownGuard::new(plan.user, &plan.writable)?;

    // Start the guard, which waits for this pipe to close. The write end stays open until this
    // process exits, however that happens.
    let (pipe_reader, _pipe_writer) = std::io::pipe().context("cannot create a pipe")?;
    let mut guard = Command::new(&plan.helper);
    guard
        .args([COMMAND, GUARD_COMMAND])
        .args(temporary_root.as_ref().map(tempfile::TempDir::path))
        .env_clear()
        .stdin(pipe_reader)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0);
    let mut guard =
        guard.spawn().with_context(|| format!("cannot start {}", plan.helper.display()))?;
    let group = Pid::from_raw(i32::try_from(guard.id())?);

    // Run the program in the guard's process group, and then kill whatever is left of the group.
    let outcome = start(&plan, program, group).and_then(|program| supervise(&plan, program, group));
    // Processes that have already exited need no signal. The guard always exists.
    let _ = killpg(group, Signal::SIGKILL);
    let _ = guard.wait();
    drop(chown_guard);
    if let (Purpose::Run, Ok(outcome @ Outcome::Exceeded(_))) = (plan.purpose, &outcome) {
        // Name the limit, for callers that do not know the exit codes. The pipe may be closed.
        let _ = writeln!(std::io::stderr(), "the sandbox stopped the program: {outcome}");
    }
    outcome.map(exit_code)
}

/// Runs the guard: waits until the watcher is gone, then cleans up after it and kills its own
/// process group.
pub(super) fn guard(temporary_root: Option<OsString>) -> anyhow::Result<ExitCode> {
    SigSet::all().thread_block().context("cannot block signals")?;
    let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
    if let Some(root) = &temporary_root {
        chroot::remove_temporary_root(root.as_ref());
    }
    killpg(Pid::from_raw(0), Signal::SIGKILL).context("cannot kill the program")?;
    Ok(ExitCode::SUCCESS)
}

/// Starts the `apply` process in the guard's process group. It isolates itself, and then executes
/// the program.
fn start(plan: &Plan, program: &[OsString], group: Pid) -> anyhow::Result<Child> {
    let mut command = match plan.level {
        Level::Full => {
            let mut command = bubblewrap::command(plan, program)?;
            command.arg(&plan.helper);
            command
        }
        _ => Command::new(&plan.helper),
    };
    if let (Level::Contained | Level::Chroot, [first, ..]) = (plan.level, &plan.writable[..]) {
        command.env("TMPDIR", first);
    }
    command.args([COMMAND, APPLY_COMMAND, &plan.to_text()]).args(program);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(group.as_raw());
    command.spawn().with_context(|| format!("cannot start {}", command.get_program().display()))
}

/// Waits for the program to exit, and kills it if necessary.
fn supervise(plan: &Plan, mut program: Child, group: Pid) -> anyhow::Result<Outcome> {
    let (stop, stop_receiver) = mpsc::channel();
    let output_bytes = Arc::new(AtomicU64::new(0));
    let max_bytes = plan.limits.output;
    let program_stdout = program.stdout.take();
    let program_stderr = program.stderr.take();
    let stdout = duplicate(std::io::stdout()).context("cannot open its standard output")?;
    let stderr = duplicate(std::io::stderr()).context("cannot open its standard error")?;

    // Forward each stream on its own thread. Both count towards the same output limit.
    let counter = Arc::clone(&output_bytes);
    let stop_sender = stop.clone();
    let errors = std::thread::spawn(move || {
        forward_output(program_stderr, stderr, max_bytes, &counter, &stop_sender)
    });
    let stop_sender = stop.clone();
    let output = std::thread::spawn(move || {
        let Some(mut program_stdout) = program_stdout else { return false };
        let started = read_marker(&mut program_stdout);
        forward_output(Some(program_stdout), stdout, max_bytes, &output_bytes, &stop_sender);
        started
    });

    // A third thread enforces the limits, until the last sender is dropped.
    let plan = plan.clone();
    let monitor = std::thread::spawn(move || {
        let reason = monitor_limits(&plan, group, &stop_receiver);
        if reason.is_some() {
            let _ = killpg(group, Signal::SIGKILL);
        }
        reason
    });

    // Wait for the program, and kill its background processes, which would keep the pipes open.
    let status = program.wait().context("cannot wait for the program")?;
    let _ = killpg(group, Signal::SIGKILL);
    let started = output.join().unwrap_or(false);
    let _ = errors.join();
    drop(stop);
    let reason = monitor.join().unwrap_or(None);
    Ok(match reason {
        Some(StopReason::Exceeded(limit)) => Outcome::Exceeded(limit),
        Some(StopReason::Abandoned) => Outcome::Abandoned,
        None if started => exit_outcome(status),
        None => Outcome::NotStarted,
    })
}

/// Opens one of this process's streams as an unbuffered file.
fn duplicate(stream: impl AsFd) -> std::io::Result<File> {
    stream.as_fd().try_clone_to_owned().map(File::from)
}

/// Consumes the start of the program's output, and returns whether it is [`STARTED_MARKER`].
fn read_marker(output: &mut impl Read) -> bool {
    let mut first_bytes = Vec::new();
    let result = output.take(STARTED_MARKER.len() as u64).read_to_end(&mut first_bytes);
    result.is_ok() && first_bytes == STARTED_MARKER
}

fn exit_outcome(status: ExitStatus) -> Outcome {
    match (status.code(), status.signal()) {
        (Some(code), _) => Outcome::Code(code),
        (None, Some(signal)) => Outcome::Signal(signal),
        (None, None) => Outcome::Abandoned,
    }
}

/// Forwards a stream until EOF. `output_bytes` counts the bytes written to both of the program's
/// output streams.
fn forward_output(
    from: Option<impl Read>,
    mut destination: File,
    max_bytes: u64,
    output_bytes: &AtomicU64,
    stop: &Sender<StopReason>,
) {
    let Some(mut from) = from else { return };
    let mut buffer = vec![0; 1 << 16];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        let before = output_bytes.fetch_add(length as u64, Ordering::Relaxed);
        let reason = if before + length as u64 > max_bytes {
            StopReason::Exceeded(LimitKind::Output)
        } else if destination.write_all(&buffer[..length]).is_err() {
            StopReason::Abandoned
        } else {
            continue;
        };
        // The receiver is gone if the program is already being stopped.
        let _ = stop.send(reason);
        return;
    }
}

/// Monitors the limits. Returns when the program has exited or must be stopped.
fn monitor_limits(
    plan: &Plan,
    group: Pid,
    stop_receiver: &Receiver<StopReason>,
) -> Option<StopReason> {
    let started_at = Instant::now();
    let disk_before = processes::disk_usage(&plan.writable);
    let mut next_measurement = started_at;
    // A build runs no student code, and its number of threads depends on the machine.
    let counts_tasks = plan.other_tasks.is_some() && plan.purpose == Purpose::Run;
    loop {
        match stop_receiver.recv_timeout(CHECK_INTERVAL) {
            Ok(reason) => return Some(reason),
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) => {}
        }
        if Some(parent_id()) != plan.grader {
            return Some(StopReason::Abandoned);
        }
        if started_at.elapsed() > plan.limits.time {
            return Some(StopReason::Exceeded(LimitKind::Time));
        }
        if counts_tasks && processes::group_exceeds(group, plan.limits.processes) {
            return Some(StopReason::Exceeded(LimitKind::Processes));
        }
        let now = Instant::now();
        if now < next_measurement {
            continue;
        }
        // Under bubblewrap, the program is not in the group, and only this count includes it.
        let usage = processes::group_usage(group.as_raw());
        if counts_tasks && usage.tasks > plan.limits.processes {
            return Some(StopReason::Exceeded(LimitKind::Processes));
        }
        if usage.memory > plan.limits.memory {
            return Some(StopReason::Exceeded(LimitKind::Memory));
        }
        if processes::disk_usage(&plan.writable).saturating_sub(disk_before) > plan.limits.disk {
            return Some(StopReason::Exceeded(LimitKind::Disk));
        }
        next_measurement = now + now.elapsed() * MEASUREMENT_INTERVAL_FACTOR;
    }
}

/// Fails if the program's user cannot access the files that the program is allowed to read. In a
/// private root, parent folders do not matter, because the sandbox creates them.
fn check_access(plan: &Plan, program: &Path) -> anyhow::Result<()> {
    const OTHERS_READ: u32 = 0o004;
    const OTHERS_ENTER: u32 = 0o001;

    let readable = plan.readable.iter().map(PathBuf::as_path);
    for path in readable.clone().chain([program]) {
        check_permission(path, OTHERS_READ)?;
    }

    if plan.level == Level::Contained {
        let writable = plan.writable.iter().map(PathBuf::as_path);
        for path in writable.chain([program, &plan.directory]).chain(readable) {
            for folder in path.ancestors().skip(1) {
                check_permission(folder, OTHERS_ENTER)?;
            }
        }
    }
    Ok(())
}

/// Fails if a file or folder exists, but its mode lacks these bits.
fn check_permission(path: &Path, bits: u32) -> anyhow::Result<()> {
    if path.metadata().is_ok_and(|metadata| metadata.mode() & bits != bits) {
        bail!(
            "students' programs run as a separate user, who has no access to {0}. Run `chmod o+rX \
             {0}`, or move the course to a folder that other users can read",
            path.display()
        );
    }
    Ok(())
}

/// Folders that are chowned to the program's user while it runs, and back to root afterwards.
struct ChownGuard<'a> {
    folders: &'a [PathBuf],
}

impl ChownGuard<'_> {
    fn new(user: Option<u32>, folders: &[PathBuf]) -> anyhow::Result<ChownGuard<'_>> {
        let Some(user) = user else { return Ok(ChownGuard { folders: &[] }) };
        let chown_guard = ChownGuard { folders };
        for folder in folders {
            chown_recursive(folder, user)
                .with_context(|| format!("cannot change the owner of {}", folder.display()))?;
        }
        Ok(chown_guard)
    }
}

impl Drop for ChownGuard<'_> {
    fn drop(&mut self) {
        for folder in self.folders {
            // If this fails, the folder remains owned by an unused user ID.
            let _ = chown_recursive(folder, 0);
        }
    }
}

/// Changes the owner recursively, without following symlinks.
fn chown_recursive(path: &Path, user: u32) -> std::io::Result<()> {
    std::os::unix::fs::lchown(path, Some(user), Some(user))?;
    if path.symlink_metadata()?.is_dir() {
        for entry in std::fs::read_dir(path)? {
            chown_recursive(&entry?.path(), user)?;
        }
    }
    Ok(())
}
