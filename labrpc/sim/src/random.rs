//! Seeded randomness, with an independent stream for each purpose.
//!
//! Drawing an extra number for one purpose therefore does not affect the others: a run with one
//! fewer fault stays similar to the original.

use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::ops::RangeInclusive;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A stream of random numbers that is determined by a seed and a label.
#[derive(Clone, Debug)]
pub struct Stream(Pcg64Mcg);

impl Stream {
    /// Creates the stream with this label.
    pub fn new(seed: u64, label: &str) -> Self {
        Stream::from_key(Stream::key(seed, label))
    }

    /// Creates a stream from the hash of its seed and label.
    pub fn from_key(key: u64) -> Self {
        Stream(Pcg64Mcg::seed_from_u64(key))
    }

    pub(crate) fn key(seed: u64, label: &str) -> u64 {
        xxh3_64_with_seed(label.as_bytes(), seed)
    }

    /// Returns a random integer from the inclusive range.
    ///
    /// # Panics
    /// Panics if the range is empty.
    pub fn draw(&mut self, range: RangeInclusive<u64>) -> u64 {
        self.0.random_range(range)
    }

    /// Returns true with a probability of `per_mille` in 1,000.
    pub fn chance(&mut self, per_mille: u16) -> bool {
        per_mille > 0 && self.0.random_range(0..1000) < per_mille
    }

    /// Shuffles the items.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.draw(0..=last as u64) as usize);
        }
    }
}
