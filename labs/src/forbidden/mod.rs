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
use proc_macro2::{Span, TokenStream, TokenTree};
use std::collections::BTreeMap;

/// The maximum depth of brackets. The checks recurse, and must not overflow the grader's stack.
const MAX_NESTING: usize = 256;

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

    // The compiler skips a shebang line, in which a bracket or a quote could hide the other lines.
    let shebang = text.trim_start_matches('\u{feff}').strip_prefix("#!");
    if shebang.is_some_and(|rest| !rest.trim_ascii_start().starts_with('[')) {
        let problem =
            "a first line that starts with `#!` keeps this file from being checked".into();
        return vec![Finding { line: 1, column: 1, problem, advice: "delete that line" }];
    }

    let Ok(tokens) = text.parse::<TokenStream>() else { return Vec::new() };
    let mut findings = Findings { code: Code::of(path), forbidden: BTreeMap::new() };
    if let Some(span) = find_nested(tokens.clone(), MAX_NESTING) {
        let problem = format!("brackets are nested more than {MAX_NESTING} levels deep");
        findings.forbid(span, problem, "move the inner code into a function");
        return findings.forbidden.into_values().collect();
    }

    let tokens = test_code::strip(tokens);
    let names = Names::collect(path, &tokens);
    constructs::scan(&tokens, &mut findings);
    names.scan(&tokens, &mut findings);
    macros::scan(&names, &tokens, &mut findings);
    findings.forbidden.into_values().collect()
}

/// Returns the first bracket that is inside `depth` others.
fn find_nested(tokens: TokenStream, depth: usize) -> Option<Span> {
    tokens.into_iter().find_map(|token| match token {
        TokenTree::Group(group) if depth == 0 => Some(group.span()),
        TokenTree::Group(group) => find_nested(group.stream(), depth - 1),
        _ => None,
    })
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
