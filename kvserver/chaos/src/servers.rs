//! The servers' processes, each with its own folder, port and log.
//!
//! Invariants
//! - No server outlives this process. Each stops when its standard input closes, which happens even
//!   if this process is killed; a paused server is resumed so that it can stop.
//! - A server that stops unexpectedly is detected and restarted.

use crate::copies;
use crate::hosts::Host;
use crate::traces::NextTrace;
use anyhow::{Context, Result, anyhow};
use kv_cluster::last_entry::LastEntry;
use labrpc::process::Process;
use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use raftlab_types::Server as Id;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// Timeout for a graceful shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);
const FIRST_RECORD_TIMEOUT: Duration = Duration::from_secs(20);

/// Settings shared by all servers of a run.
pub(crate) struct SharedSettings {
    /// The path to the `kvserver` binary.
    pub(crate) program: PathBuf,
    /// The cluster's name.
    pub(crate) cluster: String,
    /// The folder of the run.
    pub(crate) folder: PathBuf,
    /// Whether the servers write traces.
    pub(crate) traced: bool,
}

/// A server, or its replacement.
pub(crate) struct Server {
    /// Its slot, starting at 0, which determines its host and disk.
    slot: usize,
    /// Its current id.
    pub(crate) id: Id,
    listen: SocketAddr,
    /// The addresses it uses to reach its peers, indexed by slot.
    peer_addresses: Vec<SocketAddr>,
    join_mode: JoinMode,
    /// Whether it runs on a copy of another server's folder.
    is_copy: bool,
    /// Whether it has lost its disk, and therefore all its state, but still runs under its old ID.
    pub(crate) lost_data: bool,
    /// When its full disk was last cleared.
    pub(crate) disk_cleared_at: Option<Instant>,
    /// Whether it replaced another server and has not been seen as a voter yet.
    pub(crate) is_joining: bool,
    /// Its host, if it does not run directly on this machine.
    host: Option<Host>,
    process: Option<Process>,
    /// Whether it is paused.
    pub(crate) paused: bool,
    /// Whether it was told to stop.
    pub(crate) stop_requested: bool,
    /// The trace of the running process, if it writes one.
    trace: Option<NextTrace>,
}

/// How a server joined the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JoinMode {
    /// As an initial member.
    Initial,
    /// Later, possibly to replace a server that lost its disk.
    Later { replaces: Option<Id> },
}

/// The clock a process starts with: either the system clock or one set some number of seconds
/// ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clock {
    Normal,
    Ahead(u64),
}

/// How a server stopped after being told to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shutdown {
    Orderly,
    Failed(ExitStatus),
    /// The server was killed after this timeout.
    Killed(Duration),
}

impl Server {
    /// Creates an initial member of the cluster.
    pub(crate) fn new(
        slot: usize,
        listen: SocketAddr,
        peer_addresses: Vec<SocketAddr>,
        host: Option<Host>,
    ) -> Server {
        Server {
            slot,
            id: Id(slot as u8 + 1),
            listen,
            peer_addresses,
            join_mode: JoinMode::Initial,
            is_copy: false,
            lost_data: false,
            disk_cleared_at: None,
            is_joining: false,
            host,
            process: None,
            paused: false,
            stop_requested: false,
            trace: None,
        }
    }

    /// Creates a duplicate of this server that uses a copy of its folder and a different port. With
    /// `is_clone`, the duplicate simulates a disk clone and cannot detect that it is a copy.
    pub(crate) fn copy(&self, settings: &SharedSettings, is_clone: bool) -> io::Result<Server> {
        let listen = match &self.host {
            Some(_) => SocketAddr::new(self.listen.ip(), self.listen.port() + 1),
            None => labrpc::process::free_addresses(1)?[0],
        };
        let mut peer_addresses = self.peer_addresses.clone();
        peer_addresses[self.slot] = listen;
        // Use a slot beyond the last one, which belongs to no server.
        let slot = self.slot + peer_addresses.len();
        // The copy is marked as having lost its disk so that it writes no trace.
        let mut copy = Server::new(slot, listen, peer_addresses, self.host.clone());
        copy.join_mode = self.join_mode;
        copy.id = self.id;
        copy.is_copy = true;
        copy.lost_data = true;
        fs::create_dir_all(copy.disk(settings))?;
        let data = copy.disk(settings).join(self.name());
        copies::copy(&self.disk(settings).join(self.name()), &data)?;
        if is_clone {
            copies::disguise_as_clone(&data)?;
        }
        Ok(copy)
    }

