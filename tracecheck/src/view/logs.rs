//! The contents of every server's log after each event.
//!
//! A log is stored as runs of entries with the same term, which is all that a page shows, so even a
//! log with a million entries or an extremely high index needs only a few numbers. Each change
//! holds the complete state of the log, so the page can look it up without replaying anything.

use crate::overwrites::{LogTerms, Runs};
use indexmap::IndexSet;
use rustc_hash::FxBuildHasher;
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;
use tracecheck_schema::{Event, Header, Index, Record, Server};

/// The logs of all servers.
#[derive(Default)]
pub(super) struct Logs {
    servers: BTreeMap<Server, Log>,
    runs: IndexSet<Runs, FxBuildHasher>,
    /// Whether the trace is known to record writes. Until then, only states show the logs.
    has_writes: bool,
}

/// One server's log and its changes.
#[derive(Default)]
struct Log {
    terms: LogTerms,
    /// The last index covered by the latest snapshot; 0 if there is none.
    snapshot: Index,
    applied: Index,
    /// The last index on disk.
    durable: Index,
    changes: Vec<Change>,
}

/// The state of a log after an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Change {
    /// The event's index on the page.
    event: usize,
    last: Index,
    snapshot: Index,
    applied: Index,
    durable: Index,
    /// The number that identifies the log's runs.
    runs: usize,
}

/// Writes a JSON array, which keeps a page small.
impl Serialize for Change {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Change { event, last, snapshot, applied, durable, runs } = self;
        (event, last, snapshot, applied, durable, runs).serialize(serializer)
    }
}

impl Log {
    /// Applies an event. Returns `false` if this changes nothing on the page.
    fn add(&mut self, record: &Record) -> bool {
        self.terms.observe(record);
        match &record.event {
            Event::ServerStart { .. } => {
                self.snapshot = 0;
                self.applied = 0;
                self.durable = self.terms.last;
            }
            Event::Restored { snap_index, .. } => {
                self.snapshot = *snap_index;
                self.durable = self.terms.last;
            }
            Event::LogWrite { from: 0, .. } => return false,
            Event::LogWrite { from, .. } => self.durable = self.durable.min(from - 1),
            Event::SnapshotWrite { index, .. } => self.snapshot = self.snapshot.max(*index),
            Event::SnapshotInstalled { index, .. } | Event::Apply { index, .. } => {
                self.applied = *index
            }
            Event::Durable { last_index, .. } => self.durable = *last_index,
            _ => return false,
        }
        true
    }
}

impl Logs {
    pub(super) fn new(header: &Header) -> Logs {
        Logs { has_writes: header.is_from_kit(), ..Logs::default() }
    }

    /// Adds the record with this index.
    pub(super) fn add(&mut self, index: usize, record: &Record) {
        let Some(server) = record.server() else { return };
        let log = self.servers.entry(server).or_default();
        let mut has_changed = log.add(record);
        self.has_writes |= matches!(record.event, Event::LogWrite { .. });
        if !self.has_writes
            && let Some(state) = record.state
        {
            let terms = LogTerms::ending_with(state.last_index, state.last_term);
            has_changed |= log.terms != terms;
            log.terms = terms;
        }
        if !has_changed {
            return;
        }

        // Look the runs up first, so that they are cloned only if they are new.
        let runs = match self.runs.get_index_of(&log.terms.runs) {
            Some(number) => number,
            None => {
                self.runs.insert(log.terms.runs.clone());
                self.runs.len() - 1
            }
        };

        // All records before the page have index 0, and only their final result is needed.
        let Log { snapshot, applied, durable, .. } = *log;
        let change =
            Change { event: index, last: log.terms.last, snapshot, applied, durable, runs };
        match log.changes.last_mut() {
            Some(previous) if previous.event == index => *previous = change,
            _ => log.changes.push(change),
        }
    }

    /// Returns every server's changes, and the runs that they refer to.
    pub(super) fn finish(self) -> (BTreeMap<Server, Vec<Change>>, Vec<Runs>) {
        let changes = self.servers.into_iter().map(|(server, log)| (server, log.changes)).collect();
        (changes, self.runs.into_iter().collect())
    }
}
