//! Converts a third-party history to a run that consists only of clients.
//!
//! The records are in real-time order, and each uses its line number as its time.

use crate::End;
use crate::Verdicts;
use crate::linear::{History, Operation};
use crate::{Judge, rules};
use std::collections::BTreeMap;
use tracecheck_schema::{Durability, Event, Header, Node, Op, Record, RunId, SCHEMA, Stamp};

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
    let mut numbers = BTreeMap::<u32, u64>::new();
    let mut events = BTreeMap::new();
    for index in 0..history.len() {
        let Some(operation) = history.get(index) else { continue };
        let Operation { client, call, outcome, invoked, invoked_at, returned_at, .. } = operation;
        // Larger client numbers do not occur in practice and are treated as one client.
        let client_id = u32::try_from(client).unwrap_or(u32::MAX);
        let op_id = numbers.entry(client_id).or_default();
        *op_id += 1;
        let op = Op { client_id, op_id: *op_id };
        events
            .insert((invoked, false, op), (invoked_at, Event::Invoke { op, call: Box::new(call) }));
        if returned_at > 0 {
            events.insert(
                (history.ended(index), true, op),
                (returned_at, Event::Return { op, outcome }),
            );
        }
    }
    let mut seqs = BTreeMap::<u32, u64>::new();
    let to_record = |((_, _, op), (line, event)): ((u64, bool, Op), (u64, Event))| {
        let seq = seqs.entry(op.client_id).or_default();
        *seq += 1;
        let at = Stamp { node: Node::Client(op.client_id), inc: 1, seq: *seq };
        Record { at, t_ns: line, event, state: None, cause: None, clock: None }
    };
    (header, events.into_iter().map(to_record).collect())
}

/// Judges a converted run against the one rule that involves only clients. `is_complete` means that
/// the history is complete.
pub fn judge(header: &Header, records: &[Record], is_complete: bool) -> Verdicts {
    let others = rules().iter().filter(|rule| rule.id != "K6");
    let mut judge = others.fold(Judge::new(header), |judge, rule| judge.without(rule.id));
    for record in records {
        judge.observe(record);
    }
    judge.finish(if is_complete { End::Complete } else { End::Truncated })
}
