//! The client side, used by the simulated world and the judge. It sends requests to a server's
//! process. If the code under test terminates that process, the local run ends in the same way.

use super::frame::{self, Misuse, Reader, Stuck, Termination};
use super::socket::with_short_path;
use super::{RequestHandler, cpu};
use crate::running::early_end::{end_run, give_up};
use crate::running::thread_errors::StuckThread;
use crate::running::{endless_loops, guard, watchdog};
use crate::scenario::Ending;
use anyhow::bail;
use labrpc::{NotImplemented, decode};
use labrpc_interpose::{Misuse as ThreadMisuse, Stuck as WhyStuck};
use labrpc_sim::{Abort, Misuse as NodeMisuse, Refused, Stream, current_turn};
use std::cell::{Cell, OnceCell};
use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use tracecheck_schema::Node;

/// How long to wait for the program that spawns the server processes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of printed bytes accepted before a response. A well-behaved process sends fewer.
const MAX_PRINTED_BYTES: usize = 32 << 20;
/// Maximum length of an error message or a signal's name from a process, which is not trusted.
const MAX_QUOTED_LENGTH: usize = 200;

/// The CPU time limit for a batch of steps in a table or an exploration, as a multiple of the limit
/// for a server's turn. The process restarts it after each batch.
const BATCH_FACTOR: u64 = 8;

/// The socket of the program that starts the processes.
static SOCKET: OnceLock<PathBuf> = OnceLock::new();

thread_local! {
    /// Number of server processes that this run has started.
    static PROCESS_COUNT: Cell<u64> = const { Cell::new(0) };
    /// The CPU to which this run is pinned.
    static CPU: OnceCell<Option<usize>> = const { OnceCell::new() };
}

