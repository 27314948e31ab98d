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
use std::io::Write;
use std::net::TcpStream;
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

/// The exit code for a denied operation. It differs from a panic's exit code.
pub(super) const DENIED_EXIT_CODE: i32 = 7;

/// Attempts the operation named by the arguments: a keyword followed by its parameters.
pub fn attempt(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let arguments: Vec<String> =
        arguments.map(|argument| argument.to_string_lossy().into_owned()).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let result = match words[..] {
        ["nothing"] => Ok(()),
        ["read", path] => std::fs::read(path).map(drop),
        ["write", path] => std::fs::write(path, "written"),
        ["connect", port] => TcpStream::connect(format!("127.0.0.1:{port}")).map(drop),
        // Connect to a Unix socket.
        ["knock", path] => with_relative_path(path.as_ref(), UnixStream::connect).map(drop),
        // Signal 0 sends nothing. It only checks whether sending would be permitted.
        ["signal", process] => kill(Pid::from_raw(parse_number(process)), None).map_err(Into::into),
        ["processes", count] => {
            (0..parse_number(count))
                .try_for_each(|_| spawn_self(&["wait", "20000"]))
                // The watcher may need a moment to count them.
                .map(|()| std::thread::sleep(Duration::from_secs(10)))
        }
        ["memory", bytes] => allocate(parse_number(bytes)),
        ["wait", milliseconds] => {
            std::thread::sleep(Duration::from_millis(parse_number(milliseconds)));
            Ok(())
        }
        ["print", bytes] => std::io::copy(
            &mut std::io::Read::take(std::io::repeat(b'x'), parse_number(bytes)),
            &mut std::io::stdout(),
        )
        .map(drop),
        ["serve", path] => serve(path),
        ["greet"] => std::io::stdout().write_all(b"hello"),
        // Leave a background process behind, which writes `path` after a delay (`late`) unless the
        // sandbox kills it first.
        ["leave", milliseconds, path] => spawn_self(&["late", milliseconds, path]),
        ["leave-and-wait", start_marker, milliseconds, late] => {
            spawn_self(&["late", milliseconds, late])
                .and_then(|()| std::fs::write(start_marker, "started"))
                .map(|()| std::thread::sleep(Duration::from_secs(60)))
        }
        ["late", milliseconds, path] => {
            std::thread::sleep(Duration::from_millis(parse_number(milliseconds)));
            std::fs::write(path, "still here")
        }
        _ => Err(std::io::Error::other("unknown attempt")),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The other end of the pipe may be closed.
            let _ = writeln!(std::io::stderr(), "{error}");
            ExitCode::from(u8::try_from(DENIED_EXIT_CODE).unwrap_or(u8::MAX))
        }
    }
}

/// Parses a number. Only the doctor passes these arguments, so errors need no message.
fn parse_number<N: std::str::FromStr + Default>(text: &str) -> N {
    text.parse().unwrap_or_default()
}

/// Spawns another instance of this program without waiting for it. The caller supplies the path,
/// because `/proc` may not be mounted.
fn spawn_self(arguments: &[&str]) -> std::io::Result<()> {
    let mut command = Command::new(std::env::args_os().next().unwrap_or_default());
    command
        .args([COMMAND, TRY_COMMAND])
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command.spawn().map(drop)
}

/// Listens at `path` and starts a process for each connection.
fn serve(path: &str) -> std::io::Result<()> {
    for connection in with_relative_path(path.as_ref(), UnixListener::bind)?.incoming() {
        let mut greeting = Command::new(std::env::args_os().next().unwrap_or_default());
        greeting
            .args([COMMAND, TRY_COMMAND, "greet"])
            .stdout(std::os::fd::OwnedFd::from(connection?));
        greeting.spawn()?.wait()?;
    }
    Ok(())
}

/// Allocates memory and writes to it, because the kernel reserves pages only when they are written.
fn allocate(bytes: usize) -> std::io::Result<()> {
    let mut memory: Vec<u8> = Vec::new();
    memory.try_reserve_exact(bytes).map_err(std::io::Error::other)?;
    memory.resize(bytes, 1);
    std::hint::black_box(&memory);
    Ok(())
}
