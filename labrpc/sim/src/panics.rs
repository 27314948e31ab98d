//! Catches panics in simulated code, records their message and location, and keeps them off the
//! terminal.

use crate::location::without_root;
use labrpc::{NotImplemented, STILL_BORROWED, panic_message, with_handled};
use std::cell::{Cell, RefCell};
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

thread_local! {
    /// Whether panics on this thread are being caught.
    static CATCHING: Cell<bool> = const { Cell::new(false) };
    /// Message and location of the last panic.
    static LAST_PANIC: RefCell<Option<(String, String)>> = const { RefCell::new(None) };
}

pub(crate) enum CaughtPanic {
    NotImplemented(NotImplemented),
    Panic { message: String, place: String },
}

/// Runs `f` and catches any panic.
pub(crate) fn catch<T>(f: impl FnOnce() -> T) -> Result<T, CaughtPanic> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !CATCHING.get() {
                return previous(info);
            }
            let location = info.location().map_or_else(String::new, |location| {
                format!("{}:{}", location.file(), location.line())
            });
            LAST_PANIC.set(Some((panic_message(info.payload()).to_owned(), location)));
        }));
    });
    let was_catching = CATCHING.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(f));
    CATCHING.set(was_catching);
    result.map_err(|payload| match payload.downcast::<NotImplemented>() {
        Ok(stub) => CaughtPanic::NotImplemented(*stub),
        Err(payload) => {
            let (message, location) = LAST_PANIC
                .take()
                .unwrap_or_else(|| (panic_message(&*payload).to_owned(), String::new()));
            match message.strip_suffix(STILL_BORROWED) {
                // Blame the code that holds the borrow, not the code that failed to borrow.
                Some(location) => CaughtPanic::Panic {
                    message: STILL_BORROWED[2..].to_owned(),
                    place: without_root(location).to_owned(),
                },
                None => CaughtPanic::Panic { message: with_handled(message), place: location },
            }
        }
    })
}