    /// Saves a copy of the server's folder for later.
    pub(crate) fn store_copy(&self, settings: &SharedSettings) -> io::Result<()> {
        copies::copy(&self.disk(settings).join(self.name()), &self.saved_data_path(settings))
    }

    pub(crate) fn name(&self) -> String {
        self.id.to_string()
    }

    /// Returns whether it is an initial member of the cluster.
    pub(crate) fn is_initial_member(&self) -> bool {
        self.join_mode == JoinMode::Initial
    }

    /// Returns the folder that represents its disk.
    pub(crate) fn disk(&self, settings: &SharedSettings) -> PathBuf {
        disk(&settings.folder, self.slot)
    }

    /// Returns the path at which the server's old data is saved.
    fn saved_data_path(&self, settings: &SharedSettings) -> PathBuf {
        self.disk(settings).with_extension("found-again")
    }

    /// Moves the server's data aside for later. The server must not be running.
    pub(crate) fn store_disk(&self, settings: &SharedSettings) -> io::Result<()> {
        rename(&self.disk(settings).join(self.name()), &self.saved_data_path(settings))
    }

    /// Restores the data that the server had before it lost its disk. The server must not be
    /// running.
    pub(crate) fn restore_disk(&mut self, settings: &SharedSettings) -> io::Result<()> {
        let data = self.disk(settings).join(self.name());
        if data.exists() {
            fs::remove_dir_all(&data)?;
        }
        self.lost_data = false;
        rename(&self.saved_data_path(settings), &data)?;
        // This simulates the original disk returning, so hide the fact that the files were moved.
        copies::disguise_as_clone(&data)
    }

    /// Prepares the slot for a new server, which asks to join the cluster, possibly as a
    /// replacement for the old one. The previous server must not be running.
    pub(crate) fn replace(&mut self, id: Id, swap_member: bool) {
        self.join_mode = JoinMode::Later { replaces: swap_member.then_some(self.id) };
        (self.id, self.lost_data, self.is_joining) = (id, false, true);
    }

    /// Returns the options that describe the cluster.
    fn cluster_args(&self) -> Vec<String> {
        let JoinMode::Later { replaces } = self.join_mode else {
            let nodes = (1..)
                .zip(&self.peer_addresses)
                .map(|(id, address)| format!("{}={address}", Id(id)));
            return vec![format!("--cluster-nodes={}", nodes.collect::<Vec<_>>().join(","))];
        };
        let others = (0..).zip(&self.peer_addresses).filter(|(slot, _)| *slot != self.slot);
        let others = others.map(|(_, address)| address.to_string()).collect::<Vec<_>>().join(",");
        let arguments = [
            format!("--cluster-nodes={}={}", self.id, self.listen),
            format!("--cluster-join={others}"),
        ];
        arguments
            .into_iter()
            .chain(replaces.map(|replaced| format!("--cluster-replace={replaced}")))
            .collect()
    }

    /// Builds a `kvserver` subcommand with the options needed to find this server's data.
    fn command(&self, settings: &SharedSettings, clock: Clock, subcommand: &str) -> Command {
        let mut command = match clock {
            Clock::Normal => labrpc::process::command(&settings.program),
            Clock::Ahead(seconds) => {
                let mut command = labrpc::process::command("unshare");
                let seconds = seconds.to_string();
                command.args(["--time", "--monotonic", &seconds, "--boottime", &seconds]);
                command.arg(&settings.program);
                command
            }
        };
        command.args([subcommand, "--id", &self.name(), "--api-listen", "off"]);
        command.args(["--cluster-name", &settings.cluster]).args(self.cluster_args());
        command.args(["--cluster-listen", &self.listen.to_string()]);
        command.arg("--storage-data").arg(self.disk(settings));
        if self.host.is_some() {
            // The network is private.
            command.arg("--security-unprotected");
        }
        command
    }

