//! Ordered collections that compile quickly.
//!
//! - Choice: a sorted vector for maps whose keys are few (servers, groups, clients) or arrive in
//!   order (terms).
//! - Reason: the compiler optimises a copy of `BTreeMap` for each type of entry. These copies were
//!   two fifths of the build time of the judge and the simulation.
//! - Rejected: this map everywhere. Inserting at the front takes linear time, so maps that grow
//!   with the length of a trace are hash maps, or a `BTreeMap` if their order matters.

#![allow(missing_docs, reason = "the methods behave like those of `BTreeMap`")]

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::{Bound, RangeBounds};

/// A map that iterates in the order of its keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SortedMap<K, V>(Vec<(K, V)>);

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        SortedMap(Vec::new())
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    /// Returns the index of a key, or as the error the index at which it would be inserted.
    fn position<Q: Ord + ?Sized>(&self, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        self.0.binary_search_by(|(other, _)| other.borrow().cmp(key))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.position(key).is_ok()
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        let (_, value) = &self.0[self.position(key).ok()?];
        Some(value)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let index = self.position(key).ok()?;
        let (_, value) = &mut self.0[index];
        Some(value)
    }

    pub fn get_or_insert_with(&mut self, key: K, value: impl FnOnce() -> V) -> &mut V {
        let index = match self.position(&key) {
            Ok(index) => index,
            Err(index) => {
                self.0.insert(index, (key, value()));
                index
            }
        };
        let (_, stored) = &mut self.0[index];
        stored
    }

    pub fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.get_or_insert_with(key, V::default)
    }

    /// Sets the value of a key, and returns its previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.position(&key) {
            Ok(index) => {
                let (_, stored) = &mut self.0[index];
                Some(std::mem::replace(stored, value))
            }
            Err(index) => {
                self.0.insert(index, (key, value));
                None
            }
        }
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (_, value) = self.0.remove(self.position(key).ok()?);
        Some(value)
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.is_empty() { None } else { Some(self.0.remove(0)) }
    }

    pub fn iter(&self) -> std::slice::Iter<'_, (K, V)> {
        self.0.iter()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.0.iter_mut().map(|(key, value)| (&*key, value))
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.0.iter_mut().map(|(_, value)| value)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.0.iter().map(|(_, value)| value)
    }

    pub fn range(&self, keys: impl RangeBounds<K>) -> std::slice::Iter<'_, (K, V)> {
        let lower_bound = |key| self.0.partition_point(|(other, _)| other < key);
        let upper_bound = |key| self.0.partition_point(|(other, _)| other <= key);
        let start = match keys.start_bound() {
            Bound::Included(key) => lower_bound(key),
            Bound::Excluded(key) => upper_bound(key),
            Bound::Unbounded => 0,
        };
        let end = match keys.end_bound() {
            Bound::Included(key) => upper_bound(key),
            Bound::Excluded(key) => lower_bound(key),
            Bound::Unbounded => self.0.len(),
        };
        self.0[start..end.max(start)].iter()
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = SortedMap::default();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

/// Returns the items in ascending order, without duplicates.
pub fn distinct<T: Ord>(mut items: Vec<T>) -> Vec<T> {
    items.sort_unstable();
    items.dedup();
    items
}

/// Sorts a list that is short or nearly sorted. Equal items keep their order. This is an insertion
/// sort, which is a hundredth of the code of the standard library's.
pub fn sort_short<T: Ord>(items: &mut [T]) {
    for end in 1..items.len() {
        let mut index = end;
        while index > 0 && items[index - 1] > items[index] {
            items.swap(index - 1, index);
            index -= 1;
        }
    }
}

/// Sorts indexes by what they refer to. Equal items keep their order. All callers share one copy of
/// the sort.
#[inline(never)]
pub fn sort_indexes(indexes: &mut [u32], compare: &dyn Fn(u32, u32) -> Ordering) {
    indexes.sort_by(|left, right| compare(*left, *right));
}
