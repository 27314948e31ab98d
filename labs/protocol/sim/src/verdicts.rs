//! Adds the verdicts of a project's rules to a run, which is then cut off at the first violation.

use crate::cluster::Histories;
use protocol::{Rule, Trace, Violation};
use scenario::{Ending, Run};
use tracecheck::{RuleInfo, Verdict};

pub(crate) static LINEARIZABILITY: RuleInfo = RuleInfo::custom(
    "linearizability",
    "Every operation appears to take effect at one instant between its call and its return.",
    "",
);

pub(crate) fn add(run: &mut Run, rules: &'static [Rule], histories: &Histories) {
    // The only expectation is that clients return, and by then the servers have had their time.
    let is_complete = matches!(run.ending, Ending::Completed | Ending::Expectation(_));
    let trace = Trace::new(&run.records, &run.header.servers, is_complete);
    let mut results: Vec<_> = rules.iter().map(|rule| (&rule.info, rule.judge(&trace))).collect();
    results.extend(histories.borrow().iter().map(|judge| {
        let no_result_error =
            || Violation::undecided("no operation in the history returned a result.".to_owned());
        (
            &LINEARIZABILITY,
            judge().and_then(|count| if count > 0 { Ok(count) } else { Err(no_result_error()) }),
        )
    }));
    for (rule, result) in results {
        let verdict = verdict(run, rule, result);
        run.verdicts.push(rule, verdict);
    }
    stop_at_first_violation(run, rules);
}

fn verdict(run: &Run, rule: &'static RuleInfo, result: Result<usize, Violation>) -> Verdict {
    match result {
        Ok(0) => Verdict::Vacuous,
        Ok(count) => Verdict::Pass(count as u64),
        Err(Violation { message, is_undecided: true, .. }) => {
            Verdict::Unknown(tracecheck::escape_control(&message))
        }
        Err(Violation { message, mut witnesses, .. }) => {
            witnesses.sort_by_cached_key(|witness| {
                run.records.iter().position(|record| record.at == witness.at)
            });
            for witness in &mut witnesses {
                witness.note = tracecheck::escape_control(&witness.note);
            }
            let sentence = tracecheck::escape_control(&message);
            Verdict::Fail(tracecheck::Violation {
                rule,
                sentence,
                witnesses,
                expected: None,
                loses_data: false,
            })
        }
    }
}

/// What follows a violation is often only its consequence, including a timeout or a panic.
fn stop_at_first_violation(run: &mut Run, rules: &[Rule]) {
    // A violation that only the complete run shows, such as a missing event, needs all records.
    let end = |violation: &tracecheck::Violation| {
        let last = violation
            .witnesses
            .last()
            .and_then(|last| run.records.iter().position(|record| record.at == last.at));
        let rule = rules.iter().find(|rule| rule.info == *violation.rule);
        let is_shown = |last: &usize| {
            let trace = Trace::new(&run.records[..=*last], &run.header.servers, false);
            rule.is_none_or(|rule| rule.judge(&trace).is_err())
        };
        last.filter(is_shown).map_or(run.records.len(), |last| last + 1)
    };
    let first = run
        .verdicts
        .failed()
        .map(|violation| (end(violation), violation))
        .min_by_key(|(end, _)| *end);
    let Some((end, violation)) = first else { return };
    run.ending = Ending::Violation(violation.clone());
    run.records.truncate(end);
    run.virtual_ns = run.records.last().map_or(0, |record| record.t_ns);
}
