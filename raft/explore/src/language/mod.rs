//! The script language: its steps and its parser. It does not depend on the simulated world, so
//! explorations can write scripts in a program without one.

pub mod message;
mod parse;
pub mod step;
pub mod words;

pub use message::{Message, Topic, message_name};
pub use parse::ScriptError;
pub use step::Script;
pub use words::{role_word, timer_word};
