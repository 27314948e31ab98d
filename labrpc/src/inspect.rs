//! Lets the test harness read a server's fields around each of its steps, for a report.

use std::cell::Cell;
use std::fmt::Debug;

/// Receives a server's fields: with the input before a step, and without one after it.
pub type Inspector = fn(input: Option<&dyn Debug>, fields: &dyn Debug);

thread_local! {
    static INSPECTOR: Cell<Option<Inspector>> = const { Cell::new(None) };
}

/// Sets this thread's inspector.
pub fn set_inspector(inspector: Inspector) {
    INSPECTOR.set(Some(inspector));
}

/// Passes a server's fields to this thread's inspector, if there is one.
pub fn inspect(input: Option<&dyn Debug>, fields: &dyn Debug) {
    if let Some(inspector) = INSPECTOR.get() {
        inspector(input, fields);
    }
}
