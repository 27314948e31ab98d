//! Tracks waiters for key changes.

use crate::{Bytes, Keys};
use std::collections::BTreeMap;

/// The minimum threshold for removing abandoned waiters.
const MIN_CLEANUP_THRESHOLD: usize = 64;

/// The waiters, each for a key or a range. A waiter is removed when it is notified.
#[derive(Debug)]
pub struct Waiters<T> {
    /// Waiters for a single key. They are kept separate from ranges, because most waiters watch a
    /// single key and a write should not have to check all of them.
    by_key: BTreeMap<Bytes, Vec<T>>,
    ranges: Vec<(Keys, T)>,
    count: usize,
    /// Abandoned waiters are removed when the number of waiters reaches this threshold.
    cleanup_at: usize,
}

impl<T> Default for Waiters<T> {
    fn default() -> Self {
        Waiters {
            by_key: BTreeMap::new(),
            ranges: Vec::new(),
            count: 0,
            cleanup_at: MIN_CLEANUP_THRESHOLD,
        }
    }
}

impl<T> Waiters<T> {
    /// Returns the number of waiters.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there are no waiters.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Adds a waiter for changes to these keys. `is_abandoned` returns whether a waiter has been
    /// abandoned.
    pub fn wait(&mut self, keys: &Keys, waiter: T, is_abandoned: impl Fn(&T) -> bool) {
        if self.count >= self.cleanup_at {
            self.ranges.retain(|(_, waiter)| !is_abandoned(waiter));
            self.by_key.retain(|_, waiters| {
                waiters.retain(|waiter| !is_abandoned(waiter));
                !waiters.is_empty()
            });
            self.count = self.ranges.len() + self.by_key.values().map(Vec::len).sum::<usize>();
            self.cleanup_at = MIN_CLEANUP_THRESHOLD.max(2 * self.count);
        }
        self.count += 1;
        match keys {
            Keys::One(key) => self.by_key.entry(key.clone()).or_default().push(waiter),
            keys => self.ranges.push((keys.clone(), waiter)),
        }
    }

    /// Removes and returns all waiters.
    pub fn take_all(&mut self) -> impl Iterator<Item = T> + use<T> {
        let Waiters { by_key, ranges, .. } = std::mem::take(self);
        by_key.into_values().flatten().chain(ranges.into_iter().map(|(_, waiter)| waiter))
    }

    /// Removes the waiters for this key and passes each to `notify`.
    pub fn take(&mut self, key: &Bytes, mut notify: impl FnMut(T)) {
        let ranges =
            self.ranges.extract_if(.., |(keys, _)| keys.contains(key)).map(|(_, waiter)| waiter);
        for waiter in self.by_key.remove(key).into_iter().flatten().chain(ranges) {
            self.count -= 1;
            notify(waiter);
        }
    }
}
