//! A run as rules see it: the `tracing` events, and their happened-before order.

use crate::spelling::{is_certain_typo, similar, suggest};
use crate::values;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracecheck_judge::order::{Admission, Order, StampError};
use tracecheck_judge::wording::escape_control;
use tracecheck_judge::{RuleInfo, Verdict, Witness};
use tracecheck_schema::{self as schema, Action, Fields, KitEvent, Node, Record, Server, Stamp};

/// The end of a simulated run, in which events no longer require others to follow. It is long
/// enough for a call to time out.
pub const FINAL_WINDOW: Duration = Duration::from_secs(6);

pub(crate) const RECORDING_NODE: &str = KitEvent::NODE_FIELD;
pub(crate) const NODE_FIELDS: [&str; 2] = ["node", RECORDING_NODE];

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
    /// Its index in the records.
    pub(crate) position: usize,
}

impl Event {
    /// Returns the stamp of its record.
    pub fn stamp(&self) -> Stamp {
        self.at
    }

    /// Returns a field, converted if another type prints alike: `"7"` can be read as a number.
    ///
    /// # Errors
    /// If the field is missing or has another type, the rule stays undecided, which fails the run.
    pub fn get<T: DeserializeOwned>(&self, field: &str) -> Result<T, Violation> {
        let Event { name, at, .. } = self;
        values::read(&*self.value(field)?).map_err(|error| {
            Violation::undecided(format!("cannot read `{field}` of {name} ({at}): {error}."))
        })
    }

    fn value(&self, field: &str) -> Result<Cow<'_, Value>, Violation> {
        let Event { name, at, fields, .. } = self;
        if field == RECORDING_NODE {
            return Ok(Cow::Owned(at.node.to_string().into()));
        }
        fields.get(field).map(Cow::Borrowed).ok_or_else(|| {
            let known = fields.keys().map(String::as_str);
            let known = known.filter(|name| !KitEvent::is_reserved(name)).collect();
            let hint = suggest(similar(field, &known), &known, '`');
            Violation::undecided(format!(
                "{name} ({at}) has no field `{field}`. {hint} Otherwise, add it to the event or \
                 its span."
            ))
        })
    }

    pub(crate) fn text(&self, field: &str) -> Result<String, Violation> {
        Ok(values::canonical(&*self.value(field)?))
    }

    pub(crate) fn key(&self, fields: &[String]) -> Result<Vec<String>, Violation> {
        fields.iter().map(|field| self.text(field)).collect()
    }
}

/// An event that a rule looked for, but that no node recorded.
pub(crate) struct MissingEvent {
    /// Names the event, and suggests what may have been meant.
    pub(crate) hint: String,
    /// Whether a recorded event that the rule does not use has a similar name.
    pub(crate) has_similar: bool,
    /// Whether the two names are so close that the difference must be a typo.
    pub(crate) is_certain: bool,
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
    /// their work. A real run never does.
    pub is_complete: bool,
    order: Order,
    gone: BTreeSet<Server>,
    /// The first record that others refer to, but that the trace lacks.
    pub(crate) missing_record: Option<Stamp>,
    /// The names that the current rule has looked for.
    lookups: Mutex<BTreeSet<String>>,
    /// The models whose operations a rule has checked.
    #[doc(hidden)]
    pub checked_models: Mutex<BTreeSet<&'static str>>,
}

/// Returns a record that must exist, but had not been admitted when the record `at` was.
fn find_missing_record(at: Stamp, admission: Admission) -> Option<Stamp> {
    match admission.oddity {
        Some(StampError::Gap { after }) => Some(Stamp { seq: after + 1, ..at }),
        Some(StampError::MissingIncarnation { after }) => {
            Some(Stamp { inc: after + 1, seq: 1, ..at })
        }
        _ => admission.missing,
    }
}

/// Returns the fields that a span passes on to the events and spans within it.
fn inherited_fields(spans: &BTreeMap<Stamp, Fields>, span: Option<Stamp>) -> Fields {
    span.and_then(|span| spans.get(&span)).cloned().unwrap_or_default()
}

impl<'a> Trace<'a> {
    /// Collects the events of a run.
    #[doc(hidden)]
    pub fn new(records: &'a [Record], servers: &'a [Server]) -> Trace<'a> {
        let mut trace = Trace {
            records,
            servers,
            events: Vec::new(),
            is_complete: false,
            order: Order::new(),
            gone: BTreeSet::new(),
            missing_record: None,
            lookups: Mutex::default(),
            checked_models: Mutex::default(),
        };

