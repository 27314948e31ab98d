//! Less information never gives a wrong verdict. If a test here fails, a rule relies on something
//! that is not among its `needs`.

use crate::cases;
use crate::reducer::{Causes, Field, Run, lab_runs};
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use tracecheck::schema::Action;
use tracecheck::{Offline, Overall, Verdict, Verdicts};

const RANDOM_RECORDERS: usize = 30;

/// Hand-made cases that leave out events which a real run would have, so that a single record
/// bears all the evidence.
const SKETCHES: [&str; 8] = [
    // Only the state shows that the message was created before the vote.
    "DS5: sends in the step in which it votes for its successor",
    // Half a step is recorded.
    "E8: crashed before the refusal",
    "S3: receives a message from a coordinator",
    "E9: a commit after the leader's own write",
    // A log or a snapshot comes from nowhere.
    "L4: committed before the trace began",
    "L5: a different operation on the same server",
    "L8: again after a restart",
    "L8: after a snapshot",
];

/// The rules about how a trace is written. Their violations disappear with the faulty record.
const FORMAT_RULES: [&str; 4] = ["T1", "T2", "T3", "S1"];

fn judge_declaring(run: &Run, declared: Option<&[Action]>) -> Verdicts {
    let mut judge = Offline::new(&run.header).for_other_recorder(declared);
    for (line, record) in (2..).zip(&run.records) {
        judge.push(line, record.clone());
    }
    judge.finish(false).0
}

fn judge(run: &Run) -> Verdicts {
    judge_declaring(run, run.declared.as_deref())
}

/// Judges a trace whose header says that nothing is omitted.
fn judge_complete(run: &Run) -> Verdicts {
    let mut declared = Action::ALL.to_vec();
    declared.retain(|action| *action != Action::SystemReady);
    judge_declaring(run, Some(&declared))
}

/// Returns the runs of the labs and the cases of every rule, if they have this verdict.
fn runs_with(overall: Overall) -> Vec<Run> {
    let mut runs = lab_runs();
    for case in cases::all() {
        let name = format!("{}: {}", case.rule, case.name);
        runs.push(Run::new(name, case.script.header, case.script.records));
    }
    runs.retain(|run| {
        !SKETCHES.contains(&run.name.as_str()) && judge_complete(run).overall() == overall
    });
    runs
}

/// One example for each rule and reduction.
#[derive(Default)]
struct Problems(BTreeMap<String, String>);

impl Problems {
    fn add(&mut self, rule: &str, reduction: &str, run: &Run, sentence: &str) {
        let example = || format!("[{}] {sentence}", run.name);
        self.0.entry(format!("{rule} {reduction}")).or_insert_with(example);
    }

    fn assert_none(&self) {
        assert!(self.0.is_empty(), "{:#?}", self.0);
    }
}

#[test]
fn a_correct_run_never_fails() {
    let mut problems = Problems::default();
    for run in runs_with(Overall::Pass) {
        for reduced in run.reductions() {
            for violation in judge(&reduced).failed() {
                problems.add(violation.rule.id, &reduced.name, &run, &violation.sentence);
            }
        }
    }
    problems.assert_none();
}

#[test]
fn a_correct_run_passes_without_several_kinds_of_events() {
    let mut problems = Problems::default();
    let mut random = rand_pcg::Pcg64::seed_from_u64(1);
    for run in lab_runs() {
        // What a scripted server does shows only in its messages.
        if judge_complete(&run).overall() != Overall::Pass || !run.header.scripted.is_empty() {
            continue;
        }
        for share in [0.1, 0.2, 0.5].into_iter().cycle().take(RANDOM_RECORDERS) {
            let mut omitted = Vec::from_iter(run.optional_events());
            omitted.retain(|_| random.random_bool(share));
            let mut reduced = run.without(&omitted, Causes::Kept);
            let mut name = reduced.name.clone();
            if random.random_bool(share) {
                reduced = reduced.without_field(Field::State);
                name += ", stateless";
            }

            for (rule, verdict) in judge(&reduced).iter() {
                match verdict {
                    Verdict::Fail(it) => problems.add(rule.id, &name, &run, &it.sentence),
                    Verdict::Unknown(reason) => problems.add(rule.id, &name, &run, reason),
                    Verdict::Pass(_) | Verdict::Vacuous => {}
                }
            }
        }
    }
    problems.assert_none();
}

#[test]
fn a_faulty_run_passes_only_if_its_rule_is_named() {
    let mut problems = Problems::default();
    for run in runs_with(Overall::Fail) {
        let complete = judge_complete(&run);
        for reduced in run.reductions() {
            let verdicts = judge(&reduced);
            if verdicts.overall() != Overall::Pass {
                continue;
            }
            let named = [verdicts.not_checked(), verdicts.partly_checked()].concat();
            for violation in complete.failed() {
                if !FORMAT_RULES.contains(&violation.rule.id)
                    && named.iter().all(|it| it.rule != violation.rule)
                {
                    problems.add(violation.rule.id, &reduced.name, &run, &violation.sentence);
                }
            }
        }
    }
    problems.assert_none();
}

#[test]
fn an_event_that_did_not_happen_turns_off_no_rule() {
    let mut problems = Problems::default();
    for run in lab_runs() {
        let verdicts = judge(&run);
        for (rule, verdict) in judge_complete(&run).iter() {
            if *verdict != Verdict::Vacuous && verdicts.get(rule.id) != Some(verdict) {
                let skipped = verdicts.not_checked().iter().find(|it| it.rule == rule);
                problems.add(rule.id, &format!("{skipped:?}"), &run, verdict.word());
            }
        }
    }
    problems.assert_none();
}
