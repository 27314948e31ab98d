//! A server in its own process. It handles requests until the connection closes or the code under
//! test terminates the process.

use super::frame::{self, Misuse, Reader, Stuck, Termination};
use super::{RequestHandler, cpu, program};
use crate::running::{guard, watchdog};
use labrpc::encode;
use labrpc_interpose::{Limits, Misuse as ThreadMisuse, Stuck as StuckThread};
use labrpc_sim::{Abort, Refused};
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::{SigEvent, SigevNotify, Signal, raise};
use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};
use std::backtrace::Backtrace;
use std::cell::{Cell, RefCell};
use std::fmt::{Arguments, Write};
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;
use std::time::Duration;

/// CPU time limit per process, in seconds. Correct code needs a few percent of it, and infinite
/// loops are detected sooner.
const MAX_CPU_SECONDS: u64 = 300;
/// Printed text is flushed once it reaches this many bytes, or else along with the response.
const PRINT_BUFFER_BYTES: usize = 32 << 10;
/// Maximum number of printed bytes per process; the rest is dropped. A run's trace has a lower
/// limit.
const MAX_PRINTED_BYTES: usize = 10 << 20;
/// Interval for resending the signal that stops a runaway turn, because the first signal may arrive
/// during a memory allocation.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(20);
/// A search restarts its limits after this many steps, because that takes longer than a step.
const BATCH_STEPS: u64 = 256;

/// The connection to the program that sends the requests.
static CLIENT: OnceLock<UnixStream> = OnceLock::new();

thread_local! {
    static PRINTED: RefCell<String> = const { RefCell::new(String::new()) };
    /// Total number of printed bytes.
    static PRINTED_BYTES: Cell<usize> = const { Cell::new(0) };
    static CPU_LIMIT: RefCell<Option<CpuLimit>> = const { RefCell::new(None) };
}

/// Interrupts a request that uses too much CPU time without making progress.
struct CpuLimit {
    timer: Timer,
    expiration: Expiration,
    steps: u64,
}

/// Stops the timer as soon as the code under test returns or panics. Finding the line of a failure
/// can take longer than a turn may, and interrupting that would deadlock the process.
struct StopTimer;

impl Drop for StopTimer {
    fn drop(&mut self) {
        CPU_LIMIT.with_borrow_mut(|limit| {
            if let Some(limit) = limit {
                // A time of zero disarms the timer. After an error, the limit stays in force.
                let never = Expiration::OneShot(Duration::ZERO.into());
                let _ = limit.timer.set(never, TimerSetTimeFlags::empty());
            }
        });
    }
}

/// Counts a step of a search. After each batch, restarts the limits of both processes.
fn count_step() {
    CPU_LIMIT.with_borrow_mut(|limit| {
        let (Some(limit), Some(client)) = (limit, CLIENT.get()) else { return };
        limit.steps += 1;
        if limit.steps.is_multiple_of(BATCH_STEPS) {
            // After an error, the old limits stay in force.
            let _ = limit.timer.set(limit.expiration, TimerSetTimeFlags::empty());
            let _ = frame::send(client, frame::PRINTED, &[]);
        }
    });
}

/// Performs the initialization that all server processes share.
pub(super) fn prepare() {
    labrpc::offer_prints(capture_print);
    // The first call installs the panic hook.
    let _ = labrpc_sim::run_standalone(|| ());
}

/// Runs a server, and then exits this process.
pub(super) fn run(stream: UnixStream, new_handler: fn() -> RequestHandler) -> ! {
    // An error closes the connection, and the other side reports it.
    let _ = serve_requests(CLIENT.get_or_init(|| stream), new_handler);
    exit_now()
}

/// Exits this process immediately: no destructors in the code under test run, and no lock can delay
/// the exit.
fn exit_now() -> ! {
    let _ = raise(Signal::SIGKILL);
    labrpc_interpose::end_program(0)
}

/// Limits this process, and returns the timer that interrupts a turn.
fn set_limits() -> nix::Result<Timer> {
    setrlimit(Resource::RLIMIT_CPU, MAX_CPU_SECONDS, MAX_CPU_SECONDS)?;
    setrlimit(Resource::RLIMIT_CORE, 0, 0)?;
    let notify = SigevNotify::SigevSignal { signal: Signal::SIGURG, si_value: 0 };
    Timer::new(nix::time::ClockId::CLOCK_PROCESS_CPUTIME_ID, SigEvent::new(notify))
}

