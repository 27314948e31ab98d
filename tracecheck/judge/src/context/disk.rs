//! The contents of a disk, and the writes that change it.
//!
//! A *pending* write has been handed to storage, but no sync has covered it yet.

use super::log::{Log, Slot};
use std::collections::VecDeque;
use tracecheck_schema::{EntryId, Index, Server, Stamp, State, Term};

/// The order in which pending writes reach a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteOrder {
    /// Whole writes, in the order they were issued. The kit's storage guarantees this.
    Total,
    /// The vote, the snapshot and the log each in their own order, and the log entry by entry.
    PerFile,
}

/// A server's current term, and its vote in that term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TermAndVote {
    pub(crate) term: Term,
    pub(crate) voted_for: Option<Server>,
}

impl TermAndVote {
    pub(super) fn of(state: &State) -> TermAndVote {
        TermAndVote { term: state.term, voted_for: state.voted_for }
    }
}

/// The contents of a disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Image {
    pub(crate) vote: TermAndVote,
    pub(crate) log: Log,
}

/// A write that was handed to storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Write {
    Vote(TermAndVote),
    Entries { from: Index, slots: Vec<Slot> },
    Snapshot { index: Index, term: Term },
    Compact { upto: Index },
}

impl Write {
    /// Removes the entries after an index, if the write has any, and returns them as a write.
    fn split_after(&mut self, index: Index) -> Option<Write> {
        let Write::Entries { from, slots } = self else { return None };
        let next = index.checked_add(1)?;
        let kept = usize::try_from(next.checked_sub(*from)?).ok()?;
        if kept >= slots.len() {
            return None;
        }
        Some(Write::Entries { from: next, slots: slots.split_off(kept) })
    }
}

impl Image {
    /// Creates an image from a `Restored` record.
    pub(crate) fn restored(
        vote: TermAndVote,
        snapshot: (Index, Term),
        entries: &[EntryId],
    ) -> Image {
        Image { vote, log: Log::restored(snapshot, entries) }
    }

    /// Applies a write. Returns the entries that it replaces.
    pub(crate) fn apply(&mut self, write: &Write) -> Vec<Slot> {
        match write {
            Write::Vote(vote) => self.vote = *vote,
            Write::Entries { from, slots } => return self.log.write(*from, slots),
            Write::Snapshot { index, term } => self.log.install(*index, *term),
            Write::Compact { upto } => self.log.compact(*upto),
        }
        Vec::new()
    }

    pub(super) fn summary(&self) -> Summary {
        let (last_index, last_term) = self.log.end();
        Summary {
            vote: self.vote,
            last_index,
            last_term,
            snapshot_index: self.log.snapshot_index(),
        }
    }
}

/// What a `Durable` record contains: term and vote, the last entry, and the index of the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Summary {
    pub(super) vote: TermAndVote,
    pub(super) last_index: Index,
    pub(super) last_term: Option<Term>,
    pub(super) snapshot_index: Index,
}

impl Summary {
    /// Whether both logs end with the same entry. An unknown term counts as equal.
    pub(super) fn has_same_log(&self, other: &Summary) -> bool {
        let terms_match = match (self.last_term, other.last_term) {
            (Some(term), Some(other_term)) => term == other_term,
            _ => true,
        };
        self.last_index == other.last_index
            && terms_match
            && self.snapshot_index == other.snapshot_index
    }
}

/// A write that may not be on disk yet.
#[derive(Clone, Debug)]
pub(crate) struct Pending {
    pub(crate) write: Write,
    pub(crate) at: Stamp,
    /// The contents of the disk after this write.
    pub(super) after: Summary,
}

/// The disk of a past incarnation.
#[derive(Clone, Debug)]
pub(crate) struct OldDisk {
    /// What is known to have been on disk.
    pub(crate) image: Image,
    /// The last record that shows this disk state.
    pub(crate) at: Option<Stamp>,
    /// Later writes, in order. Any prefix of them may have reached the disk.
    pub(crate) pending: VecDeque<Pending>,
    /// What the trace lacks, unless it fully determines the contents of this disk.
    pub(crate) missing: Option<String>,
}

/// Pending writes, divided into those that have reached the disk and the rest.
pub(crate) struct Split {
    /// The disk after the `stored` writes.
    pub(crate) image: Image,
    pub(super) stored: Vec<Write>,
    pub(super) pending: VecDeque<Pending>,
}

/// Iterates over the ways in which pending writes may have reached a disk under
/// [`WriteOrder::PerFile`], if it now has this last entry and snapshot. The caller checks which one
/// fits. Those that store more writes come first.
pub(crate) fn splits(
    disk: &Image,
    pending: &VecDeque<Pending>,
    last_index: Index,
    snapshot_index: Index,
) -> impl Iterator<Item = Split> {
    (0..=pending.len()).rev().map(move |count| {
        let mut split = Split { image: disk.clone(), stored: Vec::new(), pending: VecDeque::new() };
        for (number, next) in (1..).zip(pending) {
            let is_stored = match next.write {
                Write::Snapshot { index, .. } => index <= snapshot_index,
                Write::Compact { upto } => upto <= snapshot_index && number <= count,
                Write::Vote(_) | Write::Entries { .. } => number <= count,
            };
            if !is_stored {
                split.pending.push_back(next.clone());
                continue;
            }

            // Only the last write can be incomplete.
            let mut write = next.write.clone();
            if number == count
                && let Some(rest) = write.split_after(last_index)
            {
                split.pending.push_back(Pending { write: rest, ..*next });
            }
            split.image.apply(&write);
            split.stored.push(write);
        }
        split
    })
}
