//! The options of the commands that are separate programs.
//!
//! - Choice: `cargo labs` and `cargo kit` share these definitions with the programs.
//! - Reason: they can then print the help without a build that takes minutes.
//! - Rejected: defining them in `labs`, which would link the simulation into `chaos`.

pub mod chaos;
pub mod lesson;
pub mod quiz;
pub mod starter;
