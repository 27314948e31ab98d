//! The log of a DistributedClocks tracing server: one JSON object per line, ordered by vector
//! clocks.
//!
//! A client's operation starts when its tracer records a `Put`, `Get`, `Append` or `Delete` action
//! (optionally prefixed with `Kvslib` or `Kv`), and ends at the `…Result` or `…ResultRecvd` with
//! the same tracer and `OpId`. All other events, in particular server events, are not part of a
//! client's history.
//!
//! Lines are read in file order if that is consistent with the vector clocks, and are otherwise
//! sorted by clock. Vector clocks give only a partial order, so a violation counts only if the
//! clocks confirm the order of the invocations and returns involved; see [`Causality`].

use super::LoadError;
use crate::linear::History;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use tracecheck_schema::{KvCall, KvOutcome};

/// The tracer that recorded an event, and the event's vector clock.
#[derive(Clone, Debug)]
struct Moment {
    tracer: String,
    clock: BTreeMap<String, u64>,
}

impl Moment {
    /// Returns the tracer's own counter.
    fn own_counter(&self) -> u64 {
        self.clock.get(&self.tracer).copied().unwrap_or(0)
    }

    fn happened_before(&self, later: &Moment) -> bool {
        let seen = later.clock.get(&self.tracer).copied().unwrap_or(0);
        if self.tracer == later.tracer {
            self.own_counter() < later.own_counter()
        } else {
            self.own_counter() <= seen
        }
    }
}

/// The order of lines according to their vector clocks.
#[derive(Clone, Debug, Default)]
pub struct Causality {
    moments: BTreeMap<u64, Moment>,
    /// Whether the lines were sorted because the file order contradicted the clocks.
    pub sorted: bool,
}

impl Causality {
    /// Whether the event on `line` happened before the event on `later`.
    pub fn happened_before(&self, line: u64, later: u64) -> bool {
        match (self.moments.get(&line), self.moments.get(&later)) {
            (Some(line), Some(later)) => line.happened_before(later),
            _ => false,
        }
    }
}

/// A client event.
#[derive(Debug)]
struct Entry {
    line: u64,
    moment: Moment,
    action: Action,
    /// The operation's `OpId`, or its trace if it has none.
    operation: String,
    body: Map<String, Value>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Get,
    Put,
    Append,
    Delete,
    Result,
}

/// Returns the history, its causal order, and the number of the last line if that line is
/// truncated.
pub(super) fn read(text: &str) -> Result<(History, Causality, Option<u64>), LoadError> {
    let mut entries = Vec::new();
    let mut order = OrderChecker::default();
    let mut cut = None;
    for (number, line) in
        (1..).zip(text.split_inclusive('\n')).filter(|(_, line)| !line.trim().is_empty())
    {
        match parse_entry(number, line) {
            Ok((moment, entry)) => {
                order.add(&moment);
                entries.extend(entry);
            }
            Err(_) if !line.ends_with('\n') => cut = Some(number),
            Err(error) => return Err(error),
        }
    }
    if order.is_out_of_order {
        // If one event happened before another, none of its clock entries exceeds the other's, so
        // neither does its sum.
        entries.sort_by_key(|entry: &Entry| (entry.moment.clock.values().sum::<u64>(), entry.line));
    }
    let mut causality = Causality { moments: BTreeMap::new(), sorted: order.is_out_of_order };
    let mut clients = Clients::default();
    for entry in entries {
        if clients.add(&entry)? {
            causality.moments.insert(entry.line, entry.moment);
        }
    }
    Ok((clients.history, causality, cut))
}

/// Detects lines whose order contradicts their clocks.
#[derive(Debug, Default)]
struct OrderChecker {
    /// The highest counter of each tracer in any clock so far.
    highest_counters: BTreeMap<String, u64>,
    is_out_of_order: bool,
}

impl OrderChecker {
    fn add(&mut self, moment: &Moment) {
        self.is_out_of_order |= self
            .highest_counters
            .get(&moment.tracer)
            .is_some_and(|highest_counter| *highest_counter >= moment.own_counter());
        for (tracer, count) in &moment.clock {
            let highest_counter = self.highest_counters.entry(tracer.clone()).or_insert(0);
            *highest_counter = (*highest_counter).max(*count);
        }
    }
}