/// Applies this process's limits, and then answers requests until the connection or the code fails.
fn serve_requests(stream: &UnixStream, new_handler: fn() -> RequestHandler) -> std::io::Result<()> {
    let mut timer = match set_limits() {
        Ok(timer) => timer,
        // Exiting without a reason would count against the code under test.
        Err(error) => {
            let message = format!("cannot limit its CPU time: {error}");
            return frame::send(stream, frame::NOT_STARTED, &[message.as_bytes()]);
        }
    };
    // The first frame has the random seed (bytes 0 to 7) and the CPU to run on (bytes 8 to 15).
    let mut reader = Reader::new(frame::MAX_REQUEST_BYTES);
    let (_, begin_frame) = reader.next(stream)?;
    cpu::pin_to(usize::try_from(read_u64(&begin_frame, 8)).unwrap_or(usize::MAX));
    let limits = Limits { memory: guard::MAX_MEMORY, lock_wait: watchdog::lock_wait() };
    let _guard = labrpc_interpose::protect(read_u64(&begin_frame, 0), limits, on_stuck);
    // Give up the right to write files and open sockets. The grader's sandbox needs the same kernel
    // feature, and reports it if it is missing.
    labrpc_interpose::confine();
    labrpc_sim::on_progress(count_step);
    let mut handler = new_handler();
    loop {
        // A request has the virtual time (bytes 0 to 7), the CPU time limit in microseconds (bytes
        // 8 to 15), the wall clock's offset in seconds (bytes 16 to 23), and then the payload. The
        // timer interrupts a handler that exceeds the limit.
        let (_, request) = reader.next(stream)?;
        labrpc_interpose::set_now(read_u64(&request, 0));
        labrpc_interpose::set_clock_offset(read_u64(&request, 16).cast_signed());
        let cpu_time = Duration::from_micros(read_u64(&request, 8));
        let expiration = Expiration::IntervalDelayed(cpu_time.into(), SIGNAL_INTERVAL.into());
        timer.set(expiration, TimerSetTimeFlags::empty())?;
        CPU_LIMIT.set(Some(CpuLimit { timer, expiration, steps: 0 }));
        let result = labrpc_sim::run_standalone(|| {
            let _stop_timer = StopTimer;
            handler(request.get(24..).unwrap_or_default())
        });
        timer = CPU_LIMIT.take().expect("it was set above").timer;

        // Send what the code has printed, and then its response or the reason why it has failed.
        send_prints();
        if let Some((call, location)) = program::take_refused_call() {
            let misuse = match call {
                Refused::SpawnBlocking => Misuse::SpawnBlocking,
                Refused::BlockInPlace => Misuse::BlockInPlace,
            };
            let place = Some(labrpc_sim::file_and_line(location));
            return send_termination(&Termination::Misused { what: misuse, place });
        }
        match result {
            Ok(bytes) => frame::send(stream, frame::RESPONSE, &[&bytes])?,
            Err(abort) => return send_termination(&termination_for(abort)),
        }
    }
}

/// Reads a little-endian number at `offset`, or returns 0 if the bytes are too short.
fn read_u64(bytes: &[u8], offset: usize) -> u64 {
    bytes
        .get(offset..)
        .and_then(|bytes| bytes.first_chunk())
        .map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

fn termination_for(abort: Abort) -> Termination {
    match abort {
        Abort::NotImplemented(stub) => {
            Termination::NotImplemented { what: stub.what, place: stub.place }
        }
        Abort::Panic { message, place, .. } => Termination::Panicked { message, place },
        Abort::Misused { what: labrpc_sim::Misuse::Thread(misuse), place, .. } => {
            let misuse = match misuse {
                ThreadMisuse::Sleep(time) => Misuse::Sleep(time),
                ThreadMisuse::Thread => Misuse::Thread,
                ThreadMisuse::Wait => Misuse::Wait,
            };
            Termination::Misused { what: misuse, place }
        }
        other => Termination::Panicked { message: format!("{other:?}"), place: String::new() },
    }
}

/// Reports why this process ends, after any actions of the unfinished request.
fn send_termination(termination: &Termination) -> std::io::Result<()> {
    let Some(client) = CLIENT.get() else { return Ok(()) };
    // If the response is too long, the report lacks the last events.
    if let Some(response) = program::interrupt()
        && response.len() <= frame::MAX_RESPONSE_BYTES
    {
        frame::send(client, frame::RESPONSE, &[&response])?;
    }
    frame::send(client, frame::ENDED, &[&encode(termination)])
}

/// Called on the stuck thread. Exits the process.
fn on_stuck(reason: StuckThread, backtrace: Backtrace) {
    let reason = match reason {
        StuckThread::Loop => Stuck::Loop,
        StuckThread::Lock => Stuck::Lock,
        StuckThread::Memory => Stuck::Memory,
        StuckThread::Stack => Stuck::Stack,
        StuckThread::Exit => Stuck::Exit,
        StuckThread::Signal(signal) => Stuck::Signal(signal.to_owned()),
    };
    let location = labrpc_sim::find_location(&backtrace);
    let functions = labrpc_sim::find_functions(&backtrace);
    send_prints();
    // If this fails, the receiver is gone.
    let _ = send_termination(&Termination::Stuck { reason, location, functions });
    exit_now()
}

/// Buffers text that the code prints. Always returns true, which means that the text is handled.
fn capture_print(text: Arguments<'_>) -> bool {
    if PRINTED_BYTES.get() > MAX_PRINTED_BYTES {
        return true;
    }
    // Formatting the text may itself print.
    let text = text.to_string();
    PRINTED_BYTES.set(PRINTED_BYTES.get() + text.len());
    if program::capture_print(&text) {
        return true;
    }
    let is_full = PRINTED.with_borrow_mut(|printed| {
        // Writing to a string cannot fail.
        let _ = printed.write_str(&text);
        printed.len() > PRINT_BUFFER_BYTES
    });
    if is_full {
        send_prints();
    }
    true
}

fn send_prints() {
    // The buffer may be borrowed if the code got stuck while it was printing.
    let printed = PRINTED
        .with(|printed| printed.try_borrow_mut().map(|mut buffer| std::mem::take(&mut *buffer)));
    if let (Ok(printed), Some(client)) = (printed, CLIENT.get())
        && !printed.is_empty()
    {
        // If this fails, sending the response fails too, and that ends the process.
        let _ = frame::send(client, frame::PRINTED, &[printed.as_bytes()]);
    }
}
