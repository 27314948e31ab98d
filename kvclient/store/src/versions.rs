//! The versions of a key.

use crate::Revision;
use crate::record::{Record, VersionRef};
use std::collections::VecDeque;

/// The versions of a key, oldest first; never empty.
#[derive(Clone, Debug)]
pub(crate) enum Versions {
    One(Record),
    #[allow(clippy::box_collection, reason = "most keys have one version, which takes less space")]
    Many(Box<VecDeque<Record>>),
}

impl Versions {
    fn len(&self) -> usize {
        if let Versions::Many(records) = self { records.len() } else { 1 }
    }

    #[inline]
    fn get(&self, index: usize) -> VersionRef<'_> {
        match self {
            Versions::One(record) => record.decode(),
            Versions::Many(records) => records[index].decode(),
        }
    }

    #[inline]
    pub(crate) fn last(&self) -> VersionRef<'_> {
        self.get(self.len() - 1)
    }

    pub(crate) fn push(&mut self, next: Record) {
        match self {
            Versions::One(first) => *self = Versions::Many(Box::new([first.clone(), next].into())),
            Versions::Many(records) => records.push_back(next),
        }
    }

    /// Returns the number of versions up to and including this revision.
    fn count_up_to(&self, revision: Revision) -> usize {
        match self {
            _ if self.last().modified <= revision => self.len(),
            Versions::One(_) => 0,
            Versions::Many(records) => {
                records.partition_point(|record| record.decode().modified <= revision)
            }
        }
    }

    /// Returns the version of the key at this revision.
    #[inline]
    pub(crate) fn at(&self, revision: Revision) -> Option<VersionRef<'_>> {
        let last = Some(self.last()).filter(|last| last.modified <= revision);
        last.or_else(|| Some(self.get(self.count_up_to(revision).checked_sub(1)?)))
    }

    /// Returns the version that one change created.
    pub(crate) fn version_for_change(
        &self,
        revision: Revision,
        order: u32,
    ) -> Option<VersionRef<'_>> {
        let candidates = self.count_up_to(revision - 1)..self.count_up_to(revision);
        candidates.map(|index| self.get(index)).find(|version| version.order == order)
    }

    /// Returns the versions up to `until` that are visible at or after revision `floor`: the state
    /// of the key at `floor`, and every later change. Leaves out the first `skip` of them.
    pub(crate) fn visible_versions(
        &self,
        floor: Revision,
        until: Revision,
        skip: usize,
    ) -> impl ExactSizeIterator<Item = VersionRef<'_>> {
        (self.count_obsolete(floor) + skip..self.count_up_to(until)).map(|index| self.get(index))
    }

    /// Returns the number of versions that are not visible at or after `floor`. Every change at
    /// `floor` itself can still be watched, but without the previous value.
    fn count_obsolete(&self, floor: Revision) -> usize {
        let count = self.count_up_to(floor);
        match count.checked_sub(1) {
            Some(last) if self.get(last).modified == floor => self.count_up_to(floor - 1),
            Some(last) if self.get(last).value.is_some() => last,
            _ => count,
        }
    }

    /// Removes the versions up to `until` that are not visible at or after `floor`. Returns their
    /// size, and whether the last version is among them, in which case the key must be removed.
    pub(crate) fn remove_obsolete(&mut self, floor: Revision, until: Revision) -> (u64, bool) {
        let mut bytes = 0;
        loop {
            // Unlike `count_obsolete`, this does not search a long history.
            let first = self.get(0);
            let is_obsolete = first.modified < floor
                && first.modified <= until
                && (first.value.is_none() || self.len() > 1 && self.get(1).modified <= floor);
            match self {
                _ if !is_obsolete => return (bytes, false),
                Versions::One(record) => return (bytes + record.bytes(), true),
                Versions::Many(records) => {
                    bytes += records.pop_front().map_or(0, |record| record.bytes());
                    if records.len() == 1 {
                        *self = Versions::One(records[0].clone());
                    } else if records.len() < records.capacity() / 4 {
                        records.shrink_to_fit();
                    }
                }
            }
        }
    }
}
