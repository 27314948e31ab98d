//! The log: consecutive entries, starting after those that a snapshot covers.
//!
//! Decision: a message carries at most 128 KiB of commands ([`Log::slice`]), far below a
//! connection's size limit, because an oversized message would be rejected and resent forever. A
//! single entry is always sent, whatever its size.
//! Rejected: limiting only the number of entries.

use super::{Index, Membership, Term, reserved};
use serde::{Deserialize, Serialize};

/// The maximum total size of the commands in a message with several entries. Lowering it fails no
/// test, because the same entries are simply split across more messages (§5.3).
pub const MESSAGE_BYTES: usize = 128 * 1024;

/// A log entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Entry {
    /// The term of the leader that appended it.
    pub term: Term,
    /// The service's command, opaque to Raft; `None` in the no-op entry that a new leader appends.
    #[serde(with = "serde_bytes")]
    pub command: Option<Vec<u8>>,
}

/// A change to the log: replaces all entries from index `from` on.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Change {
    /// The first index that changed; at most one above the log's last index before the change.
    pub from: Index,
    /// The new entries from there to the end of the log; empty if the log was only truncated.
    pub entries: Vec<Entry>,
}

/// A server's log. Terms never decrease from one entry to the next.
///
/// A snapshot covers everything up to `base`, which is an index and its term. Those entries have
/// been removed; the term of the last one is kept for the consistency check. Without a snapshot,
/// `base` is (0, 0), where index 0 means "before the first entry".
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "Stored")]
pub struct Log {
    base: (Index, Term),
    entries: Vec<Entry>,
    /// The changes made in the current step; empty between steps.
    changes: Vec<Change>,
    /// The configurations and their indexes. The first one may be from the snapshot.
    #[serde(skip)]
    members: Vec<(Index, Membership)>,
}

/// The serialized form of a log, without the list of configurations.
#[derive(Deserialize)]
struct Stored {
    base: (Index, Term),
    entries: Vec<Entry>,
    changes: Vec<Change>,
}

impl From<Stored> for Log {
    fn from(Stored { base, entries, changes }: Stored) -> Log {
        Log { changes, ..Log::after(base, entries) }
    }
}

impl Log {
    /// Creates a log with these entries, starting at index 1.
    pub fn of(entries: Vec<Entry>) -> Self {
        Log::after((0, 0), entries)
    }

    /// Creates a log with a snapshot up to `base`, followed by these entries.
    pub fn after(base: (Index, Term), entries: Vec<Entry>) -> Self {
        let mut log = Log { base, entries, ..Log::default() };
        log.note_members(base_index(&log).saturating_add(1));
        log
    }

    /// Returns the last index that the snapshot covers and its term, or (0, 0) without a snapshot.
    pub fn base(&self) -> (Index, Term) {
        self.base
    }

    /// Returns the index of the last entry, even if the snapshot covers it, or 0 if there is none.
    pub fn last_index(&self) -> Index {
        base_index(self) + self.entries.len() as Index
    }

    /// Returns the term of the last entry, even if the snapshot covers it, or 0 if there is none.
    pub fn last_term(&self) -> Term {
        let (_, base_term) = self.base;
        self.entries.last().map_or(base_term, |entry| entry.term)
    }

