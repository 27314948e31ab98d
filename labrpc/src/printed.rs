//! Captures what a node's code prints with `println!`, `eprintln!`, `dbg!` and
//! [`note!`](crate::note).
//!
//! The lab crates use this crate's macros in place of the standard library's macros of the same
//! name. In a simulation, the lines are written to the trace at their virtual time; elsewhere they
//! go to the terminal.
//!
//! Rejected: redirecting standard output, because partial lines from parallel runs would be
//! interleaved.

use std::fmt::Arguments;
use std::io::{self, Write};
use std::sync::OnceLock;

/// A hook that captures printed text. Returns false if the text should go to the terminal instead.
pub type PrintHook = fn(Arguments<'_>) -> bool;

static PRINT_HOOK: OnceLock<PrintHook> = OnceLock::new();

/// Passes everything that is printed from now on to `hook`. Only the first call has an effect.
pub fn offer_prints(hook: PrintHook) {
    let _ = PRINT_HOOK.set(hook);
}

#[doc(hidden)]
pub fn print(text: Arguments<'_>, to_stderr: bool) {
    if let Some(hook) = PRINT_HOOK.get()
        && hook(text)
    {
        return;
    }
    // A closed terminal is not a reason to stop a server.
    let _ = if to_stderr { io::stderr().write_fmt(text) } else { io::stdout().write_fmt(text) };
}

/// Writes a line to the trace of a simulated run, at the current virtual time. Outside a
/// simulation, writes it to standard error.
#[macro_export]
macro_rules! note {
    ($($text:tt)*) => { $crate::eprintln!($($text)*) };
}

/// Works like the standard library's macro, but a simulation captures the output.
#[macro_export]
macro_rules! print {
    ($($text:tt)*) => { $crate::print(::core::format_args!($($text)*), false) };
}

/// Works like the standard library's macro, but a simulation captures the output.
#[macro_export]
macro_rules! println {
    () => { $crate::print(::core::format_args!("\n"), false) };
    ($($text:tt)*) => { $crate::print(::core::format_args!("{}\n", ::core::format_args!($($text)*)), false) };
}

/// Works like the standard library's macro, but a simulation captures the output.
#[macro_export]
macro_rules! eprint {
    ($($text:tt)*) => { $crate::print(::core::format_args!($($text)*), true) };
}

/// Works like the standard library's macro, but a simulation captures the output.
#[macro_export]
macro_rules! eprintln {
    () => { $crate::print(::core::format_args!("\n"), true) };
    ($($text:tt)*) => { $crate::print(::core::format_args!("{}\n", ::core::format_args!($($text)*)), true) };
}

/// Works like the standard library's macro, but a simulation captures the output.
#[macro_export]
macro_rules! dbg {
    () => { $crate::eprintln!("[{}:{}:{}]", ::core::file!(), ::core::line!(), ::core::column!()) };
    ($value:expr $(,)?) => {
        match $value {
            value => {
                let (file, line, column) = (::core::file!(), ::core::line!(), ::core::column!());
                $crate::eprintln!("[{file}:{line}:{column}] {} = {:#?}", ::core::stringify!($value), &value);
                value
            }
        }
    };
    ($($value:expr),+ $(,)?) => { ($($crate::dbg! { $value }),+,) };
}
