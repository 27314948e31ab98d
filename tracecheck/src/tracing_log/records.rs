//! Converts a whole log to a header and records, whose causes yield the order of the clocks.

use super::entry::{Entry, Moment, lines_after_resets, sort};
use super::events::{self, Events, has_evidence};
use super::nodes::Nodes;
use std::collections::BTreeMap;
use tracecheck_report::recording::{NS_PER_LINE, TRACING_KIT};
use tracecheck_schema::{
    Action, Durability, Event, Fields, Header, KitEvent, Node, Record, RunId, SCHEMA, Stamp,
};
use xxhash_rust::xxh3::Xxh3Default;

/// The tags that the library itself records.
const CREATE_TRACE: &str = "CreateTrace";
const GENERATE_TOKEN: &str = "GenerateTokenTrace";
const RECEIVE_TOKEN: &str = "ReceiveTokenTrace";

/// Records in causal order, each with its line.
type Records = Vec<(u64, Record)>;

/// A log as a trace.
pub(crate) struct Conversion {
    pub(crate) header: Header,
    pub(crate) records: Records,
    /// The design's events that are converted, unless all are.
    pub(crate) events: Option<Vec<Action>>,
    /// One note for each of the design's tags that cannot always be converted.
    pub(crate) notes: Vec<String>,
    /// Why the records' causes may be incomplete.
    pub(crate) order_doubt: Option<String>,
}

/// Returns the trace for a log. If the log `is_cut`, the trace has no RunEnd.
pub(crate) fn convert(mut entries: Vec<Entry>, is_cut: bool) -> Result<Conversion, &'static str> {
    let last_line = entries.last().map_or(1, |entry| entry.line);
    sort(&mut entries);
    let nodes = Nodes::new(&entries)?;
    let header = header(&entries, &nodes);

    // The trace begins with a record for each tracer, which says what node it is.
    let mut builder = Builder::default();
    let mut tracers: Vec<_> = nodes.by_tracer.iter().collect();
    tracers.sort_by_key(|(_, node)| **node);
    for (identity, &node) in tracers {
        let event = KitEvent::Tracer { node, identity: identity.clone() }.encode();
        builder.push(1, Node::Run, event, None);
    }

    let Events { events, incomplete } = events::convert(&entries, &nodes);
    for (entry, event) in entries.iter().zip(events) {
        // Skip CreateTrace. It has no fields, and would precede the start of every node.
        if entry.tag != CREATE_TRACE {
            builder.add(entry, nodes.of(entry), event);
        }
    }

    if !is_cut {
        // Mark the run as not completed, so that no rule expects further events. A tracing server
        // can be stopped at any time.
        let event = Event::RunEnd { records: builder.records.len() as u64, completed: false };
        builder.push(last_line, Node::Run, event, None);
    }

    Ok(Conversion {
        header,
        events: converted_actions(&incomplete),
        notes: incomplete
            .iter()
            .map(|(action, line)| describe_incomplete(*action, *line))
            .collect(),
        order_doubt: builder.order_doubt(&entries),
        records: builder.records,
    })
}

/// Returns the list for a header's `events`, in which SystemReady would be a promise.
fn converted_actions(incomplete: &BTreeMap<Action, u64>) -> Option<Vec<Action>> {
    if incomplete.is_empty() {
        return None;
    }
    let mut actions = Action::DESIGN.to_vec();
    actions.retain(|action| *action != Action::SystemReady && has_evidence(*action, incomplete));
    Some(actions)
}

fn describe_incomplete(action: Action, line: u64) -> String {
    format!(
        "line {line} cannot be converted to {}: a field is missing, or its tracer or an ID is not \
         the expected kind of node. It is not judged, nor are events that depend on it",
        action.name()
    )
}

fn header(entries: &[Entry], nodes: &Nodes) -> Header {
    // Use a hash of the log as the seed. Each log numbers its nodes and records independently, so
    // two must not pass for one run.
    let mut hash = Xxh3Default::new();
    for Entry { trace, tag, moment, .. } in entries {
        hash.update(format!("{} {trace} {tag}\n", moment.tracer).as_bytes());
    }
    Header {
        schema: SCHEMA,
        run: RunId { name: "DistributedClocks log".to_owned(), seed: hash.digest() >> 32 },
        kit: TRACING_KIT.to_owned(),
        servers: nodes.all_servers(),
        voters: nodes.all_servers(),
        scripted: Vec::new(),
        durability: Durability::Assumed,
    }
}

/// An entry's clock, and the stamp of its record.
#[derive(Clone, Copy)]
struct Converted<'a> {
    moment: &'a Moment,
    at: Stamp,
}

