//! Writes operations to the trace, and reads them back for a rule.
//!
//! - Choice: the values are in postcard's encoding, like the arguments of calls.
//! - Reason: whatever a client can send, it can record.
//! - Rejected: JSON, which loses `Some(None)`, large numbers and maps whose keys are not strings.

use super::verdict::{Completion, Instant, Operation, judge};
use super::{Model, Outcome};
use crate::Node;
use labrpc::schema::{KitEvent, Record, Stamp};
use labrpc::{decode, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::type_name;
use std::collections::BTreeMap;
use tracecheck_rules::{Trace, Violation};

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
        let record_step = |text, value, invocation| {
            let model = type_name::<M>().to_owned();
            let event = KitEvent::Operation { text, model, value, invocation };
            self.recorder().record(event.encode(), None, None)
        };
        let invoked = record_step(describe_call(&text), encode(&call), None);
        let outcome = operation.await;
        record_step(describe_outcome(&text, &outcome), encode(&outcome), Some(invoked.seq));
        outcome
    }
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
pub fn unchecked_model(trace: &Trace<'_>) -> Option<String> {
    let checked = trace.checked_models.lock().expect("no holder panics");
    trace.records.iter().find_map(|record| match KitEvent::decode(&record.event)? {
        KitEvent::Operation { model, .. } if !checked.contains(model.as_str()) => Some(model),
        _ => None,
    })
}

/// Returns a model's operations, each with the response that refers to its invocation.
fn read_operations<M>(records: &[Record]) -> Result<Vec<Operation<M>>, Violation>
where
    M: Model<Call: DeserializeOwned, Output: DeserializeOwned>,
{
    let mut operations: BTreeMap<Stamp, Operation<M>> = BTreeMap::new();
    for (rank, step) in select(records, type_name::<M>())?.into_iter().enumerate() {
        let Step { stamp, ref text, invocation, .. } = step;
        let instant = Instant { rank, stamp };
        let Some(seq) = invocation else {
            let call = read_value(&step, |call| describe_call(&format!("{call:?}")))?;
            operations.insert(stamp, Operation { call, invoked: instant, completion: None });
            continue;
        };

        let operation = operations.get_mut(&Stamp { seq, ..stamp }).ok_or_else(|| {
            Violation::undecided(format!("the trace lacks the invocation of `{text}` ({stamp})."))
        })?;
        let call = format!("{:?}", operation.call);
        let outcome = read_value(&step, |outcome| describe_outcome(&call, outcome))?;
        operation.completion = Some(Completion { returned: instant, outcome });
    }
    Ok(operations.into_values().collect())
}

/// The record of an invocation or a response. See [`KitEvent::Operation`].
struct Step {
    stamp: Stamp,
    t_ns: u64,
    /// The call or its outcome, as reports show it.
    text: String,
    /// The encoded call or outcome.
    value: Vec<u8>,
    /// For a response, the sequence number of its invocation's record.
    invocation: Option<u64>,
}

/// Returns a model's records in real-time order. The order of a merged trace is only causal.
fn select(records: &[Record], wanted_model: &str) -> Result<Vec<Step>, Violation> {
    let mut selected = Vec::new();
    let mut clocks = BTreeMap::new();
    for Record { at, t_ns, event, .. } in records {
        if let Some(KitEvent::Operation { text, model, value, invocation }) =
            KitEvent::decode(event)
            && model == wanted_model
        {
            let previous_ns = clocks.insert(at.node, t_ns);
            if previous_ns.is_some_and(|previous_ns| previous_ns > t_ns) {
                return Err(Violation::undecided(format!(
                    "cannot order the operations: the clock went backwards before {at}. Repeat \
                     the run."
                )));
            }
            selected.push(Step { stamp: *at, t_ns: *t_ns, text, value, invocation });
        }
    }
    selected.sort_by_key(|step| step.t_ns);
    Ok(selected)
}

/// Decodes a call or an outcome. The encoding has no types, so the value is accepted only if it
/// prints as it did when it was recorded.
fn read_value<T: DeserializeOwned>(
    Step { stamp, text, value, .. }: &Step,
    describe: impl Fn(&T) -> String,
) -> Result<T, Violation> {
    // Also compare the texts as sorted bytes, because a hash map prints its entries in any order.
    let sorted = |text: &str| {
        let mut bytes = Vec::from(text);
        bytes.sort_unstable();
        bytes
    };
    let cause = match decode(value) {
        Ok(decoded) => {
            let decoded_text = describe(&decoded);
            if decoded_text == *text || sorted(&decoded_text) == sorted(text) {
                return Ok(decoded);
            }
            format!("it is deserialized as `{decoded_text}`")
        }
        Err(error) => error,
    };
    Err(Violation::undecided(format!(
        "cannot read `{text}` ({stamp}): {cause}. Derive Serialize and Deserialize without \
         attributes, and repeat the run after changing the types."
    )))
}
