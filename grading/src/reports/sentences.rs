//! `cargo kit reports --sentences FILE`: lists the scenario failure messages that no planted bug
//! triggers.
//!
//! Each scenario describes its expectations in its own words. If no bug triggers a message, either
//! the corpus lacks a mutant, or a rule always fails first and the expectation is useless.

use crate::json_lines::{Finding, Line};
use anyhow::anyhow;
use labs::error::CliError;
use labs::files::Files;
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use std::path::Path;
use std::process::ExitCode;

/// Files whose messages appear only if the kit itself is wrong, because rules detect the same
/// problem earlier.
pub const KIT_ONLY_FILES: [&str; 2] =
    ["labs/monitors/src/raft/deliveries.rs", "raft/tests/labs/explore/mod.rs"];
/// Shorter strings are not treated as messages.
const MIN_WORDS: usize = 4;
/// Maximum number of characters that a single message placeholder can match.
const MAX_PLACEHOLDER_CHARS: usize = 250;

pub(super) fn main(files: &Files, file: &Path) -> Result<ExitCode, CliError> {
    let text = tracecheck::text::read(file)
        .map_err(|error| CliError::usage(format!("cannot read {}: {error}", file.display())))?;
    let mut reports = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line: Line = serde_json::from_str(line).map_err(|error| {
            CliError::usage(format!(
                "{} is not the output of `cargo kit mutants --full --format json`: line {number}: \
                 {error}",
                file.display()
            ))
        })?;
        if let Line::Mutant(line) = line {
            let report_of = |finding: &Finding| finding.report.as_deref().map(one_line);
            reports.extend(line.findings.iter().filter_map(report_of));
        }
    }
    let (count, untriggered) = untriggered_messages(files, &reports)?;
    for message in &untriggered {
        println!("{message}");
    }
    eprintln!("{} of {count} messages did not appear in any report.", untriggered.len());
    Ok(if untriggered.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

/// Returns the number of messages in the scenarios, and the messages that appear in none of these
/// reports, each with its file.
///
/// # Errors
/// Returns an error if a source file is not valid Rust.
pub fn untriggered_messages(
    files: &Files,
    reports: &[String],
) -> anyhow::Result<(usize, Vec<String>)> {
    let mut count = 0;
    let mut untriggered = Vec::new();
    for (path, source) in files.iter().filter(|(path, _)| is_scenario_source(path)) {
        let source: TokenStream = String::from_utf8_lossy(source)
            .parse()
            .map_err(|error| anyhow!("{path} is not valid Rust: {error}"))?;
        let mut messages = Vec::new();
        collect(source, &mut messages);
        count += messages.len();
        messages.retain(|message| {
            let message = one_line(message);
            !reports.iter().any(|report| occurs_in(report, &literal_parts(&message)))
        });
        untriggered.extend(messages.into_iter().map(|message| format!("{path}: {message}")));
    }
    Ok((count, untriggered))
}

/// Returns whether a file can contain messages that a planted bug should trigger.
fn is_scenario_source(path: &str) -> bool {
    let has_expectations = path.contains("/tests/labs/")
        || path.starts_with("labs/monitors/")
        || path.starts_with("labs/adversary/");
    has_expectations && path.ends_with(".rs") && !KIT_ONLY_FILES.contains(&path)
}

/// Collects the messages of every function that calls `unmet`.
fn collect(tokens: TokenStream, messages: &mut Vec<String>) {
    // The first braces after `fn` are the function's body. Other braces may contain functions.
    let mut in_signature = false;
    for token in tokens {
        match token {
            TokenTree::Ident(name) if name == "fn" => in_signature = true,
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                if in_signature {
                    collect_from_body(group.stream(), messages);
                } else {
                    collect(group.stream(), messages);
                }
                in_signature = false;
            }
            _ => {}
        }
    }
}

/// If a function calls `unmet`, collects those of its strings that are sentences.
fn collect_from_body(body: TokenStream, messages: &mut Vec<String>) {
    let mut names = Vec::new();
    let mut strings = Vec::new();
    flatten(body, &mut names, &mut strings);
    if names.iter().any(|name| name == "unmet") {
        strings.retain(|text| text.ends_with('.') && text.split_whitespace().count() >= MIN_WORDS);
        messages.extend(strings);
    }
}

/// Collects every name and string among the tokens, at any depth.
fn flatten(tokens: TokenStream, names: &mut Vec<String>, strings: &mut Vec<String>) {
    for token in tokens {
        match token {
            TokenTree::Group(group) => flatten(group.stream(), names, strings),
            TokenTree::Ident(name) => names.push(name.to_string()),
            TokenTree::Literal(literal) => {
                if let Ok(string) = syn::parse_str::<syn::LitStr>(&literal.to_string()) {
                    strings.push(string.value());
                }
            }
            TokenTree::Punct(_) => {}
        }
    }
}

/// Returns the fixed parts of a message, without the placeholders.
fn literal_parts(message: &str) -> Vec<&str> {
    let message = message.strip_suffix('.').unwrap_or(message);
    let mut pieces = message.split('{');
    let mut parts = vec![pieces.next().unwrap_or_default()];
    // Every later piece starts inside a placeholder.
    for piece in pieces {
        if let Some((_, after_placeholder)) = piece.split_once('}') {
            parts.push(after_placeholder);
        }
    }
    parts.retain(|part| !part.trim().is_empty());
    parts
}

/// Returns whether the text contains these pieces of a message, with placeholders between them.
fn occurs_in(text: &str, pieces: &[&str]) -> bool {
    let Some((first, rest)) = pieces.split_first() else { return true };
    text.match_indices(first).any(|(offset, _)| continues_with(&text[offset + first.len()..], rest))
}

/// Returns whether the text starts with these pieces, each after at most one placeholder's text.
fn continues_with(mut text: &str, pieces: &[&str]) -> bool {
    for piece in pieces {
        match text.find(piece) {
            Some(offset) if offset <= MAX_PLACEHOLDER_CHARS => text = &text[offset + piece.len()..],
            _ => return false,
        }
    }
    true
}

/// Returns the text on one line, regardless of how it was wrapped.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<&str>>().join(" ")
}
