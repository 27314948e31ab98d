//! The script language: its steps and its parser. A script is a test case in plain text, with one
//! step on each line, such as `timeout s1 election` or `deliver s1->s2 vote`.
//! `raft/tests/labs/script/mod.rs` documents all steps.
//!
//! This module does not depend on the simulated world, so explorations can write scripts in a
//! program without one.

pub mod message;
mod parse;
pub mod step;
mod surplus;
pub mod words;

pub use message::{Message, Topic, message_name};
pub use parse::{ScriptError, given_line};
pub use step::Script;
pub use words::{role_word, timer_word};
