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

use super::{Format, LoadError, Loaded, describe_cut};
use crate::linear::History;
use crate::tracing_log::{Entry, Moment, Nodes, lines_after_resets, sort};
use std::collections::{BTreeMap, BTreeSet};
use tracecheck_schema::{KvCall, KvOutcome};

/// The order of lines according to their vector clocks.
#[derive(Clone, Debug, Default)]
pub struct Causality {
    moments: BTreeMap<u64, Moment>,
    /// The lines of tracers whose clocks have started again.
    after_resets: BTreeSet<u64>,
    /// Whether the lines were sorted because the file order contradicted the clocks.
    pub sorted: bool,
}

impl Causality {
    /// Whether the event on `line` happened before the event on `later`.
    pub fn happened_before(&self, line: u64, later: u64) -> bool {
        let Some(first) = self.moments.get(&line) else { return false };
        let Some(second) = self.moments.get(&later) else { return false };

        // Another tracer may know this counter from before the restart.
        let is_ambiguous = self.after_resets.contains(&line) && first.tracer != second.tracer;
        !is_ambiguous && first.happened_before(second)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Action {
    Get,
    Put,
    Append,
    Delete,
    Result,
}

/// Reads the clients' history and its causal order.
pub(super) fn read(text: &str) -> Result<Loaded, LoadError> {
    let mut entries = Vec::new();
    let mut cut = None;
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
        if line.trim().is_empty() {
            continue;
        }
        match Entry::parse(number, line) {
            Ok(entry) => entries.push(entry),
            Err(_) if !line.ends_with('\n') => cut = Some(describe_cut(number)),
            Err(problem) => return Err(LoadError::new(number, problem)),
        }
    }

    let sorted = sort(&mut entries);
    let after_resets = lines_after_resets(&entries);
    remove_echoes(&mut entries);
    let mut clients = Clients::default();
    for entry in entries {
        if let Some(action) = parse_action(&entry.tag) {
            clients.add(entry, action)?;
        }
    }

    let causality = Some(Causality { moments: clients.moments, after_resets, sorted });
    Ok(Loaded { cut, causality, ..Loaded::new(clients.history, Format::Tracing) })
}

/// Removes the invocations with which servers repeat those of clients.
fn remove_echoes(entries: &mut Vec<Entry>) {
    let Ok(nodes) = Nodes::new(entries) else { return };
    let mut client_calls = BTreeSet::new();
    entries.retain(|entry| {
        let action = parse_action(&entry.tag);
        if matches!(action, None | Some(Action::Result)) {
            return true;
        }
        let call = (action, entry.text("Key"), entry.text("Value"));
        if nodes.of(entry).server().is_some() {
            return !client_calls.contains(&call);
        }
        client_calls.insert(call);
        true
    });
}

/// Maps a tag to a client action.
fn parse_action(tag: &str) -> Option<Action> {
    let tag = tag.to_ascii_lowercase();
    let tag = tag.strip_prefix("kvslib").or(tag.strip_prefix("kv")).unwrap_or(&tag);
    match tag {
        "get" => Some(Action::Get),
        "put" => Some(Action::Put),
        "append" => Some(Action::Append),
        "delete" => Some(Action::Delete),
        _ => match tag.strip_suffix("resultrecvd").or(tag.strip_suffix("result"))? {
            "get" | "put" | "append" | "delete" => Some(Action::Result),
            _ => None,
        },
    }
}

/// What an invocation and its result have in common, in addition to their tracer.
struct OperationKey {
    client_id: Option<String>,
    op_id: Option<String>,
    trace: String,
}

impl OperationKey {
    fn of(entry: &Entry) -> OperationKey {
        OperationKey {
            client_id: entry.text("ClientId"),
            op_id: entry.text("OpId"),
            trace: entry.trace.clone(),
        }
    }

