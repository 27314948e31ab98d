//! Tests the mutant generator on small functions and on the whole solution of the course.

mod find;
mod program;
