//! Exports a trace for OpenTelemetry: each operation becomes a tree of spans, from the client
//! through the servers that forwarded it to every disk that stored it.
//!
//! The output is one OTLP/JSON message for the whole run, so any tool that accepts OTLP over HTTP
//! can show it.
//!
//! The spans are derived from events that the servers already record. Instrumenting every server
//! separately would yield less information and slow down every request. A user's own protocol is
//! exported with its `tracing` spans and events.
//!
//! - Choice: IDs are hashes of the whole run, so its files must be exported together.
//! - Reason: a collector merges spans with the same trace ID, and neither the seed nor the header
//!   identifies a run: the code may have changed, and real runs have no seed.
//! - Rejected: random IDs, because the same input must give the same bytes.

use serde::Serialize;
use std::collections::BTreeMap;
use tracecheck_schema::{
    EntryId, Event, Fields, Index, KvOutcome, Node, Op, Record, RunId, Server, Stamp, write_record,
};
use xxhash_rust::xxh3::Xxh3Default;

/// OTLP span kinds.
const INTERNAL: u8 = 1;
const SERVER: u8 = 2;
const CLIENT: u8 = 3;

/// OTLP status codes.
const STATUS_UNSET: u8 = 0;
const STATUS_ERROR: u8 = 2;

/// The IDs of `tracing` spans start here, above those of the spans that are derived from events.
const FIRST_TRACED_ID: u64 = 1 << 63;

/// Collects spans from records, which must arrive in causal order.
#[derive(Default)]
pub struct Spans {
    /// The spans that are derived from the events of operations.
    spans: Vec<Span>,
    /// The latest span of an operation on a node, as an index into `spans`.
    latest_spans: BTreeMap<(Op, Node), usize>,
    /// The earlier spans of an operation on a node that a retry has left open.
    retried_spans: BTreeMap<(Op, Node), Vec<usize>>,
    /// The entries that are being written to a server's disk.
    pending_writes: BTreeMap<(Server, Index), PendingWrite>,
    /// The completed writes of each entry, by digest.
    stored_entries: BTreeMap<u64, Vec<DiskWrite>>,
    /// The server that committed each operation, by the digest of its entry.
    committers: BTreeMap<u64, Server>,
    /// The operation in each entry, by digest.
    operations_by_digest: BTreeMap<u64, Op>,
    /// The `tracing` spans, by their first record.
    traced_spans: BTreeMap<Stamp, message::Span>,
    /// The latest incarnation of each node.
    incarnations: BTreeMap<Node, u32>,
    last_ns: u64,
    /// The hash of the run so far.
    run_hash: Xxh3Default,
}

struct PendingWrite {
    digest: u64,
    start_ns: u64,
}

struct DiskWrite {
    server: Server,
    start_ns: u64,
    end_ns: u64,
}

/// A step of an operation on one node.
struct Span {
    node: Node,
    op: Op,
    parent: Option<usize>,
    name: String,
    kind: u8,
    start_ns: u64,
    /// `None` if the trace does not show the end.
    end_ns: Option<u64>,
    outcome: Option<KvOutcome>,
}

impl Spans {
    /// Like `default`, but the IDs also differ from those of another run with the same records.
    pub fn of_run(run: &RunId) -> Spans {
        let mut spans = Spans::default();
        spans.run_hash.update(format!("{} {}\n", run.seed, run.name).as_bytes());
        spans
    }

