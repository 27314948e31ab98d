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
    /// The number of rules that may have overlooked a violation for that reason.
    partly_checked: usize,
    waived: Vec<&'static str>,
    /// The rule and the sentence of each warning.
    warnings: Vec<(&'static str, String)>,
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

impl ViolatedRule {
    /// `indexes` has the index of each record on the page.
    fn new(violation: &Violation, indexes: &FxHashMap<Stamp, usize>) -> ViolatedRule {
        let mut witnesses = Vec::new();
        for witness in &violation.witnesses {
            let index = indexes.get(&witness.at).copied();
            witnesses.push((index, witness.at.to_string(), witness.note.clone()));
        }
        ViolatedRule {
            rule: violation.rule.id,
            says: violation.rule.sentence,
            source: violation.rule.source,
            sentence: violation.sentence.clone(),
            expected: violation.expected.clone(),
            witnesses,
        }
    }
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
        let broken =
            violations.iter().map(|violation| ViolatedRule::new(violation, &indexes)).collect();

        let mut held = 0;
        let mut obligations = 0;
        let mut unknown = Vec::new();
        for (info, verdict) in verdicts.iter() {
            match verdict {
                Verdict::Pass(met_count) => {
                    held += 1;
                    obligations += met_count;
                }
                Verdict::Unknown(reason) => unknown.push((info.id, reason.clone())),
                Verdict::Vacuous | Verdict::Fail(_) => {}
            }
        }

        let warnings = verdicts.warnings().iter().map(|warning| &warning.violation);
        let overall = match verdicts.overall() {
            Overall::Pass => "pass",
            Overall::Fail => "fail",
            Overall::Unknown => "unknown",
        };
        Summary {
            overall,
            held,
            obligations,
            partly_checked: verdicts.partly_checked().len(),
            not_checked: verdicts.not_checked().len(),
            waived: verdicts.waived().iter().map(|rule| rule.id).collect(),
            warnings: warnings.map(|it| (it.rule.id, it.sentence.clone())).collect(),
            broken,
            unknown,
        }
    }
}
