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
use crate::tracing_log::{Entry, Moment, sort};
use std::collections::BTreeMap;
use tracecheck_schema::{KvCall, KvOutcome};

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
    let mut cut = None;
    for (number, line) in
        (1..).zip(text.split_inclusive('\n')).filter(|(_, line)| !line.trim().is_empty())
    {
        match Entry::parse(number, line) {
            Ok(entry) => entries.push(entry),
            Err(_) if !line.ends_with('\n') => cut = Some(number),
            Err(problem) => return Err(LoadError::new(number, problem)),
        }
    }
    let mut causality = Causality { moments: BTreeMap::new(), sorted: sort(&mut entries) };
    let mut clients = Clients::default();
    for entry in entries {
        if clients.add(&entry)? {
            causality.moments.insert(entry.line, entry.moment);
        }
    }
    Ok((clients.history, causality, cut))
}

/// Maps a tag to a client action.
fn parse_action(tag: &str) -> Option<Action> {
    let tag = tag.to_ascii_lowercase();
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

/// The history so far. Tracers are numbered in order of appearance.
#[derive(Default)]
struct Clients {
    history: History,
    client_numbers: BTreeMap<String, u64>,
    /// The pending operations, by tracer and `OpId`, or by trace if they have none.
    pending: BTreeMap<(String, String), (Action, u64)>,
    count: u64,
}

impl Clients {
    /// Adds an event. Returns whether it belongs to a client.
    fn add(&mut self, entry: &Entry) -> Result<bool, LoadError> {
        let Entry { line, moment, trace, tag, body } = entry;
        let Some(action) = parse_action(tag) else { return Ok(false) };
        let fail = |problem: &str| LoadError::new(*line, problem);
        if !body.is_object() && !body.is_null() {
            return Err(fail("has a Body that is not an object"));
        }
        let tracer = moment.tracer.clone();
        let next = self.client_numbers.len() as u64 + 1;
        let pending_key = (tracer.clone(), entry.text("OpId").unwrap_or_else(|| trace.clone()));
        if action == Action::Result {
            // A server's response is recorded by the server's tracer, not the client's.
            let Some((invocation, number)) = self.pending.remove(&pending_key) else {
                return Ok(false);
            };
            let outcome = match invocation {
                // The client received an error, so it is unknown what the servers did.
                _ if entry.is_error() => KvOutcome::Unknown {},
                Action::Get => {
                    let value = entry
                        .text("Value")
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
        let key = entry.text("Key").ok_or_else(|| fail("is an operation without a Key"))?;
        let value = || entry.text("Value").ok_or_else(|| fail("is a write without a Value"));
        let call = match action {
            Action::Put => KvCall::Put { key, value: value()? },
            Action::Append => KvCall::Append { key, value: value()? },
            Action::Delete => KvCall::Delete { key },
            Action::Get | Action::Result => KvCall::Get { key },
        };
        let client = *self.client_numbers.entry(tracer).or_insert(next);
        self.count += 1;
        if self.pending.insert(pending_key, (action, self.count)).is_some() {
            return Err(fail(
                "starts an operation with the same tracer and OpId as a pending operation",
            ));
        }
        let result = self.history.invoke(client, self.count, &call, *line);
        result.map(|()| true).map_err(|error| LoadError::from_history_error(*line, &error))
    }
}