    /// Turns this server into a single-member cluster. The server must not be running. Returns the
    /// command's output, or the reason it failed.
    pub(crate) fn recover(&self, settings: &SharedSettings) -> io::Result<Result<String>> {
        self.run_recover(settings, &["--yes"])
    }

    /// Returns the last log entry of a stopped server, as `kvserver recover` prints it.
    pub(crate) fn last_entry(&self, settings: &SharedSettings) -> io::Result<Result<LastEntry>> {
        let output = self.run_recover(settings, &[])?.unwrap_or_else(|error| error.to_string());
        Ok(LastEntry::find_in(&output).context(output))
    }

    fn run_recover(
        &self,
        settings: &SharedSettings,
        arguments: &[&str],
    ) -> io::Result<Result<String>> {
        let mut command = self.command(settings, Clock::Normal, "recover");
        let mut run = || command.args(arguments).stdin(Stdio::null()).output();
        let Output { status, stdout, stderr } = match &self.host {
            Some(host) => host.run(run)?,
            None => run()?,
        };
        let decode = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        Ok(if status.success() { Ok(decode(&stdout)) } else { Err(anyhow!(decode(&stderr))) })
    }

    /// Returns the process ID if the server is running.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    pub(crate) fn log_path(&self, settings: &SharedSettings) -> PathBuf {
        settings.folder.join(format!(
            "{}{}.log",
            self.name(),
            if self.is_copy { "-copy" } else { "" }
        ))
    }

    /// Starts the server with its existing data, unless it is already running.
    pub(crate) fn start(&mut self, settings: &SharedSettings, clock: Clock) -> io::Result<()> {
        if self.process.is_some() {
            return Ok(());
        }
        let mut command = self.command(settings, clock, "run");
        command.arg("--until-stdin-closes");
        // Use small limits, so that even a short run takes snapshots.
        command.args(["--storage-snapshot-size", "24KiB", "--storage-trailing-entries", "100"]);
        // A server that has lost its disk would restart at incarnation 1 and write to the same
        // trace file again.
        self.trace = None;
        if settings.traced && !self.lost_data {
            self.trace = Some(NextTrace::new(&settings.folder, &self.name()));
            command.arg("--storage-trace").arg(settings.folder.join(self.name()));
            // The judge needs the whole trace, however long the run is.
            command.args(["--storage-trace-size", "1000GiB"]);
        }
        let log = File::options().create(true).append(true).open(self.log_path(settings))?;
        // Ctrl-C in the terminal is meant for this process, which stops the servers.
        command.process_group(0);
        self.process = Some(match &self.host {
            Some(host) => host.run(move || Process::start(&mut command, log))?,
            None => Process::start(&mut command, log)?,
        });
        (self.paused, self.stop_requested) = (false, false);
        Ok(())
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        let Some(process) = &self.process else { return Ok(()) };
        let group = Pid::from_raw(process.id().try_into().map_err(io::Error::other)?);
        match killpg(group, signal) {
            // The process has already exited, which will be detected shortly.
            Err(Errno::ESRCH) => Ok(()),
            other => other.map_err(io::Error::from),
        }
    }

    /// Kills the server with SIGKILL. Waits for its first record, because a start that leaves none
    /// makes the run inconclusive, and on a busy machine a start can take longer than a short
    /// fault.
    pub(crate) fn kill(&mut self) -> io::Result<()> {
        let deadline = Instant::now() + FIRST_RECORD_TIMEOUT;
        while !self.paused
            && self.process.as_mut().is_some_and(|process| process.exit_status().is_none())
            && self.trace.as_ref().is_some_and(|trace| !trace.has_records())
            && Instant::now() < deadline
        {
            thread::sleep(Duration::from_millis(10));
        }
        self.signal(Signal::SIGKILL)?;
        (self.paused, self.process) = (false, None);
        Ok(())
    }

    /// Pauses the server with SIGSTOP.
    pub(crate) fn pause(&mut self) -> io::Result<()> {
        self.paused = self.process.is_some();
        self.signal(Signal::SIGSTOP)
    }

    /// Resumes the server with SIGCONT.
    pub(crate) fn resume(&mut self) -> io::Result<()> {
        self.paused = false;
        self.signal(Signal::SIGCONT)
    }

    /// Asks the server to shut down.
    pub(crate) fn request_stop(&mut self) {
        if let Some(process) = &mut self.process {
            process.close_stdin();
            self.stop_requested = true;
        }
    }

    /// Returns the exit status if the server has stopped.
    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        let status = self.process.as_mut()?.exit_status()?;
        self.process = None;
        Some(status)
    }

    /// Asks the server to shut down and waits for it. Kills it if that takes too long.
    pub(crate) fn shut_down(&mut self) -> io::Result<Shutdown> {
        self.request_stop();
        let start = Instant::now();
        while self.process.is_some() {
            if let Some(status) = self.exit_status() {
                return Ok(if status.success() {
                    Shutdown::Orderly
                } else {
                    Shutdown::Failed(status)
                });
            }
            if start.elapsed() > SHUTDOWN_TIMEOUT {
                return self.kill().map(|()| Shutdown::Killed(SHUTDOWN_TIMEOUT));
            }
            thread::sleep(Duration::from_millis(10));
        }
        Ok(Shutdown::Orderly)
    }

    /// Returns the server's memory use in bytes.
    pub(crate) fn memory(&self) -> Option<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid()?)).ok()?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
        line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok().map(|kilobytes| kilobytes << 10)
    }
}

