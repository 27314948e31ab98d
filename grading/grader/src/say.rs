//! Macros for all of the grader's terminal output. The output contains students' names, messages
//! and code, whose escape sequences could otherwise control the terminal, for example to overwrite
//! the grades table.
//!
//! Invariant: nothing else in the grader prints, except for the sandbox, whose output is read by
//! programs. A test checks this.

/// Like `println!`, but replaces terminal control characters.
macro_rules! say {
    ($($all:tt)*) => { println!("{}", $crate::delivery::text::sanitize(&format!($($all)*))) };
}

/// Prints a note for the instructor to standard error.
macro_rules! note {
    ($($all:tt)*) => { eprintln!("note: {}", $crate::delivery::text::single_line(&format!($($all)*))) };
}

/// Prints a line of progress to standard error.
macro_rules! progress {
    ($($all:tt)*) => { eprintln!("{}", $crate::delivery::text::single_line(&format!($($all)*))) };
}