    /// Returns the entry at `index`, or `None` if the snapshot covers it or the log is shorter.
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.entries.get(self.offset_of(index)?)
    }

    /// Returns the term of the entry at `index`. It is also known for the last entry that the
    /// snapshot covers.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        let (base_index, base_term) = self.base;
        if index == base_index {
            Some(base_term)
        } else {
            self.entry(index).map(|entry| entry.term)
        }
    }

    /// Returns all entries after the snapshot.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Returns the entries for one message, starting at `from`: at most `limit` entries and
    /// [`MESSAGE_BYTES`] of commands, but always the first entry if there is one.
    pub fn slice(&self, from: Index, limit: usize) -> &[Entry] {
        let entries = &self.entries[self.offset_of(from).unwrap_or(0).min(self.entries.len())..];
        let mut count = 0;
        let mut bytes = 0;
        for entry in entries.iter().take(limit) {
            bytes += entry.command.as_ref().map_or(0, Vec::len);
            if bytes > MESSAGE_BYTES {
                break;
            }
            count += 1;
        }
        &entries[..count.max(1).min(entries.len())]
    }

    /// Returns the first index after the snapshot with the same term as the entry at `index`.
    pub fn first_of_term_at(&self, index: Index) -> Index {
        let term = self.term_at(index);
        let mut first = index;
        while first > base_index(self) + 1 && self.term_at(first - 1) == term {
            first -= 1;
        }
        first
    }

    /// Returns the last index with this term, if there is one.
    pub fn last_of_term(&self, term: Term) -> Option<Index> {
        let (base_index, base_term) = self.base;
        if let Some(offset) = self.entries.iter().rposition(|entry| entry.term == term) {
            return Some(base_index + 1 + offset as Index);
        }
        if base_index > 0 && base_term == term { Some(base_index) } else { None }
    }

    /// Replaces all entries from index `from` on with `entries`.
    ///
    /// # Panics
    /// Panics if this would leave a gap or change entries that the snapshot covers.
    #[track_caller]
    pub fn replace_from(&mut self, from: Index, entries: Vec<Entry>) {
        assert!(
            from > base_index(self) && from <= self.last_index() + 1,
            "cannot write entries at index {from} to a log that contains {} to {}",
            base_index(self) + 1,
            self.last_index()
        );
        self.entries.truncate((from - base_index(self) - 1) as usize);
        self.entries.extend_from_slice(&entries);
        self.note_members(from);
        self.changes.push(Change { from, entries });
    }

    /// Removes the entries that a snapshot up to `base` covers. Later entries are kept only if the
    /// log contains the snapshot's last entry; otherwise the logs conflict there, and the later
    /// entries are removed as well.
    pub fn compact(&mut self, base: (Index, Term)) {
        let (index, term) = base;
        if index <= base_index(self) {
            return;
        }
        if self.term_at(index) == Some(term) {
            self.entries.drain(..(index - base_index(self)) as usize);
        } else {
            self.entries.clear();
            self.members.clear();
        }
        self.base = base;

        // Of the configurations that the snapshot covers, keep only the last one.
        let last_covered = self.members.iter().rposition(|(at, _)| *at <= index).unwrap_or(0);
        self.members.drain(..last_covered);
    }

    /// Applies a change that was made to another copy of the log. `take_changes` does not report
    /// it. A change that would leave a gap or touch entries that the snapshot covers is clamped to
    /// the nearest valid index.
    pub fn rewrite(&mut self, change: &Change) {
        let from = change.from.clamp(base_index(self) + 1, self.last_index() + 1);
        self.entries.truncate((from - base_index(self) - 1) as usize);
        self.entries.extend_from_slice(&change.entries);
        self.note_members(from);
    }

    /// Returns the latest configuration at or before `index`, committed or not, and its index;
    /// `None` if the initial configuration still applies.
    pub fn members_at(&self, index: Index) -> Option<&(Index, Membership)> {
        self.members.iter().rev().find(|(at, _)| *at <= index)
    }

    /// Sets the configuration that the snapshot contains.
    pub(super) fn set_snapshot_members(&mut self, members: Option<Membership>) {
        let (base_index, _) = self.base;
        self.members.retain(|(index, _)| *index > base_index);
        if let Some(members) = members {
            self.members.insert(0, (base_index, members));
        }
    }

    /// Updates the list of configurations after the log has changed from index `from` on.
    fn note_members(&mut self, from: Index) {
        self.members.retain(|(index, _)| *index < from);
        // The index may come from a corrupt disk, so guard against overflow.
        let first = base_index(self).saturating_add(1);
        let unchanged = from.saturating_sub(first) as usize;
        for (offset, entry) in self.entries.iter().enumerate().skip(unchanged) {
            if let Some(command) = &entry.command
                && let Some(members) = reserved::members_in(command)
            {
                self.members.push((first.saturating_add(offset as Index), members));
            }
        }
    }

    /// Returns the changes since the last call.
    pub(super) fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    fn offset_of(&self, index: Index) -> Option<usize> {
        if index > base_index(self) { Some((index - base_index(self) - 1) as usize) } else { None }
    }
}

/// Returns the last index that the snapshot covers. This is not a method, because its name could
/// collide with one that a student has added to `Log`.
fn base_index(log: &Log) -> Index {
    let (index, _) = log.base;
    index
}
