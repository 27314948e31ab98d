//! The test program that runs in the sandbox and attempts one operation. Its exit code reports
//! whether the operation succeeded.
//!
//! `cargo grade doctor` uses it to check that the sandbox denies what it should, and allows the
//! rest.

use super::inside::{COMMAND, TRY_COMMAND};
use nix::sys::signal::kill;
use nix::unistd::Pid;
use scenario::socket::with_relative_path;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::{Command, ExitCode, Stdio};
use std::thread::sleep;
use std::time::Duration;

/// The exit code for a denied operation. It differs from a panic's exit code.
pub(super) const DENIED_EXIT_CODE: i32 = 7;
const TIME_TO_BE_COUNTED: Duration = Duration::from_secs(10);
const TIME_TO_BE_KILLED: Duration = Duration::from_secs(60);

/// Attempts the operation named by the arguments: a keyword followed by its parameters.
pub fn attempt(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let arguments: Vec<String> =
        arguments.map(|argument| argument.to_string_lossy().into_owned()).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match run(&words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The other end of the pipe may be closed.
            let _ = writeln!(io::stderr(), "{error}");
            ExitCode::from(u8::try_from(DENIED_EXIT_CODE).unwrap_or(u8::MAX))
        }
    }
}

fn run(words: &[&str]) -> io::Result<()> {
    match *words {
        ["nothing"] => {}
        ["read", path] => drop(std::fs::read(path)?),
        ["write", path] => std::fs::write(path, "written")?,
        ["connect", port] => drop(TcpStream::connect(format!("127.0.0.1:{port}"))?),
        ["connect-unix", path] => drop(with_relative_path(path.as_ref(), UnixStream::connect)?),
        // Signal 0 sends nothing. It only checks whether sending would be permitted.
        ["signal", process] => kill(Pid::from_raw(parse_number(process)), None)?,
        ["serve", path] => serve(path)?,
        ["greet"] => io::stdout().write_all(b"hello")?,

        // Exceed a limit.
        ["processes", count] => start_processes(parse_number(count))?,
        ["memory", bytes] => allocate(parse_number(bytes))?,
        ["wait", milliseconds] => sleep(Duration::from_millis(parse_number(milliseconds))),
        ["print", bytes] => {
            let mut text = io::repeat(b'x').take(parse_number(bytes));
            io::copy(&mut text, &mut io::stdout())?;
        }

        // Leave a process behind, which writes a file unless the sandbox kills it first.
        ["orphan", milliseconds, path] => spawn_self(&["write-after", milliseconds, path])?,
        ["orphan-and-wait", start_marker, milliseconds, path] => {
            spawn_self(&["write-after", milliseconds, path])?;
            std::fs::write(start_marker, "started")?;
            sleep(TIME_TO_BE_KILLED);
        }
        ["write-after", milliseconds, path] => {
            sleep(Duration::from_millis(parse_number(milliseconds)));
            std::fs::write(path, "still here")?;
        }
        _ => return Err(io::Error::other("unknown attempt")),
    }
    Ok(())
}

/// Starts processes, and keeps them alive until the sandbox has had time to count them.
fn start_processes(count: u32) -> io::Result<()> {
    let lifetime_ms = (2 * TIME_TO_BE_COUNTED).as_millis().to_string();
    for _ in 0..count {
        spawn_self(&["wait", &lifetime_ms])?;
    }
    sleep(TIME_TO_BE_COUNTED);
    Ok(())
}

/// Parses a number. Only the doctor passes these arguments, so errors need no message.
fn parse_number<N: std::str::FromStr + Default>(text: &str) -> N {
    text.parse().unwrap_or_default()
}

/// Returns a command for another attempt by this program. The path comes from the first argument,
/// because `/proc` may not be mounted.
fn own_command(arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::args_os().next().unwrap_or_default());
    command.args([COMMAND, TRY_COMMAND]).args(arguments);
    command
}

/// Starts another attempt without waiting for it.
fn spawn_self(arguments: &[&str]) -> io::Result<()> {
    let mut command = own_command(arguments);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.spawn().map(drop)
}

/// Listens at `path` and starts a process for each connection.
fn serve(path: &str) -> io::Result<()> {
    for connection in with_relative_path(path.as_ref(), UnixListener::bind)?.incoming() {
        own_command(&["greet"]).stdout(OwnedFd::from(connection?)).status()?;
    }
    Ok(())
}

/// Allocates memory and writes to it, because the kernel reserves pages only when they are written.
fn allocate(bytes: usize) -> io::Result<()> {
    let mut memory: Vec<u8> = Vec::new();
    memory.try_reserve_exact(bytes).map_err(io::Error::other)?;
    memory.resize(bytes, 1);
    std::hint::black_box(&memory);
    Ok(())
}