    /// Adds the next record.
    pub fn record(&mut self, record: &Record) {
        let mut line = Vec::new();
        write_record(record, &mut line);
        self.run_hash.update(&line);

        let node = record.at.node;
        let now = record.t_ns;
        self.last_ns = self.last_ns.max(now);

        // A server's next incarnation ends its outage.
        let previous_inc = self.incarnations.insert(node, record.at.inc);
        if let Some(inc) = previous_inc
            && inc < record.at.inc
            && let Some(outage) = self.traced_spans.get_mut(&outage_key(node, inc))
        {
            outage.end_time_unix_nano = now.to_string();
        }

        match &record.event {
            // An operation travels from its client to the servers and back.
            Event::Invoke { op, call } => {
                self.begin(node, *op, None, call.to_string(), CLIENT, now)
            }
            Event::Return { op, outcome } => self.end(node, *op, outcome, now),
            Event::PutRecvd { op } | Event::GetRecvd { op } => {
                let client = self.latest_spans.get(&(*op, Node::Client(op.client_id))).copied();
                self.begin(node, *op, client, "request".to_owned(), SERVER, now);
            }
            Event::PutFwdRecvd { op, from } | Event::GetFwdRecvd { op, from } => {
                let forwarded = self.latest_spans.get(&(*op, (*from).into())).copied();
                self.begin(node, *op, forwarded, "forwarded request".to_owned(), SERVER, now);
            }
            Event::PutResult { op, outcome } | Event::GetResult { op, outcome } => {
                self.end(node, *op, outcome, now);
            }

            // Its entry is written, committed and executed.
            Event::LogWrite { from, entries, .. } if *from > 0 => {
                if let Some(server) = node.server() {
                    self.begin_writes(server, *from, entries, now);
                }
            }
            Event::Durable { last_index, .. } => {
                if let Some(server) = node.server() {
                    self.end_writes(server, *last_index, now);
                }
            }
            Event::CoordCommit { operation, .. } => {
                if let Some(server) = node.server() {
                    self.committers.insert(*operation, server);
                }
            }
            Event::Executed { operation, op, .. } => {
                self.operations_by_digest.insert(*operation, *op);
            }

            // A user's protocol records its own spans.
            Event::SpanStart { name, fields, parent } => {
                self.begin_traced(record.at, now, name, fields, *parent);
            }
            Event::SpanEnd { span, .. } => {
                if let Some(span) = self.traced_spans.get_mut(span) {
                    span.end_time_unix_nano = now.to_string();
                    span.status = message::Status::default();
                }
            }
            Event::Logged { name, fields, span: Some(span) } => {
                self.add_traced_event(*span, node, name, fields, now);
            }

            Event::Crash { server_id } => self.crash((*server_id).into(), now),
            _ => {}
        }
    }

    /// Notes that a server replaces its log from index `from` on with these entries.
    fn begin_writes(&mut self, server: Server, from: Index, entries: &[EntryId], now: u64) {
        self.pending_writes.retain(|&(writer, index), _| writer != server || index < from);
        for &EntryId(index, _, digest) in entries {
            // A no-op has the digest 0, and belongs to no operation.
            if digest != 0 {
                self.pending_writes.insert((server, index), PendingWrite { digest, start_ns: now });
            }
        }
    }

    /// Completes a server's pending writes up to `last_index`.
    fn end_writes(&mut self, server: Server, last_index: Index, now: u64) {
        let durable = (server, 0)..=(server, last_index);
        while let Some((&key, pending)) = self.pending_writes.range(durable.clone()).next() {
            let write = DiskWrite { server, start_ns: pending.start_ns, end_ns: now };
            self.stored_entries.entry(pending.digest).or_default().push(write);
            self.pending_writes.remove(&key);
        }
    }

    /// Adds an event that `node` has logged to the `tracing` span that starts at `span`.
    fn add_traced_event(&mut self, span: Stamp, node: Node, name: &str, fields: &Fields, now: u64) {
        let Some(traced) = self.traced_spans.get_mut(&span) else { return };
        let mut attributes = message::Attribute::all(fields);
        // Name the node if the span is another's: a handler without a span of its own logs into its
        // caller's. OTLP requires unique keys, so the user's field takes precedence.
        if span.node != node && !fields.contains_key("node") {
            attributes.push(message::Attribute::new("node", node.to_string()));
        }
        let time_unix_nano = now.to_string();
        traced.events.push(message::Event { time_unix_nano, name: name.to_owned(), attributes });
    }

    /// Ends a server's open spans, and begins one for the time in which it is down.
    fn crash(&mut self, node: Node, now: u64) {
        self.end_traced(Some(node), now);
        self.pending_writes.retain(|(writer, _), _| Some(*writer) != node.server());
        self.retried_spans.retain(|(_, owner), _| *owner != node);
        for span in self.spans.iter_mut().filter(|span| span.node == node) {
            span.end_ns.get_or_insert(now);
        }

        let inc = self.incarnations.get(&node).copied().unwrap_or(0);
        let outage = self.begin_traced(outage_key(node, inc), now, "down", &Fields::new(), None);
        outage.status.message = "the server is down".to_owned();
    }

    /// Begins a `tracing` span. It has an error status until its SpanEnd arrives.
    fn begin_traced(
        &mut self,
        at: Stamp,
        now: u64,
        name: &str,
        fields: &Fields,
        parent: Option<Stamp>,
    ) -> &mut message::Span {
        let id = FIRST_TRACED_ID + self.traced_spans.len() as u64;
        let parent = parent.and_then(|parent| self.traced_spans.get(&parent));
        let span = message::Span {
            trace_id: parent.map_or_else(|| format!("{id:032x}"), |parent| parent.trace_id.clone()),
            span_id: format!("{id:016x}"),
            parent_span_id: parent.map(|parent| parent.span_id.clone()).unwrap_or_default(),
            name: name.to_owned(),
            kind: INTERNAL,
            start_time_unix_nano: now.to_string(),
            end_time_unix_nano: String::new(),
            attributes: message::Attribute::all(fields),
            events: Vec::new(),
            status: message::Status {
                code: STATUS_ERROR,
                message: "the node or the trace ends before this span".to_owned(),
            },
        };
        self.traced_spans.entry(at).or_insert(span)
    }

