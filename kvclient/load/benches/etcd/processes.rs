//! Three server processes, and their resource usage.

use labrpc::process::{Process, command};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The number of servers in a cluster.
pub(crate) const SERVER_COUNT: usize = 3;
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);

/// The servers of one cluster.
pub(crate) struct Servers {
    /// The program and arguments of each server.
    commands: Vec<(PathBuf, Vec<String>)>,
    running: Vec<Process>,
    /// The directory for their output.
    folder: PathBuf,
}

impl Servers {
    /// Starts one server for each given command line.
    pub(crate) fn start(
        commands: Vec<(PathBuf, Vec<String>)>,
        folder: &Path,
    ) -> io::Result<Servers> {
        let mut servers = Servers { commands, running: Vec::new(), folder: folder.to_owned() };
        servers.start_all()?;
        Ok(servers)
    }

    /// Starts all servers with their existing data.
    pub(crate) fn start_all(&mut self) -> io::Result<()> {
        (0..self.commands.len()).try_for_each(|at| self.start_one(at))
    }

    /// Starts an additional server with the given command line.
    pub(crate) fn add(&mut self, command: (PathBuf, Vec<String>)) -> io::Result<()> {
        self.commands.push(command);
        self.start_one(self.commands.len() - 1)
    }

    fn start_one(&mut self, index: usize) -> io::Result<()> {
        let (program, arguments) = &self.commands[index];
        let log = File::options().create(true).append(true).open(self.log_path(index + 1))?;
        let started = Process::start(command(program).args(arguments), log);
        self.running.push(started.map_err(|error| {
            io::Error::new(error.kind(), format!("cannot start {}: {error}", program.display()))
        })?);
        Ok(())
    }

    fn log_path(&self, number: usize) -> PathBuf {
        self.folder.join(format!("server-{number}.log"))
    }

    /// Kills a server, as `kill -9` does.
    pub(crate) fn kill(&mut self, index: usize) {
        self.running[index].kill();
    }

    /// Kills all servers.
    pub(crate) fn stop(&mut self) {
        self.running.clear();
    }

    /// Stops servers that were started with `--until-stdin-closes`. Those that take too long are
    /// killed.
    pub(crate) fn shut_down(&mut self) {
        for process in self.running.iter_mut() {
            process.close_stdin();
        }
        let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
        while Instant::now() < deadline
            && self.running.iter_mut().any(|server| server.exit_status().is_none())
        {
            sleep(Duration::from_millis(10));
        }
        self.stop();
    }

    /// Returns an error message if a server has exited on its own.
    pub(crate) fn unexpected_exit(&mut self) -> Option<String> {
        let number = self.running.iter_mut().position(|server| server.exit_status().is_some())? + 1;
        let log = fs::read_to_string(self.log_path(number)).unwrap_or_default();
        let last_lines: Vec<&str> = log.lines().rev().take(5).collect();
        let last_lines: Vec<&str> = last_lines.into_iter().rev().collect();
        Some(format!("server {number} exited: {}", last_lines.join("\n")))
    }

    /// Returns the total CPU time of all servers in seconds, or `None` if the system does not
    /// report it.
    pub(crate) fn cpu_seconds(&self) -> Option<f64> {
        self.running.iter().map(|server| cpu_seconds_of(server.id())).sum()
    }

    /// Returns the CPU time in seconds of the thread that runs Raft and the store, in the first of
    /// this project's servers.
    pub(crate) fn server_thread_seconds(&self) -> Option<f64> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.running.first()?.id())).ok()?;
        let read = |thread: &fs::DirEntry, file| fs::read_to_string(thread.path().join(file)).ok();
        let is_server = |name: String| name.trim() == "s1";
        let thread =
            threads.flatten().find(|thread| read(thread, "comm").is_some_and(is_server))?;
        Some(read(&thread, "schedstat")?.split(' ').next()?.parse::<f64>().ok()? / 1e9)
    }

    /// Returns the highest memory usage of any server in megabytes: resident size with and without
    /// file-backed pages. Returns `None` if the system does not report it.
    pub(crate) fn memory_mb(&self) -> Option<(f64, f64)> {
        let memory_of = |server: &Process| {
            let status = fs::read_to_string(format!("/proc/{}/status", server.id())).ok()?;
            let field = |name: &str| {
                let line = status.lines().find_map(|line| line.strip_prefix(name))?;
                Some(line.trim().strip_suffix(" kB")?.parse::<f64>().ok()? / 1024.0)
            };
            Some((field("VmRSS:")?, field("RssAnon:")?))
        };
        self.running.iter().filter_map(memory_of).max_by(|a, b| a.1.total_cmp(&b.1))
    }
}

#[cfg(target_os = "linux")]
fn cpu_seconds_of(process: u32) -> Option<f64> {
    let process = nix::unistd::Pid::from_raw(process.try_into().ok()?);
    let time = nix::time::clock_getcpuclockid(process).ok()?.now().ok()?;
    Some(Duration::from(time).as_secs_f64())
}

#[cfg(not(target_os = "linux"))]
fn cpu_seconds_of(_: u32) -> Option<f64> {
    None
}
