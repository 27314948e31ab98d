//! Shows the protocol's JSON in Python's notation, for students who never see the protocol.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Map, Value};

/// A report shows this much of a command or a snapshot.
const MAX_SHOWN_BYTES: usize = 24;

/// Returns a line or an answer with the classes of `raftkit.py`, and any other text unchanged.
pub(crate) fn to_python(text: &str) -> String {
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
