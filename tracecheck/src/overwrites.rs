//! Finds the log entries that a write removes. A `LogWrite` record names only the new entries, so
//! this needs the server's earlier records.

use crate::phrase::format_entries;
use std::collections::BTreeMap;
use tracecheck_schema::{EntryId, Event, Index, Node, Record, Stamp, Term};

/// The first index of each run of entries with the same term, and that term, which is 0 if the
/// trace does not show it.
pub(crate) type Runs = Vec<(Index, Term)>;

/// The terms of the entries in one server's log.
#[derive(Debug, Default)]
pub(crate) struct LogTerms {
    pub(crate) runs: Runs,
    pub(crate) last: Index,
}

/// The entries that a write has removed from a server's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overwrite {
    pub(crate) first: EntryId,
    pub(crate) last: EntryId,
}

/// Follows the logs of all servers.
#[derive(Debug, Default)]
pub struct Overwrites(BTreeMap<Node, LogTerms>);

impl Overwrites {
    /// Adds the next record, and returns the entries that it removes.
    pub fn observe(&mut self, record: &Record) -> Option<Overwrite> {
        self.0.entry(record.at.node).or_default().observe(record)
    }

    /// Returns the overwrites of a whole run, by record.
    pub(crate) fn of_run(records: &[Record]) -> BTreeMap<Stamp, Overwrite> {
        let mut logs = Overwrites::default();
        records.iter().filter_map(|record| Some((record.at, logs.observe(record)?))).collect()
    }
}

impl Overwrite {
    /// Describes the write, in place of its [`phrase`](crate::phrase()).
    pub fn phrase(&self, write: &Record) -> String {
        let removed = match (self.first, self.last) {
            (EntryId(first, 0, _), EntryId(last, ..)) if first == last => first.to_string(),
            (EntryId(first, 0, _), EntryId(last, ..)) => format!("{first}–{last}"),
            (first, last) => format_entries(&[first, last]),
        };
        let Event::LogWrite { entries, .. } = &write.event else { return crate::phrase(write) };
        match &entries[entries.partition_point(|entry| entry.0 < self.first.0)..] {
            [] => format!("removes {removed}"),
            added => format!("overwrites {removed} with {}", format_entries(added)),
        }
    }
}

impl LogTerms {
    pub(crate) fn observe(&mut self, record: &Record) -> Option<Overwrite> {
        match &record.event {
            Event::ServerStart { .. } => {
                // If there are entries on disk, the next record contains them.
                self.last = record.state.map_or(0, |state| state.last_index);
                self.runs = if self.last > 0 { vec![(1, 0)] } else { Vec::new() };
            }
            Event::Restored { snap_index, entries, .. } => {
                *self = LogTerms { runs: Vec::new(), last: *snap_index };
                self.write(snap_index.saturating_add(1), entries);
            }
            Event::LogWrite { from: from @ 1.., entries, .. } => {
                let overwrite = self.removed_by(*from, entries);
                self.write(*from, entries);
                return overwrite;
            }
            // A snapshot replaces a log that does not match it.
            Event::SnapshotWrite { index, term, .. } if self.term_at(*index) != Some(*term) => {
                *self = LogTerms { runs: Vec::new(), last: *index };
            }
            _ => {}
        }
        None
    }

    fn term_at(&self, index: Index) -> Option<Term> {
        let run = self.runs.iter().rev().find(|(first, _)| *first <= index);
        run.filter(|_| index <= self.last).map(|(_, term)| *term)
    }

    /// An entry that is written again with the same term is not removed (Log Matching, §5.3).
    fn removed_by(&self, from: Index, entries: &[EntryId]) -> Option<Overwrite> {
        let kept = entries.iter().take_while(|entry| self.term_at(entry.0) == Some(entry.1));
        let first = from.saturating_add(kept.count() as Index);
        let entry = |index| EntryId(index, self.term_at(index).unwrap_or(0), 0);
        (first <= self.last).then(|| Overwrite { first: entry(first), last: entry(self.last) })
    }

    /// Replaces the log with these entries, starting at index `from`, which is at least 1.
    fn write(&mut self, from: Index, entries: &[EntryId]) {
        if from - 1 > self.last {
            self.runs.push((self.last + 1, 0));
        }
        while self.runs.pop_if(|(first, _)| *first >= from).is_some() {}
        self.last = from - 1;

        for EntryId(_, term, _) in entries {
            self.last = self.last.saturating_add(1);
            if self.runs.last().is_none_or(|(_, last)| last != term) {
                self.runs.push((self.last, *term));
            }
        }
    }
}
