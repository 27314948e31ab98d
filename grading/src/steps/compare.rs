//! Judges a run twice, as the kit's events and as steps, and compares the verdicts.

use super::convert::to_steps;
use anyhow::Context;
use tracecheck::read::Reader;
use tracecheck::schema::{Header, Record};
use tracecheck::{Offline, Verdict, Verdicts};

/// The rules about what a server reports to its service: a confirmed read, and a finished change.
/// [`to_steps`] writes neither.
const NOT_IN_STEPS: [&str; 2] = ["K4", "M5"];
/// The rules with checks that only warn about steps: a late message of a former leader is like a
/// delayed one, and a log may be compacted before the snapshot that a leader offers is stored.
const WARNINGS_IN_STEPS: [&str; 2] = ["DS5", "L10"];

/// The result of judging one run in both forms.
#[derive(Debug)]
pub struct Comparison {
    /// The run as steps.
    pub steps: String,
    /// Whether its events violate a check on which safety rests.
    pub is_unsafe: bool,
    /// How the verdict on its steps differs, if it does.
    pub difference: Option<String>,
}

/// Like [`compare`], for the contents of a trace file.
pub fn compare_file(contents: &[u8]) -> anyhow::Result<Option<Comparison>> {
    let (header, mut reader) = Reader::open(contents).context("cannot read the header")?;
    let mut records = Vec::new();
    while let Some(next) = reader.next_record() {
        let (_, record) = next.context("cannot read a record")?;
        records.push(record);
    }
    Ok(compare(&header, records))
}

/// Judges a run in both forms. Returns `None` if it cannot be written as steps.
pub fn compare(header: &Header, records: Vec<Record>) -> Option<Comparison> {
    let steps = to_steps(header, &records)?;
    let mut judge = Offline::new(header).with_warnings();
    for (line, record) in (2..).zip(records) {
        judge.push(line, record);
    }
    let (mut of_events, _) = judge.finish(false);
    // A scenario's unmet expectation has a verdict too, but is not a rule.
    of_events.retain(|rule, _| tracecheck::rule(rule.id).is_some());

    let difference = match tracecheck::judge_text(&steps) {
        Ok((_, of_steps)) => describe_difference(&of_events, &of_steps),
        Err(error) => Some(format!("the steps are unreadable: {error}")),
    };
    Some(Comparison { steps, is_unsafe: of_events.failed().next().is_some(), difference })
}

/// Whether it is intended that steps pass although their events violate this rule.
fn may_pass_as_steps(rule: &str, of_steps: &Verdicts) -> bool {
    let has_warning = of_steps.warnings().iter().any(|warning| warning.violation.rule.id == rule);
    NOT_IN_STEPS.contains(&rule) || (has_warning && WARNINGS_IN_STEPS.contains(&rule))
}

/// An unsafe run may break another rule as steps, because they show less.
fn describe_difference(of_events: &Verdicts, of_steps: &Verdicts) -> Option<String> {
    match (of_events.failed().next(), of_steps.failed().next()) {
        (Some(_), Some(_)) => return None,
        (Some(_), None) => {
            let missed = of_events.failed().find(|it| !may_pass_as_steps(it.rule.id, of_steps))?;
            return Some(format!("only the events violate {missed}"));
        }
        (None, Some(violation)) => return Some(format!("only the steps violate {violation}")),
        (None, None) => {}
    }

    for (rule, verdict) in of_steps.iter() {
        if let Verdict::Unknown(reason) = verdict {
            return Some(format!("the steps leave {} unknown: {reason}", rule.id));
        }
    }
    let warning = of_steps.warnings().first().filter(|_| of_events.warnings().is_empty())?;
    Some(format!("only the steps have a warning, {}", warning.violation))
}
