//! Describes what a server is handling so that the panic message can include it, since a step that
//! panics records nothing.

use std::cell::Cell;
use std::fmt::Display;

/// A callback that returns a short description. It is called only after a panic.
type Describe<'a> = &'a dyn Fn() -> String;

thread_local! {
    static PANIC_CONTEXT: Cell<Option<String>> = const { Cell::new(None) };
}

struct PanicContextGuard<'a>(Describe<'a>);

impl Drop for PanicContextGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            PANIC_CONTEXT.set(Some((self.0)()));
        }
    }
}

/// Runs `action`. If it panics, [`with_handled`] appends the description that `describe` returns.
pub fn handling<T>(describe: impl Fn() -> String, action: impl FnOnce() -> T) -> T {
    let guard = PanicContextGuard(&describe);
    let result = action();
    std::mem::forget(guard);
    result
}

/// Returns the message of the panic that was just caught, together with what was being handled.
pub fn with_handled(message: impl Display) -> String {
    match PANIC_CONTEXT.take() {
        Some(handled) => format!("{message}, while handling {handled}"),
        None => message.to_string(),
    }
}
