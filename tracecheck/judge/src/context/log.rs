//! A server's log as reconstructed from its writes, without the commands.
//!
//! Entries have consecutive indexes after `base`. Entries up to `base` are covered by a snapshot,
//! compacted or unknown, so a huge index costs no memory.

use raftlab_types::sorted::SortedMap;
use tracecheck_schema::{EntryId, Index, Term};

/// The digest of a leader's no-op. A no-op has an index, but is never passed to the service.
pub(crate) const NO_OP: u64 = 0;

/// An entry without its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slot {
    /// The entry's term.
    pub term: Term,
    /// The digest of the operation, or 0 for a no-op.
    pub operation: u64,
}

impl From<&EntryId> for Slot {
    fn from(EntryId(_, term, operation): &EntryId) -> Slot {
        Slot { term: *term, operation: *operation }
    }
}

/// What a log contains at an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryLookup {
    /// This entry.
    Entry(Slot),
    /// An entry that was compacted or is covered by a snapshot.
    Covered,
    /// Nothing, because the log ends before this index.
    PastEnd,
    /// The trace does not show the entry at this index.
    Unknown,
}

impl EntryLookup {
    /// Whether this entry has the given term and operation, or `None` if the trace does not show
    /// it. Entries covered by a snapshot are committed, so they always match.
    pub(crate) fn holds(self, term: Term, operation: u64) -> Option<bool> {
        match self {
            EntryLookup::Entry(slot) => Some(slot == Slot { term, operation }),
            EntryLookup::Covered => Some(true),
            EntryLookup::PastEnd => Some(false),
            EntryLookup::Unknown => None,
        }
    }
}

/// A server's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log {
    /// The index and term of the snapshot; both 0 if there is none.
    pub(crate) snapshot: (Index, Term),
    /// The index before the first slot.
    base: Index,
    /// The term at `base`, if it is known.
    base_term: Option<Term>,
    /// The entries up to this index are unknown.
    unknown: Index,
    slots: Vec<Slot>,
}

impl Log {
    /// Creates a log in which only the last entry is known.
    pub(crate) fn unknown(last_index: Index, last_term: Term) -> Log {
        let base_term = if last_index > 0 { Some(last_term) } else { None };
        Log { base: last_index, base_term, unknown: last_index, ..Log::default() }
    }

    /// Creates a log from a snapshot (index 0 if there is none) and the entries after it.
    pub fn restored(snapshot: (Index, Term), entries: &[EntryId]) -> Log {
        let (snapshot_index, snapshot_term) = snapshot;
        let base = match entries.first() {
            Some(EntryId(first_index, ..)) => first_index.saturating_sub(1),
            None => snapshot_index,
        };
        let base_term = if base == snapshot_index { Some(snapshot_term) } else { None };
        Log {
            snapshot,
            base,
            base_term,
            unknown: 0,
            slots: entries.iter().map(Slot::from).collect(),
        }
    }

    /// Returns the last index that the snapshot covers, or 0 if there is no snapshot.
    #[inline]
    pub fn snapshot_index(&self) -> Index {
        let (index, _) = self.snapshot;
        index
    }

    /// Returns the last index.
    pub fn last(&self) -> Index {
        self.base.saturating_add(self.slots.len() as Index)
    }

    /// Returns the last index, and its term if known.
    pub(crate) fn end(&self) -> (Index, Option<Term>) {
        (self.last(), self.term_at(self.last()))
    }

    /// Returns what the log has at an index.
    pub fn at(&self, index: Index) -> EntryLookup {
        if index > self.base {
            let offset = usize::try_from(index - self.base - 1).ok();
            let slot = offset.and_then(|offset| self.slots.get(offset));
            return slot.map_or(EntryLookup::PastEnd, |slot| EntryLookup::Entry(*slot));
        }
        if index > self.snapshot_index() && index <= self.unknown {
            EntryLookup::Unknown
        } else {
            EntryLookup::Covered
        }
    }

