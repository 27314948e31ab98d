//! Who handed in what, and when.
//!
//! Every source becomes rows of one type, `HandIn`. `derive` makes them from a download and its
//! list of times. `cargo grade import` writes those to a table that staff can edit (`table`), and
//! keeps the download (`imports`). A run reads that table, derives the rows of whatever else is in
//! the class folder (`class`), and groups all rows into submissions (`batch`).
//!
//! Invariant: no later stage looks at a file's name or a list of times.

mod batch;
mod class;
mod derive;
pub(crate) mod imports;
pub(crate) mod table;

pub use batch::Batch;
pub(crate) use class::Class;
pub(crate) use derive::{HandIn, Lists, derive};
