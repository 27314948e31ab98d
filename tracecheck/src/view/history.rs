//! Converts a third-party history to a run that consists only of clients.
//!
//! The records are in real-time order. If the file has no times, line numbers take their place.

use crate::linear::formats::Annotations;
use crate::linear::{Explanation, History, Operation};
use crate::other_formats::time_unit;
use crate::{End, Judge, RuleInfo, Verdict, Verdicts, Violation, Witness, nemesis, rule, rules};
use std::collections::BTreeMap;
use tracecheck_schema::{Durability, Event, Header, Node, Op, Record, RunId, SCHEMA, Stamp};

/// The only rule that involves only clients.
pub(super) const LINEARIZABILITY_RULE: &str = "K6";

/// The recorder in the header of a history that has times.
pub(super) const TIMED_KIT: &str = "history";
/// If a whole history is shorter than this, its times cannot be nanoseconds.
const MIN_LENGTH_NS: u64 = 1_000_000;
/// Later times do not count from the start of the test, as Jepsen's do.
const MAX_START_NS: u64 = 1_000_000_000_000;
/// The maximum number of operations that are the witnesses of a violation.
const MAX_WITNESSES: usize = 12;

/// An invocation or a return in a history.
struct ClientEvent {
    /// Its place in the history's real-time order.
    moment: u64,
    /// The index of its operation in the history.
    index: usize,
    at: Stamp,
    line: u64,
    event: Event,
}

/// Returns the header and records of the equivalent run. `name` is the name of the history.
pub fn records(name: &str, history: &History) -> (Header, Vec<Record>) {
    annotated_records(name, history, &Annotations::default())
}

/// Like [`records`], with the file's times and faults. The header's `kit` is empty if the times
/// are line numbers.
pub fn annotated_records(
    name: &str,
    history: &History,
    annotations: &Annotations,
) -> (Header, Vec<Record>) {
    let events = events_in_order(history);
    let times = times_of(&events, annotations);
    let header = Header {
        schema: SCHEMA,
        run: RunId { name: name.to_owned(), seed: 0 },
        kit: if times.is_some() { TIMED_KIT.to_owned() } else { String::new() },
        servers: Vec::new(),
        voters: Vec::new(),
        scripted: Vec::new(),
        durability: Durability::Assumed,
    };

    let record =
        |at, t_ns, event| Record { at, t_ns, event, state: None, cause: None, clock: None };
    let mut records: Vec<Record> = Vec::new();
    let mut faults = annotations.faults.iter().zip(1..).peekable();
    let mut add_faults = |records: &mut Vec<Record>, line: u64, t_ns: u64| {
        while let Some(&(fault, seq)) = faults.peek() {
            // A fault without a time is placed by its line.
            let own_time = if times.is_some() { fault.t_ns } else { Some(fault.line) };
            if own_time.map_or(fault.line > line, |own| (own, fault.line) > (t_ns, line)) {
                break;
            }
            let t_ns = own_time.or(records.last().map(|last| last.t_ns)).unwrap_or(t_ns);
            let at = Stamp { node: Node::Net, inc: 1, seq };
            records.push(record(at, t_ns, nemesis::event(&fault.action)));
            faults.next();
        }
    };
    for (position, ClientEvent { at, line, event, .. }) in events.into_iter().enumerate() {
        let t_ns = times.as_ref().map_or(line, |times| times[position]);
        add_faults(&mut records, line, t_ns);
        records.push(record(at, t_ns, event));
    }
    add_faults(&mut records, u64::MAX, u64::MAX);

    let start = records.iter().map(|record| record.t_ns).min().unwrap_or(0);
    if start > MAX_START_NS {
        for record in &mut records {
            record.t_ns -= start;
        }
    }
    (header, records)
}

/// Returns the time of each event, if all have one in nanoseconds.
fn times_of(events: &[ClientEvent], annotations: &Annotations) -> Option<Vec<u64>> {
    let mut times = Vec::new();
    for ClientEvent { index, event, .. } in events {
        let own = annotations.times.get(*index)?;
        let is_return = matches!(event, Event::Return { .. });
        times.push(if is_return { own.returned_ns? } else { own.invoked_ns? });
    }
    let length = times.last()?.saturating_sub(*times.first()?);
    let has_other_unit = length < MIN_LENGTH_NS || time_unit(times[0]).is_some();
    (!has_other_unit).then_some(times)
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

        let at = Stamp { node: Node::Client(client_id), inc: 1, seq: 0 };
        let event = Event::Invoke { op, call: Box::new(call) };
        events.push(ClientEvent { moment: invoked, index, at, line: invoked_at, event });
        // An operation without a return has 0 as its line.
        if returned_at > 0 {
            let event = Event::Return { op, outcome };
            events.push(ClientEvent {
                moment: history.ended(index),
                index,
                at,
                line: returned_at,
                event,
            });
        }
    }

    // At the same moment, invocations come before returns, so that the operations overlap.
    events.sort_by_key(|it| (it.moment, matches!(it.event, Event::Return { .. }), it.at, it.index));
    let mut seqs = BTreeMap::<Node, u64>::new();
    for event in &mut events {
        let seq = seqs.entry(event.at.node).or_default();
        *seq += 1;
        event.at.seq = *seq;
    }
    events
}

/// Returns the verdicts of a converted run whose history has this verdict.
pub fn verdicts(header: &Header, verdict: Verdict) -> Verdicts {
    let mut verdicts = judge(header, &[], true);
    verdicts.retain(|_, _| false);
    verdicts.push(linearizability_rule(), verdict);
    verdicts
}

/// Returns the violation in the converted run that a counterexample shows.
pub fn violation(history: &History, explanation: &Explanation) -> Violation {
    let mut witnesses = Vec::new();
    for ClientEvent { index, at, event, .. } in events_in_order(history) {
        let mut shown = explanation.numbers.iter().zip(&explanation.operations).take(MAX_WITNESSES);
        let Some((_, operation)) = shown.find(|(number, _)| **number == index) else { continue };
        let Operation { call, outcome, returned, .. } = operation;
        if matches!(event, Event::Invoke { .. }) {
            witnesses.push(Witness { at, note: format!("`{call}` is invoked") });
        } else if returned.is_some() {
            witnesses.push(Witness { at, note: format!("`{call}` returns: {outcome}") });
        }
    }
    let sentence = explanation.sentence.clone();
    Violation {
        rule: linearizability_rule(),
        sentence,
        witnesses,
        expected: None,
        loses_data: true,
    }
}

fn linearizability_rule() -> &'static RuleInfo {
    rule(LINEARIZABILITY_RULE).expect("the rule exists")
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
