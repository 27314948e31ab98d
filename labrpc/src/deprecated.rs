//! Former names of public items, so that code written against an earlier release still compiles.

#![allow(missing_docs, deprecated, reason = "each item names its replacement")]

use crate::Recorder;

pub use crate::ServiceHandler as Served;
pub use crate::tcp::Connector as Gate;

#[deprecated(note = "use `PrintHook`")]
pub type Taker = crate::PrintHook;

#[doc(hidden)]
impl Recorder {
    #[deprecated(note = "use `is_enabled`")]
    pub fn keeps(&self) -> bool {
        self.is_enabled()
    }
}
