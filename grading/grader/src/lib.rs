//! Grades a class: reads untrusted submissions, runs them in a sandbox, and explains each grade.
//!
//! Modules, in processing order:
//! - `cli` parses the command line, and `commands` executes it
//! - `intake` finds submissions and extracts the students' files; `people` reads the class list,
//!   the rubric and the adjustments
//! - `runner` builds and tests each submission; `sandbox` isolates compilers and students' programs
//! - `grades` turns the results into grades; `page` shows them as web pages
//! - `delivery` exports the grades and the grader to course platforms
//! - `interview` and `exam` ask students about their own code; `selftest` grades hostile
//!   submissions
//!
//! Invariants: in a final run, and always in labs 2 and 4, the process that judges a submission
//! contains no student code. Code that could access the results is held for review. If the kit or
//! the machine fails, the result is *not graded*, never a zero.

#[macro_use]
mod html;
#[macro_use]
mod say;

pub mod cli;
pub mod commands;
pub mod delivery;
mod disk;
pub mod exam;
pub mod grades;
pub mod intake;
pub mod interview;
mod naming;
pub mod page;
pub mod people;
mod planted_bugs;
pub mod runner;
pub mod sandbox;
pub mod selftest;

use starter::course::dates;
