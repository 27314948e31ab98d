//! The results for all generated mutants, by part and by kind of change.

use super::harmless::Explanations;
use super::{GeneratedMutant, Outcome, Sources};
use crate::json_lines::Finding;
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Returns one mutant's result as a line of JSON.
pub(super) fn json(
    generated: &GeneratedMutant,
    outcome: &Outcome,
    sources: &Sources,
    explanations: &Explanations,
) -> String {
    let text = sources.text(&generated.path);
    let finding = |finding: &Finding| json!({ "scenario": finding.scenario, "seeds": finding.seeds, "by": finding.label(), "sentence": finding.message() });
    let outcome_json = match outcome {
        Outcome::Killed(cause) => json!({ "verdict": "killed", "finding": finding(cause) }),
        Outcome::NotJudged(cause) => json!({ "verdict": "not-judged", "finding": finding(cause) }),
        Outcome::Survived { differing_runs, first_difference: first } => {
            json!({ "verdict": "survived", "differ": differing_runs, "first": first, "harmless": explanations.reason_for(generated, sources) })
        }
    };
    json!({
        "file": generated.path, "line": generated.mutant.line, "function": generated.function, "lab": generated.lab, "kind": generated.mutant.kind.name(),
        "change": generated.mutant.describe(text), "from": generated.mutant.at.start, "to": generated.mutant.at.end, "new": generated.mutant.new,
        "outcome": outcome_json,
    })
    .to_string()
}

/// The key by which a table groups mutants.
type KeyFn = fn(&GeneratedMutant) -> String;

/// The columns of the tables.
const COLUMNS: [&str; 5] = ["mutants", "found", "harmless", "missed", "not judged"];

/// Returns the tables, and a line for each surviving mutant without an explanation.
pub(super) fn render_text(
    rows: &[(GeneratedMutant, Outcome)],
    sources: &Sources,
    explanations: &Explanations,
) -> String {
    let mut out = String::new();
    let mut missed = String::new();
    let by_part: KeyFn = |mutant| mutant.lab.clone();
    let by_kind: KeyFn = |mutant| mutant.mutant.kind.name().to_owned();
    let columns: Vec<usize> = rows
        .iter()
        .map(|(generated, outcome)| match outcome {
            Outcome::Killed(_) => 1,
            Outcome::Survived { .. } if explanations.reason_for(generated, sources).is_some() => 2,
            Outcome::Survived { .. } => 3,
            Outcome::NotJudged(_) => 4,
        })
        .collect();
    for (title, key) in [("part", by_part), ("change", by_kind)] {
        let mut groups: BTreeMap<String, [usize; 5]> = BTreeMap::new();
        for ((generated, _), column) in rows.iter().zip(&columns) {
            let counts = groups.entry(key(generated)).or_default();
            counts[0] += 1;
            counts[*column] += 1;
        }
        let format_row = |name: &str, cells: [String; 5]| {
            let cells = cells.map(|cell| format!(" {cell:>10}")).concat();
            format!("{name:<18}{cells}\n")
        };
        out.push_str(&format_row(title, COLUMNS.map(str::to_owned)));
        for (name, counts) in &groups {
            out.push_str(&format_row(name, counts.map(|count| count.to_string())));
        }
        out.push('\n');
    }
    for ((generated, outcome), _) in rows.iter().zip(&columns).filter(|(_, column)| **column == 3) {
        let Outcome::Survived { first_difference: first, .. } = outcome else { continue };
        let traces = match first {
            Some((scenario, seed)) => format!("different trace in {scenario}, seed {seed}"),
            None => "identical traces".to_owned(),
        };
        let message = generated.mutant.describe(sources.text(&generated.path));
        let _ = writeln!(
            missed,
            "{}:{} {}: {message} ({traces})",
            generated.path, generated.mutant.line, generated.function
        );
    }
    out + &missed
}
