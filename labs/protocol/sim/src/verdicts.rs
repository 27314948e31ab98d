//! Adds the verdicts of a project's rules to a run, which is then cut off at the first violation.

use crate::cluster::{Additions, FailedRequirement};
use labrpc::schema::KitEvent;
use protocol::{Rule, Trace, Violation};
use scenario::{Abort, Ending, Run, catch_panic};
use std::sync::LazyLock;
use tracecheck::{RuleInfo, Verdict};
use tracecheck_rules::recorded::{function_in_tests, rules_event};

pub(crate) static LINEARIZABILITY: RuleInfo = RuleInfo::custom(
    "linearizability",
    "Every operation appears to take effect at one instant between its call and its return.",
    "",
);

/// Stands for the test's histories in a trace's list of rules.
static HISTORIES_RULE: LazyLock<Rule> = LazyLock::new(|| function_in_tests(&LINEARIZABILITY));

/// Judges a finished run by the rules, and by the histories and requirements that its test added.
pub(crate) fn add(run: &mut Run, rules: &'static [Rule], additions: &Additions) {
    let histories = &additions.histories;
    let trace = Trace::new(&run.records, &run.header.servers);

    for rule in rules {
        let (info, verdict) = match catch_panic(|| rule.verdict(&trace)) {
            Ok(judged) => judged,
            Err(panic) => (&rule.info, trace.verdict(&rule.info, Err(panicked("rule", &panic)))),
        };
        run.verdicts.push(info, verdict);
    }

    for judge in histories.borrow().iter() {
        let result = match catch_panic(judge) {
            Ok(Ok(0)) => Err(Violation::undecided(
                "no operation in the history returned a result.".to_owned(),
            )),
            Ok(result) => result,
            Err(panic) => Err(panicked("model", &panic)),
        };
        run.verdicts.push(&LINEARIZABILITY, trace.verdict(&LINEARIZABILITY, result));
    }

    let failure = additions.failure.take();
    let requirement = failure.as_ref().map(|failure| failure.requirement);
    if let Some(FailedRequirement { requirement, violation }) = failure {
        run.verdicts.push(requirement, trace.verdict(requirement, Err(violation)));
    }
    if let Some(model) = protocol::unchecked_model(&trace) {
        let reason = format!(
            "no rule checks the operations of `{model}`. Add one with `.check(linearizable(…))`."
        );
        run.verdicts.push(&LINEARIZABILITY, Verdict::Unknown(reason));
    }

    if !histories.borrow().is_empty() {
        declare_linearizability(run, rules);
    }
    stop_at_first_violation(run, rules, requirement);
}

fn panicked(culprit: &str, panic: &str) -> Violation {
    Violation::undecided(format!("your {culprit} panicked: {panic}"))
}

/// Adds linearizability to the list of rules in the trace's first record. Other programs cannot
/// check the test's histories, and would otherwise let the trace pass.
fn declare_linearizability(run: &mut Run, rules: &[Rule]) {
    if let Some(record) = run.records.first_mut()
        && matches!(KitEvent::decode(&record.event), Some(KitEvent::Rules { .. }))
    {
        record.event = rules_event(rules.iter().chain([&*HISTORIES_RULE]));
    }
}

/// Cuts the run off at its first violation. What follows is often only a consequence, including a
/// timeout or a panic. `requirement` is the one with which the test has ended the run, if any.
fn stop_at_first_violation(run: &mut Run, rules: &[Rule], requirement: Option<&RuleInfo>) {
    // A rule without witnesses may have failed only because something else ended the run early.
    let is_interrupted =
        !matches!(run.ending, Ending::Completed | Ending::Aborted(Abort::TimeUp(_)));
    let may_be_consequence = |violation: &tracecheck::Violation| {
        is_interrupted
            && violation.witnesses.is_empty()
            && rules.iter().any(|rule| rule.info == *violation.rule)
    };
    let first = run
        .verdicts
        .failed()
        .filter(|violation| !may_be_consequence(violation))
        .map(|violation| (records_needed(run, rules, violation), violation))
        .min_by_key(|(end, _)| *end);
    let Some((end, violation)) = first else { return };
    run.ending = Ending::Violation(violation.clone());

    // The test has judged everything up to the end, which can be long after the last witness.
    if requirement == Some(violation.rule) {
        return;
    }
    run.records.truncate(end);
    run.virtual_ns = run.records.last().map_or(0, |record| record.t_ns);
}

/// Returns the number of records that show a violation: usually those up to its last witness.
fn records_needed(run: &Run, rules: &[Rule], violation: &tracecheck::Violation) -> usize {
    let record_count = run.records.len();
    let Some(witness) = violation.witnesses.last() else { return record_count };
    let Some(witness_index) = run.records.iter().position(|record| record.at == witness.at) else {
        return record_count;
    };
    let Some(rule) = rules.iter().find(|rule| rule.info == *violation.rule) else {
        return witness_index + 1;
    };

    // A violation that only the complete run shows, such as a missing event, needs all records.
    let trace = Trace::new(&run.records[..=witness_index], &run.header.servers);
    let is_violated = catch_panic(|| rule.judge(&trace).is_err_and(|error| !error.is_undecided));
    if is_violated == Ok(true) { witness_index + 1 } else { record_count }
}
