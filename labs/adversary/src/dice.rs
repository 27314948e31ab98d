//! Random choices that the tasks of a scenario can share.

use labrpc_sim::Stream;
use std::cell::RefCell;
use std::ops::RangeInclusive;

/// A stream of random choices.
pub struct Dice(RefCell<Stream>);

impl Dice {
    /// Creates the stream that a seed and a label determine.
    pub fn new(seed: u64, label: &str) -> Dice {
        Dice(RefCell::new(Stream::new(seed, label)))
    }

    /// Returns a number in the range.
    pub fn draw(&self, range: RangeInclusive<u64>) -> u64 {
        self.0.borrow_mut().draw(range)
    }

    /// Returns true with this probability, in percent.
    pub fn percent(&self, percent: u64) -> bool {
        self.draw(0..=99) < percent
    }

    /// Returns one of the items.
    ///
    /// # Panics
    /// Panics if there is none.
    pub fn pick<T: Clone>(&self, items: &[T]) -> T {
        items[self.draw(1..=items.len() as u64) as usize - 1].clone()
    }

    /// Returns some of the items, in random order. `count` is limited to their number.
    pub fn sample<T: Clone>(&self, items: &[T], count: RangeInclusive<u64>) -> Vec<T> {
        let mut items = items.to_vec();
        self.0.borrow_mut().shuffle(&mut items);
        items.truncate(self.draw(count) as usize);
        items
    }
}
