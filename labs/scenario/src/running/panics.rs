//! Captures panics on the threads that execute runs. They belong in reports, not on the terminal.

use crate::running::supervisor;
use crate::running::supervisor::FAILURE_EXIT_CODE;
use labrpc::{NotImplemented, panic_message};
use std::cell::RefCell;
use std::io::{self, Write};
use std::panic;

thread_local! {
    /// Message and location of the last panic on a run's thread.
    static LAST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Prefix of the names of all threads that execute runs.
pub(crate) const RUN_THREAD_PREFIX: &str = "raftlab ";

/// Hides panics in runs from the terminal unless `RUST_BACKTRACE` is set.
pub(crate) fn install_hook() {
    let default_hook = panic::take_hook();
    let backtrace = std::env::var_os("RUST_BACKTRACE").is_some_and(|value| value != "0");
    panic::set_hook(Box::new(move |info| {
        let message = panic_message(info.payload());
        let is_run_thread =
            std::thread::current().name().is_some_and(|name| name.starts_with(RUN_THREAD_PREFIX));
        if is_run_thread {
            let location =
                info.location().map(|location| format!(" ({location})")).unwrap_or_default();
            LAST_PANIC.set(Some(format!("{message}{location}")));
        } else if message.contains("kind: BrokenPipe") && writeln!(io::stdout()).is_err() {
            // The reader closed standard output, as in `cargo test | head`. That needs no message,
            // but the remaining tests have not passed. Any other broken pipe is an ordinary panic.
            supervisor::report_end();
            labrpc_interpose::end_program(FAILURE_EXIT_CODE);
        }
        // For a stub, the location is enough; a backtrace would add nothing.
        if !is_run_thread || backtrace && !info.payload().is::<NotImplemented>() {
            default_hook(info);
        }
    }));
}

/// The message of a panic, with its location.
pub(crate) struct Panic(pub(crate) String);

/// Runs a user's code after the simulation has ended. Returns the message and the location of its
/// panic, which would otherwise be reported as the kit's.
pub fn catch_panic<T>(action: impl FnOnce() -> T) -> Result<T, String> {
    catch(action).map_err(|Panic(message)| message)
}

/// Runs `action`, and catches its panic.
pub(crate) fn catch<T>(action: impl FnOnce() -> T) -> Result<T, Panic> {
    panic::catch_unwind(panic::AssertUnwindSafe(action)).map_err(|payload| {
        Panic(LAST_PANIC.take().unwrap_or_else(|| panic_message(&*payload).to_owned()))
    })
}