    /// Compares the fields that both have. The trace takes the place of a missing `OpId`.
    fn matches(&self, other: &OperationKey) -> bool {
        let clients = self.client_id.as_ref().zip(other.client_id.as_ref());
        let is_same_operation = match (&self.op_id, &other.op_id) {
            (Some(own), Some(other)) => own == other,
            _ => self.trace == other.trace,
        };
        is_same_operation && clients.is_none_or(|(own, other)| own == other)
    }
}

struct PendingOperation {
    key: OperationKey,
    action: Action,
    client: u64,
    number: u64,
}

/// The history so far. Tracers are numbered in order of appearance.
#[derive(Default)]
struct Clients {
    history: History,
    /// The clocks of the history's events, by line.
    moments: BTreeMap<u64, Moment>,
    client_numbers: BTreeMap<String, u64>,
    /// The operations without a result, by tracer.
    pending: BTreeMap<String, Vec<PendingOperation>>,
    /// The number of operations so far.
    count: u64,
}

impl Clients {
    fn add(&mut self, entry: Entry, action: Action) -> Result<(), LoadError> {
        if !entry.body.is_object() && !entry.body.is_null() {
            return Err(LoadError::new(entry.line, "has a Body that is not an object"));
        }
        if action == Action::Result { self.complete(entry) } else { self.invoke(entry, action) }
    }

    fn invoke(&mut self, entry: Entry, action: Action) -> Result<(), LoadError> {
        let key = required_field(&entry, "Key", "an operation")?;
        let call = match action {
            Action::Put => KvCall::Put { key, value: required_field(&entry, "Value", "a write")? },
            Action::Append => {
                KvCall::Append { key, value: required_field(&entry, "Value", "a write")? }
            }
            Action::Delete => KvCall::Delete { key },
            Action::Get | Action::Result => KvCall::Get { key },
        };

        let next_client = self.client_numbers.len() as u64 + 1;
        let client = *self.client_numbers.entry(entry.moment.tracer.clone()).or_insert(next_client);
        self.count += 1;
        let key = OperationKey::of(&entry);
        let pending = self.pending.entry(entry.moment.tracer.clone()).or_default();
        if pending.iter().any(|other| other.key.op_id == key.op_id && other.key.matches(&key)) {
            let problem =
                "starts an operation with the same tracer and OpId as a pending operation";
            return Err(LoadError::new(entry.line, problem));
        }
        pending.push(PendingOperation { key, action, client, number: self.count });

        self.moments.insert(entry.line, entry.moment);
        let result = self.history.invoke(client, self.count, &call, entry.line);
        result.map_err(|error| LoadError::from_history_error(entry.line, &error))
    }

    /// Removes the operation that a result belongs to.
    fn take_pending(&mut self, result: &Entry) -> Result<Option<PendingOperation>, LoadError> {
        let Some(pending) = self.pending.get_mut(&result.moment.tracer) else { return Ok(None) };
        let key = OperationKey::of(result);
        let mut matches: Vec<usize> =
            (0..pending.len()).filter(|index| pending[*index].key.matches(&key)).collect();
        let has_same_id = |index: &usize| pending[*index].key.op_id == key.op_id;
        if matches.iter().any(has_same_id) {
            matches.retain(has_same_id);
        }
        match matches[..] {
            [] => Ok(None),
            [index] => Ok(Some(pending.remove(index))),
            _ => Err(LoadError::new(
                result.line,
                "is a result that fits several operations; record its ClientId and OpId",
            )),
        }
    }

    fn complete(&mut self, entry: Entry) -> Result<(), LoadError> {
        // Ignore a result without an invocation by the same tracer. It is a server's response.
        let Some(operation) = self.take_pending(&entry)? else { return Ok(()) };
        let outcome = if entry.is_error() {
            // The client received an error, so it is unknown what the servers did.
            KvOutcome::Unknown {}
        } else if operation.action == Action::Get {
            KvOutcome::Value { value: required_field(&entry, "Value", "the result of a get")? }
        } else {
            KvOutcome::Done {}
        };

        self.moments.insert(entry.line, entry.moment);
        let result =
            self.history.complete(operation.client, operation.number, &outcome, entry.line);
        result.map_err(|error| LoadError::from_history_error(entry.line, &error))
    }
}

/// Returns a field of the entry's body. `what` names the entry in the error.
fn required_field(entry: &Entry, name: &str, what: &str) -> Result<String, LoadError> {
    entry
        .text(name)
        .ok_or_else(|| LoadError::new(entry.line, format!("is {what} without a {name}")))
}
