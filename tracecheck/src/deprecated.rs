//! Former names of public items, so that code written against an earlier release still compiles.

#![allow(missing_docs, deprecated, reason = "each item names its replacement")]

use crate::stats::{Gap, Stats};
use tracecheck_schema::Record;

#[deprecated(note = "use `LocatedViolation`")]
pub type Found = crate::LocatedViolation;

#[deprecated(note = "use `MAX_LINE_BYTES`")]
pub const LONGEST: usize = crate::read::MAX_LINE_BYTES;

#[deprecated(note = "use `THEME_CSS`")]
pub const LOOK: &str = crate::view::page::THEME_CSS;

#[deprecated(note = "use `is_from_real_cluster`")]
pub fn is_of_real_cluster(record: &Record) -> bool {
    crate::is_from_real_cluster(record)
}

#[doc(hidden)]
impl Stats {
    #[deprecated(note = "use `longest_commit_gap`")]
    pub fn commitless(&self) -> Gap {
        self.longest_commit_gap()
    }
}