/// Runs the code under test in processes started by the program listening on `socket`. Waits until
/// that program is ready.
pub(crate) fn use_cores(socket: &str) -> anyhow::Result<()> {
    let started = Instant::now();
    while let Err(error) = with_short_path(socket.as_ref(), UnixStream::connect) {
        if started.elapsed() > CONNECT_TIMEOUT {
            bail!(
                "cannot connect to {socket}: {error}. Check that `PROGRAM --raftlab cores \
                 {socket}` is running"
            );
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    let _ = SOCKET.set(PathBuf::from(socket));
    Ok(())
}

/// Returns whether the code under test runs in other processes.
pub(crate) fn uses_separate_processes() -> bool {
    SOCKET.get().is_some()
}

/// Starts a server in a separate process, which ends when the returned function is dropped. Returns
/// `None` if servers run in this process.
pub(crate) fn connect(seed: u64) -> Option<RequestHandler> {
    let socket = SOCKET.get()?;
    let process_number = PROCESS_COUNT.get() + 1;
    PROCESS_COUNT.set(process_number);
    let seed = Stream::new(seed, &format!("process {process_number}")).draw(0..=u64::MAX);
    let mut connection = match with_short_path(socket, UnixStream::connect) {
        Ok(stream) => Connection { stream, reader: Reader::new(frame::MAX_RESPONSE_BYTES) },
        Err(error) => give_up(format!("Cannot start a process for a server: {error}")),
    };
    // If the process is gone, the first request finds out why.
    let _ = connection.begin(seed);
    Some(Box::new(move |request| connection.send_request(request)))
}

struct Connection {
    stream: UnixStream,
    reader: Reader,
}

impl Connection {
    /// Sends the first frame: the process's seed, and the CPU that it shares with this thread.
    fn begin(&self, seed: u64) -> std::io::Result<()> {
        let timeout = Some(watchdog::response_timeout());
        self.stream.set_read_timeout(timeout)?;
        self.stream.set_write_timeout(timeout)?;
        // If this thread cannot be pinned, send `u64::MAX`, which names no CPU.
        let cpu = CPU
            .with(|cpu| *cpu.get_or_init(cpu::pin_to_current))
            .map_or(u64::MAX, |cpu| cpu as u64);
        frame::send(&self.stream, frame::BEGIN, &[&seed.to_le_bytes(), &cpu.to_le_bytes()])
    }

    /// Sends a request, forwards what the server prints, and returns its response. Ends the run if
    /// the process ends or misbehaves instead.
    fn send_request(&mut self, request: &[u8]) -> Vec<u8> {
        let (node, now_ns) = current_turn().unwrap_or((Node::Run, 0));
        let mut max_cpu_us = watchdog::max_turn_cpu(guard::has_full_limits()).as_micros() as u64;
        // Only tables and explorations call this outside of a server's turn.
        if node == Node::Run {
            max_cpu_us *= BATCH_FACTOR;
        }
        let clock_offset = labrpc_interpose::clock_offset().to_le_bytes();
        let pieces = [&now_ns.to_le_bytes(), &max_cpu_us.to_le_bytes(), &clock_offset, request];
        let send_result = frame::send(&self.stream, frame::REQUEST, &pieces);

        // Read even if sending has failed, because the process may have reported why it exited.
        let mut printed_bytes = 0;
        loop {
            match self.reader.next(&self.stream) {
                Ok((frame::RESPONSE, response)) => return response,
                Ok((frame::PRINTED, text)) if text.is_empty() && node == Node::Run => {
                    labrpc_sim::report_progress();
                }
                Ok((frame::PRINTED, text)) if printed_bytes < MAX_PRINTED_BYTES => {
                    printed_bytes += text.len();
                    labrpc::print(format_args!("{}", String::from_utf8_lossy(&text)), true);
                }
                Ok((frame::ENDED, end)) => match decode(&end) {
                    Ok(end) => end_as_reported(end),
                    Err(_) => reject("reported its exit in an unknown format"),
                },
                Ok((frame::NOT_STARTED, error)) => give_up(format!(
                    "Cannot start a process for a server: {}",
                    String::from_utf8_lossy(&error[..error.len().min(MAX_QUOTED_LENGTH)])
                )),
                Ok(_) => reject("sent an invalid response"),
                Err(read_error) => match &send_result {
                    Ok(()) => self.fail(&read_error),
                    Err(send_error) => self.fail(&send_error.kind().into()),
                },
            }
        }
    }

    /// Ends the run after an I/O error. If the machine may be at fault, the first attempt is not
    /// judged, so that the run is repeated with the full limits.
    fn fail(&self, error: &std::io::Error) -> ! {
        match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut if !guard::has_full_limits() => {
                give_up(format!(
                    "A server's process did not respond for {} s",
                    watchdog::response_timeout().as_secs()
                ))
            }
            ErrorKind::WouldBlock | ErrorKind::TimedOut => reject("stopped responding"),
            ErrorKind::InvalidData => reject("sent more data than any server should need to"),
            // The system may have killed it to free memory.
            _ if !guard::has_full_limits() => {
                give_up(format!("Lost the connection to a server's process: {error}"))
            }
            _ => reject("exited without reporting a reason"),
        }
    }
}

/// Ends this run, because a server's process has misbehaved as described.
pub(super) fn reject(description: &'static str) -> ! {
    end_run(Ending::ProcessLost { turn: current_turn(), how: description })
}

/// Ends this run with the outcome that the server's process reported.
fn end_as_reported(termination: Termination) -> ! {
    let (node, t_ns) = current_turn().unwrap_or((Node::Run, 0));
    end_run(match termination {
        Termination::NotImplemented { what, place } => {
            Ending::Aborted(Abort::NotImplemented(NotImplemented { what, place }))
        }
        Termination::Panicked { message, place } => {
            Ending::Aborted(Abort::Panic { node, t_ns, message, place })
        }
        Termination::Misused { what: misuse, place } => {
            let misuse = match misuse {
                Misuse::Sleep(time) => NodeMisuse::Thread(ThreadMisuse::Sleep(time)),
                Misuse::Thread => NodeMisuse::Thread(ThreadMisuse::Thread),
                Misuse::Wait => NodeMisuse::Thread(ThreadMisuse::Wait),
                Misuse::SpawnBlocking => NodeMisuse::Tokio(Refused::SpawnBlocking),
                Misuse::BlockInPlace => NodeMisuse::Tokio(Refused::BlockInPlace),
            };
            Ending::Aborted(Abort::Misused { node, t_ns, what: misuse, place })
        }
        Termination::Stuck { reason, location, functions } => {
            let reason = match reason {
                Stuck::Loop if !endless_loops::is_endless(functions, guard::has_full_limits()) => {
                    give_up("A single turn used too much CPU time".to_owned())
                }
                Stuck::Loop => WhyStuck::Loop,
                Stuck::Lock => WhyStuck::Lock,
                Stuck::Memory => WhyStuck::Memory,
                Stuck::Stack => WhyStuck::Stack,
                Stuck::Exit => WhyStuck::Exit,
                // The text is leaked, but at most once per run, and its length is bounded.
                Stuck::Signal(signal) => WhyStuck::Signal(
                    signal.chars().take(MAX_QUOTED_LENGTH).collect::<String>().leak(),
                ),
            };
            Ending::Stuck(StuckThread { reason, turn: current_turn(), location })
        }
    })
}
