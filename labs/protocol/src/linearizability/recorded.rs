//! Writes operations to the trace, and reads them back for a rule.
//!
//! - Choice: the values are in postcard's encoding, like the arguments of calls.
//! - Reason: whatever a client can send, it can record.
//! - Rejected: JSON, which loses `Some(None)`, large numbers and maps whose keys are not strings.

use super::verdict::{Operation, judge};
use super::{Model, Outcome};
use crate::Node;
use labrpc::schema::{Event, Fields, Record, Stamp};
use labrpc::{Recorder, decode, encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::any::type_name;
use std::collections::BTreeMap;
use tracecheck_rules::{Trace, Violation};

const MODEL_FIELD: &str = "raftlab::model";
/// The call or the outcome.
const VALUE_FIELD: &str = "raftlab::value";
/// In a response, the sequence number of the invocation's record.
const INVOCATION_FIELD: &str = "raftlab::invocation";

impl Node {
    /// Runs `operation`, which performs `call`, and records both for [`linearizable`]:
    /// `node.record::<Queue>(Call::Pop, async { … }).await`. If it never returns, for example
    /// because the client is killed, its outcome is unknown.
    pub async fn record<M: Model<Call: Serialize, Output: Serialize>>(
        &self,
        call: M::Call,
        operation: impl Future<Output = Outcome<M::Output>>,
    ) -> Outcome<M::Output> {
        let text = format!("{call:?}");
        let invoked = log(self.recorder(), describe_call(&text), fields::<M>(&call));
        let outcome = operation.await;
        let mut fields = fields::<M>(&outcome);
        fields.insert(INVOCATION_FIELD.to_owned(), invoked.seq.into());
        log(self.recorder(), describe_outcome(&text, &outcome), fields);
        outcome
    }
}

fn fields<M>(value: &impl Serialize) -> Fields {
    let model = (MODEL_FIELD.to_owned(), type_name::<M>().into());
    Fields::from([model, (VALUE_FIELD.to_owned(), encode(value).into())])
}

pub(super) fn log(recorder: &Recorder, name: String, fields: Fields) -> Stamp {
    recorder.record(Event::Logged { name, fields, span: None }, None, None)
}

pub(super) fn describe_call(call: &str) -> String {
    format!("invokes {call}")
}

pub(super) fn describe_outcome(call: &str, outcome: &Outcome<impl std::fmt::Debug>) -> String {
    match outcome {
        Outcome::Done(output) => format!("{call} returns {output:?}"),
        Outcome::Failed => format!("{call} fails"),
        Outcome::Unknown => format!("{call} has an unknown outcome"),
    }
}

/// Returns the function of a rule: the operations that [`Node::record`] recorded for this model are
/// linearizable, starting from `initial`.
///
/// Over TCP, the clients' wall clocks order the operations, so run all clients on one machine.
pub fn linearizable<M>(initial: M) -> impl Fn(&Trace<'_>) -> Result<usize, Violation> + Send + Sync
where
    M: Model<Call: DeserializeOwned, Output: DeserializeOwned> + Send + Sync,
{
    move |trace| {
        trace.checked_models.lock().expect("no holder panics").insert(type_name::<M>());
        judge(&initial, &read_operations(trace.records)?)
    }
}

/// Returns a model that has operations in the trace, although no rule has checked them.
pub fn unchecked_model<'a>(trace: &Trace<'a>) -> Option<&'a str> {
    let checked = trace.checked_models.lock().expect("no holder panics");
    trace.records.iter().find_map(|record| {
        let Event::Logged { fields, .. } = &record.event else { return None };
        fields.get(MODEL_FIELD)?.as_str().filter(|model| !checked.contains(model))
    })
}

fn read_operations<M>(records: &[Record]) -> Result<Vec<Operation<M>>, Violation>
where
    M: Model<Call: DeserializeOwned, Output: DeserializeOwned>,
{
    let mut operations: BTreeMap<Stamp, Operation<M>> = BTreeMap::new();
    for (rank, (at, name, fields)) in select(records, type_name::<M>())?.into_iter().enumerate() {
        let Some(seq) = fields.get(INVOCATION_FIELD).and_then(|seq| seq.as_u64()) else {
            let call = read_value(at, name, fields, |call| describe_call(&format!("{call:?}")))?;
            operations.insert(at, Operation { call, invoked: (rank, at), response: None });
            continue;
        };
        let operation = operations.get_mut(&Stamp { seq, ..at }).ok_or_else(|| {
            Violation::undecided(format!("the trace lacks the invocation of `{name}` ({at})."))
        })?;
        let call = format!("{:?}", operation.call);
        let outcome = read_value(at, name, fields, |outcome| describe_outcome(&call, outcome))?;
        operation.response = Some(((rank, at), outcome));
    }
    Ok(operations.into_values().collect())
}

/// Returns a model's records in real-time order. That of a merged trace is only causal.
fn select<'a>(
    records: &'a [Record],
    model: &str,
) -> Result<Vec<(Stamp, &'a str, &'a Fields)>, Violation> {
    let mut selected = Vec::new();
    let mut clocks = BTreeMap::new();
    for Record { at, t_ns, event, .. } in records {
        if let Event::Logged { name, fields, .. } = event
            && fields.get(MODEL_FIELD).is_some_and(|name| name == model)
        {
            if clocks.insert(at.node, t_ns) > Some(t_ns) {
                return Err(Violation::undecided(format!(
                    "cannot order the operations: the clock went backwards before {at}. Repeat \
                     the run."
                )));
            }
            selected.push((t_ns, (*at, name.as_str(), fields)));
        }
    }
    selected.sort_by_key(|(t_ns, _)| *t_ns);
    Ok(selected.into_iter().map(|(_, record)| record).collect())
}

/// The encoding has no types, so a value counts only if it prints as it did when it was recorded.
fn read_value<T: DeserializeOwned>(
    at: Stamp,
    name: &str,
    fields: &Fields,
    describe: impl Fn(&T) -> String,
) -> Result<T, Violation> {
    // A hash map prints its entries in any order.
    let sorted = |text: &str| {
        let mut bytes = Vec::from(text);
        bytes.sort_unstable();
        bytes
    };
    let bytes = fields.get(VALUE_FIELD).and_then(|bytes| Vec::deserialize(bytes).ok());
    let cause = match decode(&bytes.unwrap_or_default()).map(|value| (describe(&value), value)) {
        Ok((text, value)) if text == name || sorted(&text) == sorted(name) => return Ok(value),
        Ok((text, _)) => format!("it is deserialized as `{text}`"),
        Err(error) => error,
    };
    Err(Violation::undecided(format!(
        "cannot read `{name}` ({at}): {cause}. Derive Serialize and Deserialize without \
         attributes, and repeat the run after changing the types."
    )))
}
