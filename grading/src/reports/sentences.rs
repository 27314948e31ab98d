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
    let is_scenario_source = |path: &str| {
        (path.contains("/tests/labs/")
            || ["labs/monitors/", "labs/adversary/"].iter().any(|kit| path.starts_with(kit)))
            && path.ends_with(".rs")
    };
    for (path, source) in files
        .iter()
        .filter(|(path, _)| is_scenario_source(path) && !KIT_ONLY_FILES.contains(&&***path))
    {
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

/// Collects the messages of every function that calls `unmet`.
fn collect(tokens: TokenStream, messages: &mut Vec<String>) {
    let mut in_function = false;
    for token in tokens {
        match token {
            TokenTree::Ident(name) if name == "fn" => in_function = true,
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                if std::mem::take(&mut in_function) {
                    let mut names = Vec::new();
                    let mut strings = Vec::new();
                    flatten(group.stream(), &mut names, &mut strings);
                    let is_message =
                        |text: &String| text.ends_with('.') && text.split_whitespace().count() >= 4;
                    if names.iter().any(|name| name == "unmet") {
                        messages.extend(strings.into_iter().filter(is_message));
                    }
                } else {
                    collect(group.stream(), messages);
                }
            }
            _ => {}
        }
    }
}

/// Collects every name and string among the tokens, at any depth.
fn flatten(tokens: TokenStream, names: &mut Vec<String>, strings: &mut Vec<String>) {
    for token in tokens {
        match token {
            TokenTree::Group(group) => flatten(group.stream(), names, strings),
            TokenTree::Ident(name) => names.push(name.to_string()),
            TokenTree::Literal(literal) => {
                strings.extend(
                    syn::parse_str::<syn::LitStr>(&literal.to_string())
                        .map(|literal| literal.value()),
                );
            }
            TokenTree::Punct(_) => {}
        }
    }
}

/// Returns the fixed parts of a message, without the placeholders.
fn literal_parts(message: &str) -> Vec<&str> {
    let message = message.strip_suffix('.').unwrap_or(message);
    let pieces = message.split('{').enumerate().map(|(index, part)| match index {
        0 => part,
        _ => part.split_once('}').map_or("", |(_, rest)| rest),
    });
    pieces.filter(|piece| !piece.trim().is_empty()).collect()
}

fn occurs_in(text: &str, pieces: &[&str]) -> bool {
    let Some((first, rest)) = pieces.split_first() else { return true };
    text.match_indices(first).any(|(offset, _)| {
        let mut after = &text[offset + first.len()..];
        rest.iter().all(|piece| match after.find(piece) {
            Some(offset) if offset <= MAX_PLACEHOLDER_CHARS => {
                after = &after[offset + piece.len()..];
                true
            }
            _ => false,
        })
    })
}

/// Returns the text on one line, regardless of how it was wrapped.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<&str>>().join(" ")
}
