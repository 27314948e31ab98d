//! The results for all generated mutants, by part and by kind of change.

use super::harmless::Explanations;
use super::{GeneratedMutant, Outcome, Sources};
use crate::json_lines::Finding;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::{Display, Write};

/// Returns one mutant's result as a line of JSON.
pub(super) fn json(
    generated: &GeneratedMutant,
    outcome: &Outcome,
    sources: &Sources,
    explanations: &Explanations,
) -> String {
    let text = sources.text(&generated.path);
    let outcome_json = match outcome {
        Outcome::Killed(cause) => json!({ "verdict": "killed", "finding": finding_json(cause) }),
        Outcome::NotJudged(cause) => {
            json!({ "verdict": "not-judged", "finding": finding_json(cause) })
        }
        Outcome::Survived { differing_runs, first_difference } => json!({
            "verdict": "survived",
            "differ": differing_runs,
            "first": first_difference,
            "harmless": explanations.reason_for(generated, sources),
        }),
    };
    json!({
        "file": generated.path,
        "line": generated.mutant.line,
        "function": generated.function,
        "lab": generated.lab,
        "kind": generated.mutant.kind.name(),
        "change": generated.mutant.describe(text),
        "from": generated.mutant.at.start,
        "to": generated.mutant.at.end,
        "new": generated.mutant.new,
        "outcome": outcome_json,
    })
    .to_string()
}

fn finding_json(finding: &Finding) -> Value {
    json!({
        "scenario": finding.scenario,
        "seeds": finding.seeds,
        "by": finding.label(),
        "sentence": finding.message(),
    })
}

/// The columns of the tables: the total, and one for each [`Category`].
const COLUMNS: [&str; 5] = ["mutants", "found", "harmless", "missed", "not judged"];

/// How a mutant is counted. The values are indexes into [`COLUMNS`].
#[derive(Clone, Copy)]
enum Category {
    Found = 1,
    Harmless,
    Missed,
    NotJudged,
}

/// The numbers in a table, by row.
type Counts<'a> = BTreeMap<&'a str, [usize; COLUMNS.len()]>;

/// Returns the tables, and a line for each surviving mutant without an explanation.
pub(super) fn render_text(
    rows: &[(GeneratedMutant, Outcome)],
    sources: &Sources,
    explanations: &Explanations,
) -> String {
    let mut by_part = Counts::new();
    let mut by_kind = Counts::new();
    let mut missed = String::new();
    for (generated, outcome) in rows {
        let category = match outcome {
            Outcome::Killed(_) => Category::Found,
            Outcome::Survived { .. } if explanations.reason_for(generated, sources).is_some() => {
                Category::Harmless
            }
            Outcome::Survived { first_difference, .. } => {
                missed += &missed_line(generated, first_difference.as_ref(), sources);
                Category::Missed
            }
            Outcome::NotJudged(_) => Category::NotJudged,
        };
        count(&mut by_part, &generated.lab, category);
        count(&mut by_kind, generated.mutant.kind.name(), category);
    }
    format!("{}\n{}\n{missed}", format_table("part", &by_part), format_table("change", &by_kind))
}

fn count<'a>(counts: &mut Counts<'a>, name: &'a str, category: Category) {
    let row = counts.entry(name).or_default();
    row[0] += 1;
    row[category as usize] += 1;
}

fn format_table(title: &str, counts: &Counts<'_>) -> String {
    let mut out = format_row(title, &COLUMNS);
    for (name, row) in counts {
        out += &format_row(name, row);
    }
    out
}

fn format_row(name: &str, cells: &[impl Display]) -> String {
    let mut line = format!("{name:<18}");
    for cell in cells {
        let _ = write!(line, " {cell:>10}");
    }
    line + "\n"
}

/// Describes a surviving mutant, and the first run whose trace differs from the reference's.
fn missed_line(
    generated: &GeneratedMutant,
    first_difference: Option<&(String, u64)>,
    sources: &Sources,
) -> String {
    let traces = match first_difference {
        Some((scenario, seed)) => format!("different trace in {scenario}, seed {seed}"),
        None => "identical traces".to_owned(),
    };
    let GeneratedMutant { path, function, mutant, .. } = generated;
    let change = mutant.describe(sources.text(path));
    format!("{path}:{} {function}: {change} ({traces})\n", mutant.line)
}
