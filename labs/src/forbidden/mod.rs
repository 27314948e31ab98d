//! Finds constructs that server code must not contain because they reach outside the server: files,
//! threads, or state shared by all servers. The grader holds files with such constructs for review,
//! so the student's kit warns about them in advance.
//!
//! The check works on tokens, so comments, strings and similar names are not reported. It follows
//! renamed imports. The code does not have to compile; files that are not valid Rust are left to
//! the compiler.
//!
//! Code under `#[cfg(test)]` may contain anything, because it is not part of a graded build.
//!
//! Correct code is never rejected, so constructs that also have legitimate uses are not reported.
//! Anything this check misses is contained by the sandbox.

mod advice;
mod constructs;
mod list;
mod macros;
mod names;
mod review;
mod test_code;

pub use review::held_for_review;
pub(crate) use review::note;

use advice::Code;
use names::Names;
use proc_macro2::{Span, TokenStream};
use std::collections::BTreeMap;

/// A construct that server code must not contain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The 1-based line number.
    pub line: usize,
    /// The 1-based column.
    pub column: usize,
    /// The construct and its effect, as a sentence without a full stop.
    pub problem: String,
    /// A short description of the alternative.
    pub advice: &'static str,
}

impl std::fmt::Display for Finding {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}:{}: {}; {}", self.line, self.column, self.problem, self.advice)
    }
}

/// Returns the forbidden constructs in the file at `path`, ordered by line. The path is relative to
/// the workspace root, with `/` as the separator.
pub fn find_forbidden(path: &str, text: &str) -> Vec<Finding> {
    // A core in Python never shares a process with the judge.
    if path.ends_with(".py") {
        return Vec::new();
    }
    let Ok(tokens) = text.parse::<TokenStream>() else { return Vec::new() };
    let tokens = test_code::strip(tokens);
    let names = Names::collect(path, &tokens);

    let mut findings = Findings { code: Code::of(path), forbidden: BTreeMap::new() };
    constructs::scan(&tokens, &mut findings);
    names.scan(&tokens, &mut findings);
    macros::scan(&names, &tokens, &mut findings);
    findings.forbidden.into_values().collect()
}

/// Findings by location, at most one per location.
struct Findings {
    /// What the advice must fit.
    code: Code,
    forbidden: BTreeMap<(usize, usize), Finding>,
}

impl Findings {
    fn forbid(&mut self, span: Span, problem: impl Into<String>, advice: &'static str) {
        let line = span.start().line;
        let column = span.start().column + 1;
        let finding = Finding { line, column, problem: problem.into(), advice };
        self.forbidden.entry((line, column)).or_insert(finding);
    }
}
