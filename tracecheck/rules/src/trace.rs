//! A run as rules see it: the `tracing` events, and their happened-before order.

use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use tracecheck_judge::Witness;
use tracecheck_judge::order::Order;
use tracecheck_schema::{self as schema, Fields, Node, Record, Server, Stamp};

/// A `tracing` event.
#[derive(Clone, Debug)]
pub struct Event {
    /// Its message.
    pub name: String,
    /// The node that recorded it.
    pub node: Node,
    /// Its own fields, those of the spans around it, and `node`. The innermost of a name wins.
    pub fields: Fields,
    pub(crate) at: Stamp,
}

impl Event {
    /// Returns a field.
    ///
    /// # Errors
    /// If the field is missing or has another type, the rule stays undecided, which fails the run.
    pub fn get<T: DeserializeOwned>(&self, field: &str) -> Result<T, Violation> {
        let Event { name, at, .. } = self;
        let value = self.fields.get(field).ok_or_else(|| {
            Violation::undecided(format!(
                "{name} ({at}) has no field `{field}`. Add it to the event or its span."
            ))
        })?;
        T::deserialize(value).map_err(|error| {
            Violation::undecided(format!("cannot read `{field}` of {name} ({at}): {error}."))
        })
    }

    pub(crate) fn key(&self, fields: &[&str]) -> Result<Vec<String>, Violation> {
        fields.iter().map(|field| Ok(self.get::<Value>(field)?.to_string())).collect()
    }
}

/// The events of a run.
pub struct Trace<'a> {
    /// All records, including messages and faults.
    pub records: &'a [Record],
    /// All servers.
    pub servers: &'a [Server],
    /// The `tracing` events, in the order in which they were recorded.
    pub events: Vec<Event>,
    /// Whether the run got to its end: the faults have ended, and the nodes have had time to finish
    /// their work.
    pub is_complete: bool,
    order: Order,
}

impl<'a> Trace<'a> {
    /// Collects the events of a run.
    pub fn new(records: &'a [Record], servers: &'a [Server], is_complete: bool) -> Trace<'a> {
        let mut order = Order::new();
        let mut events = Vec::new();
        let mut spans: BTreeMap<Stamp, Fields> = BTreeMap::new();
        for Record { at, cause, event, .. } in records {
            order.admit(*at, *cause);
            let fields_of = |span: &Option<Stamp>| {
                span.and_then(|span| spans.get(&span)).cloned().unwrap_or_default()
            };
            match event {
                schema::Event::SpanStart { fields, parent, .. } => {
                    let fields = fields_of(parent).into_iter().chain(fields.clone()).collect();
                    spans.insert(*at, fields);
                }
                schema::Event::Logged { name, fields, span } => {
                    // `#[instrument]` would otherwise let an argument called `node` hide the
                    // recording node.
                    let node = [("node".to_owned(), at.node.to_string().into())];
                    let fields =
                        fields_of(span).into_iter().chain(node).chain(fields.clone()).collect();
                    events.push(Event { name: name.clone(), node: at.node, fields, at: *at });
                }
                _ => {}
            }
        }
        Trace { records, servers, events, is_complete, order }
    }

    /// Returns the events with this name.
    pub fn named(&self, name: &str) -> impl Iterator<Item = &Event> + Clone {
        self.events.iter().filter(move |event| event.name == name)
    }

    /// Whether `earlier` came first on the same node, or a chain of messages leads from it to
    /// `later`.
    pub fn happened_before(&self, earlier: &Event, later: &Event) -> bool {
        self.order.happens_before(earlier.at, later.at)
    }
}

/// What a rule found: one sentence, and the events that prove it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Violation {
    /// What happened.
    pub message: String,
    /// The records that prove it.
    pub witnesses: Vec<Witness>,
    /// Whether the rule could not be judged.
    pub is_undecided: bool,
}

impl Violation {
    /// Creates a violation from a sentence that says what happened.
    pub fn new(message: impl Into<String>) -> Violation {
        Violation { message: message.into(), witnesses: Vec::new(), is_undecided: false }
    }

    /// Adds an event that proves it.
    #[must_use]
    pub fn shown_by(self, event: &Event, note: impl Into<String>) -> Violation {
        self.shown_at(event.at, note)
    }

    /// Adds any record that proves it.
    #[must_use]
    pub fn shown_at(mut self, at: Stamp, note: impl Into<String>) -> Violation {
        self.witnesses.push(Witness { at, note: note.into() });
        self
    }

    /// Says why a rule cannot be judged, which is never a pass.
    pub fn undecided(message: String) -> Violation {
        Violation { is_undecided: true, ..Violation::new(message) }
    }
}
