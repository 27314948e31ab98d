//! Captures the failing server's fields before and after the step that a report is about.
//!
//! An [`Inspection`] is created from the failed run, and names a *target* record. During the
//! repetition, it sees every record ([`observe`]) and the core's fields around each step. It keeps
//! the latest step of the target's server, and stops when the target is recorded.
//!
//! Decision: they are read from the core's `Debug` output while the failed run is repeated, so any
//! design works and a passing run pays nothing. Rejected: fields in the trace, which would change
//! every trace. A core in another process does not show its fields.

use crate::line::CauseKind;
use crate::reporting::judge::{Failure, Focus};
use crate::running::panics;
use crate::scenario::Run;
use std::cell::RefCell;
use std::fmt::Debug;
use std::io::{Cursor, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tracecheck_schema::{Event, Node, Record, Stamp, Trace};

/// Larger values are not shown, because formatting them would take too long.
const MAX_BYTES: usize = 512 * 1024;

thread_local! {
    static CURRENT: RefCell<Option<Inspection>> = const { RefCell::new(None) };
}

/// One step of a server. All values are `Debug` output.
pub(crate) struct StepFields {
    pub(crate) server: Node,
    /// The fields before the server's first step.
    pub(crate) initial: String,
    pub(crate) input: String,
    pub(crate) before: String,
    /// `None` if the step panicked.
    pub(crate) after: Option<String>,
    /// The time of the step's first record.
    pub(crate) t_ns: Option<u64>,
}

impl StepFields {
    /// Describes a step that is about to run. Returns `None` if a value cannot be formatted.
    fn begin(server: Node, initial: &str, input: &dyn Debug, fields: &dyn Debug) -> Option<Self> {
        let input = format(input);
        let before = format(fields);
        Some(StepFields {
            server,
            initial: initial.to_owned(),
            input: input?,
            before: before?,
            after: None,
            t_ns: None,
        })
    }

    /// Adds the fields after a step. Returns `None` without a step, or if they cannot be formatted.
    fn end(step: Option<StepFields>, fields: &dyn Debug) -> Option<Self> {
        let after = format(fields)?;
        Some(StepFields { after: Some(after), ..step? })
    }
}

/// The search for one step, shared with the thread that repeats the run.
#[derive(Clone)]
pub(crate) struct Inspection(Arc<Mutex<Search>>);

struct Search {
    /// The wanted step is the last one that recorded an event up to this record, or the one that
    /// panicked after it.
    target: Record,
    is_panic: bool,
    /// Steps are captured only between this record and the target.
    start: Stamp,
    is_capturing: bool,
    /// Whether the target has been reached.
    is_done: bool,
    /// The fields before the server's first step since it last started.
    initial: Option<String>,
    /// The latest step, until it records an event.
    unrecorded: Option<StepFields>,
    /// The latest step that has recorded an event.
    recorded: Option<StepFields>,
}

impl Inspection {
    /// Returns the search for the failing step, if the failure points to one server's core.
    pub(crate) fn for_failure(run: &Run, failure: &Failure) -> Option<Inspection> {
        let target = find_target(run, failure)?;
        let is_own = |record: &&Record| {
            record.at.node == target.at.node
                && record.at.inc == target.at.inc
                && record.at.seq <= target.at.seq
        };

        // Start to capture at the server's last record before the target's step. All records of a
        // step have the same time, but the target can be a message that was sent later.
        let own_records = run.records.iter().rev().filter(is_own);
        let step_ns = own_records.clone().find(|record| is_from_step(record))?.t_ns;
        let earlier = own_records.clone().find(|record| record.t_ns < step_ns);

        Some(Inspection(Arc::new(Mutex::new(Search {
            target: target.clone(),
            is_panic: failure.kind == CauseKind::Panic,
            start: earlier.map_or(Stamp { seq: 1, ..target.at }, |record| record.at),
            is_capturing: false,
            is_done: false,
            initial: None,
            unrecorded: None,
            recorded: None,
        }))))
    }

    /// Searches the run on this thread.
    pub(crate) fn start(self) {
        CURRENT.set(Some(self));
        labrpc::set_inspector(|input, fields| with_search(|search| search.capture(input, fields)));
    }

    /// Returns the step, if the run has reached it.
    pub(crate) fn finish(self) -> Option<StepFields> {
        let mut search = self.lock();
        if search.is_panic {
            // The step that panicked is the one that never ended.
            search.unrecorded.take().filter(|step| step.after.is_none())
        } else if search.is_done {
            search.recorded.take()
        } else {
            None
        }
    }

    fn lock(&self) -> MutexGuard<'_, Search> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Passes a record of this thread's run to its search, if it has one.
pub(crate) fn observe(record: &Record) {
    // Ignore other nodes, to avoid a deadlock: if a `Debug` implementation prints, the network
    // records that line while the search is locked.
    if matches!(record.at.node, Node::Server(_)) {
        with_search(|search| search.observe(record));
    }
}

fn with_search(action: impl FnOnce(&mut Search)) {
    CURRENT.with_borrow(|current| {
        if let Some(inspection) = current {
            action(&mut inspection.lock());
        }
    });
}

/// Returns the record that completes the failure, or the last one before a panic.
fn find_target<'a>(run: &'a Run, failure: &Failure) -> Option<&'a Record> {
    let witnesses = match &failure.focus {
        Focus::LastEvents(Some(node)) if failure.kind == CauseKind::Panic => {
            return run.records.iter().rfind(|record| record.at.node == *node);
        }
        Focus::Witnesses(witnesses) => witnesses,
        // An unmet expectation about several servers, or about a service, accuses no core.
        Focus::LastChanges(witnesses)
            if witnesses.iter().all(|witness| witness.at.node == witnesses[0].at.node)
                && !run.records.iter().any(is_about_service) =>
        {
            witnesses
        }
        _ => return None,
    };
    let at = witnesses.iter().rfind(|witness| !witness.note.is_empty())?.at;
    run.records.iter().rfind(|record| record.at == at).filter(|record| is_about_core(record))
}