        let mut spans: BTreeMap<Stamp, Fields> = BTreeMap::new();
        for (position, &Record { at, cause, ref event, .. }) in records.iter().enumerate() {
            let admission = trace.order.admit(at, cause);
            trace.missing_record = trace.missing_record.or(find_missing_record(at, admission));

            match event {
                schema::Event::SpanStart { fields, parent, .. } => {
                    let mut all_fields = inherited_fields(&spans, *parent);
                    all_fields.extend(fields.clone());
                    spans.insert(at, all_fields);
                }
                // The kit's own events describe the run. Rules do not see them.
                schema::Event::Logged { name, .. } if KitEvent::is_reserved(name) => {
                    match KitEvent::decode(event) {
                        Some(KitEvent::Settled) => trace.is_complete = true,
                        Some(KitEvent::Gone { server }) => {
                            trace.gone.insert(server);
                        }
                        _ => {}
                    }
                }
                // Set `node` after the spans' fields, so that a caller's span cannot hide the
                // recording node. Only the event's own field of that name does.
                schema::Event::Logged { name, fields: own_fields, span } => {
                    let mut fields = inherited_fields(&spans, *span);
                    fields.insert("node".to_owned(), at.node.to_string().into());
                    fields.extend(own_fields.clone());
                    let name = name.clone();
                    trace.events.push(Event { name, node: at.node, fields, at, position });
                }
                _ => {}
            }
        }
        trace
    }

    /// Returns the same run with only some of its events.
    #[must_use]
    pub fn filtered(&self, keep: impl FnMut(&Event) -> bool) -> Trace<'a> {
        let mut trace = Trace::new(self.records, self.servers);
        trace.events.clone_from(&self.events);
        trace.events.retain(keep);
        trace
    }

    /// Returns the events with this name.
    pub fn named(&self, name: &str) -> impl Iterator<Item = &Event> + Clone {
        self.note_lookup(name);
        self.events.iter().filter(move |event| event.name == name)
    }

    /// Whether `earlier` came first on the same node, or a chain of messages leads from it to
    /// `later`.
    pub fn happened_before(&self, earlier: &Event, later: &Event) -> bool {
        self.order.happens_before(earlier.at, later.at)
    }

    /// Whether a server has crashed for good.
    pub fn is_gone(&self, server: Server) -> bool {
        self.gone.contains(&server)
    }

    /// Whether an event is in the [`FINAL_WINDOW`] of a complete run.
    pub fn is_in_final_window(&self, event: &Event) -> bool {
        let (Some(record), Some(last)) = (self.records.get(event.position), self.records.last())
        else {
            return false;
        };
        self.is_complete
            && Duration::from_nanos(last.t_ns.saturating_sub(record.t_ns)) < FINAL_WINDOW
    }

    fn lookups(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.lookups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note_lookup(&self, name: &str) {
        self.lookups().insert(name.to_owned());
    }

    /// Runs a rule, and also returns the event that it most likely misspelled.
    pub(crate) fn find_missing_event<T>(
        &self,
        rule: impl FnOnce() -> T,
    ) -> (T, Option<MissingEvent>) {
        self.lookups().clear();
        let result = rule();

        // Compare each name that was looked up in vain with those that the rule did not ask for.
        let lookups = self.lookups();
        let known: BTreeSet<&str> = self.events.iter().map(|event| event.name.as_str()).collect();
        let unused = known.iter().copied().filter(|name| !lookups.contains(*name)).collect();
        let mut missing_events = Vec::new();
        for name in lookups.iter().filter(|name| !known.contains(name.as_str())) {
            let similar_name = similar(name, &unused);
            let suggestion = if similar_name.is_none() && self.has_raft_without_leader() {
                "Raft never elected a leader.".to_owned()
            } else {
                suggest(similar_name, &known, '"')
            };
            missing_events.push(MissingEvent {
                hint: format!("No event in the trace is named \"{name}\". {suggestion}"),
                has_similar: similar_name.is_some(),
                is_certain: similar_name.is_some_and(|other| is_certain_typo(name, other)),
            });
        }

        // Prefer a certain typo to a similar name, and that to no suggestion.
        let most_likely = missing_events
            .into_iter()
            .min_by_key(|event| Reverse((event.is_certain, event.has_similar)));
        (result, most_likely)
    }

    /// Whether the nodes run Raft, but none was ever elected. That explains a missing event better
    /// than a typo does.
    fn has_raft_without_leader(&self) -> bool {
        self.records.iter().any(|record| record.state.is_some())
            && self.records.iter().all(|record| record.event.action() != Action::CoordElected)
    }

    /// Converts the number of cases that a rule checked, or its violation, into a verdict.
    #[doc(hidden)]
    pub fn verdict(&self, rule: &'static RuleInfo, result: Result<usize, Violation>) -> Verdict {
        let Violation { message, mut witnesses, is_undecided, hint } = match result {
            Ok(0) => return Verdict::Vacuous,
            Ok(count) => return Verdict::Pass(count as u64),
            Err(violation) => violation,
        };
        let sentence = escape_control(&message);
        let expected = hint.map(|hint| escape_control(&hint));
        if is_undecided {
            return Verdict::Unknown(match expected {
                Some(hint) => format!("{sentence} {hint}"),
                None => sentence,
            });
        }

        // Show the witnesses in the order of the trace.
        witnesses.sort_by_cached_key(|witness| {
            self.records.iter().position(|record| record.at == witness.at)
        });
        for witness in &mut witnesses {
            witness.note = escape_control(&witness.note);
        }
        Verdict::Fail(tracecheck_judge::Violation {
            rule,
            sentence,
            witnesses,
            expected,
            loses_data: false,
        })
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
    /// What may be wrong with the rule itself.
    pub(crate) hint: Option<String>,
}

impl Violation {
    /// Creates a violation from a sentence that says what happened.
    pub fn new(message: impl Into<String>) -> Violation {
        Violation {
            message: message.into(),
            witnesses: Vec::new(),
            is_undecided: false,
            hint: None,
        }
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
