//! What reports add for the kit's own core in Python, whose author never sees the protocol.

use crate::audit::Incarnation;
use crate::exchange::{ask, start_process};
use crate::process;
use crate::wire::{Exception, Line};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Map, Value};

/// A value of the wrong type is traced back over this many steps. Tracing is slow.
const TRACED_STEPS: usize = 30;
/// A report shows this much of a command or a snapshot.
const MAX_SHOWN_BYTES: usize = 24;

/// Returns whether a value of the wrong type could have caused this exception.
pub(crate) fn may_be_about_type(exception: &Exception) -> bool {
    ["TypeError", "AttributeError"].iter().any(|name| exception.message.starts_with(name))
}

/// Repeats a server's steps in a new process that checks types after each line of Python. Returns
/// the error of the step for `line`, which comes after them.
pub(crate) fn trace_types(server: &Incarnation, line: &Line) -> Option<Exception> {
    if !scenario::external::is_python() {
        return None;
    }
    let mut lines = Vec::from_iter(server.history.iter().map(|exchange| exchange.line.clone()));
    lines.insert(lines.len().saturating_sub(TRACED_STEPS), Line::TraceTypes.to_json());

    let mut process = start_process().ok()?;
    let id = Some(process::new_id());
    for line in lines {
        labrpc_sim::report_progress();
        ask(&mut process, id, line).ok()?;
    }
    let (_, answer) = ask(&mut process, id, line.to_json()).ok()?;
    answer.error
}

/// Returns the suspicious lines of the student's file.
pub(crate) fn warnings() -> Vec<String> {
    let result =
        start_process().and_then(|mut process| ask(&mut process, None, Line::Lint.to_json()));
    result.map(|(_, answer)| answer.warnings).unwrap_or_default()
}

/// Returns a line or an answer with the classes of `raftkit.py`, and any other text unchanged.
pub(crate) fn notation(text: &str) -> String {
    match serde_json::from_str(text) {
        Ok(Value::Object(fields)) => show_object("", &fields),
        _ => text.to_owned(),
    }
}

/// Shows the value of the field `name`.
fn show(name: &str, value: &Value) -> String {
    match value {
        Value::Null => "None".to_owned(),
        Value::Bool(value) => camel_case(&value.to_string()),
        Value::String(text) if matches!(name, "role" | "timer") => {
            format!("{}.{}", camel_case(name), text.to_uppercase())
        }
        Value::String(text) if matches!(name, "command" | "data") => {
            let bytes = BASE64_STANDARD.decode(text).unwrap_or_default();
            let (shown, rest) = bytes.split_at(bytes.len().min(MAX_SHOWN_BYTES));
            format!("b\"{}\"{}", shown.escape_ascii(), if rest.is_empty() { "" } else { "…" })
        }
        Value::Array(items) => {
            format!("[{}]", Vec::from_iter(items.iter().map(|item| show(name, item))).join(", "))
        }
        Value::Object(fields) => show_object(name, fields),
        Value::Number(_) | Value::String(_) => value.to_string(),
    }
}

fn show_object(name: &str, fields: &Map<String, Value>) -> String {
    let kind = fields.get("type").and_then(Value::as_str).unwrap_or(name);
    let class = match (name, kind) {
        ("" | "state", _) => kind.to_owned(),
        ("request", "append" | "install") => camel_case(kind) + "Args",
        ("reply", _) => camel_case(kind) + "Reply",
        ("entries", _) => "Entry".to_owned(),
        ("snapshot", _) => "Snap".to_owned(),
        _ => camel_case(kind),
    };

    // Reports summarize a list of entries by their first field.
    let mut fields = Vec::from_iter(fields.iter().filter(|(name, _)| *name != "type"));
    fields.sort_by_key(|(name, _)| *name != "term");
    let fields = fields.iter().map(|(name, value)| format!("{name}={}", show(name, value)));
    format!("{class}({})", Vec::from_iter(fields).join(", "))
}

fn camel_case(name: &str) -> String {
    let mut text = String::new();
    for mut letters in name.split('_').map(str::chars) {
        text.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        text.extend(letters);
    }
    text
}
