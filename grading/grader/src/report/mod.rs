//! Writes the grades of a class: the terminal's table, and the files in the grades folder.

pub(crate) mod spreadsheet;
pub mod staleness;
pub mod summary;
pub(crate) mod visible;
