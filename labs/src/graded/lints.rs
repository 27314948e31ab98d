//! Keeps lints from failing a graded build. They change with every compiler, so a student cannot
//! know which ones the grader's compiler has.
//!
//! - Choice: if a lint is an error, it is turned off in the copy of the sources that is built.
//! - Reason: the compiler still forbids unsafe code, and only the affected crates are rebuilt.
//! - Rejected: `--cap-lints`, which also lifts that ban, and makes `submit` rebuild every crate.

use crate::files::Files;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The maximum number of builds to repeat. Each crate and each pass of the compiler may need one.
pub const MAX_RETRIES: usize = 16;

/// Lints that protect the grader, and remain errors.
const ENFORCED: [&str; 2] = ["unsafe_code", "long_running_const_eval"];
/// The compiler's note on an attribute such as `#![deny(warnings)]`.
const ATTRIBUTE_NOTE: &str = "the lint level is defined here";
/// A lint name that the compiler accepts and ignores.
const IGNORED_LINT: &str = "clippy::all";

/// One of Cargo's JSON messages.
#[derive(Deserialize)]
struct Line {
    target: Target,
    message: Diagnostic,
}

#[derive(Deserialize)]
struct Target {
    src_path: PathBuf,
}

#[derive(Deserialize)]
struct Diagnostic {
    level: String,
    message: String,
    code: Option<Code>,
    spans: Vec<Span>,
    children: Vec<Diagnostic>,
}

#[derive(Deserialize)]
struct Code {
    code: String,
}

/// Columns count characters from 1. Byte offsets would not do: `submit` builds the student's own
/// files, which may have other line endings than the graded ones.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Span {
    file_name: String,
    line_start: usize,
    column_start: usize,
    column_end: usize,
}

/// Turns off the lints that are errors in Cargo's JSON `messages`, without moving any line. Returns
/// whether `sources` has changed, in which case the build should be repeated.
pub fn relax(messages: &str, sources: &mut Files) -> bool {
    // Find the lints that are errors. Each is denied by an attribute, whose lint name will be
    // replaced, or by default, in which case it will be allowed for the whole crate.
    let mut denied_names = BTreeSet::new();
    let mut denied_by_default = BTreeSet::new();
    for line in messages.lines().filter_map(|line| serde_json::from_str::<Line>(line).ok()) {
        let Line { target, message } = line;
        let Some(Code { code }) = message.code else { continue };
        if message.level != "error" || !is_lint_name(&code) || ENFORCED.contains(&&*code) {
            continue;
        }
        match message.children.into_iter().find(|note| note.message == ATTRIBUTE_NOTE) {
            Some(note) => denied_names.extend(note.spans),
            None => {
                denied_by_default.insert((target.src_path, code));
            }
        }
    }

    // Edit from the end of each file, so that the other positions stay valid.
    let mut has_changed = false;
    for name in denied_names.iter().rev() {
        has_changed |= replace_name(sources, name);
    }
    for (crate_root, lint) in &denied_by_default {
        has_changed |= allow_in_crate(sources, crate_root, lint);
    }
    has_changed
}

/// Returns whether the text looks like a lint's name. Other errors have codes such as `E0308`.
fn is_lint_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
}

/// Replaces the lint name at `span` with [`IGNORED_LINT`]. Returns whether it has done so.
fn replace_name(sources: &mut Files, span: &Span) -> bool {
    let Some(bytes) = sources.get_mut(&span.file_name.replace('\\', "/")) else { return false };
    let Some(range) = str::from_utf8(bytes).ok().and_then(|text| find_name(text, span)) else {
        return false;
    };
    bytes.splice(range, IGNORED_LINT.bytes());
    true
}

/// Returns the byte range of a span, provided that it is a lint's name. The source has already been
/// scanned for forbidden code, so nothing else may change.
fn find_name(text: &str, span: &Span) -> Option<Range<usize>> {
    let earlier_lines = text.split_inclusive('\n').take(span.line_start.checked_sub(1)?);
    let line_offset: usize = earlier_lines.map(str::len).sum();
    let rest = &text[line_offset..];
    let start = line_offset + column_offset(rest, span.column_start)?;
    let end = line_offset + column_offset(rest, span.column_end)?;
    if is_lint_name(text.get(start..end)?) { Some(start..end) } else { None }
}

/// Returns the byte offset of a column, which counts characters from 1.
fn column_offset(text: &str, column: usize) -> Option<usize> {
    let (offset, _) = text.char_indices().nth(column.checked_sub(1)?)?;
    Some(offset)
}

/// Allows a lint at the start of a crate's root file. Returns whether that has changed the file.
fn allow_in_crate(sources: &mut Files, crate_root: &Path, lint: &str) -> bool {
    // `crate_root` is absolute, so find the longest of the relative paths that it ends with.
    let candidates = sources.iter_mut().filter(|(path, _)| crate_root.ends_with(path));
    let Some((_, text)) = candidates.max_by_key(|(path, _)| path.len()) else { return false };
    let attribute = format!("#![allow({lint})] ");
    if text.starts_with(attribute.as_bytes()) {
        return false;
    }
    text.splice(..0, attribute.bytes());
    true
}
