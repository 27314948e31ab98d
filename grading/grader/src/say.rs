//! Macros for all of the grader's terminal output. The output contains students' names, messages
//! and code, whose escape sequences could otherwise control the terminal, for example to overwrite
//! the grades table.
//!
//! Invariant: nothing else in the grader prints, except for the sandbox, whose output is read by
//! programs. A test checks this.

use indicatif::ProgressBar;
use std::time::Duration;

/// Maximum number of students whom one message names.
pub(crate) const MAX_NAMES: usize = 10;
/// Separates a note from its complete list of names. Notes are stored with it.
pub(crate) const FULL_LIST: &str = "\nFull list: ";

/// Like `println!`, but replaces terminal control characters.
macro_rules! say {
    ($($all:tt)*) => { println!("{}", $crate::text::sanitize(&format!($($all)*))) };
}

/// Prints a note for the instructor to standard error.
macro_rules! note {
    ($($all:tt)*) => { eprintln!("note: {}", $crate::say::brief(&format!($($all)*))) };
}

/// Prints a line of progress to standard error.
macro_rules! progress {
    ($($all:tt)*) => { eprintln!("{}", $crate::text::single_line(&format!($($all)*))) };
}

/// Joins names with commas. Of a long list, it gives the number and the first few:
/// `600 students (ada, bob, …)`. `plural` says what they are.
pub(crate) fn some_of(names: &[impl AsRef<str>], plural: &str) -> String {
    let first: Vec<&str> = names.iter().take(MAX_NAMES).map(AsRef::as_ref).collect();
    if names.len() <= MAX_NAMES {
        return first.join(", ");
    }
    format!("{} {plural} ({}, …)", names.len(), first.join(", "))
}

/// Attaches all names to a note that gives only [`some_of`] them. `staff.html` shows the full list,
/// and the terminal does not.
pub(crate) fn with_all(note: String, names: &[impl AsRef<str>]) -> String {
    if names.len() <= MAX_NAMES {
        return note;
    }
    let names: Vec<&str> = names.iter().map(AsRef::as_ref).collect();
    format!("{note}{FULL_LIST}{}", names.join(", "))
}

/// Returns a note as the terminal shows it: on one line, and without its full list of names.
pub(crate) fn brief(note: &str) -> String {
    crate::text::single_line(note.split_once(FULL_LIST).map_or(note, |(summary, _)| summary))
}

/// Without a terminal, a progress bar is invisible. This prints its state as lines instead, for as
/// long as the bar is in use.
pub(crate) fn log_progress(bar: &ProgressBar) {
    const INTERVAL: Duration = Duration::from_secs(10);
    if !bar.is_hidden() {
        return;
    }

    let mut last_line = describe(bar);
    progress!("{last_line}");
    let bar = bar.downgrade();
    std::thread::spawn(move || {
        loop {
            std::thread::sleep(INTERVAL);
            let Some(bar) = bar.upgrade().filter(|bar| !bar.is_finished()) else { return };
            let line = describe(&bar);
            if line != last_line {
                progress!("{line}");
            }
            last_line = line;
        }
    });
}

/// Without a terminal, names a submission that has been graded. The periodic lines miss one that
/// takes less time than their interval.
pub(crate) fn log_graded(bar: &ProgressBar, id: &str) {
    if bar.is_hidden() {
        progress!("[{}/{} tests] finished {id}", bar.position(), bar.length().unwrap_or(0));
    }
}

fn describe(bar: &ProgressBar) -> String {
    match bar.length() {
        Some(total @ 1..) => format!("[{}/{total} tests] {}", bar.position(), bar.message()),
        _ => bar.message(),
    }
}