    /// Returns the last of `entries` that the log contains.
    pub(super) fn latest<'a, T>(
        &self,
        entries: &'a SortedMap<(Index, Term), T>,
    ) -> Option<(Index, &'a T)> {
        for ((index, term), value) in entries.range(..=(self.last(), Term::MAX)).rev() {
            if *index <= self.base {
                break;
            }
            if let EntryLookup::Entry(slot) = self.at(*index)
                && slot.term == *term
            {
                return Some((*index, value));
            }
        }
        None
    }

    /// Returns the term at an index, if known. The term at index 0 is 0.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        let (snapshot_index, snapshot_term) = self.snapshot;
        match self.at(index) {
            EntryLookup::Entry(slot) => Some(slot.term),
            EntryLookup::PastEnd => None,
            _ if index == 0 => Some(0),
            _ if index == snapshot_index => Some(snapshot_term),
            _ if index == self.base => self.base_term,
            _ => None,
        }
    }

    /// Returns the index before the first known entry.
    pub fn base(&self) -> Index {
        self.base
    }

    /// Returns the index up to which the entries are unknown, or 0 if all are known.
    pub(crate) fn unknown_upto(&self) -> Index {
        if self.unknown > self.snapshot_index() { self.unknown } else { 0 }
    }

    /// Describes the missing record if some entries are unknown.
    pub(crate) fn describe_missing(&self) -> String {
        match self.unknown_upto() {
            0 => "a write is missing".to_owned(),
            upto => format!("a write covering its entries up to {upto} is missing"),
        }
    }

    /// Returns the known entries after an index.
    pub(crate) fn after(&self, index: Index) -> &[Slot] {
        let skipped = usize::try_from(index.saturating_sub(self.base)).unwrap_or(usize::MAX);
        self.slots.get(skipped..).unwrap_or(&[])
    }

    /// Replaces the log with `entries`, starting at index `from` (at least 1). Returns the replaced
    /// entries.
    pub fn write(&mut self, from: Index, entries: &[Slot]) -> Vec<Slot> {
        let prev_index = from.saturating_sub(1);
        let mut replaced = Vec::new();
        if prev_index > self.last() {
            // The trace does not contain the entries in between.
            let snapshot = self.snapshot;
            *self = Log {
                snapshot,
                base: prev_index,
                base_term: None,
                unknown: prev_index,
                slots: Vec::new(),
            };
        } else if prev_index < self.base {
            // The write starts before the first known entry, so it replaces all of them.
            self.base_term = self.term_at(prev_index);
            self.base = prev_index;
            self.unknown = self.unknown.min(prev_index);
            replaced = std::mem::take(&mut self.slots);
        } else if prev_index < self.last() {
            // The write replaces the end of the log.
            let count = usize::try_from(prev_index - self.base).unwrap_or(usize::MAX);
            replaced = self.slots.split_off(count.min(self.slots.len()));
        }

        self.slots.extend_from_slice(entries);
        replaced
    }

    /// Installs a snapshot. Later entries remain if the log matches the snapshot; otherwise, all
    /// entries are removed.
    pub fn install(&mut self, index: Index, term: Term) {
        if index < self.snapshot_index() {
            return;
        }
        let is_match = self.term_at(index) == Some(term);
        let may_match = self.at(index) == EntryLookup::Unknown && self.term_at(index).is_none();
        self.snapshot = (index, term);
        if !is_match && !may_match {
            *self = Log::restored((index, term), &[]);
        }
    }

    /// Removes the entries up to an index.
    pub fn compact(&mut self, upto: Index) {
        let upto = upto.min(self.last());
        if upto > self.base {
            self.base_term = self.term_at(upto);
            let dropped = usize::try_from(upto - self.base).unwrap_or(usize::MAX);
            self.slots.drain(..dropped.min(self.slots.len()));
            self.base = upto;
        }
    }
}

/// Returns the index and term of the last entry in each run of equal terms. The entries start after
/// index `prev_index`.
pub(super) fn last_of_each_term<T>(
    prev_index: Index,
    entries: &[T],
    term: impl Fn(&T) -> Term + Copy,
) -> impl Iterator<Item = (Index, Term)> {
    let mut last = prev_index;
    entries.chunk_by(move |entry, next| term(entry) == term(next)).map(move |run| {
        last = last.saturating_add(run.len() as Index);
        (last, term(&run[0]))
    })
}
