//! Finds the log entries that a write removes. A `LogWrite` record names only the new entries, so
//! this needs the server's earlier records.

use crate::phrase::format_entries;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use tracecheck_schema::{EntryId, Event, Index, Node, Record, Stamp, Term};

/// The first index of each run of entries with the same term, and that term, which is 0 if the
/// trace does not show it.
pub type Runs = Vec<(Index, Term)>;

/// The terms of the entries in one server's log.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LogTerms {
    pub runs: Runs,
    pub last: Index,
}

/// The entries that a write has removed from a server's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overwrite {
    first: RemovedEntry,
    last: RemovedEntry,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RemovedEntry {
    index: Index,
    /// 0 if the trace does not show it.
    term: Term,
}

/// Follows the logs of all servers.
#[derive(Debug, Default)]
pub struct Overwrites {
    logs: BTreeMap<Node, LogTerms>,
}

impl Overwrites {
    /// Adds the next record, and returns the entries that it removes.
    pub fn observe(&mut self, record: &Record) -> Option<Overwrite> {
        self.logs.entry(record.at.node).or_default().observe(record)
    }

    /// Returns the overwrites of a whole run, by record.
    pub(crate) fn of_run(records: &[Record]) -> BTreeMap<Stamp, Overwrite> {
        let mut logs = Overwrites::default();
        let mut overwrites = BTreeMap::new();
        for record in records {
            if let Some(overwrite) = logs.observe(record) {
                overwrites.insert(record.at, overwrite);
            }
        }
        overwrites
    }
}

impl Overwrite {
    /// Describes the write, in place of its [`phrase`](crate::phrase()).
    pub fn phrase(&self, write: &Record) -> String {
        let Event::LogWrite { entries, .. } = &write.event else { return crate::phrase(write) };
        let Overwrite { first, last } = self;
        let removed = if first.term != 0 {
            format_entries(&[first, last].map(|entry| EntryId(entry.index, entry.term, 0)))
        } else if first.index == last.index {
            first.index.to_string()
        } else {
            format!("{}–{}", first.index, last.index)
        };

        let unchanged = entries.partition_point(|EntryId(index, ..)| *index < first.index);
        match &entries[unchanged..] {
            [] => format!("removes {removed}"),
            added => format!("overwrites {removed} with {}", format_entries(added)),
        }
    }

    /// Returns the indexes of the removed entries.
    pub(crate) fn indexes(&self) -> RangeInclusive<Index> {
        self.first.index..=self.last.index
    }

    /// Returns the range of their terms.
    pub(crate) fn terms(&self) -> RangeInclusive<Term> {
        self.first.term..=self.last.term
    }
}

impl LogTerms {
    /// Returns a log of which only the last entry is known.
    pub fn ending_with(last: Index, term: Term) -> LogTerms {
        LogTerms { runs: if last > 0 { vec![(last, term)] } else { Vec::new() }, last }
    }

    /// Applies the server's next record, and returns the entries that it removes.
    pub fn observe(&mut self, record: &Record) -> Option<Overwrite> {
        match &record.event {
            Event::ServerStart { .. } => {
                // Start with unknown terms. If there are entries on disk, the next record has them.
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
        if index > self.last {
            return None;
        }
        let (_, term) = self.runs.iter().rfind(|(first, _)| *first <= index)?;
        Some(*term)
    }

    /// Returns what a write of these entries at index `from` removes. An entry that is written
    /// again with the same term is not removed (Log Matching, §5.3), and an unknown term may be
    /// the same.
    fn removed_by(&self, from: Index, entries: &[EntryId]) -> Option<Overwrite> {
        let unchanged = entries.iter().take_while(|EntryId(index, term, _)| {
            self.term_at(*index).is_some_and(|old| old == *term || old == 0)
        });
        let first = from.saturating_add(unchanged.count() as Index);
        if first > self.last {
            return None;
        }
        let entry = |index| RemovedEntry { index, term: self.term_at(index).unwrap_or(0) };
        Some(Overwrite { first: entry(first), last: entry(self.last) })
    }

    /// Replaces the log with these entries, starting at index `from`, which is at least 1.
    fn write(&mut self, from: Index, entries: &[EntryId]) {
        // Fill a gap with entries of an unknown term, or truncate the log.
        if from - 1 > self.last {
            self.runs.push((self.last + 1, 0));
        }
        while self.runs.last().is_some_and(|(first, _)| *first >= from) {
            self.runs.pop();
        }
        self.last = from - 1;

        for EntryId(_, term, _) in entries {
            self.last = self.last.saturating_add(1);
            if self.runs.last().is_none_or(|(_, last)| last != term) {
                self.runs.push((self.last, *term));
            }
        }
    }
}
