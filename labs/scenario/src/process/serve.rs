//! The fork server behind `--raftlab cores SOCKET`. It accepts connections from the program that
//! runs the simulation, and forks a process for each, in which one server's code runs.

use super::socket::with_relative_path;
use super::{RequestHandler, frame, server_process};
use anyhow::{Context, bail};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use std::io::ErrorKind;
use std::os::unix::net::UnixListener;
use std::os::unix::process::parent_id;
use std::time::Duration;

/// Interval between checks that the parent process still exists.
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Serves connections until the parent process exits.
pub(crate) fn serve(socket: &str, new_handler: fn() -> RequestHandler) -> anyhow::Result<()> {
    let listener = match with_relative_path(socket.as_ref(), UnixListener::bind) {
        Ok(listener) => listener,
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            bail!("cannot listen on {socket}: {error}. Choose a path that does not exist yet")
        }
        Err(error) => bail!("cannot listen on {socket}: {error}"),
    };
    let parent = parent_id();
    // Accept connections on a new thread, because a forked child has only the thread that forked. A
    // new thread has the same stack size as those that execute runs, and has not generated any hash
    // map keys. The main thread only sleeps and polls, so it holds no lock during a fork.
    let name = format!("{}cores", crate::running::panics::RUN_THREAD_PREFIX);
    let acceptor =
        std::thread::Builder::new().name(name).spawn(move || accept(listener, new_handler));
    let acceptor = acceptor.context("cannot start a thread")?;
    while parent_id() == parent && !acceptor.is_finished() {
        std::thread::sleep(PARENT_CHECK_INTERVAL);
        reap_children();
    }
    // If the file cannot be removed, the next program to use this path reports the error.
    let _ = std::fs::remove_file(socket);
    if !acceptor.is_finished() {
        return Ok(());
    }
    acceptor.join().unwrap_or_else(|_| bail!("the thread that accepts connections panicked"))
}

/// Accepts connections until an error occurs.
fn accept(listener: UnixListener, new_handler: fn() -> RequestHandler) -> anyhow::Result<()> {
    server_process::prepare();
    loop {
        let (stream, _) = listener.accept().context("cannot accept connections")?;
        reap_children();
        match labrpc_interpose::fork() {
            // This is the child.
            Ok(true) => {
                drop(listener);
                server_process::run(stream, new_handler)
            }
            // This is the parent.
            Ok(false) => {}
            // If this fails too, the other side is gone.
            Err(error) => {
                drop(frame::send(&stream, frame::NOT_STARTED, &[error.to_string().as_bytes()]));
            }
        }
    }
}

/// Reaps child processes that have exited.
fn reap_children() {
    while waitpid(None, Some(WaitPidFlag::WNOHANG))
        .is_ok_and(|status| status != WaitStatus::StillAlive)
    {}
}
