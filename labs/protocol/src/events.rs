//! Turns `tracing` events and spans into records.
//!
//! - Choice: one global subscriber, with all state in the current thread.
//! - Reason: simulated runs execute in parallel, and must never wait for each other's locks.
//! - Rejected: `tracing-subscriber`'s registry, which shares its spans between threads.
//!
//! Every level is recorded, whatever `RUST_LOG` says, so that a verdict depends only on the seed.

use labrpc::Recorder;
use labrpc::schema::{
    Durability, Event, Fields, Header, KitEvent, LEVEL_FIELD, Node, RunId, SCHEMA, Server, Stamp,
};
use serde::{Deserialize, Serialize};
use serde_json::{Number, Value};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::{Debug, Display};
use std::iter::successors;
use std::rc::Rc;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Level, Metadata, Span, Subscriber};
use tracing_core::span::Current;

/// The target of the events that [`publish!`](crate::publish) creates.
pub const STATE_TARGET: &str = "raftlab::state";

/// Returns the recorder of the node whose code is running.
type RecorderSource = Rc<dyn Fn() -> Option<Recorder>>;

/// The recording state of one thread.
#[derive(Default)]
struct State {
    source: Option<RecorderSource>,
    spans: BTreeMap<u64, OpenSpan>,
    last_id: u64,
    /// The spans that have been entered, innermost last.
    entered_spans: Vec<EnteredSpan>,
}

/// A span, and the node that was running when it was entered.
#[derive(PartialEq, Eq)]
struct EnteredSpan {
    node: Option<Node>,
    id: u64,
}

impl State {
    /// Returns a span and its ancestors in this process, innermost first.
    fn scope(&self, id: Option<u64>) -> impl Iterator<Item = &OpenSpan> {
        successors(id.and_then(|id| self.spans.get(&id)), |span| self.spans.get(&span.parent?))
    }

    /// Returns the stamp of a span's `SpanStart` record.
    fn start_stamp(&self, id: Option<u64>) -> Option<Stamp> {
        self.spans.get(&id?)?.start
    }

    /// Returns the current fields of a span and its ancestors. If several have a field of the same
    /// name, the innermost span's value wins.
    fn fields(&self, id: Option<u64>) -> Fields {
        let mut fields = Fields::new();
        for (name, value) in self.scope(id).flat_map(|span| &span.fields) {
            fields.entry(name.clone()).or_insert_with(|| value.clone());
        }
        fields
    }
}

/// A span to which a handle or a child span still refers.
struct OpenSpan {
    metadata: &'static Metadata<'static>,
    /// The recorder of the node that created it, unless it continues a caller's span.
    recorder: Option<Recorder>,
    /// Its `SpanStart` record, which is another node's if the span continues a caller's.
    start: Option<Stamp>,
    /// Stays open at least as long as this span.
    parent: Option<u64>,
    fields: Fields,
    /// The fields that were set after the `SpanStart` was recorded.
    late_fields: BTreeSet<String>,
    ref_count: usize,
}

thread_local! {
    static STATE: RefCell<State> = RefCell::default();
}

/// Makes `tracing` events available for recording. Call it once, before anything else sets a
/// subscriber.
pub fn install_subscriber() {
    // If the program has a subscriber of its own, that one receives the events.
    let _ = tracing::subscriber::set_global_default(RecordingSubscriber);
}

/// Runs `action`, and writes this thread's events to the recorder that `source` returns at that
/// moment.
pub fn record_with<T>(
    source: impl Fn() -> Option<Recorder> + 'static,
    action: impl FnOnce() -> T,
) -> T {
    STATE.with_borrow_mut(|state| state.source = Some(Rc::new(source)));
    let result = action();
    drop(STATE.take());
    result
}

/// Writes this thread's events to `recorder` from now on, unless they are recorded already. This is
/// for a process that runs one node of a simulation.
pub fn record_by_default(recorder: Recorder) {
    STATE.with_borrow_mut(|state| {
        state.source.get_or_insert_with(|| Rc::new(move || Some(recorder.clone())));
    });
}

/// Returns the first line of the trace of a run with this many servers.
pub fn header(run: RunId, servers: u8) -> Header {
    let servers: Vec<Server> = (1..=servers).map(Server).collect();
    Header {
        schema: SCHEMA,
        run,
        kit: env!("CARGO_PKG_VERSION").to_owned(),
        // Raft's rules do not apply to these.
        scripted: servers.clone(),
        servers,
        voters: Vec::new(),
        durability: Durability::Real,
    }
}

/// Returns the recorder of the node whose code is running.
fn recorder() -> Option<Recorder> {
    // The state may already be destroyed if the thread is exiting.
    let result = STATE.try_with(|state| state.borrow().source.clone());
    let Ok(Some(source)) = result else { return None };
    source()
}