    /// Ends the open spans of one node, or of all nodes.
    fn end_traced(&mut self, node: Option<Node>, now: u64) {
        for (start, span) in &mut self.traced_spans {
            let is_open = span.end_time_unix_nano.is_empty();
            if is_open && node.is_none_or(|node| node == start.node) {
                span.end_time_unix_nano = now.to_string();
            }
        }
    }

    fn begin(
        &mut self,
        node: Node,
        op: Op,
        parent: Option<usize>,
        name: String,
        kind: u8,
        start_ns: u64,
    ) {
        if let Some(earlier) = self.latest_spans.insert((op, node), self.spans.len())
            && self.spans[earlier].end_ns.is_none()
        {
            self.retried_spans.entry((op, node)).or_default().push(earlier);
        }
        self.spans.push(Span {
            node,
            op,
            parent,
            name,
            kind,
            start_ns,
            end_ns: None,
            outcome: None,
        });
    }

    fn end(&mut self, node: Node, op: Op, outcome: &KvOutcome, now: u64) {
        // A result does not say which of several open requests it answers, so it ends them all.
        let retried = self.retried_spans.remove(&(op, node)).unwrap_or_default();
        for index in retried.iter().chain(self.latest_spans.get(&(op, node))) {
            let span = &mut self.spans[*index];
            span.end_ns = Some(now);
            span.outcome = Some(outcome.clone());
        }
    }

    /// Returns all spans as one OTLP message, along with the span count.
    pub fn finish(mut self) -> (String, usize) {
        self.add_disk_spans();

        // Group the spans by node.
        let mut nodes: BTreeMap<Node, Vec<message::Span>> = BTreeMap::new();
        for (index, span) in self.spans.iter().enumerate() {
            nodes.entry(span.node).or_default().push(self.to_otlp_span(index, span));
        }
        self.end_traced(None, self.last_ns);
        let count = self.spans.len() + self.traced_spans.len();
        for (start, span) in self.traced_spans {
            nodes.entry(start.node).or_default().push(span);
        }

        for span in nodes.values_mut().flatten() {
            span.make_ids_unique(self.run_hash.digest128());
        }
        let resource_spans =
            nodes.into_iter().map(|(node, spans)| message::ResourceSpans::new(node, spans));
        let message = message::Message { resource_spans: resource_spans.collect() };
        (serde_json::to_string(&message).expect("spans can always be serialized"), count)
    }

    /// Adds a span for each completed write, below the span of the leader that committed the entry.
    fn add_disk_spans(&mut self) {
        for (digest, writes) in &self.stored_entries {
            // If no server executed an entry, its operation is unknown.
            let Some(&op) = self.operations_by_digest.get(digest) else { continue };
            let leader = self.committers.get(digest);
            let parent =
                leader.and_then(|leader| self.latest_spans.get(&(op, (*leader).into()))).copied();
            for write in writes {
                self.spans.push(Span {
                    node: write.server.into(),
                    op,
                    parent,
                    name: "write to disk".to_owned(),
                    kind: INTERNAL,
                    start_ns: write.start_ns,
                    end_ns: Some(write.end_ns),
                    outcome: None,
                });
            }
        }
    }

    fn to_otlp_span(&self, index: usize, span: &Span) -> message::Span {
        let id_of = |index: usize| format!("{:016x}", index + 1);
        let mut attributes = vec![message::Attribute::new("operation", span.op.to_string())];
        let outcome = span.outcome.as_ref();
        if let Some(outcome) = outcome {
            attributes.push(message::Attribute::new("outcome", outcome.to_string()));
        }

        let error = match (span.end_ns, outcome) {
            (None, _) => Some("the trace ends before this operation completes"),
            (_, None) if span.kind == SERVER => Some("the server went down"),
            (_, Some(KvOutcome::Failed {})) => Some("failed without effect"),
            (_, Some(KvOutcome::Unknown {})) => Some("outcome unknown"),
            _ => None,
        };
        message::Span {
            // The trace ID is derived from the operation, so it is the same on all nodes.
            trace_id: format!("{:016x}{:016x}", u64::from(span.op.client_id) + 1, span.op.op_id),
            span_id: id_of(index),
            parent_span_id: span.parent.map(id_of).unwrap_or_default(),
            name: span.name.clone(),
            kind: span.kind,
            start_time_unix_nano: span.start_ns.to_string(),
            end_time_unix_nano: span.end_ns.unwrap_or(self.last_ns).to_string(),
            attributes,
            events: Vec::new(),
            status: message::Status {
                code: if error.is_some() { STATUS_ERROR } else { STATUS_UNSET },
                message: error.unwrap_or_default().to_owned(),
            },
        }
    }
}

