//! Turns `tracing` events and spans into records.
//!
//! - Choice: one global subscriber, with all state in the current thread.
//! - Reason: simulated runs execute in parallel, and must never wait for each other's locks.
//! - Rejected: `tracing-subscriber`'s registry, which shares its spans between threads.

use labrpc::Recorder;
use labrpc::schema::{Durability, Event, Fields, Header, Node, RunId, SCHEMA, Server, Stamp};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::rc::Rc;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Metadata, Span, Subscriber};
use tracing_core::span::Current;

/// The target of the events that [`publish!`](crate::publish) creates.
pub const STATE_TARGET: &str = "raftlab::state";

/// Returns the recorder of the node whose code is running.
type RecorderSource = Rc<dyn Fn() -> Option<Recorder>>;

#[derive(Default)]
struct State {
    source: Option<RecorderSource>,
    spans: BTreeMap<u64, OpenSpan>,
    last_id: u64,
    /// The spans that have been entered, innermost last.
    entered_spans: Vec<u64>,
}

struct OpenSpan {
    metadata: &'static Metadata<'static>,
    /// The recorder of the node that created it.
    recorder: Option<Recorder>,
    /// Its `SpanStart` record, which is another node's if the span continues a caller's.
    start: Option<Stamp>,
    /// Its fields and those of its parents on this node. Its events carry them.
    fields: Fields,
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

/// Returns the first line of the trace of a run with so many servers.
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

fn recorder() -> Option<Recorder> {
    STATE.with_borrow(|state| state.source.clone())?()
}

/// Returns the innermost span of this node. If a guard is held across an `await`, other nodes'
/// spans are entered too.
fn innermost_span(node: Node) -> Option<Id> {
    STATE.with_borrow(|state| {
        let belongs_to_node = |id: &&u64| {
            let recorder = state.spans.get(id).and_then(|span| span.recorder.as_ref());
            recorder.is_some_and(|recorder| recorder.node() == node)
        };
        state.entered_spans.iter().rev().find(belongs_to_node).map(|id| Id::from_u64(*id))
    })
}

fn with_span<T>(id: &Id, action: impl FnOnce(&mut OpenSpan) -> T) -> Option<T> {
    STATE.try_with(|state| state.borrow_mut().spans.get_mut(&id.into_u64()).map(action)).ok()?
}

/// Returns the first record of the current span.
pub(crate) fn current_span() -> Option<Stamp> {
    with_span(&innermost_span(recorder()?.node())?, |span| span.start)?
}

/// Returns a span that stands for a caller's span on this node.
pub(crate) fn continue_span(start: Option<Stamp>) -> Span {
    let span = tracing::info_span!(parent: None, "caller");
    span.id().and_then(|id| with_span(&id, |span| span.start = start));
    span
}

struct RecordingSubscriber;

impl Subscriber for RecordingSubscriber {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let target = metadata.target();
        !matches!(target.split("::").next(), Some("tarpc" | "labrpc")) && target != "raftlab::trace"
    }

    fn event(&self, event: &tracing::Event<'_>) {
        let Some(recorder) = recorder() else { return };
        let parent = if event.is_contextual() {
            innermost_span(recorder.node())
        } else {
            event.parent().cloned()
        };
        let parent = parent.and_then(|id| with_span(&id, |span| (span.start, span.fields.clone())));
        let (span, parent_fields) = parent.unwrap_or_default();
        let is_state = event.metadata().target() == STATE_TARGET;
        let mut fields = if is_state { Fields::new() } else { parent_fields };
        event.record(&mut FieldCollector(&mut fields));
        let event = if is_state {
            Event::Published { fields }
        } else {
            let name = fields.remove("message").and_then(|name| name.as_str().map(str::to_owned));
            Event::Logged { name: name.unwrap_or_default(), fields, span }
        };
        recorder.record(event, None, None);
    }

    fn new_span(&self, attributes: &Attributes<'_>) -> Id {
        let metadata = attributes.metadata();
        let recorder = recorder();
        let contextual_parent = || innermost_span(recorder.as_ref()?.node());
        let parent = if attributes.is_contextual() {
            contextual_parent()
        } else {
            attributes.parent().cloned()
        };
        let parent = parent.and_then(|id| with_span(&id, |span| (span.start, span.fields.clone())));
        let (parent, mut fields) = parent.unwrap_or_default();
        let mut new_fields = Fields::new();
        attributes.record(&mut FieldCollector(&mut new_fields));
        fields.extend(new_fields.clone());
        let start =
            recorder.as_ref().filter(|_| metadata.target() != module_path!()).map(|recorder| {
                let event = Event::SpanStart {
                    name: metadata.name().to_owned(),
                    fields: new_fields,
                    parent,
                };
                recorder.record(event, None, None)
            });
        STATE.with_borrow_mut(|state| {
            state.last_id += 1;
            state.spans.insert(
                state.last_id,
                OpenSpan { metadata, recorder, start, fields, ref_count: 1 },
            );
            Id::from_u64(state.last_id)
        })
    }

    fn record(&self, id: &Id, values: &Record<'_>) {
        let mut fields = Fields::new();
        values.record(&mut FieldCollector(&mut fields));
        with_span(id, |span| span.fields.append(&mut fields));
    }

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, id: &Id) {
        let _ = STATE.try_with(|state| state.borrow_mut().entered_spans.push(id.into_u64()));
    }

    fn exit(&self, id: &Id) {
        let _ = STATE.try_with(|state| {
            let entered = &mut state.borrow_mut().entered_spans;
            entered
                .iter()
                .rposition(|other| *other == id.into_u64())
                .map(|index| entered.remove(index))
        });
    }

    fn current_span(&self) -> Current {
        let id = recorder().and_then(|recorder| innermost_span(recorder.node()));
        let current =
            id.and_then(|id| with_span(&id, |span| Current::new(id.clone(), span.metadata)));
        current.unwrap_or_else(Current::none)
    }

    fn clone_span(&self, id: &Id) -> Id {
        with_span(id, |span| span.ref_count += 1);
        id.clone()
    }

    fn try_close(&self, id: Id) -> bool {
        let is_last = |span: &mut OpenSpan| {
            span.ref_count -= 1;
            span.ref_count == 0
        };
        if with_span(&id, is_last) != Some(true) {
            return false;
        }
        if let Some(OpenSpan { metadata, recorder: Some(recorder), start: Some(span), .. }) =
            STATE.with_borrow_mut(|state| state.spans.remove(&id.into_u64()))
            && metadata.target() != module_path!()
        {
            recorder.record(Event::SpanEnd { name: metadata.name().to_owned(), span }, None, None);
        }
        true
    }
}

/// Keeps numbers, booleans and strings as such, and formats all other values.
struct FieldCollector<'a>(&'a mut Fields);

macro_rules! keep_types {
    ($($method:ident: $type:ty),*) => { $(
        fn $method(&mut self, field: &Field, value: $type) {
            self.0.insert(field.name().to_owned(), value.into());
        }
    )* };
}

impl Visit for FieldCollector<'_> {
    keep_types!(record_u64: u64, record_i64: i64, record_f64: f64, record_bool: bool, record_str: &str);

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}
