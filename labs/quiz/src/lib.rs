//! Questions about a student's own code. The correct answers come from running that code.
//!
//! The code runs unchanged and with many small changes. Every question has exactly one correct
//! answer, which follows from the code and from what the question shows.
//!
//! - [`steps`] asks about single steps of a Raft core, and shows its complete state.
//! - [`maker`] asks about the other parts, whose state cannot be shown: what does a test report
//!   after a change? The answer must be the same for all seeds that are tried. It also finds the
//!   points in a run that `--page`, `--script` and [`hunt`] use.
//!
//! ```text
//! code ─▶ changed: one program with every small change ─▶ run: traces ─▶ fork: where they diverge ─▶ question ─▶ dialogue
//! ```
//!
//! Decision: questions are derived from runs, so they work for every design. Rejected: one template
//! per question, which would cover only what its author thought of.
//!
//! Answers are never stored or sent.

pub mod changed;
pub mod cli;
pub mod dialogue;
pub mod fork;
mod forks;
pub mod hunt;
pub mod maker;
mod played;
pub mod question;
pub mod run;
pub mod script_question;
pub mod steps;
pub mod what_if;
pub mod what_next;
mod which_line;
