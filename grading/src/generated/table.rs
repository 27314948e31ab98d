//! The results for all generated mutants, by part and by kind of change.

use super::harmless::Explanations;
use super::run::RunId;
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
            "first": first_difference.as_ref().map(|run| (&run.scenario, run.seed)),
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

/// The headings of the columns that [`format_table`] prints.
const COLUMNS: [&str; 5] = ["mutants", "found", "harmless", "missed", "not judged"];

/// How a mutant is counted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Category {
    Found,
    Harmless,
    Missed,
    NotJudged,
}

/// The categories of the mutants in a table, by the name of their row.
type Categories<'a> = BTreeMap<&'a str, Vec<Category>>;

/// Returns the tables, and a line for each mutant that is neither caught nor explained.
pub(super) fn render_text(
    rows: &[(GeneratedMutant, Outcome)],
    sources: &Sources,
    explanations: &Explanations,
) -> String {
    let mut by_part = Categories::new();
    let mut by_kind = Categories::new();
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
            Outcome::NotJudged(finding) => {
                let change = describe(generated, sources);
                missed += &format!("{change} (not judged: {})\n", finding.message());
                Category::NotJudged
            }
        };
        by_part.entry(&generated.lab).or_default().push(category);
        by_kind.entry(generated.mutant.kind.name()).or_default().push(category);
    }
    format!("{}\n{}\n{missed}", format_table("part", &by_part), format_table("change", &by_kind))
}

fn format_table(title: &str, rows: &Categories<'_>) -> String {
    let mut out = format_row(title, &COLUMNS);
    for (name, categories) in rows {
        let count = |wanted| categories.iter().filter(|category| **category == wanted).count();
        let cells = [
            categories.len(),
            count(Category::Found),
            count(Category::Harmless),
            count(Category::Missed),
            count(Category::NotJudged),
        ];
        out += &format_row(name, &cells);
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
    first_difference: Option<&RunId>,
    sources: &Sources,
) -> String {
    let traces = match first_difference {
        Some(RunId { scenario, seed }) => format!("different trace in {scenario}, seed {seed}"),
        None => "identical traces".to_owned(),
    };
    format!("{} ({traces})\n", describe(generated, sources))
}

fn describe(generated: &GeneratedMutant, sources: &Sources) -> String {
    let GeneratedMutant { path, function, mutant, .. } = generated;
    let change = mutant.describe(sources.text(path));
    format!("{path}:{} {function}: {change}", mutant.line)
}
