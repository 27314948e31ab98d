//! Captures panics on the threads that execute runs. They belong in reports, not on the terminal.

use crate::guard::GuardError;
use crate::supervisor;
use crate::supervisor::FAILURE_EXIT_CODE;
use labrpc::{NotImplemented, panic_message};
use std::cell::RefCell;
use std::panic;

thread_local! {
    /// Message and location of the last panic on a run's thread.
    static LAST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Prefix of the names of all threads that execute runs.
pub(crate) const RUN_THREAD_PREFIX: &str = "raftlab ";

/// Hides panics in runs from the terminal unless `RUST_BACKTRACE` is set.
pub(crate) fn install_hook() {
    let before = panic::take_hook();
    let backtrace = std::env::var_os("RUST_BACKTRACE").is_some_and(|value| value != "0");
    panic::set_hook(Box::new(move |info| {
        let message = panic_message(info.payload());
        let of_a_run = std::thread::current().name().is_some_and(|name| name.starts_with(RUN_THREAD_PREFIX));
        if of_a_run {
            let place = info.location().map(|at| format!(" ({at})")).unwrap_or_default();
            LAST_PANIC.set(Some(format!("{message}{place}")));
        } else if message.contains("kind: BrokenPipe") {
            // The reader closed the pipe, as in `cargo test | head`. That is not an error.
            supervisor::report_end();
            labrpc_interpose::end_program(FAILURE_EXIT_CODE);
        }
        // For a stub, the location is enough; a backtrace would add nothing.
        if !of_a_run || backtrace && !info.payload().is::<NotImplemented>() {
            before(info);
        }
    }));
}

/// Runs `act`. If it panics, the error contains the panic message with its location.
pub(crate) fn catch<T>(act: impl FnOnce() -> T) -> Result<T, GuardError> {
    panic::catch_unwind(panic::AssertUnwindSafe(act)).map_err(|payload| {
        GuardError::KitPanic(LAST_PANIC.take().unwrap_or_else(|| panic_message(&*payload).to_owned()))
    })
}
