//! Converts a third-party history to a run that consists only of clients.
//!
//! The records are in real-time order, and each uses its line number as its time.

use crate::End;
use crate::Verdicts;
use crate::linear::{History, Operation};
use crate::{Judge, rules};
use std::collections::BTreeMap;
use tracecheck_schema::{Durability, Event, Header, Node, Op, Record, RunId, SCHEMA, Stamp};

/// The only rule that involves only clients.
pub(super) const LINEARIZABILITY_RULE: &str = "K6";

/// An invocation or a return in a history.
struct ClientEvent {
    /// Its place in the history's real-time order.
    moment: u64,
    op: Op,
    line: u64,
    event: Event,
}

/// Returns the header and records of the equivalent run. `name` is the name of the history.
pub fn records(name: &str, history: &History) -> (Header, Vec<Record>) {
    let header = Header {
        schema: SCHEMA,
        run: RunId { name: name.to_owned(), seed: 0 },
        kit: String::new(),
        servers: Vec::new(),
        voters: Vec::new(),
        scripted: Vec::new(),
        durability: Durability::Assumed,
    };

    let mut records = Vec::new();
    let mut seqs = BTreeMap::<u32, u64>::new();
    for ClientEvent { op, line, event, .. } in events_in_order(history) {
        let seq = seqs.entry(op.client_id).or_default();
        *seq += 1;
        let at = Stamp { node: Node::Client(op.client_id), inc: 1, seq: *seq };
        records.push(Record { at, t_ns: line, event, state: None, cause: None, clock: None });
    }
    (header, records)
}

/// Numbers each client's operations from 1, and returns their events in real-time order.
fn events_in_order(history: &History) -> Vec<ClientEvent> {
    let mut op_ids = BTreeMap::<u32, u64>::new();
    let mut events = Vec::new();
    for index in 0..history.len() {
        let Some(operation) = history.get(index) else { continue };
        let Operation { client, call, outcome, invoked, invoked_at, returned_at, .. } = operation;
        // Larger client numbers do not occur in practice and are treated as one client.
        let client_id = u32::try_from(client).unwrap_or(u32::MAX);
        let op_id = op_ids.entry(client_id).or_default();
        *op_id += 1;
        let op = Op { client_id, op_id: *op_id };

        let event = Event::Invoke { op, call: Box::new(call) };
        events.push(ClientEvent { moment: invoked, op, line: invoked_at, event });
        // An operation without a return has 0 as its line.
        if returned_at > 0 {
            let event = Event::Return { op, outcome };
            events.push(ClientEvent { moment: history.ended(index), op, line: returned_at, event });
        }
    }

    // At the same moment, invocations come before returns, so that the operations overlap.
    events.sort_by_key(|it| (it.moment, matches!(it.event, Event::Return { .. }), it.op));
    events
}

/// Judges a converted run against the one rule that involves only clients. `is_complete` means that
/// the history is complete.
pub fn judge(header: &Header, records: &[Record], is_complete: bool) -> Verdicts {
    let mut judge = Judge::new(header);
    for rule in rules().iter().filter(|rule| rule.id != LINEARIZABILITY_RULE) {
        judge = judge.without(rule.id);
    }
    for record in records {
        judge.observe(record);
    }
    judge.finish(if is_complete { End::Complete } else { End::Truncated })
}
