//! The trace in memory. A watcher sees every record as it is created.

use crate::clock::Clock;
use labrpc::Sink;
use labrpc::schema::{Node, Record, Stamp};
use raftlab_types::sorted::SortedMap;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// Called with each record as it is created. Returns true to stop the run.
pub(crate) type Watcher = Box<dyn FnMut(&Record) -> bool>;

/// Once a trace has `SHORT_RUN_RECORDS` records, it reserves memory for `LONG_RUN_RECORDS` more.
/// Growing step by step would copy all records at each step.
const SHORT_RUN_RECORDS: usize = 512;
const LONG_RUN_RECORDS: usize = 16_384;

/// Stores the records of one run.
pub(crate) struct Trace {
    pub(crate) clock: Rc<Clock>,
    keeps_records: bool,
    records: RefCell<Vec<Record>>,
    watchers: RefCell<Vec<Watcher>>,
    stopped: Cell<bool>,
    vector_clocks: Option<RefCell<VectorClocks>>,
}

/// The records of a finished run.
#[derive(Debug)]
pub struct FinishedTrace {
    /// Every record, in an order consistent with happens-before; the last one is `RunEnd`.
    pub records: Vec<Record>,
}

impl Trace {
    pub(crate) fn new(clock: Rc<Clock>, keeps_records: bool, has_vector_clocks: bool) -> Self {
        Trace {
            clock,
            keeps_records,
            records: RefCell::default(),
            watchers: RefCell::default(),
            stopped: Cell::new(false),
            vector_clocks: if has_vector_clocks { Some(RefCell::default()) } else { None },
        }
    }

    pub(crate) fn watch(&self, watcher: Watcher) {
        self.watchers.borrow_mut().push(watcher);
    }

    pub(crate) fn watcher_count(&self) -> usize {
        self.watchers.borrow().len()
    }

    pub(crate) fn stopped(&self) -> bool {
        self.stopped.get()
    }

    pub(crate) fn len(&self) -> usize {
        self.records.borrow().len()
    }

    /// Returns the records, and drops the watchers.
    pub(crate) fn finish(&self) -> FinishedTrace {
        self.watchers.take();
        FinishedTrace { records: std::mem::take(&mut *self.records.borrow_mut()) }
    }

    /// Returns the records of a stuck run, or `None` if it got stuck while accessing them.
    pub(crate) fn salvage(&self) -> Option<FinishedTrace> {
        let mut records = self.records.try_borrow_mut().ok()?;
        Some(FinishedTrace { records: std::mem::take(&mut *records) })
    }

    /// Accepts the closing record, even after a watcher stopped the run.
    pub(crate) fn reopen(&self) {
        self.stopped.set(false);
    }
}

impl Sink for Trace {
    fn now_ns(&self) -> u64 {
        self.clock.now()
    }

    fn take(&self, mut record: Record) {
        if self.stopped() {
            return;
        }
        if let Some(vector_clocks) = &self.vector_clocks {
            record.clock = Some(vector_clocks.borrow_mut().tick(record.at, record.cause));
        }

        // Show the record to the watchers in order, until one of them stops the run.
        let should_stop = self.watchers.borrow_mut().iter_mut().any(|watcher| watcher(&record));
        self.stopped.set(should_stop);

        let mut records = self.records.borrow_mut();
        if records.len() == SHORT_RUN_RECORDS {
            records.reserve(LONG_RUN_RECORDS);
        }
        records.push(record);
    }

    fn keeps(&self) -> bool {
        self.keeps_records
    }
}

type VectorClock = SortedMap<Node, u64>;

/// Vector clocks, computed in the simplest way: one clock per record. The judge computes them
/// differently, so the two implementations cross-check each other.
#[derive(Default)]
pub(crate) struct VectorClocks {
    /// The clock of each node's last record.
    latest: SortedMap<Node, VectorClock>,
    by_stamp: SortedMap<Node, SortedMap<Stamp, VectorClock>>,
}

impl VectorClocks {
    /// Returns the clock of a new record.
    pub(crate) fn tick(&mut self, at: Stamp, cause: Option<Stamp>) -> Vec<(Node, u64)> {
        // Advance the node's own counter, and merge in the clock of the cause.
        let mut clock = self.latest.remove(&at.node).unwrap_or_default();
        *clock.get_or_insert_with(at.node, || 0) += 1;
        if let Some(cause) = cause
            && let Some(cause_clock) = self.by_stamp.get(&cause.node).and_then(|it| it.get(&cause))
        {
            for (node, count) in cause_clock.iter() {
                let entry = clock.get_or_insert_with(*node, || 0);
                *entry = (*entry).max(*count);
            }
        }

        self.by_stamp.get_or_default(at.node).insert(at, clock.clone());
        let entries = clock.iter().map(|(node, count)| (*node, *count)).collect();
        self.latest.insert(at.node, clock);
        entries
    }
}
