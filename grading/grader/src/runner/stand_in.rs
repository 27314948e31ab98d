//! Lets the grader's own tests run whole commands without compiling anything.
//!
//! Invariant: nothing in the `grade` program creates a [`StandIn`], so no option, variable or file
//! can make it skip a test.

use crate::grades::record::{Test, TestResult};
use crate::runner::toolchain::Toolchain;
use crate::sandbox::Sandbox;
use labs::files::Files;
use scenario::line::Listed;

/// Replaces the compiler and the judges of a kit.
#[derive(Debug)]
pub struct StandIn {
    /// The kit's tests, in course order.
    pub tests: Vec<Listed>,
    /// Returns the result of a test for a student's files.
    pub judge: fn(&Test, &Files) -> TestResult,
    /// The compiler that results name. Looking for it would take longer than a run.
    pub toolchain: Toolchain,
    /// The sandbox that results name.
    pub sandbox: Sandbox,
}
