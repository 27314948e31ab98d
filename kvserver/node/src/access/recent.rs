//! A table of limited size that forgets the entries that have not been used recently.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

/// The number of entries in each of the two generations.
const MAX_ENTRIES: usize = 25_000;

/// The table has two generations. An entry moves to the current one when it is used, and the
/// previous one is dropped as a whole, so no request has to search for old entries.
pub(super) struct Recent<K, V> {
    pub(super) current: HashMap<K, V>,
    previous: HashMap<K, V>,
    /// When the current generation began.
    started: Duration,
}

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Recent { current: HashMap::new(), previous: HashMap::new(), started: Duration::ZERO }
    }
}

impl<K: Hash + Eq, V> Recent<K, V> {
    /// Marks the entry for `key` as used, which moves it to `current`. If there is no such entry,
    /// the caller may then insert it into `current` without exceeding the size limit.
    ///
    /// An entry lasts for at least `lifetime`, unless [`MAX_ENTRIES`] others are used before then.
    pub(super) fn touch<Q>(&mut self, key: &Q, now: Duration, lifetime: Duration)
    where
        K: std::borrow::Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        // Take the entry out of the previous generation, which may be about to be dropped.
        let mut entry = self.previous.remove_entry(key);

        // Begin a new generation if the current one is full or old.
        if self.current.len() >= MAX_ENTRIES || now.abs_diff(self.started) >= lifetime {
            self.previous = std::mem::take(&mut self.current);
            self.started = now;
            if entry.is_none() {
                entry = self.previous.remove_entry(key);
            }
        }

        if let Some((key, value)) = entry {
            self.current.insert(key, value);
        }
    }
}

#[test]
fn only_entries_in_use_outlast_many_others() {
    let mut table = Recent::default();
    for key in (0..3 * MAX_ENTRIES).flat_map(|key| [key, 0]) {
        table.touch(&key, Duration::ZERO, Duration::MAX);
        *table.current.entry(key).or_insert(0) += 1;
    }
    assert!(table.current.len() + table.previous.len() <= 2 * MAX_ENTRIES);
    assert_eq!(table.current[&0], 3 * MAX_ENTRIES + 1);
}
