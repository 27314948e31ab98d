//! The contents of every server's log after each event.
//!
//! A log is stored as runs of entries with the same term, which is all that a page shows, so even a
//! log with a million entries or an extremely high index needs only a few numbers. Each change
//! holds the complete state of the log, so the page can look it up without replaying anything.

use indexmap::IndexSet;
use rustc_hash::FxBuildHasher;
use serde::Serialize;
use std::collections::BTreeMap;
use tracecheck_schema::{EntryId, Event, Index, Record, Server, Term};

/// The first index of each run and its term, which is 0 if the trace does not show it.
type Runs = Vec<(Index, Term)>;

/// The logs of all servers.
#[derive(Default)]
pub(super) struct Logs {
    servers: BTreeMap<Server, Log>,
    runs: IndexSet<Runs, FxBuildHasher>,
}

/// One server's log and its changes.
#[derive(Default)]
struct Log {
    runs: Runs,
    last: Index,
    /// The last index covered by the latest snapshot; 0 if there is none.
    snapshot: Index,
    applied: Index,
    /// The last index on disk.
    durable: Index,
    changes: Vec<Change>,
}

/// The state of a log after an event. The fields are the event's index, the last log index, the
/// snapshot index, the last applied index, the last durable index, and the number that identifies
/// its runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Change(usize, Index, Index, Index, Index, usize);

impl Log {
    fn term_at(&self, index: Index) -> Option<Term> {
        let run = self.runs.iter().rev().find(|(first, _)| *first <= index);
        run.filter(|_| index <= self.last).map(|(_, term)| *term)
    }

    /// Replaces the log with these entries, starting at index `from`.
    fn write(&mut self, from: Index, entries: &[EntryId]) {
        let from = from.max(1);
        let prev_index = from - 1;
        if prev_index > self.last {
            self.runs.push((self.last + 1, 0));
        }
        while self.runs.pop_if(|(first, _)| *first >= from).is_some() {}
        self.last = prev_index;
        self.durable = self.durable.min(prev_index);
        for EntryId(_, term, _) in entries {
            self.last = self.last.saturating_add(1);
            if self.runs.last().is_none_or(|(_, last)| last != term) {
                self.runs.push((self.last, *term));
            }
        }
    }

    /// Installs a snapshot, discarding the log if the two do not match.
    fn install(&mut self, index: Index, term: Term) {
        if self.term_at(index) != Some(term) {
            (self.runs, self.last) = (Vec::new(), index);
        }
        self.snapshot = self.snapshot.max(index);
    }

    /// Applies an event. Returns `false` if this changes nothing on the page.
    fn add(&mut self, record: &Record) -> bool {
        match &record.event {
            Event::ServerStart { .. } => {
                let changes = std::mem::take(&mut self.changes);
                *self = Log { changes, ..Log::default() };
                // If there are entries on disk, the next record contains them.
                if let Some(state) = record.state.filter(|state| state.last_index > 0) {
                    (self.last, self.durable) = (state.last_index, state.last_index);
                    self.runs = vec![(1, 0)];
                }
            }
            Event::Restored { snap_index, entries, .. } => {
                (self.runs, self.last, self.snapshot) = (Vec::new(), *snap_index, *snap_index);
                self.write(snap_index.saturating_add(1), entries);
                self.durable = self.last;
            }
            Event::LogWrite { from: 0, .. } => return false,
            Event::LogWrite { from, entries, .. } => self.write(*from, entries),
            Event::SnapshotWrite { index, term, .. } => self.install(*index, *term),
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
    /// Adds the record with this index.
    pub(super) fn add(&mut self, index: usize, record: &Record) {
        let Some(server) = record.server() else { return };
        let log = self.servers.entry(server).or_default();
        if !log.add(record) {
            return;
        }
        let runs = match self.runs.get_index_of(&log.runs) {
            Some(index) => index,
            None => self.runs.insert_full(log.runs.clone()).0,
        };
        let change = Change(index, log.last, log.snapshot, log.applied, log.durable, runs);
        match log.changes.last_mut().filter(|last| last.0 == index) {
            Some(last) => *last = change,
            None => log.changes.push(change),
        }
    }

    /// Returns every server's changes, and the runs that they refer to.
    pub(super) fn finish(self) -> (BTreeMap<Server, Vec<Change>>, Vec<Runs>) {
        let changes = self.servers.into_iter().map(|(server, log)| (server, log.changes)).collect();
        (changes, self.runs.into_iter().collect())
    }
}