/// Returns the innermost span of the running node. If a guard is held across an `await`, other
/// nodes' spans are entered too. As in `tracing-subscriber`, entering a span again has no effect.
fn innermost_span() -> Option<u64> {
    let node = Some(recorder()?.node());
    STATE.with_borrow(|State { entered_spans, .. }| {
        for (index, entry) in entered_spans.iter().enumerate().rev() {
            if entry.node == node && !entered_spans[..index].contains(entry) {
                return Some(entry.id);
            }
        }
        None
    })
}

/// Calls `action` on a span, if it is still open.
fn with_span<T>(id: &Id, action: impl FnOnce(&mut OpenSpan) -> T) -> Option<T> {
    STATE.try_with(|state| state.borrow_mut().spans.get_mut(&id.into_u64()).map(action)).ok()?
}

/// What a request carries of the caller's span.
#[derive(Serialize, Deserialize)]
pub(crate) struct CallerSpan {
    start: Option<Stamp>,
    /// The fields whose values no `SpanStart` has, as JSON.
    late_fields: Vec<(String, String)>,
}

/// Returns the current span, for a request.
pub(crate) fn current_span() -> CallerSpan {
    let id = innermost_span();
    STATE.with_borrow(|state| {
        let mut late_fields = Vec::new();
        for name in state.scope(id).flat_map(|span| &span.late_fields) {
            // The innermost span with a field of this name has its current value.
            if let Some(value) = state.scope(id).find_map(|span| span.fields.get(name)) {
                late_fields.push((name.clone(), value.to_string()));
            }
        }
        CallerSpan { start: state.start_stamp(id), late_fields }
    })
}

/// Returns a span that stands for a caller's span on this node.
pub(crate) fn continue_span(CallerSpan { start, late_fields }: CallerSpan) -> Span {
    // At this level, the `max_level` features of `tracing` do not remove it.
    let span = tracing::error_span!(parent: None, "caller");
    let fields =
        late_fields.into_iter().filter_map(|(name, json)| Some((name, json.parse().ok()?)));
    if let Some(id) = span.id() {
        with_span(&id, |span| span.start = start);
        add_late_fields(&id, fields.collect());
    }
    span
}

fn add_late_fields(id: &Id, fields: Fields) {
    with_span(id, |span| {
        span.late_fields.extend(fields.keys().cloned());
        span.fields.extend(fields);
    });
}

