//! Holds messages back until the writes before them are durable.
//!
//! Used by the driver, both in the simulation and over TCP, and by the tests that step cores
//! directly.
//!
//! Invariants
//! - An effect is released only when every write that was issued before it is durable.
//! - Effects are released in the order in which they were offered. The only exception is a `Send`
//!   marked `now`, which does not wait.

use crate::core::Effect;
use std::collections::VecDeque;

/// The effects that are waiting for writes. Writes are numbered 1, 2, 3 … in the order in which
/// they are issued.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Release {
    /// The number of the last write.
    written: u64,
    /// The number of the last write that is known to be durable.
    durable: u64,
    /// The held effects, each paired with the number of the write it is waiting for.
    held: VecDeque<(u64, Effect)>,
}

impl Release {
    /// Records a write and returns its number.
    pub fn wrote(&mut self) -> u64 {
        self.written += 1;
        self.written
    }

    /// Submits an effect. Returns it if it can be performed immediately; otherwise holds it back.
    pub fn offer(&mut self, effect: Effect) -> Option<Effect> {
        let waits_for_nothing = matches!(effect, Effect::Send { now: true, .. });
        if waits_for_nothing || (self.held.is_empty() && self.durable == self.written) {
            return Some(effect);
        }
        self.held.push_back((self.written, effect));
        None
    }

    /// Records that all writes up to number `upto` are durable.
    pub fn synced(&mut self, upto: u64) {
        self.durable = self.durable.max(upto);
    }

    /// Removes and returns the next effect whose writes are durable, if there is one.
    pub fn pop(&mut self) -> Option<Effect> {
        let (required_write, _) = self.held.front()?;
        if *required_write > self.durable {
            return None;
        }
        self.held.pop_front().map(|(_, effect)| effect)
    }

    /// Renumbers the writes, starting after the last durable one. This does not change the
    /// behaviour, but makes two servers that are waiting for the same writes compare equal, however
    /// many writes they issued before.
    pub fn rebase(&mut self) {
        let durable = std::mem::take(&mut self.durable);
        self.written -= durable;
        for (required_write, _) in &mut self.held {
            *required_write = required_write.saturating_sub(durable);
        }
    }

    /// Returns whether there are writes that are not known to be durable.
    pub fn needs_sync(&self) -> bool {
        self.durable < self.written
    }

    /// Returns the number of the last write.
    pub fn last_write(&self) -> u64 {
        self.written
    }
}
