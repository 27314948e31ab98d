//! All keys with their versions.
//!
//! Decision: deleted keys whose history is still visible are in a separate map. Reason: requests
//! for the current state never have to skip them.

use crate::key_map::KeyMap;
use crate::record::{Record, VersionRef};
use crate::versions::Versions;
use crate::{Bytes, Keys, Revision, Version};

/// The bytes charged for a key's place in a map, in addition to the place of its first version.
const KEY_SLOT_BYTES: u64 = 24;

#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    pub(crate) live: KeyMap,
    deleted: KeyMap,
    /// The revision of the latest deletion.
    last_deletion: Revision,
    /// An estimate of the memory that the keys and versions take.
    pub(crate) bytes: u64,
}

impl Index {
    /// Returns the versions of a key, even if it has been deleted.
    pub(crate) fn get(&self, key: &Bytes) -> Option<&Versions> {
        self.live.get(key).or_else(|| self.deleted.get(key)).map(|(_, versions)| versions)
    }

    /// Returns the keys in this range in order. Keys that were deleted at or before `revision` may
    /// be left out.
    pub(crate) fn range(
        &self,
        keys: &Keys,
        revision: Revision,
    ) -> impl Iterator<Item = (&Bytes, &Versions)> + use<'_> {
        let mut live = entries(&self.live, Some(keys)).peekable();
        let deleted_keys = (revision < self.last_deletion).then_some(keys);
        let mut deleted = entries(&self.deleted, deleted_keys).peekable();
        std::iter::from_fn(move || {
            let is_first = |(key, _): &(&Bytes, _)| live.peek().is_none_or(|next| *key < next.0);
            deleted.next_if(is_first).or_else(|| live.next())
        })
    }

    /// Adds the version that `next` derives from the current one. Returns it with the stored key,
    /// so that other lists can share a long key's memory.
    pub(crate) fn push(
        &mut self,
        key: &Bytes,
        next: impl FnOnce(Option<VersionRef<'_>>) -> Version,
    ) -> (Bytes, Version) {
        // Finding the key is most of the cost, so overwriting it needs only one search.
        let live = self.live.get_mut(key);
        let version = next(live.as_ref().map(|(_, versions)| versions.last()));
        let record = Record::new(&version);
        self.bytes += record.bytes();

        let existing = match live {
            Some((key, versions)) if version.value.is_some() => {
                versions.push(record);
                return (key.clone(), version);
            }
            Some(_) => self.live.remove(key),
            None => self.deleted.remove(key),
        };
        let (key, versions) = if let Some((key, mut versions)) = existing {
            versions.push(record);
            (key, versions)
        } else {
            self.bytes += KEY_SLOT_BYTES + key.heap_bytes();
            (key.clone(), Versions::One(record))
        };

        if version.value.is_some() {
            self.live.insert(key.clone(), versions);
        } else {
            self.last_deletion = self.last_deletion.max(version.modified);
            self.deleted.insert(key.clone(), versions);
        }
        (key, version)
    }

    /// Removes the versions of a key up to `until` that are not visible at or after `floor`.
    pub(crate) fn remove_obsolete(&mut self, key: &Bytes, floor: Revision, until: Revision) {
        let Some((_, versions)) = self.live.get_mut(key).or_else(|| self.deleted.get_mut(key))
        else {
            return;
        };
        let (mut freed_bytes, is_empty) = versions.remove_obsolete(floor, until);
        if is_empty {
            self.deleted.remove(key).expect("compaction removes only deleted keys");
            freed_bytes += KEY_SLOT_BYTES + key.heap_bytes();
        }
        self.bytes = self.bytes.checked_sub(freed_bytes).expect("all versions are counted");
    }
}

fn entries<'a>(
    map: &'a KeyMap,
    keys: Option<&Keys>,
) -> impl Iterator<Item = (&'a Bytes, &'a Versions)> + use<'a> {
    let (single_key, rest, end) = match keys {
        None => (None, None, None),
        // A range searches the map twice.
        Some(Keys::One(key)) => (map.get(key), None, None),
        Some(Keys::Range(first, end)) => (None, Some(map.iter_from(first)), Some(end.clone())),
        Some(Keys::From(first)) => (None, Some(map.iter_from(first)), None),
    };
    let entries = single_key.into_iter().chain(rest.into_iter().flatten());
    let entries = entries.map(|(key, versions)| (key, versions));
    entries.take_while(move |(key, _)| end.as_ref().is_none_or(|end| *key < end))
}
