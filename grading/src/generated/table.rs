//! The results for all generated mutants, by part and by kind of change.

use super::harmless::Explanations;
use super::{GeneratedMutant, Outcome, Sources};
use crate::json_lines::Finding;
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Returns one mutant's result as a line of JSON.
pub(super) fn json(
    one: &GeneratedMutant,
    outcome: &Outcome,
    sources: &Sources,
    arguments: &Explanations,
) -> String {
    let text = sources.text(&one.path);
    let finding = |finding: &Finding| json!({ "scenario": finding.scenario, "seeds": finding.seeds, "by": finding.label(), "sentence": finding.sentence() });
    let came = match outcome {
        Outcome::Killed(by) => json!({ "verdict": "killed", "finding": finding(by) }),
        Outcome::NotJudged(by) => json!({ "verdict": "not-judged", "finding": finding(by) }),
        Outcome::Survived { differ, first } => {
            json!({ "verdict": "survived", "differ": differ, "first": first, "harmless": arguments.reason_for(one, sources) })
        }
    };
    json!({
        "file": one.path, "line": one.mutant.line, "function": one.function, "lab": one.lab, "kind": one.mutant.kind.name(),
        "change": one.mutant.sentence(text), "from": one.mutant.at.start, "to": one.mutant.at.end, "new": one.mutant.new,
        "outcome": came,
    })
    .to_string()
}

/// The key by which a table groups mutants.
type Key = fn(&GeneratedMutant) -> String;

/// The columns of the tables.
const COLUMNS: [&str; 5] = ["mutants", "found", "harmless", "missed", "not judged"];

/// Returns the tables, and a line for each surviving mutant without an explanation.
pub(super) fn render_text(
    rows: &[(GeneratedMutant, Outcome)],
    sources: &Sources,
    arguments: &Explanations,
) -> String {
    let mut out = String::new();
    let mut missed = String::new();
    let by_part: Key = |one| one.lab.clone();
    let by_kind: Key = |one| one.mutant.kind.name().to_owned();
    let places: Vec<usize> = rows
        .iter()
        .map(|(one, outcome)| match outcome {
            Outcome::Killed(_) => 1,
            Outcome::Survived { .. } if arguments.reason_for(one, sources).is_some() => 2,
            Outcome::Survived { .. } => 3,
            Outcome::NotJudged(_) => 4,
        })
        .collect();
    for (title, key) in [("part", by_part), ("change", by_kind)] {
        let mut groups: BTreeMap<String, [usize; 5]> = BTreeMap::new();
        for ((one, _), place) in rows.iter().zip(&places) {
            let counts = groups.entry(key(one)).or_default();
            counts[0] += 1;
            counts[*place] += 1;
        }
        let line = |name: &str, cells: [String; 5]| {
            let cells = cells.map(|cell| format!(" {cell:>10}")).concat();
            format!("{name:<18}{cells}\n")
        };
        out.push_str(&line(title, COLUMNS.map(str::to_owned)));
        groups
            .iter()
            .for_each(|(name, counts)| out.push_str(&line(name, counts.map(|count| count.to_string()))));
        out.push('\n');
    }
    for ((one, outcome), _) in rows.iter().zip(&places).filter(|(_, place)| **place == 3) {
        let Outcome::Survived { first, .. } = outcome else { continue };
        let seen = match first {
            Some((scenario, seed)) => format!("different trace in {scenario}, seed {seed}"),
            None => "identical traces".to_owned(),
        };
        let sentence = one.mutant.sentence(sources.text(&one.path));
        let _ = writeln!(missed, "{}:{} {}: {sentence} ({seen})", one.path, one.mutant.line, one.function);
    }
    out + &missed
}
