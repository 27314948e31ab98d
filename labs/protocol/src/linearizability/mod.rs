//! Checks that clients' operations are linearizable with respect to any sequential model.
//!
//! The judge's own checker is faster, but relies on what gets and puts do.

mod history;
mod recorded;
mod search;
mod verdict;

pub use history::History;
pub use recorded::{linearizable, unchecked_model};

use serde::{Deserialize, Serialize};
use std::fmt::Debug;

/// What the system would do if it were a single machine that handles one operation at a time.
pub trait Model: Clone + Ord + 'static {
    /// An operation.
    type Call: Debug;
    /// Its result.
    type Output: Clone + Ord + Debug;

    /// Executes an operation.
    fn apply(&mut self, call: &Self::Call) -> Self::Output;

    /// Returns the only key that a call reads or writes, if there is one. Each key is then checked
    /// separately, which is much faster. A call without a key may involve all keys, so a history
    /// that has such a call is checked as a whole.
    fn key(_call: &Self::Call) -> Option<String> {
        None
    }
}

/// What a client knows about an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome<T> {
    /// It took effect, with this result.
    Done(T),
    /// It certainly had no effect.
    Failed,
    /// It may have taken effect, or may still do so.
    Unknown,
}