#[derive(Default)]
struct Builder<'a> {
    records: Records,
    /// Each node's last record.
    last: BTreeMap<Node, Stamp>,
    /// The number of times that each server has started.
    starts: BTreeMap<Node, u32>,
    /// Each tracer's entries since its clock last started, in the order of their own counters.
    tracers: BTreeMap<&'a str, Vec<Converted<'a>>>,
    /// The entry that generated each token.
    tokens: BTreeMap<String, Converted<'a>>,
    /// Whether a token is received that no earlier line generates.
    has_unknown_token: bool,
}

impl<'a> Builder<'a> {
    /// Once a counter has gone back, only tokens show which entries caused which.
    fn order_doubt(&self, entries: &[Entry]) -> Option<String> {
        let line = lines_after_resets(entries).pop_first()?;
        if !self.tokens.is_empty() && !self.has_unknown_token {
            return None;
        }
        Some(format!(
            "a clock starts again in line {line}, so the order of events is unknown. Pass the log \
             in its original order, with the lines of its tokens"
        ))
    }

    /// Adds the record for an entry, with the cause that its clock implies.
    fn add(&mut self, entry: &'a Entry, node: Node, event: Event) {
        // Forget the tracer's earlier entries if its counter has gone back, as after a restart:
        // `causes` needs them sorted by counter. An equal counter leaves them sorted.
        let moment = &entry.moment;
        let own_entries = self.tracers.entry(&moment.tracer).or_default();
        if own_entries.last().is_some_and(|last| last.moment.own_counter() > moment.own_counter()) {
            own_entries.clear();
        }

        // Prefer a token, which identifies its sender even if the sender's clock has started again.
        let mut causes = match self.token_sender(entry) {
            Some(sender) => vec![sender],
            None => {
                self.has_unknown_token |= entry.tag == RECEIVE_TOKEN;
                self.causes(moment)
            }
        };

        // A record has only one cause, so add a receipt for each of the others. There are others
        // only if receipts were removed from the log.
        let cause = causes.pop().map(|cause| cause.at);
        for other in causes {
            let name = RECEIVE_TOKEN.to_owned();
            let receipt = Event::Logged { name, fields: Fields::new(), span: None };
            self.push(entry.line, node, receipt, Some(other.at));
        }

        let converted = Converted { moment, at: self.push(entry.line, node, event, cause) };
        self.tracers.entry(&moment.tracer).or_default().push(converted);
        if entry.tag == GENERATE_TOKEN
            && let Some(token) = entry.text("Token")
        {
            self.tokens.insert(token, converted);
        }
    }

    /// If this entry receives a token, returns the entry that generated it.
    fn token_sender(&self, entry: &Entry) -> Option<Converted<'a>> {
        if entry.tag != RECEIVE_TOKEN {
            return None;
        }
        self.tokens.get(&entry.text("Token")?).copied()
    }

    /// Returns the latest entries of other tracers that this clock covers, except for those that
    /// the tracer's previous entry, or another one of them, already covers.
    fn causes(&self, moment: &Moment) -> Vec<Converted<'a>> {
        let previous = self.tracers.get(moment.tracer.as_str()).and_then(|own| own.last());
        let mut causes: Vec<Converted<'a>> = Vec::new();
        for (tracer, count) in moment.clock.iter().filter(|(name, _)| **name != moment.tracer) {
            let Some(entries) = self.tracers.get(tracer.as_str()) else { continue };
            let covered = entries.partition_point(|other| other.moment.own_counter() <= *count);
            let Some(&latest) = entries[..covered].last() else { continue };

            // Keep `latest` unless it is implied, and drop the causes that it implies.
            let mut known = previous.into_iter().chain(&causes);
            let is_implied = known.any(|other| latest.moment.happened_before(other.moment));
            if !is_implied {
                causes.retain(|other| !other.moment.happened_before(latest.moment));
                causes.push(latest);
            }
        }
        causes
    }

    /// Adds a node's next record, and returns its stamp. A restart begins a new incarnation.
    fn push(&mut self, line: u64, node: Node, event: Event, cause: Option<Stamp>) -> Stamp {
        let last = self.last.entry(node).or_insert(Stamp { node, inc: 1, seq: 0 });
        if matches!(event, Event::ServerStart { .. }) {
            let starts = self.starts.entry(node).or_default();
            *starts += 1;
            if *starts > 1 {
                *last = Stamp { node, inc: *starts, seq: 0 };
            }
        }
        last.seq += 1;

        let t_ns = line.saturating_mul(NS_PER_LINE);
        let record = Record { at: *last, t_ns, event, state: None, cause, clock: None };
        self.records.push((line, record));
        *last
    }
}
