//! The log of a DistributedClocks tracing server: one JSON object per line, ordered by vector
//! clocks. [`convert`] turns it into a trace.

mod entry;
mod events;
mod nodes;
mod records;
mod tags;

pub(crate) use entry::{Entry, Moment, lines_after_resets, sort};
pub(crate) use nodes::Nodes;
pub(crate) use records::{Conversion, convert};