/// Moves a file or folder, even across file systems.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    raftlab_cargo::output(Command::new("mv").args([from, to])).map_err(io::Error::other)?;
    Ok(())
}

/// Returns the folder that represents the disk of the server in this slot.
pub(crate) fn disk(folder: &Path, slot: usize) -> PathBuf {
    folder.join(format!("data/disk{}", slot + 1))
}

impl Drop for Server {
    fn drop(&mut self) {
        // This fails if the process has already exited.
        let _ = self.kill();
    }
}

/// Returns the last few error lines in a log, or its last line if there are none.
pub(crate) fn last_errors(log: &Path) -> String {
    let Ok(file) = File::open(log) else { return String::new() };
    let lines: Vec<String> = BufReader::new(file).lines().map_while(Result::ok).collect();
    let errors: Vec<&str> = lines
        .iter()
        .map(String::as_str)
        .filter(|line| line.contains("panicked") || line.starts_with("error"))
        .collect();
    let last = errors.iter().rev().take(2).rev().copied().collect::<Vec<_>>().join("; ");
    if last.is_empty() { lines.last().cloned().unwrap_or_default() } else { last }
}

/// Whether a server exited because of a disk that has been cleared since. Its write may fail just
/// before that, and the process needs a moment to end. `errors` are its [last errors](last_errors).
pub(crate) fn is_late_exit_after_full_disk(errors: &str, time_since_cleared: Duration) -> bool {
    const EXIT_TIME: Duration = Duration::from_secs(2);
    time_since_cleared < EXIT_TIME && errors.ends_with(&io::Error::from(Errno::ENOSPC).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_slow_start_is_not_killed_before_its_first_record() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let folder = directory.path().to_owned();
        let program = folder.join("slow");
        let script = "#!/bin/sh\ncd \"${0%/*}\"; echo header >s1-$$.jsonl; sleep 0.3; seq 2 \
                      >>s1-$$.jsonl; sleep 60";
        fs::write(&program, script)?;
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
        let settings = SharedSettings { program, cluster: "test".to_owned(), folder, traced: true };
        let address = labrpc::process::free_addresses(1)?[0];
        let mut server = Server::new(0, address, vec![address], None);
        // The second start must not count the trace of the first.
        for _ in 0..2 {
            let trace = NextTrace::new(&settings.folder, "s1");
            server.start(&settings, Clock::Normal)?;
            server.kill()?;
            assert!(trace.has_records());
        }
        Ok(())
    }

    #[test]
    fn only_a_prompt_exit_for_lack_of_space_is_excused() {
        let disk_full_error = format!("error: s1 cannot start: {}", io::Error::from(Errno::ENOSPC));
        let short_delay = Duration::from_millis(30);
        let long_delay = Duration::from_secs(5);
        assert!(is_late_exit_after_full_disk(&disk_full_error, short_delay));
        assert!(!is_late_exit_after_full_disk(&disk_full_error, long_delay));
        assert!(!is_late_exit_after_full_disk(
            &format!("{disk_full_error}; thread 's1' panicked"),
            short_delay
        ));
    }
}
