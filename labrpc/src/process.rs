//! Runs servers and Cargo as separate processes for tests, benchmarks and the course's commands.
//!
//! Invariant: no process outlives its [`Process`].

use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::Duration;

/// Timeout for a response, long enough for a busy machine.
const HTTP_TIMEOUT: Duration = Duration::from_secs(20);

/// Follows a server's name in the line that it prints once it has started.
#[doc(hidden)]
pub const SERVER_STARTED: &str = "is listening on";

/// A running program. The program is killed on drop.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a program and redirects its output to a file.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn start(command: &mut Command, output: File) -> io::Result<Process> {
        command
            .stdin(Stdio::piped())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()
            .map(Process)
    }

    /// Starts a program whose standard output the caller reads.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn start_piped(command: &mut Command) -> io::Result<(Process, BufReader<ChildStdout>)> {
        let mut process = Process(command.stdout(Stdio::piped()).spawn()?);
        let stdout = process.0.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        Ok((process, BufReader::new(stdout)))
    }

    /// Returns standard input, if it is an open pipe.
    pub fn stdin(&mut self) -> Option<&mut ChildStdin> {
        self.0.stdin.as_mut()
    }

    /// Returns the process ID.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Closes standard input, which stops a server that was started with `--until-stdin-closes`.
    pub fn close_stdin(&mut self) {
        drop(self.0.stdin.take());
    }

    /// Returns the exit status if the program has exited.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().ok().flatten()
    }

    /// Kills the program, as `kill -9` does.
    pub fn kill(&mut self) {
        // This fails if the program has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Starts a shell that sends `signal` to its process group when its standard input closes, and sets
/// `command` to start in that group. Only this process holds the other end of that pipe, so the
/// system closes it however this process ends.
///
/// # Errors
/// Returns an error if the shell cannot be started.
#[cfg(unix)]
#[doc(hidden)]
pub fn spawn_group_guard(command: &mut Command, signal: &str) -> io::Result<Child> {
    use std::os::unix::process::CommandExt;

    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", &format!("read line; kill -s {signal} 0")]).process_group(0);
    let shell = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    command.process_group(shell.id() as i32);
    Ok(shell)
}

/// Returns a command for this program that does not inherit server settings from the environment.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os() {
        if name.to_string_lossy().starts_with("KVSERVER_") {
            command.env_remove(name);
        }
    }
    command
}

/// Returns a command for the Cargo that started this program, or else for the one in the `PATH`.
pub fn cargo() -> Command {
    raftlab_cargo::command()
}

/// Builds these programs of the workspace at `root` with the profile of the running test, and
/// returns their directory. After `cargo test`, they are already up to date.
///
/// # Errors
/// Returns an error with Cargo's output if the build fails.
pub fn build_programs(root: &Path, names: &[&str]) -> io::Result<PathBuf> {
    let programs = raftlab_cargo::build_programs(root, names).map_err(io::Error::other)?;
    let directory = programs.first().and_then(|program| program.parent());
    directory.map(Path::to_owned).ok_or_else(|| io::Error::other("no program was named"))
}

/// Ports outside the operating systems' ephemeral ranges, so they stay free until a server binds
/// them.
const PORTS: Range<u16> = 10_000..32_768;
/// A counter for the ports tried by this process, starting at a random value. No port is returned
/// twice.
static PORT_COUNTER: LazyLock<Mutex<u64>> =
    LazyLock::new(|| (RandomState::new().hash_one(0) >> 1).into());

/// Returns `count` free addresses on this machine. No other call returns a port between two of
/// them, so the caller may pass the first to a program that searches upwards for free ports.
///
/// # Errors
/// Returns an error if there are not enough free ports.
pub fn free_addresses(count: usize) -> io::Result<Vec<SocketAddr>> {
    let mut port_counter = PORT_COUNTER.lock().unwrap_or_else(PoisonError::into_inner);
    let port_count = PORTS.len() as u64;

    // Start over early rather than wrap around in the middle of a range. Allow for twice as many
    // ports, because some may be in use.
    let remaining_ports = port_count - *port_counter % port_count;
    if remaining_ports < 2 * count as u64 {
        *port_counter = 0;
    }

    // Hold all sockets until enough have been found. Try each port at most once.
    let mut sockets = Vec::new();
    for _ in PORTS {
        if sockets.len() == count {
            break;
        }
        let offset = *port_counter % port_count;
        *port_counter += 1;
        if let Ok(socket) = TcpListener::bind((Ipv4Addr::LOCALHOST, PORTS.start + offset as u16)) {
            sockets.push(socket);
        }
    }
    if sockets.len() < count {
        return Err(io::Error::new(io::ErrorKind::AddrInUse, "not enough free ports"));
    }
    sockets.iter().map(TcpListener::local_addr).collect()
}

/// Sends an HTTP request to a server on this machine. Returns the status and the body, or `None` if
/// there is no complete response.
pub fn http(port: u16, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    stream.set_read_timeout(Some(HTTP_TIMEOUT)).ok()?;
    // With HTTP/1.0, the response ends when the connection is closed.
    write!(stream, "{method} {path} HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}", body.len())
        .ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    // The head starts with a status line such as `HTTP/1.0 200 OK`.
    let status = head.split(' ').nth(1)?.parse().ok()?;
    Some((status, body.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::free_addresses;
    use std::thread;

    #[test]
    fn concurrent_calls_get_separate_ranges() {
        let reserve = || (0..50).map(|_| free_addresses(20).expect("ports")).collect::<Vec<_>>();
        let reserved = thread::scope(|scope| {
            let threads = [scope.spawn(reserve), scope.spawn(reserve), scope.spawn(reserve)];
            threads.map(|thread| thread.join().expect("no panic")).concat()
        });
        let mut ranges: Vec<_> =
            reserved.iter().map(|free| (free[0].port(), free[19].port())).collect();
        ranges.sort_unstable();
        assert!(ranges.iter().all(|(first, last)| first < last), "{ranges:?}");
        assert!(ranges.windows(2).all(|pair| pair[0].1 < pair[1].0), "{ranges:?}");
    }
}
