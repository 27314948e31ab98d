//! The versions of a key: its state after each put or deletion that has not been freed yet.
//!
//! [`Records`] stores them, and [`Versions`] is a view for searching them by revision. The `floor`
//! is the oldest revision that can still be read. A version is *obsolete* if no read or watch at
//! the floor or later can see it.
//!
//! Decision: a deleted key's last version is stored next to its records, not among them. Reason: one
//! command can delete every key, and must not double the store's memory by doing so.

use crate::Revision;
use crate::record::{Record, VersionRef};
use std::collections::VecDeque;

/// The encoded versions of a key, oldest first. Only a deleted key can have none.
#[derive(Clone, Debug)]
pub(crate) enum Records {
    None,
    One(Record),
    #[allow(clippy::box_collection, reason = "most keys have one version, which takes less space")]
    Many(Box<VecDeque<Record>>),
}

/// The last version of a deleted key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deletion {
    pub(crate) revision: Revision,
    /// The position within the revision.
    pub(crate) order: u32,
}

impl Deletion {
    pub(crate) fn version(self) -> VersionRef<'static> {
        VersionRef { modified: self.revision, order: self.order, ..VersionRef::default() }
    }
}

impl Records {
    fn len(&self) -> usize {
        match self {
            Records::None => 0,
            Records::One(_) => 1,
            Records::Many(records) => records.len(),
        }
    }

    /// Returns the versions of a key that exists.
    pub(crate) fn versions(&self) -> Versions<'_> {
        Versions { records: self, deletion: None }
    }

    pub(crate) fn push(&mut self, next: Record) {
        match self {
            Records::None => *self = Records::One(next),
            Records::One(first) => *self = Records::Many(Box::new([first.clone(), next].into())),
            Records::Many(records) => records.push_back(next),
        }
    }

    /// Removes the oldest record if it is from `until` or earlier, and not visible at or after
    /// `floor`. Returns its size.
    pub(crate) fn pop_obsolete(
        &mut self,
        deletion: Option<Deletion>,
        floor: Revision,
        until: Revision,
    ) -> Option<u64> {
        if !(Versions { records: self, deletion }).is_oldest_obsolete(floor, until) {
            return None;
        }
        match self {
            Records::None => None,
            Records::One(record) => {
                let bytes = record.bytes();
                *self = Records::None;
                Some(bytes)
            }
            Records::Many(records) => {
                let bytes = records.pop_front()?.bytes();
                if records.len() == 1 {
                    *self = Records::One(records[0].clone());
                } else if records.len() < records.capacity() / 4 {
                    records.shrink_to_fit();
                }
                Some(bytes)
            }
        }
    }
}

/// All versions of a key, oldest first; never empty.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Versions<'a> {
    pub(crate) records: &'a Records,
    pub(crate) deletion: Option<Deletion>,
}

impl<'a> Versions<'a> {
    fn len(self) -> usize {
        match self.deletion {
            Some(_) => self.records.len() + 1,
            None => self.records.len(),
        }
    }

    #[inline]
    fn get(self, index: usize) -> VersionRef<'a> {
        match self.records {
            Records::One(record) if index == 0 => record.decode(),
            Records::Many(records) if index < records.len() => records[index].decode(),
            _ => self.deletion.expect("the key has this version").version(),
        }
    }

    #[inline]
    pub(crate) fn last(self) -> VersionRef<'a> {
        self.get(self.len() - 1)
    }

    /// Returns the number of versions up to and including this revision.
    fn count_up_to(self, revision: Revision) -> usize {
        if self.last().modified <= revision {
            return self.len();
        }
        match self.records {
            Records::One(record) if record.decode().modified <= revision => 1,
            Records::None | Records::One(_) => 0,
            Records::Many(records) => {
                records.partition_point(|record| record.decode().modified <= revision)
            }
        }
    }

    /// Returns the version of the key at this revision.
    #[inline]
    pub(crate) fn at(self, revision: Revision) -> Option<VersionRef<'a>> {
        // Most reads want the latest version, which needs no search.
        let last = self.last();
        if last.modified <= revision {
            return Some(last);
        }
        let index = self.count_up_to(revision).checked_sub(1)?;
        Some(self.get(index))
    }

    /// Returns the version that one change created.
    pub(crate) fn version_for_change(
        self,
        revision: Revision,
        order: u32,
    ) -> Option<VersionRef<'a>> {
        let candidates = self.count_up_to(revision - 1)..self.count_up_to(revision);
        candidates.map(|index| self.get(index)).find(|version| version.order == order)
    }

    /// Returns the versions up to `until` that are visible at or after revision `floor`: the state
    /// of the key at `floor`, and every later change. Leaves out the first `skip` of them.
    pub(crate) fn visible_versions(
        self,
        floor: Revision,
        until: Revision,
        skip: usize,
    ) -> impl ExactSizeIterator<Item = VersionRef<'a>> {
        let indexes = self.count_obsolete(floor) + skip..self.count_up_to(until);
        indexes.map(move |index| self.get(index))
    }

    /// Returns the number of versions that are not visible at or after `floor`. Every change at
    /// `floor` itself can still be watched, but without the previous value.
    fn count_obsolete(self, floor: Revision) -> usize {
        let count = self.count_up_to(floor);
        let Some(index) = count.checked_sub(1) else { return 0 };
        let at_floor = self.get(index);
        if at_floor.modified == floor {
            // The key changed at `floor`, so only the versions before that revision are obsolete.
            self.count_up_to(floor - 1)
        } else if at_floor.value.is_some() {
            // The key exists at `floor`, so this version can still be read.
            index
        } else {
            // The key was deleted before `floor`.
            count
        }
    }

    /// Whether the oldest version is from `until` or earlier, and not visible at or after `floor`.
    /// Unlike `count_obsolete`, this does not search a long history.
    pub(crate) fn is_oldest_obsolete(self, floor: Revision, until: Revision) -> bool {
        let oldest = self.get(0);
        if oldest.modified >= floor || oldest.modified > until {
            return false;
        }
        // A deletion before `floor` is never visible. A value is visible until it is replaced.
        oldest.value.is_none() || (self.len() > 1 && self.get(1).modified <= floor)
    }
}
