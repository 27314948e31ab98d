//! Generates mutants, which are small bugs in any solution, and builds all of them as one program.
//!
//! - [`find`] reads a file and returns every possible small change to its functions, each as a
//!   single text edit.
//! - [`program`] emits each function with all of its mutated bodies. An environment variable
//!   selects one of them at startup, so a thousand mutants need only one build.
//! - [`compile`] builds this program in a copy of the workspace ([`tree`]), which shares all
//!   unchanged packages with the course ([`sharing`]).
//!
//! Decision: a mutant is a text edit, and the compiler decides which edits are valid. Reason: the
//! same edit can be used in a combined program, in a plain file for readers, and in an exam, and
//! this crate does not need to know types or lifetimes. Rejected: switches inside expressions.
//! Patterns, places and borrows cannot contain them, and they affect type inference.
//!
//! Nothing here depends on what a solution does.

mod bodies;
pub mod compile;
pub mod coverage;
mod find;
mod names;
pub mod program;
pub mod regions;
pub mod sources;
pub mod tree;

pub use bodies::{Body, bodies};
pub use find::{FileMutants, find};
pub use labs::sharing;
pub use names::Names;

use std::ops::Range;

/// Parses a file so that its spans are byte positions in `text`.
///
/// `syn::parse_file` strips a byte-order mark or a shebang line such as `#!/usr/bin/env …`, which
/// would shift the offsets of all edits.
///
/// # Errors
/// Returns an error if the file is not valid Rust.
pub fn parse(text: &str) -> syn::Result<syn::File> {
    let code = text.strip_prefix('\u{feff}').unwrap_or(text);
    let is_script = code.strip_prefix("#!").is_some_and(|rest| !rest.trim_start().starts_with('['));
    let shebang_len = if is_script { code.lines().next().map_or(0, str::len) } else { 0 };
    let prefix_len = text.len() - code.len() + shebang_len;
    if prefix_len == 0 {
        return syn::parse_str(text);
    }
    // Replace the prefix with spaces of the same length.
    syn::parse_str(&(" ".repeat(prefix_len) + &text[prefix_len..]))
}

/// The kind of change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A comparison is replaced, or its boundary is moved.
    Comparison,
    /// A condition is removed, negated, or replaced with a constant.
    Condition,
    /// A statement is removed.
    Removed,
    /// A statement is swapped with the one before it.
    Swapped,
    /// The function returns early.
    Return,
    /// A number is off by one.
    OffByOne,
    /// An operator, method or range is replaced.
    Operator,
    /// A variable, field or variant is replaced.
    Name,
    /// A match arm's body is replaced with that of an adjacent arm.
    Arm,
    /// A call is removed from a method chain.
    Call,
}

impl Kind {
    /// Returns a short name for the kind, for use in tables.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Comparison => "comparison",
            Kind::Condition => "condition",
            Kind::Removed => "lost statement",
            Kind::Swapped => "moved statement",
            Kind::Return => "early return",
            Kind::OffByOne => "off by one",
            Kind::Operator => "operator",
            Kind::Name => "other name",
            Kind::Arm => "match arm",
            Kind::Call => "lost call",
        }
    }
}

/// A small change to a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mutant {
    /// The kind of change.
    pub kind: Kind,
    /// The index of the changed function in the file's [`bodies`].
    pub body: usize,
    /// The 1-based line on which the change starts.
    pub line: usize,
    /// The byte range that is replaced.
    pub at: Range<usize>,
    /// The replacement text.
    pub new: String,
}

impl Mutant {
    /// Returns the whole file with this change applied.
    pub fn apply(&self, text: &str) -> String {
        [&text[..self.at.start], &self.new, &text[self.at.end..]].concat()
    }

    /// Returns the changed body of the function, including the braces.
    pub fn body(&self, text: &str, body: &Body) -> String {
        [&text[body.bytes.start..self.at.start], &self.new, &text[self.at.end..body.bytes.end]]
            .concat()
    }

    /// Describes the change in one line: the old and the new code. Instructors' files contain these
    /// descriptions.
    pub fn describe(&self, text: &str) -> String {
        let old = to_one_line(&text[self.at.clone()]);
        let new = to_one_line(&self.new);
        if new.is_empty() {
            format!("without `{old}`")
        } else if old.is_empty() {
            format!("`{new}` is added")
        } else {
            format!("`{new}` instead of `{old}`")
        }
    }
}

/// Returns code on one line, without comments, and truncated if it is long.
fn to_one_line(code: &str) -> String {
    const MAX_CHARS: usize = 60;

    let words = code.lines().map(without_comment).flat_map(str::split_whitespace);
    let line = words.collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

/// Removes the comment from a line of code, so that editing a comment does not change the
/// description of a mutant.
fn without_comment(line: &str) -> &str {
    let is_outside_string = |index: &usize| line[..*index].matches('"').count().is_multiple_of(2);
    let start = line.match_indices("//").map(|(index, _)| index).find(is_outside_string);
    &line[..start.unwrap_or(line.len())]
}
