//! Panic payloads: the marker for an unimplemented part of a lab, and message extraction for all
//! panics.

use crate::schema::Server;
use std::any::Any;

/// The panic payload of an unimplemented function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotImplemented {
    /// What the function should do.
    pub what: String,
    /// File and line.
    pub place: String,
}

impl NotImplemented {
    /// Panics with this value.
    #[doc(hidden)]
    #[track_caller]
    pub fn raise(what: &str, file: &str, line: u32) -> ! {
        std::panic::panic_any(NotImplemented {
            what: what.to_owned(),
            place: format!("{file}:{line}"),
        })
    }
}

/// Returns the message of a panic. For a stub, that is what the function should do.
pub fn panic_message(payload: &(dyn Any + Send)) -> &str {
    let stub = payload.downcast_ref::<NotImplemented>().map(|stub| &stub.what);
    let text = stub.or(payload.downcast_ref()).map(String::as_str);
    text.or_else(|| payload.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

const INVALID_OUTPUT: &str = " returned invalid output: ";

/// Returns the message of the panic with which a driver rejects the output of a server's core.
pub fn invalid_output_message(server: Server, problem: &str) -> String {
    format!("the core of {server}{INVALID_OUTPUT}{problem}")
}

/// Returns the problem if this is an [`invalid_output_message`].
pub fn invalid_output_problem(message: &str) -> Option<&str> {
    message.split_once(INVALID_OUTPUT).map(|(_, problem)| problem)
}

/// Placeholder for a function body that the student has not written yet.
#[macro_export]
macro_rules! not_implemented {
    ($what:expr) => {
        $crate::NotImplemented::raise($what, file!(), line!())
    };
}
