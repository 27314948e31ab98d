//! All keys with their versions.
//!
//! Decision: deleted keys whose history is still visible are in a separate map. Reason: requests
//! for the current state never have to skip them.

use crate::key_map::KeyMap;
use crate::record::{Record, VersionRef};
use crate::versions::{Deletion, Records, Versions};
use crate::{Bytes, Keys, Revision, Version};

/// The bytes charged for a key's place in a map, in addition to the place of its first version.
const KEY_SLOT_BYTES: u64 = 24;
/// The bytes charged for a [`Deletion`].
const DELETION_BYTES: u64 = 24;

/// Returns the memory of a key of which only its deletion remains.
pub(crate) fn tombstone_bytes(key: &Bytes) -> u64 {
    KEY_SLOT_BYTES + key.heap_bytes() + DELETION_BYTES
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    pub(crate) live: KeyMap<Records>,
    deleted: KeyMap<(Records, Deletion)>,
    /// The revision of the latest deletion.
    last_deletion: Revision,
    /// An estimate of the memory that the keys and versions take.
    pub(crate) bytes: u64,
    /// The number of versions of all keys.
    pub(crate) version_count: usize,
}

fn deleted_versions((records, deletion): &(Records, Deletion)) -> Versions<'_> {
    Versions { records, deletion: Some(*deletion) }
}

impl Index {
    /// Returns the versions of a key, even if it has been deleted.
    pub(crate) fn get(&self, key: &Bytes) -> Option<Versions<'_>> {
        match self.live.get(key) {
            Some((_, records)) => Some(records.versions()),
            None => self.deleted.get(key).map(|(_, entry)| deleted_versions(entry)),
        }
    }

    /// Returns the keys in this range in order. Keys that were deleted at or before `revision` may
    /// be left out.
    pub(crate) fn range(
        &self,
        keys: &Keys,
        revision: Revision,
    ) -> impl Iterator<Item = (&Bytes, Versions<'_>)> + use<'_> {
        let mut live = entries(&self.live, Some(keys)).peekable();
        let deleted_keys = (revision < self.last_deletion).then_some(keys);
        let mut deleted = entries(&self.deleted, deleted_keys).peekable();
        std::iter::from_fn(move || {
            let is_first = |(key, _): &&(Bytes, _)| live.peek().is_none_or(|next| *key < next.0);
            match deleted.next_if(is_first) {
                Some((key, entry)) => Some((key, deleted_versions(entry))),
                None => live.next().map(|(key, records)| (key, records.versions())),
            }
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
        let version = next(live.as_ref().map(|(_, records)| records.versions().last()));
        self.version_count += 1;

        if version.value.is_none() {
            let (key, records) = self.live.remove(key).unwrap_or_else(|| self.take_missing(key));
            self.bytes += DELETION_BYTES;
            self.last_deletion = self.last_deletion.max(version.modified);
            let deletion = Deletion { revision: version.modified, order: version.order };
            self.deleted.insert(key.clone(), (records, deletion));
            return (key, version);
        }

        let record = Record::new(&version);
        self.bytes += record.bytes();
        if let Some((key, records)) = live {
            records.push(record);
            return (key.clone(), version);
        }
        let (key, mut records) = self.take_missing(key);
        records.push(record);
        self.live.insert(key.clone(), records);
        (key, version)
    }

    /// Removes and returns the history of a key that does not exist.
    fn take_missing(&mut self, key: &Bytes) -> (Bytes, Records) {
        let Some((key, (mut records, deletion))) = self.deleted.remove(key) else {
            self.bytes += KEY_SLOT_BYTES + key.heap_bytes();
            return (key.clone(), Records::None);
        };
        let record = Record::new(&deletion.version().to_version());
        self.bytes += record.bytes() - DELETION_BYTES;
        records.push(record);
        (key, records)
    }

    /// Removes the versions of a key up to `until` that are not visible at or after `floor`.
    pub(crate) fn remove_obsolete(&mut self, key: &Bytes, floor: Revision, until: Revision) {
        let (records, deletion) = if let Some((_, records)) = self.live.get_mut(key) {
            (records, None)
        } else if let Some((_, (records, deletion))) = self.deleted.get_mut(key) {
            (records, Some(*deletion))
        } else {
            return;
        };

        let mut freed_bytes = 0;
        while let Some(bytes) = records.pop_obsolete(deletion, floor, until) {
            freed_bytes += bytes;
            self.version_count -= 1;
        }
        // All that can still be obsolete is the deletion.
        if deletion.is_some() && (Versions { records, deletion }).is_oldest_obsolete(floor, until) {
            self.deleted.remove(key);
            freed_bytes += tombstone_bytes(key);
            self.version_count -= 1;
        }
        self.bytes = self.bytes.checked_sub(freed_bytes).expect("all versions are counted");
    }
}

fn entries<'a, V>(
    map: &'a KeyMap<V>,
    keys: Option<&Keys>,
) -> impl Iterator<Item = &'a (Bytes, V)> + use<'a, V> {
    let (single_key, rest, end) = match keys {
        None => (None, None, None),
        // A range searches the map twice.
        Some(Keys::One(key)) => (map.get(key), None, None),
        Some(Keys::Range(first, end)) => (None, Some(map.iter_from(first)), Some(end.clone())),
        Some(Keys::From(first)) => (None, Some(map.iter_from(first)), None),
    };
    let entries = single_key.into_iter().chain(rest.into_iter().flatten());
    entries.take_while(move |(key, _)| end.as_ref().is_none_or(|end| key < end))
}
