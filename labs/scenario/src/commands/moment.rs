//! Reports the state of a simulated world after each line of a script, for programs that step
//! through it.
//!
//! A step changes little, and a run can have thousands of steps. Values that have not changed since
//! the previous report are therefore omitted.

use crate::line::Line;
use crate::running::output::print;
use serde::Serialize;
use serde_json::{Map, Value};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

/// Placeholder for a value that has not changed. Scripts never contain this character.
const UNCHANGED: &str = "\u{1}";

/// The number of steps to skip before states are reported. By default, all are skipped.
static FIRST_STEP: AtomicUsize = AtomicUsize::new(usize::MAX);
/// The last reported state.
static LAST_STATE: Mutex<Value> = Mutex::new(Value::Null);

/// Enables reporting, skipping the states for the first `step_count` steps of the script.
pub(crate) fn report_after(step_count: usize) {
    FIRST_STEP.store(step_count, Ordering::Relaxed);
}

/// If reporting is enabled, prints the state after `steps` steps as a [`Line::Moment`]. `line` is
/// the script line of the last step, or 0 at the start.
pub fn moment<T: Serialize>(steps: usize, line: usize, state: impl FnOnce() -> T) {
    if steps < FIRST_STEP.load(Ordering::Relaxed) {
        return;
    }
    if let Ok(state) = serde_json::to_value(state()) {
        let mut last = LAST_STATE.lock().unwrap_or_else(PoisonError::into_inner);
        let changes = diff(&last, &state);
        *last = state;
        // If the output is closed, printing the result fails too, and that error is reported.
        let _ = print(&Line::Moment { line, state: changes });
    }
}

/// Returns `after` with all unchanged values replaced by [`UNCHANGED`].
fn diff(before: &Value, after: &Value) -> Value {
    match (before, after) {
        // Always keep small values, which are usually shorter than the placeholder in JSON.
        (_, Value::Null | Value::Bool(_) | Value::Number(_)) => after.clone(),
        _ if before == after => UNCHANGED.into(),
        (Value::Object(old), Value::Object(new)) => {
            let mut fields = Map::new();
            for (name, value) in new {
                fields.insert(name.clone(), diff(old.get(name).unwrap_or(&Value::Null), value));
            }
            Value::Object(fields)
        }
        (Value::Array(old), Value::Array(new)) => {
            let mut items = Vec::with_capacity(new.len());
            for (index, value) in new.iter().enumerate() {
                items.push(diff(old.get(index).unwrap_or(&Value::Null), value));
            }
            Value::Array(items)
        }
        _ => after.clone(),
    }
}
