//! The judge's verdict as shown on a page.

use crate::{Overall, Verdict, Verdicts, Violation};
use rustc_hash::FxHashMap;
use serde::Serialize;
use tracecheck_schema::{Record, Stamp};

/// The verdict on the whole run, and on the rules that were violated or are unknown.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Summary {
    overall: &'static str,
    /// The number of rules that held.
    held: usize,
    /// The total number of obligations that were met.
    obligations: u64,
    /// The number of rules that need events which the recorder does not write.
    not_checked: usize,
    broken: Vec<ViolatedRule>,
    /// Rules that could not be judged, with the reason.
    unknown: Vec<(&'static str, String)>,
}

/// A violated rule.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ViolatedRule {
    rule: &'static str,
    says: &'static str,
    source: &'static str,
    sentence: String,
    expected: Option<String>,
    /// The witness records, each with its index (if it is on the page), name and note.
    witnesses: Vec<(Option<usize>, String, String)>,
}

impl Summary {
    pub(super) fn new(
        verdicts: &Verdicts,
        violations: &[Violation],
        records: &[Record],
    ) -> Summary {
        let indexes: FxHashMap<Stamp, usize> = if violations.is_empty() {
            FxHashMap::default()
        } else {
            records.iter().enumerate().map(|(index, record)| (record.at, index)).collect()
        };
        let to_violated_rule = |violation: &Violation| ViolatedRule {
            rule: violation.rule.id,
            says: violation.rule.sentence,
            source: violation.rule.source,
            sentence: violation.sentence.clone(),
            expected: violation.expected.clone(),
            witnesses: violation
                .witnesses
                .iter()
                .map(|witness| {
                    (
                        indexes.get(&witness.at).copied(),
                        witness.at.to_string(),
                        witness.note.clone(),
                    )
                })
                .collect(),
        };
        let mut passed = 0;
        let mut obligations = 0;
        let mut unknown = Vec::new();
        for (info, verdict) in verdicts.iter() {
            match verdict {
                Verdict::Pass(met_count) => {
                    (passed, obligations) = (passed + 1, obligations + met_count)
                }
                Verdict::Unknown(reason) => unknown.push((info.id, reason.clone())),
                Verdict::Vacuous | Verdict::Fail(_) => {}
            }
        }
        let overall = match verdicts.overall() {
            Overall::Pass => "pass",
            Overall::Fail => "fail",
            Overall::Unknown => "unknown",
        };
        Summary {
            overall,
            held: passed,
            obligations,
            not_checked: verdicts.not_checked().len(),
            broken: violations.iter().map(to_violated_rule).collect(),
            unknown,
        }
    }
}
