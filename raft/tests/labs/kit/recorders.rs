//! A property test of the judge: a correct run passes whichever kinds of events its recorder omits.

use super::evidence::{correct_runs, judge_offline};
use adversary::Dice;
use anyhow::ensure;
use labrpc::schema::{Action, Event, Node, Record, Stamp};
use std::collections::BTreeMap;
use tracecheck::{Offline, Verdict};

const RECORDERS_PER_RUN: u32 = 150;
/// The book requires these events from a Raft that has pre-votes or membership changes.
const REQUIRED: [Action; 3] = [Action::PreVoteRequest, Action::ConfigChange, Action::RunEnd];

pub(super) fn omitted_evidence_is_no_violation() -> anyhow::Result<()> {
    let mut problems = BTreeMap::new();
    for (seed, run) in correct_runs()? {
        let dice = Dice::new(seed, "recorders");
        for _ in 0..RECORDERS_PER_RUN {
            let is_declared = dice.percent(50);
            let share = dice.pick(&[0, 50, 80, 95]);
            let mut recorded = REQUIRED.to_vec();
            recorded.extend(Action::ALL.iter().filter(|_| dice.percent(share)));
            if !is_declared {
                recorded.extend(Action::DESIGN);
            }
            // Listing it would promise that it occurs.
            recorded.retain(|action| *action != Action::SystemReady);

            let has_states = dice.percent(70);
            let records = record_only(&run.records, &recorded, has_states);
            let judge =
                Offline::new(&run.header).for_other_recorder(is_declared.then_some(&recorded));
            let verdicts = judge_offline(judge, records);
            for (rule, verdict) in verdicts.iter() {
                let problem = match verdict {
                    Verdict::Fail(violation) => &violation.sentence,
                    Verdict::Unknown(reason) => reason,
                    Verdict::Pass(_) | Verdict::Vacuous => continue,
                };
                let omitted = omitted(&run.records, &recorded);
                let text =
                    format!("seed {seed}, states {has_states}, without {omitted:?}: {problem}");
                problems.insert((rule.id, omitted.len()), text);
            }
        }
    }
    ensure!(problems.is_empty(), "{problems:#?}");
    Ok(())
}

fn omitted(records: &[Record], recorded: &[Action]) -> Vec<Action> {
    let occurs = |action: &Action| records.iter().any(|record| record.event.action() == *action);
    Action::ALL
        .iter()
        .copied()
        .filter(|action| occurs(action) && !recorded.contains(action))
        .collect()
}

/// Returns the trace as a recorder of only these events would have written it. It has the same
/// causal order.
fn record_only(records: &[Record], recorded: &[Action], has_states: bool) -> Vec<Record> {
    let mut kept = Vec::new();
    // For each record, the last one of its node that is kept.
    let mut substitutes: BTreeMap<Stamp, Stamp> = BTreeMap::new();
    let mut last_kept: BTreeMap<Node, Stamp> = BTreeMap::new();
    // The cause of an omitted record is also that of its node's next record.
    let mut inherited_causes: BTreeMap<Node, Stamp> = BTreeMap::new();
    for record in records {
        let mut cause = record.cause.and_then(|cause| substitutes.get(&cause).copied());
        let state = record.state.filter(|_| has_states);
        let is_recorded = recorded.contains(&record.event.action());
        if is_recorded {
            cause = cause.or(inherited_causes.remove(&record.at.node));
        } else if let Some(cause) = cause {
            inherited_causes.insert(record.at.node, cause);
        }

        // Some record must carry the cause, and begin the incarnation. No rule reads this event.
        if is_recorded || cause.is_some() || record.at.seq == 1 {
            let placeholder = Event::Printed { by: record.at.node, line: String::new() };
            let event = if is_recorded { record.event.clone() } else { placeholder };
            kept.push(Record {
                event,
                state: state.filter(|_| is_recorded),
                cause,
                ..record.clone()
            });
            last_kept.insert(record.at.node, record.at);
        }
        substitutes.insert(record.at, last_kept[&record.at.node]);
    }
    kept
}