/// Returns the key of the span for the time after an incarnation's crash. No record has the number
/// 0, so this is not the key of another span.
fn outage_key(node: Node, inc: u32) -> Stamp {
    Stamp { node, inc, seq: 0 }
}

/// The parts of OTLP/JSON that are used here.
mod message {
    use super::{Fields, Node, Serialize};
    use xxhash_rust::xxh3::xxh3_128;

    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    pub(super) struct Message {
        pub(super) resource_spans: Vec<ResourceSpans>,
    }

    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    pub(super) struct ResourceSpans {
        resource: Resource,
        scope_spans: [ScopeSpans; 1],
    }

    impl ResourceSpans {
        pub(super) fn new(node: Node, spans: Vec<Span>) -> ResourceSpans {
            let attributes = vec![Attribute::new("service.name", node.to_string())];
            ResourceSpans { resource: Resource { attributes }, scope_spans: [ScopeSpans { spans }] }
        }
    }

    #[derive(Serialize)]
    struct Resource {
        attributes: Vec<Attribute>,
    }

    #[derive(Serialize)]
    struct ScopeSpans {
        spans: Vec<Span>,
    }

    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    pub(super) struct Span {
        pub(super) trace_id: String,
        pub(super) span_id: String,
        pub(super) parent_span_id: String,
        pub(super) name: String,
        pub(super) kind: u8,
        pub(super) start_time_unix_nano: String,
        pub(super) end_time_unix_nano: String,
        pub(super) attributes: Vec<Attribute>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub(super) events: Vec<Event>,
        pub(super) status: Status,
    }

    impl Span {
        /// Replaces IDs that are unique only within the run. OTLP requires 16 bytes for a trace and
        /// 8 for a span, not all zero, and an empty parent for a root.
        pub(super) fn make_ids_unique(&mut self, run_hash: u128) {
            let hash = |id: &str| xxh3_128(&[&run_hash.to_le_bytes(), id.as_bytes()].concat());
            self.trace_id = format!("{:032x}", hash(&self.trace_id).max(1));
            for id in [&mut self.span_id, &mut self.parent_span_id] {
                if !id.is_empty() {
                    *id = format!("{:016x}", (hash(id) as u64).max(1));
                }
            }
        }
    }

    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    pub(super) struct Event {
        pub(super) time_unix_nano: String,
        pub(super) name: String,
        pub(super) attributes: Vec<Attribute>,
    }

    #[derive(Default, Serialize)]
    pub(super) struct Status {
        pub(super) code: u8,
        pub(super) message: String,
    }

    #[derive(Serialize)]
    pub(super) struct Attribute {
        key: String,
        value: Value,
    }

    #[derive(Serialize)]
    enum Value {
        #[serde(rename = "stringValue")]
        Text(String),
        #[serde(rename = "boolValue")]
        Bool(bool),
        /// OTLP/JSON writes 64-bit integers as strings.
        #[serde(rename = "intValue")]
        Integer(String),
        #[serde(rename = "doubleValue")]
        Float(f64),
    }

    impl From<&serde_json::Value> for Value {
        fn from(value: &serde_json::Value) -> Value {
            match value {
                serde_json::Value::String(text) => Value::Text(text.clone()),
                serde_json::Value::Bool(flag) => Value::Bool(*flag),
                _ if value.is_i64() => Value::Integer(value.to_string()),
                // Larger integers become text, because a float would round them.
                _ => match value.as_f64() {
                    Some(float) if value.is_f64() => Value::Float(float),
                    _ => Value::Text(value.to_string()),
                },
            }
        }
    }

    impl Attribute {
        pub(super) fn new(key: &str, value: String) -> Attribute {
            Attribute { key: key.to_owned(), value: Value::Text(value) }
        }

        pub(super) fn all(fields: &Fields) -> Vec<Attribute> {
            fields
                .iter()
                .map(|(key, value)| Attribute { key: key.clone(), value: value.into() })
                .collect()
        }
    }
}
