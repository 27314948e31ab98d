//! The index of the store: all keys in order, each with its versions. A version is the state of a
//! key after one put or deletion. Old versions stay until they are compacted.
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
    /// The keys that exist.
    pub(crate) live: KeyMap<Records>,
    /// The deleted keys that still have a history.
    deleted: KeyMap<DeletedKey>,
    /// The revision of the latest deletion.
    last_deletion: Revision,
    /// An estimate of the memory that the keys and versions take.
    pub(crate) bytes: u64,
    /// The number of versions of all keys.
    pub(crate) version_count: usize,
}

/// The history of a key that has been deleted.
#[derive(Clone, Debug)]
struct DeletedKey {
    /// The versions before the deletion.
    records: Records,
    deletion: Deletion,
}

impl DeletedKey {
    fn versions(&self) -> Versions<'_> {
        Versions { records: &self.records, deletion: Some(self.deletion) }
    }
}

impl Index {
    /// Returns the versions of a key, even if it has been deleted.
    pub(crate) fn get(&self, key: &Bytes) -> Option<Versions<'_>> {
        match self.live.get(key) {
            Some((_, records)) => Some(records.versions()),
            None => self.deleted.get(key).map(|(_, deleted)| deleted.versions()),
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
        // Leave out the deleted keys if all were already deleted at `revision`.
        let deleted_keys = if revision < self.last_deletion { Some(keys) } else { None };
        let mut deleted = entries(&self.deleted, deleted_keys).peekable();

        // Merge the two sorted sequences. No key is in both.
        std::iter::from_fn(move || {
            let precedes_live =
                |(key, _): &&(Bytes, _)| live.peek().is_none_or(|(live_key, _)| key < live_key);
            match deleted.next_if(precedes_live) {
                Some((key, deleted)) => Some((key, deleted.versions())),
                None => live.next().map(|(key, records)| (key, records.versions())),
            }
        })
    }

    /// Adds a version to a key. `next` derives it from the current version, if the key exists.
    /// Returns the stored key, whose memory other lists can share, and the new version.
    pub(crate) fn push(
        &mut self,
        key: &Bytes,
        next: impl FnOnce(Option<VersionRef<'_>>) -> Version,
    ) -> (Bytes, Version) {
        // Finding the key is most of the cost, so overwriting it needs only one search.
        let live = self.live.get_mut(key);
        let version = next(live.as_ref().map(|(_, records)| records.versions().last()));
        self.version_count += 1;

        // A deletion moves the key to the deleted ones.
        if version.value.is_none() {
            let (key, records) = match self.live.remove(key) {
                Some(entry) => entry,
                None => self.take_history_of_missing(key),
            };
            self.bytes += DELETION_BYTES;
            self.last_deletion = self.last_deletion.max(version.modified);
            let deletion = Deletion { revision: version.modified, order: version.order };
            self.deleted.insert(key.clone(), DeletedKey { records, deletion });
            return (key, version);
        }

        // A put overwrites a live key, or else creates the key.
        let record = Record::new(&version);
        self.bytes += record.bytes();
        if let Some((key, records)) = live {
            records.push(record);
            return (key.clone(), version);
        }
        let (key, mut records) = self.take_history_of_missing(key);
        records.push(record);
        self.live.insert(key.clone(), records);
        (key, version)
    }

    /// Removes and returns the history of a key that does not exist. If it was deleted, the
    /// deletion becomes an ordinary record, because another version is about to follow it.
    fn take_history_of_missing(&mut self, key: &Bytes) -> (Bytes, Records) {
        let Some((key, DeletedKey { mut records, deletion })) = self.deleted.remove(key) else {
            self.bytes += KEY_SLOT_BYTES + key.heap_bytes();
            return (key.clone(), Records::None);
        };
        let record = Record::new(&deletion.version().to_version());
        self.bytes += record.bytes() - DELETION_BYTES;
        records.push(record);
        (key, records)
    }

    /// Removes the versions of a key that no read at revision `floor` or later can see. Versions
    /// newer than revision `until` stay for now, which limits the work of one call.
    pub(crate) fn remove_obsolete(&mut self, key: &Bytes, floor: Revision, until: Revision) {
        let (records, deletion) = if let Some((_, records)) = self.live.get_mut(key) {
            (records, None)
        } else if let Some((_, deleted)) = self.deleted.get_mut(key) {
            (&mut deleted.records, Some(deleted.deletion))
        } else {
            return;
        };

        let mut freed_bytes = 0;
        while let Some(bytes) = records.pop_obsolete(deletion, floor, until) {
            freed_bytes += bytes;
            self.version_count -= 1;
        }

        // If the oldest version is still obsolete, it is the deletion, so forget the whole key.
        if deletion.is_some() && (Versions { records, deletion }).is_oldest_obsolete(floor, until) {
            self.deleted.remove(key);
            freed_bytes += tombstone_bytes(key);
            self.version_count -= 1;
        }
        self.bytes = self.bytes.checked_sub(freed_bytes).expect("all versions are counted");
    }
}

/// Returns the entries for these keys in order. With `None` there are no entries, which lets a
/// caller skip a map and still get the same type of iterator.
fn entries<'a, V>(
    map: &'a KeyMap<V>,
    keys: Option<&Keys>,
) -> impl Iterator<Item = &'a (Bytes, V)> + use<'a, V> {
    let (single_key, rest, end) = match keys {
        None => (None, None, None),
        // Look a single key up directly, because `iter_from` searches the map twice.
        Some(Keys::One(key)) => (map.get(key), None, None),
        Some(Keys::Range(first, end)) => (None, Some(map.iter_from(first)), Some(end.clone())),
        Some(Keys::From(first)) => (None, Some(map.iter_from(first)), None),
    };
    let entries = single_key.into_iter().chain(rest.into_iter().flatten());
    entries.take_while(move |(key, _)| end.as_ref().is_none_or(|end| key < end))
}