/// Returns the name that `name:` gave an event. The default is `event FILE:LINE`.
fn explicit_name(metadata: &Metadata<'static>) -> Option<&'static str> {
    let default = format!("event {}:{}", metadata.file()?, metadata.line()?);
    if metadata.name() == default { None } else { Some(metadata.name()) }
}

struct RecordingSubscriber;

impl Subscriber for RecordingSubscriber {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // Leave out the events of the RPC libraries, and the trace records that `labrpc` emits.
        let target = metadata.target();
        !matches!(target.split("::").next(), Some("tarpc" | "labrpc")) && target != "raftlab::trace"
    }

    fn event(&self, event: &tracing::Event<'_>) {
        let Some(recorder) = recorder() else { return };
        let metadata = event.metadata();
        let is_state = metadata.target() == STATE_TARGET;
        let mut collector = FieldCollector { expects_message: !is_state, ..Default::default() };
        event.record(&mut collector);
        if is_state {
            recorder.record(Event::Published { fields: collector.fields }, None, None);
            return;
        }

        // The event inherits the fields of its spans, and its own take precedence.
        let parent =
            if event.is_contextual() { innermost_span() } else { event.parent().map(Id::into_u64) };
        let (span, mut fields) =
            STATE.with_borrow(|state| (state.start_stamp(parent), state.fields(parent)));
        fields.extend(collector.fields);
        if *metadata.level() != Level::INFO {
            fields.insert(LEVEL_FIELD.to_owned(), metadata.level().as_str().into());
        }
        let name = collector.message.as_deref().or_else(|| explicit_name(metadata));
        let name = KitEvent::unreserved(name.unwrap_or_default());
        recorder.record(Event::Logged { name, fields, span }, None, None);
    }

    fn new_span(&self, attributes: &Attributes<'_>) -> Id {
        let metadata = attributes.metadata();
        let mut collector = FieldCollector::default();
        attributes.record(&mut collector);
        let fields = collector.fields;

        // Find the parent, and hold a reference that keeps it open.
        let parent = if attributes.is_contextual() {
            innermost_span().map(Id::from_u64)
        } else {
            attributes.parent().cloned()
        };
        let parent = parent.map(|parent| self.clone_span(&parent).into_u64());

        // Record the start, except for the spans of `continue_span`, which started on another node.
        let continues_caller = metadata.target() == module_path!();
        let recorder = if continues_caller { None } else { recorder() };
        let start = recorder.as_ref().map(|recorder| {
            let name = metadata.name().to_owned();
            let parent = STATE.with_borrow(|state| state.start_stamp(parent));
            recorder.record(Event::SpanStart { name, fields: fields.clone(), parent }, None, None)
        });
        let late_fields = BTreeSet::new();
        let span =
            OpenSpan { metadata, recorder, start, parent, fields, late_fields, ref_count: 1 };
        STATE.with_borrow_mut(|state| {
            state.last_id += 1;
            state.spans.insert(state.last_id, span);
            Id::from_u64(state.last_id)
        })
    }

    fn record(&self, id: &Id, values: &Record<'_>) {
        let mut collector = FieldCollector::default();
        values.record(&mut collector);
        add_late_fields(id, collector.fields);
    }

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, id: &Id) {
        let entry =
            EnteredSpan { node: recorder().map(|recorder| recorder.node()), id: id.into_u64() };
        let _ = STATE.try_with(|state| state.borrow_mut().entered_spans.push(entry));
    }

    fn exit(&self, id: &Id) {
        let _ = STATE.try_with(|state| {
            let entered = &mut state.borrow_mut().entered_spans;
            if let Some(index) = entered.iter().rposition(|entry| entry.id == id.into_u64()) {
                entered.remove(index);
            }
        });
    }

    fn current_span(&self) -> Current {
        let id = innermost_span().map(Id::from_u64);
        let current =
            id.and_then(|id| with_span(&id, |span| Current::new(id.clone(), span.metadata)));
        current.unwrap_or_else(Current::none)
    }

    fn clone_span(&self, id: &Id) -> Id {
        with_span(id, |span| span.ref_count += 1);
        id.clone()
    }

    fn try_close(&self, id: Id) -> bool {
        let Some(mut span) = release(&id) else { return false };
        // Record the span's end. Its parent ends too if this was the last reference to it.
        loop {
            if let OpenSpan { metadata, recorder: Some(recorder), start: Some(start), .. } = &span {
                let event = Event::SpanEnd { name: metadata.name().to_owned(), span: *start };
                recorder.record(event, None, None);
            }
            let Some(parent) = span.parent.and_then(|id| release(&Id::from_u64(id))) else {
                return true;
            };
            span = parent;
        }
    }
}

/// Drops a reference to a span. Removes and returns the span if that was the last one.
fn release(id: &Id) -> Option<OpenSpan> {
    let remaining = with_span(id, |span| {
        span.ref_count -= 1;
        span.ref_count
    })?;
    if remaining > 0 {
        return None;
    }
    STATE.with_borrow_mut(|state| state.spans.remove(&id.into_u64()))
}

/// Keeps booleans, strings and the numbers that JSON has as such, and formats all other values.
#[derive(Default)]
struct FieldCollector {
    fields: Fields,
    /// Whether the first field called `message` is an event's message. Any other is the user's.
    expects_message: bool,
    message: Option<String>,
}

impl FieldCollector {
    fn insert(&mut self, field: &Field, value: impl Into<Value> + Display) {
        if field.name() == "message" && self.expects_message {
            self.expects_message = false;
            self.message = Some(value.to_string());
        } else {
            self.fields.insert(KitEvent::unreserved(field.name()), value.into());
        }
    }
}

macro_rules! keep_types {
    ($($method:ident: $type:ty),*) => { $(
        fn $method(&mut self, field: &Field, value: $type) {
            self.insert(field, value);
        }
    )* };
}

impl Visit for FieldCollector {
    keep_types!(record_u64: u64, record_i64: i64, record_bool: bool, record_str: &str);

    fn record_f64(&mut self, field: &Field, value: f64) {
        if value.is_finite() { self.insert(field, value) } else { self.record_debug(field, &value) }
    }

    fn record_i128(&mut self, field: &Field, value: i128) {
        match Number::from_i128(value) {
            Some(number) => self.insert(field, number),
            None => self.record_debug(field, &value),
        }
    }

    fn record_u128(&mut self, field: &Field, value: u128) {
        match Number::from_u128(value) {
            Some(number) => self.insert(field, number),
            None => self.record_debug(field, &value),
        }
    }

    fn record_error(&mut self, field: &Field, error: &(dyn Error + 'static)) {
        self.insert(field, error.to_string());
        let sources = successors(error.source(), |error| (*error).source());
        let sources: Vec<String> = sources.map(ToString::to_string).collect();
        if !sources.is_empty() {
            let name = KitEvent::unreserved(&format!("{field}.sources"));
            self.fields.entry(name).or_insert_with(|| format!("[{}]", sources.join(", ")).into());
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.insert(field, format!("{value:?}"));
    }
}