fn is_about_core(record: &Record) -> bool {
    let follows_step = matches!(record.event, Event::Send { .. } | Event::Durable { .. });
    (is_from_step(record) || follows_step) && !is_about_service(record)
}

fn is_about_service(record: &Record) -> bool {
    record.event.action().trace() == Trace::Ktrace
}

/// Whether a core's step caused this record at once. A sent message or a sync has no state.
fn is_from_step(record: &Record) -> bool {
    record.state.is_some() || matches!(record.event, Event::Logged { .. })
}

impl Search {
    fn observe(&mut self, record: &Record) {
        if self.is_done || record.at.node != self.target.at.node {
            return;
        }

        // Forget the previous incarnation.
        if matches!(record.event, Event::ServerStart { .. }) {
            self.is_capturing = false;
            self.initial = None;
            self.unrecorded = None;
            self.recorded = None;
        }

        // The first record of a step confirms it, and gives it a time.
        if is_from_step(record)
            && let Some(step) = self.unrecorded.take()
        {
            self.recorded = Some(StepFields { t_ns: Some(record.t_ns), ..step });
        }

        // Capture from the start to the target. This can happen more than once, because a scenario
        // can consist of several runs, whose records have the same stamps.
        if record.at == self.start {
            self.is_capturing = true;
        }
        if record.at.seq > self.target.at.seq {
            self.is_capturing = false;
        }
        self.is_done = !self.is_panic && *record == self.target;
    }

    /// Captures a core's fields. It is called with the input before a step, and without it after.
    fn capture(&mut self, input: Option<&dyn Debug>, fields: &dyn Debug) {
        let server = self.target.at.node;
        if self.is_done || labrpc_sim::current_turn().is_none_or(|(node, _)| node != server) {
            return;
        }
        let initial = self.initial.get_or_insert_with(|| format(fields).unwrap_or_default());
        if !self.is_capturing {
            return;
        }

        let step = match input {
            Some(input) => StepFields::begin(server, initial, input, fields),
            None => StepFields::end(self.unrecorded.take(), fields),
        };
        if step.is_none() {
            // Give up, so that an earlier step is not shown in place of this one.
            self.is_capturing = false;
            self.recorded = None;
        }
        self.unrecorded = step;
    }
}

/// Returns a value's `Debug` output, unless it is too large or its implementation panics.
fn format(value: &dyn Debug) -> Option<String> {
    let mut buffer = Cursor::new(vec![0; MAX_BYTES].into_boxed_slice());
    panics::catch(|| write!(buffer, "{value:?}")).ok()?.ok()?;
    let text = &buffer.get_ref()[..buffer.position() as usize];
    Some(String::from_utf8_lossy(text).into_owned())
}
