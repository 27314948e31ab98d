//! Former names of public items, so that code written against an earlier release still compiles.

#![allow(missing_docs, deprecated, reason = "each item names its replacement")]

use crate::linear::{History, HistoryError};
use tracecheck_schema::KvOutcome;

#[deprecated(note = "use `StampError`")]
pub type Oddity = crate::order::StampError;

#[doc(hidden)]
impl History {
    #[deprecated(note = "use `set_initial_value`")]
    pub fn begin_with(&mut self, value: &str) {
        self.set_initial_value(value)
    }

    #[deprecated(note = "use `complete`")]
    pub fn give(
        &mut self,
        client: u64,
        op: u64,
        outcome: &KvOutcome,
        at: u64,
    ) -> Result<(), HistoryError> {
        self.complete(client, op, outcome, at)
    }
}
