//! The versions of a key.

use crate::{Bytes, LeaseId, Pair, Revision};
use serde::{Deserialize, Serialize};

/// The state of a key between two changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The revision of the change.
    pub modified: Revision,
    /// The position of the change within its revision.
    pub order: u32,
    /// `None` if the key was deleted, in which case the fields below are 0.
    pub value: Option<Bytes>,
    /// The revision at which the key was created.
    pub created: Revision,
    /// The number of writes since then.
    pub version: i64,
    /// The lease to which the key is attached; 0 for none.
    pub lease: LeaseId,
}

impl Version {
    /// Returns the size of this version in bytes, including the key.
    pub(crate) fn bytes(&self, key: &Bytes) -> u64 {
        (key.len() + self.value.as_deref().map_or(0, <[u8]>::len) + size_of::<Version>()) as u64
    }

    /// Returns the pair, unless this version is a deletion.
    pub fn pair(&self, key: &Bytes) -> Option<Pair> {
        let Version { modified, created, version, lease, .. } = *self;
        let key = key.clone();
        let value = self.value.clone()?;
        Some(Pair { key, value, created, modified, version, lease })
    }
}

/// The versions of a key; never empty.
#[derive(Clone, Debug)]
pub(crate) struct Versions {
    /// Separate from `last`, because most keys have only one version and an empty `Vec` allocates
    /// nothing.
    older_versions: Vec<Version>,
    last: Version,
}

impl Versions {
    pub(crate) fn new(first: Version) -> Versions {
        Versions { older_versions: Vec::new(), last: first }
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Version> {
        self.older_versions.iter().chain([&self.last])
    }

    /// Creates the list from versions in order; `None` if there are none.
    pub(crate) fn from_vec(mut versions: Vec<Version>) -> Option<Versions> {
        let last = versions.pop()?;
        versions.shrink_to_fit();
        Some(Versions { older_versions: versions, last })
    }

    pub(crate) fn last(&self) -> &Version {
        &self.last
    }

    pub(crate) fn push(&mut self, next: Version) {
        self.older_versions.push(std::mem::replace(&mut self.last, next));
    }

    /// Returns the number of versions up to and including this revision.
    fn count_up_to(&self, revision: Revision) -> usize {
        if self.last.modified <= revision {
            return self.older_versions.len() + 1;
        }
        self.older_versions.partition_point(|version| version.modified <= revision)
    }

    fn get(&self, index: usize) -> &Version {
        self.older_versions.get(index).unwrap_or(&self.last)
    }

    /// Returns the version of the key at this revision.
    pub(crate) fn at(&self, revision: Revision) -> Option<&Version> {
        self.count_up_to(revision).checked_sub(1).map(|index| self.get(index))
    }

    /// Returns the version that one change created.
    pub(crate) fn version_for_change(&self, revision: Revision, order: u32) -> Option<&Version> {
        let candidates = self.count_up_to(revision - 1)..self.count_up_to(revision);
        candidates.map(|index| self.get(index)).find(|version| version.order == order)
    }

    /// Returns the versions up to `until` that are visible at or after revision `floor`: the state
    /// of the key at `floor`, and every later change.
    pub(crate) fn visible_versions(
        &self,
        floor: Revision,
        until: Revision,
    ) -> impl Iterator<Item = &Version> + use<'_> {
        (self.count_obsolete(floor)..self.count_up_to(until)).map(|index| self.get(index))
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

    /// Removes the versions that are not visible at or after `floor` and calls `on_remove` for each
    /// of them. Returns false if no version is left.
    pub(crate) fn remove_obsolete(
        &mut self,
        floor: Revision,
        mut on_remove: impl FnMut(&Version),
    ) -> bool {
        let obsolete_count = self.count_obsolete(floor);
        if obsolete_count > self.older_versions.len() {
            for version in self.all() {
                on_remove(version);
            }
            return false;
        }
        for version in self.older_versions.drain(..obsolete_count) {
            on_remove(&version);
        }
        if self.older_versions.is_empty() {
            self.older_versions = Vec::new();
        }
        true
    }
}
