//! Catches panics in simulated code, records their message and location, and keeps them off the
//! terminal.

use crate::location::{find_location, is_user_file, without_root};
use crate::outcome::Abort;
use labrpc::schema::Node;
use labrpc::{NotImplemented, STILL_BORROWED, panic_message, with_handled};
use std::any::Any;
use std::backtrace::Backtrace;
use std::cell::{Cell, RefCell};
use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::sync::Once;

thread_local! {
    /// Whether panics on this thread are being caught.
    static CATCHING: Cell<bool> = const { Cell::new(false) };
    static LAST_PANIC: RefCell<Option<Panic>> = const { RefCell::new(None) };
}

pub(crate) enum CaughtPanic {
    NotImplemented(NotImplemented),
    Panic(Panic),
}

pub(crate) struct Panic {
    message: String,
    place: String,
    /// Captured only if `place` is in a library, where it means nothing to the user.
    backtrace: Option<Backtrace>,
}

impl Panic {
    fn capture(info: &PanicHookInfo<'_>) -> Panic {
        let message = panic_message(info.payload()).to_owned();
        let Some(location) = info.location() else {
            return Panic { message, place: String::new(), backtrace: None };
        };

        // Backtraces need a lock that all threads share, and waiting for it is not misuse.
        labrpc_interpose::forbid_blocking(false);
        // Precompiled parts of the standard library can have relative paths.
        let is_library = location.file().starts_with("library/") || !is_user_file(location.file());
        let place = format!("{}:{}", location.file(), location.line());
        let backtrace = if is_library { Some(Backtrace::force_capture()) } else { None };
        Panic { message, place, backtrace }
    }
}

impl CaughtPanic {
    /// Call this after the turn has ended, because resolving a backtrace takes time.
    pub(crate) fn into_abort(self, node: Node, t_ns: u64) -> Abort {
        match self {
            CaughtPanic::NotImplemented(stub) => Abort::NotImplemented(stub),
            CaughtPanic::Panic(Panic { message, place, backtrace }) => {
                let place = backtrace.as_ref().and_then(find_location).unwrap_or(place);
                Abort::Panic { node, t_ns, message, place }
            }
        }
    }
}

/// Runs `f` and catches any panic.
pub(crate) fn catch<T>(f: impl FnOnce() -> T) -> Result<T, CaughtPanic> {
    static HOOK: Once = Once::new();
    HOOK.call_once(install_hook);

    let was_catching = CATCHING.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(f));
    CATCHING.set(was_catching);

    result.map_err(|payload| match payload.downcast::<NotImplemented>() {
        Ok(stub) => CaughtPanic::NotImplemented(*stub),
        Err(payload) => CaughtPanic::Panic(describe(&*payload)),
    })
}

/// Drops what a dead node leaves behind, and ignores panics: a process that is killed runs no
/// destructors, so they may rely on tasks that are gone.
pub(crate) fn discard(remains: impl IntoIterator) {
    for value in remains {
        let _ = catch(|| drop(value));
    }
}

/// Stores the panics that [`catch`] is waiting for, and passes all others to the previous hook.
fn install_hook() {
    let previous = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if CATCHING.get() {
            LAST_PANIC.set(Some(Panic::capture(info)));
        } else {
            previous(info);
        }
    }));
}

/// Returns the panic that was just caught, with the place and the message that the user should see.
fn describe(payload: &(dyn Any + Send)) -> Panic {
    // The hook has not run if the code called `resume_unwind`.
    let panic = LAST_PANIC.take().unwrap_or_else(|| Panic {
        message: panic_message(payload).to_owned(),
        place: String::new(),
        backtrace: None,
    });

    // For a `SharedCell`, blame the code that holds the borrow, not the code that failed to borrow.
    if let Some(location) = panic.message.strip_suffix(STILL_BORROWED) {
        let message = STILL_BORROWED.trim_start_matches(": ").to_owned();
        return Panic { message, place: without_root(location).to_owned(), backtrace: None };
    }
    Panic { message: with_handled(&panic.message), ..panic }
}