/// Parses a line. Returns its clock, and the event if it may belong to a client.
fn parse_entry(line: u64, text: &str) -> Result<(Moment, Option<Entry>), LoadError> {
    let value: Value = serde_json::from_str(text)
        .map_err(|error| LoadError::new(line, format!("is not JSON: {error}")))?;
    let Value::Object(mut fields) = value else {
        return Err(LoadError::new(line, "is not a JSON object"));
    };
    let string_field = |name: &str| match fields.get(name) {
        Some(Value::String(text)) => Ok(text.clone()),
        Some(Value::Number(number)) => Ok(number.to_string()),
        Some(_) => Err(LoadError::new(line, format!("has a {name} that is not a string"))),
        None => Err(LoadError::new(line, format!("has no {name}"))),
    };
    let tracer = string_field("TracerIdentity")?;
    let tag = string_field("Tag")?;
    let trace = string_field("TraceID").unwrap_or_default();
    let Some(Value::Object(counts)) = fields.get("VectorClock") else {
        return Err(LoadError::new(
            line,
            "has no VectorClock, which is needed to order the events",
        ));
    };
    let count = |(tracer, count): (&String, &Value)| {
        count.as_u64().map(|count| (tracer.clone(), count)).ok_or_else(|| {
            LoadError::new(line, "has a VectorClock entry that is not a non-negative integer")
        })
    };
    let clock: BTreeMap<String, u64> = counts.iter().map(count).collect::<Result<_, _>>()?;
    if !clock.contains_key(&tracer) {
        return Err(LoadError::new(
            line,
            format!("has a VectorClock without an entry for its own tracer, {tracer}"),
        ));
    }
    let moment = Moment { tracer, clock };
    let Some(action) = parse_action(&tag) else { return Ok((moment, None)) };
    let body = match fields.remove("Body") {
        Some(Value::Object(body)) => body,
        None | Some(Value::Null) => Map::new(),
        Some(_) => return Err(LoadError::new(line, "has a Body that is not an object")),
    };
    let operation = field(&body, "OpId").unwrap_or(trace);
    Ok((moment.clone(), Some(Entry { line, moment, action, operation, body })))
}

/// Maps a tag to a client action.
fn parse_action(tag: &str) -> Option<Action> {
    let tag = tag.rsplit('.').next().unwrap_or(tag).to_ascii_lowercase();
    let tag = tag.strip_prefix("kvslib").or(tag.strip_prefix("kv")).unwrap_or(&tag);
    Some(match tag {
        "get" => Action::Get,
        "put" => Action::Put,
        "append" => Action::Append,
        "delete" => Action::Delete,
        _ => {
            let base = tag.strip_suffix("resultrecvd").or(tag.strip_suffix("result"))?;
            return ["get", "put", "append", "delete"].contains(&base).then_some(Action::Result);
        }
    })
}

/// Returns a field of a body, ignoring the case of its name. `null` becomes the empty string.
fn field(body: &Map<String, Value>, name: &str) -> Option<String> {
    let (_, value) = body.iter().find(|(field_name, _)| field_name.eq_ignore_ascii_case(name))?;
    Some(match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    })
}

/// Whether a result is an error: `"Err": true` or an error message.
fn is_error(body: &Map<String, Value>) -> bool {
    let field_of = |name| field(body, name).unwrap_or_default().to_ascii_lowercase();
    ["Err", "Error"]
        .into_iter()
        .any(|name| !["", "false", "nil", "<nil>", "null"].contains(&field_of(name).as_str()))
}

/// The history so far. Tracers are numbered in order of appearance.
#[derive(Default)]
struct Clients {
    history: History,
    client_numbers: BTreeMap<String, u64>,
    /// The pending operations, by tracer and operation.
    pending: BTreeMap<(String, String), (Action, u64)>,
    count: u64,
}

impl Clients {
    /// Adds an event. Returns whether it belongs to a client.
    fn add(&mut self, entry: &Entry) -> Result<bool, LoadError> {
        let Entry { line, moment, action, operation, body } = entry;
        let fail = |problem: &str| LoadError::new(*line, problem);
        let tracer = moment.tracer.clone();
        let next = self.client_numbers.len() as u64 + 1;
        let pending_key = (tracer.clone(), operation.clone());
        if *action == Action::Result {
            // A server's response is recorded by the server's tracer, not the client's.
            let Some((invocation, number)) = self.pending.remove(&pending_key) else {
                return Ok(false);
            };
            let outcome = match invocation {
                // The client received an error, so it is unknown what the servers did.
                _ if is_error(body) => KvOutcome::Unknown {},
                Action::Get => {
                    let value = field(body, "Value")
                        .ok_or_else(|| fail("is the result of a get without a Value"))?;
                    KvOutcome::Value { value }
                }
                _ => KvOutcome::Done {},
            };
            let client = self.client_numbers.get(&tracer).copied().unwrap_or(next);
            let result = self.history.complete(client, number, &outcome, *line);
            return result
                .map(|()| true)
                .map_err(|error| LoadError::from_history_error(*line, &error));
        }
        let key = field(body, "Key").ok_or_else(|| fail("is an operation without a Key"))?;
        let value = || field(body, "Value").ok_or_else(|| fail("is a write without a Value"));
        let call = match action {
            Action::Put => KvCall::Put { key, value: value()? },
            Action::Append => KvCall::Append { key, value: value()? },
            Action::Delete => KvCall::Delete { key },
            Action::Get | Action::Result => KvCall::Get { key },
        };
        let client = *self.client_numbers.entry(tracer).or_insert(next);
        self.count += 1;
        if self.pending.insert(pending_key, (*action, self.count)).is_some() {
            return Err(fail(
                "starts an operation with the same tracer and OpId as a pending operation",
            ));
        }
        let result = self.history.invoke(client, self.count, &call, *line);
        result.map(|()| true).map_err(|error| LoadError::from_history_error(*line, &error))
    }
}
