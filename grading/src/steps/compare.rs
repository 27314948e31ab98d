//! Judges a run twice, as the kit's events and as steps, and compares the verdicts.

use super::convert::to_steps;
use anyhow::Context;
use tracecheck::read::Reader;
use tracecheck::schema::{Header, Record};
use tracecheck::{Offline, Verdict, Verdicts};

/// The rules about what a server reports to its service: a confirmed read, and a finished change.
/// [`to_steps`] writes neither.
const NOT_IN_STEPS: [&str; 2] = ["K4", "M5"];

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

/// An unsafe run may break another rule as steps, because they show less.
fn describe_difference(of_events: &Verdicts, of_steps: &Verdicts) -> Option<String> {
    match (of_events.failed().next(), of_steps.failed().next()) {
        (Some(_), Some(_)) => return None,
        (Some(_), None) => {
            let mut violations = of_events.failed();
            let missed = violations.find(|violation| !NOT_IN_STEPS.contains(&violation.rule.id))?;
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
