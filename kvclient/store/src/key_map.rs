//! A sorted map that needs little memory in addition to its entries.
//!
//! Decision: the entries are in short sorted vectors, which grow in small steps. Rejected: a plain
//! `BTreeMap`, whose nodes stay half empty if keys are inserted in order.

use crate::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound;

/// The length at which a chunk is split in two.
const MAX_CHUNK_LEN: usize = 64;
/// The number of entries by which a chunk's capacity grows.
const GROWTH_STEP: usize = 4;

type Entry<V> = (Bytes, V);

#[derive(Clone, Debug)]
pub(crate) struct KeyMap<V> {
    /// The sorted vectors, called chunks. None is empty. Each is stored under a lower bound of its
    /// keys, so a key can only be in the last chunk whose bound is not greater than the key.
    chunks: BTreeMap<Bytes, Vec<Entry<V>>>,
    pub(crate) len: usize,
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        KeyMap { chunks: BTreeMap::new(), len: 0 }
    }
}

fn search<V>(chunk: &[Entry<V>], key: &Bytes) -> Result<usize, usize> {
    chunk.binary_search_by(|(other, _)| other.cmp(key))
}

impl<V> KeyMap<V> {
    pub(crate) fn get(&self, key: &Bytes) -> Option<&Entry<V>> {
        let (_, chunk) = self.chunks.range::<Bytes, _>(..=key).next_back()?;
        Some(&chunk[search(chunk, key).ok()?])
    }

    pub(crate) fn get_mut(&mut self, key: &Bytes) -> Option<(&Bytes, &mut V)> {
        let (_, chunk) = self.chunks.range_mut::<Bytes, _>(..=key).next_back()?;
        let index = search(chunk, key).ok()?;
        let (key, value) = &mut chunk[index];
        Some((key, value))
    }

    /// Returns the entries at and after this key, in order.
    pub(crate) fn iter_from(&self, key: &Bytes) -> impl Iterator<Item = &Entry<V>> + use<'_, V> {
        // Start within the chunk that would contain the key, and continue with the later chunks.
        let mut first: &[Entry<V>] = &[];
        if let Some((_, chunk)) = self.chunks.range::<Bytes, _>(..=key).next_back() {
            let (Ok(index) | Err(index)) = search(chunk, key);
            first = &chunk[index..];
        }
        let later = self.chunks.range::<Bytes, _>((Bound::Excluded(key), Bound::Unbounded));
        first.iter().chain(later.flat_map(|(_, chunk)| chunk))
    }

    /// Inserts a key that is not in the map.
    pub(crate) fn insert(&mut self, key: Bytes, value: V) {
        let chunk = match self.chunks.range_mut::<Bytes, _>(..=&key).next_back() {
            Some((_, chunk)) => chunk,
            None => self.chunks.entry(Bytes::default()).or_default(),
        };
        let Err(index) = search(chunk, &key) else { panic!("a key is in the store twice") };
        if chunk.len() == chunk.capacity() {
            chunk.reserve_exact(GROWTH_STEP);
        }
        chunk.insert(index, (key, value));
        self.len += 1;

        if chunk.len() == MAX_CHUNK_LEN {
            let upper = chunk.split_off(MAX_CHUNK_LEN / 2);
            shrink(chunk);
            let (bound, _) = &upper[0];
            self.chunks.insert(bound.clone(), upper);
        }
    }

    pub(crate) fn remove(&mut self, key: &Bytes) -> Option<Entry<V>> {
        let (bound, chunk) = self.chunks.range_mut::<Bytes, _>(..=key).next_back()?;
        let entry = chunk.remove(search(chunk, key).ok()?);
        self.len -= 1;
        if chunk.is_empty() {
            let bound = bound.clone();
            self.chunks.remove(&bound);
        } else if chunk.len() < chunk.capacity() / 2 {
            shrink(chunk);
        }
        Some(entry)
    }
}

/// Frees a chunk's spare capacity. The entries move to a new vector, because `shrink_to_fit` lets
/// the allocator keep the larger block.
fn shrink<V>(chunk: &mut Vec<Entry<V>>) {
    let mut smaller = Vec::with_capacity(chunk.len());
    smaller.append(chunk);
    *chunk = smaller;
}
