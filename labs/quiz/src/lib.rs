//! Questions about a student's own code. The correct answers come from running that code.
//!
//! The code runs once unchanged and once with a small change. Both runs are identical up to some event. The question is
//! what happens next: the correct answer is what the code does, and each wrong answer is what the code does after a
//! change.
//!
//! ```text
//! code ─▶ changed: one program with every small change ─▶ run: traces ─▶ fork: where they diverge ─▶ question ─▶ dialogue
//! ```
//!
//! Decision: questions are derived from traces, so they work for every part and every design. Rejected: one template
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
pub mod what_if;
pub mod what_next;
mod which_line;
