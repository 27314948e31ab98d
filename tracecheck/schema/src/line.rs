//! Records as JSON lines: one object per line, starting with the header.

use crate::{Action, Event, Header, Node, Record, SCHEMA, Stamp, State, body};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fmt;

/// One line of a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "there is only one header per file, and lines are consumed immediately"
)]
pub enum Line {
    /// The first line.
    Header(Header),
    /// Any other line.
    Record(Record),
}

/// An error from parsing a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LineError {
    /// The line is not JSON, or is incomplete.
    NotJson(String),
    /// The line is JSON, but neither a record nor a header.
    NotARecord(String),
    /// The header has an unsupported schema version.
    OtherVersion(u32),
    /// The action is not part of the trace format.
    UnknownAction(String),
}

impl fmt::Display for LineError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LineError::NotJson(reason) => write!(f, "incomplete or invalid JSON object: {reason}"),
            LineError::NotARecord(reason) => write!(f, "not a trace record: {reason}"),
            LineError::OtherVersion(version) => {
                write!(f, "unsupported schema version {version}; this tool reads version {SCHEMA}")
            }
            LineError::UnknownAction(name) => write!(f, "unknown action `{name}`"),
        }
    }
}

impl std::error::Error for LineError {}

#[derive(Deserialize)]
struct Fields<'a> {
    node: Node,
    inc: u32,
    seq: u64,
    t_ns: u64,
    #[serde(borrow)]
    trace: Option<Family<'a>>,
    #[serde(borrow)]
    action: Cow<'a, str>,
    #[serde(borrow)]
    body: body::Fields<'a>,
    state: Option<State>,
    cause: Option<Stamp>,
    vc: Option<Clock>,
}

/// The name of an event's family. Directly inside an `Option`, a `Cow` would never borrow.
#[derive(Deserialize)]
struct Family<'a>(#[serde(borrow)] Cow<'a, str>);

/// A vector clock as a JSON object: `{"s1":3,"s2":1}`.
#[derive(Clone)]
struct Clock(Vec<(Node, u64)>);

impl Serialize for Clock {
    fn serialize<S: serde_core::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(node, count)| (node, count)))
    }
}

impl<'de> Deserialize<'de> for Clock {
    fn deserialize<D: serde_core::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let map = std::collections::BTreeMap::<Node, u64>::deserialize(deserializer)?;
        Ok(Clock(map.into_iter().filter(|(_, count)| *count > 0).collect()))
    }
}

/// Appends the header and a newline to `out`.
pub fn write_header(header: &Header, out: &mut Vec<u8>) {
    serde_json::to_writer(&mut *out, header).expect("a header can be serialized into memory");
    out.push(b'\n');
}

/// Appends the record and a newline to `out`.
pub fn write_record(record: &Record, out: &mut Vec<u8>) {
    use std::io::Write;
    let Record { at: Stamp { node, inc, seq }, t_ns, event, state, cause, clock } = record;
    let action = event.action();
    let trace = action.trace().name();
    let name = action.name();

    write!(
        out,
        "{{\"node\":\"{node}\",\"inc\":{inc},\"seq\":{seq},\"t_ns\":{t_ns},\"trace\":\"{trace}\",\"action\":\"{name}\",\"body\":"
    )
    .expect("writing to memory cannot fail");
    event.write_body(out).expect("an event can be serialized into memory");

    // Omit the optional fields that are not set.
    if let Some(state) = state {
        write_field(out, b",\"state\":", state);
    }
    if let Some(cause) = cause {
        write_field(out, b",\"cause\":", cause);
    }
    if let Some(clock) = clock {
        write_field(out, b",\"vc\":", &Clock(clock.clone()));
    }
    out.extend_from_slice(b"}\n");
}

fn write_field(out: &mut Vec<u8>, prefix: &[u8], value: &impl Serialize) {
    out.extend_from_slice(prefix);
    serde_json::to_writer(out, value).expect("a record can be serialized into memory");
}

/// Reads the list of events that a header says its recorder writes. Returns `None` if it has none.
///
/// # Errors
///
/// Returns an error if `events` is not a list of known events. A misspelled name would otherwise
/// turn rules off.
pub fn read_declared_events(header: &str) -> Result<Option<Vec<Action>>, LineError> {
    #[derive(Deserialize)]
    struct Declaration {
        events: Option<Vec<String>>,
    }

    let Declaration { events } = serde_json::from_str(header).map_err(classify_error)?;
    let Some(names) = events else { return Ok(None) };
    let mut actions = Vec::new();
    for name in names {
        actions.push(Action::from_name(&name).ok_or(LineError::UnknownAction(name))?);
    }
    Ok(Some(actions))
}

#[cold]
fn classify_error(error: serde_json::Error) -> LineError {
    // Drop the parser's line number, which is not the file's.
    let message = error.to_string();
    let reason = message.rsplit_once(" at line ").map_or(&*message, |(reason, _)| reason);
    if error.is_data() {
        LineError::NotARecord(reason.to_owned())
    } else if error.is_eof() {
        LineError::NotJson(reason.to_owned())
    } else {
        LineError::NotJson(format!("{reason} at column {}", error.column()))
    }
}

/// Like [`classify_error`], but names the field of an invalid value, which is the last key read.
#[cold]
fn name_field(line: &str, error: serde_json::Error) -> LineError {
    let parsed = line.get(..error.column()).unwrap_or_default();
    let key = parsed.rsplit_once("\":").and_then(|(before, _)| before.rsplit('"').next());
    match (classify_error(error), key) {
        (LineError::NotARecord(reason), Some(key)) if reason.starts_with("invalid") => {
            LineError::NotARecord(format!("invalid field `{key}`: {reason}"))
        }
        (error, _) => error,
    }
}

/// Reads one line: the header if it is the `is_first` line of the file, otherwise a record.
pub fn read_line(line: &str, is_first: bool) -> Result<Line, LineError> {
    if is_first { read_header(line).map(Line::Header) } else { read_record(line).map(Line::Record) }
}

fn read_header(line: &str) -> Result<Header, LineError> {
    #[derive(Deserialize)]
    struct Version {
        schema: u32,
    }

    // Check the version first, because another version's header may have other fields.
    let Version { schema } = serde_json::from_str(line).map_err(|error| name_field(line, error))?;
    if schema != SCHEMA {
        return Err(LineError::OtherVersion(schema));
    }
    serde_json::from_str(line).map_err(|error| name_field(line, error))
}

fn read_record(line: &str) -> Result<Record, LineError> {
    let Fields { node, inc, seq, t_ns, trace, action, body, state, cause, vc } =
        serde_json::from_str(line).map_err(|error| name_field(line, error))?;
    let action =
        Action::from_name(&action).ok_or_else(|| LineError::UnknownAction(action.into_owned()))?;

    // The trace family is optional, but must be the action's if it is given.
    if let Some(Family(trace)) = trace
        && action.trace().name() != trace
        && !trace.is_empty()
    {
        return Err(LineError::NotARecord(format!(
            "{} belongs to {}, not to {trace}",
            action.name(),
            action.trace().name()
        )));
    }

    let event = Event::read_body(action, body).map_err(classify_error)?;
    let clock = vc.map(|Clock(clock)| clock);
    Ok(Record { at: Stamp { node, inc, seq }, t_ns, event, state, cause, clock })
}
