//! Formats a violation for the user: what happened, the rule, what should have happened, and the
//! witnesses in columns.

use crate::columns::{ColumnOptions, Margin, render, wrap};
use crate::{Overwrite, Violation};
use owo_colors::OwoColorize;
use std::collections::BTreeMap;
use std::fmt::Write;
use tracecheck_schema::{Record, Stamp};

/// Explains a violation in lines of at most 80 columns, without colours. `records` looks up a
/// record by its stamp; a witness whose record is unavailable is listed by its stamp alone.
pub fn explain_violation<'a>(
    v: &Violation,
    records: impl Fn(Stamp) -> Option<&'a Record>,
) -> String {
    explain_violation_with(v, records, &ColumnOptions::default())
}

/// Explains a violation using the colours and width from `options`. The nodes and notes in
/// `options` are ignored.
pub fn explain_violation_with<'a>(
    v: &Violation,
    records: impl Fn(Stamp) -> Option<&'a Record>,
    options: &ColumnOptions,
) -> String {
    explain_with_margin(v, records, &BTreeMap::new(), options, Margin::Seconds)
}

pub(crate) fn explain_with_margin<'a>(
    v: &Violation,
    records: impl Fn(Stamp) -> Option<&'a Record>,
    overwrites: &BTreeMap<Stamp, Overwrite>,
    options: &ColumnOptions,
    margin: Margin,
) -> String {
    let mut out = String::new();
    let mut push_paragraph = |head: &str, text: &str| {
        let width = options.width.saturating_sub(head.chars().count() + 1).max(20);
        for (index, line) in wrap(text, width).iter().enumerate() {
            let prefix =
                if index == 0 { head.to_owned() } else { " ".repeat(head.chars().count()) };
            let prefix = if options.color { prefix.bold().to_string() } else { prefix };
            let _ = writeln!(out, "{prefix} {line}");
        }
    };
    push_paragraph(v.rule.id, &v.sentence);
    push_paragraph("  rule:    ", v.rule.sentence);
    // A project's rule has no source, and what it adds is a hint about the rule itself.
    let is_custom = v.rule.source.is_empty();
    if !is_custom {
        push_paragraph("  source:  ", v.rule.source);
    }
    if let Some(expected) = &v.expected {
        push_paragraph(if is_custom { "  hint:    " } else { "  expected:" }, expected);
    }
    let witnesses: Vec<&Record> =
        v.witnesses.iter().filter_map(|witness| records(witness.at)).collect();
    if !witnesses.is_empty() {
        let annotated_witnesses = v.witnesses.iter().filter(|witness| !witness.note.is_empty());
        let notes = annotated_witnesses.map(|witness| (witness.at, witness.note.clone())).collect();
        out.push('\n');
        let options = ColumnOptions { nodes: None, notes, ..options.clone() };
        out.push_str(&render(&witnesses, overwrites, &options, margin));
    }
    for witness in v.witnesses.iter().filter(|witness| records(witness.at).is_none()) {
        let _ = writeln!(out, "  {}: {}", witness.at, witness.note);
    }
    out
}
