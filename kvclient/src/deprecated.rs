//! Former names of public items, so that code written against an earlier release still compiles.

#![allow(missing_docs, deprecated, reason = "each item names its replacement")]

pub use crate::remote::KvService as Recorded;

#[deprecated(note = "use `MAX_OPERATION_BYTES`")]
pub const MOST_BYTES: usize = crate::protocol::MAX_OPERATION_BYTES;
