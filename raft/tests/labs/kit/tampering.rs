//! A property test of the judge: one event of a correct trace is changed, repeated, inserted or
//! moved. The judge may still pass the trace only if [`HARMLESS`] says why that does not matter.

use super::evidence::{correct_runs, judge_offline};
use super::harmless::HARMLESS;
use adversary::Dice;
use anyhow::ensure;
use labrpc::schema::{Action, Line, Record, Trace, read_line, write_record};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use tracecheck::{Offline, Overall};

/// How many records of each kind are tampered with in each run.
const SAMPLES: u64 = 3;
/// The greatest distance of a move, in records of the same node.
const MAX_MOVE: u64 = 6;

pub(super) fn changed_evidence_is_noticed_or_harmless() -> anyhow::Result<()> {
    let mut accepted: BTreeMap<(Action, String), String> = BTreeMap::new();
    for (seed, run) in correct_runs()? {
        let dice = Dice::new(seed, "tampering");
        for position in sample(&run.records, &dice) {
            let record = &run.records[position];
            for (how, records) in tamper(&run.records, position, &dice) {
                let verdicts = judge_offline(Offline::new(&run.header), records);
                if verdicts.overall() == Overall::Pass {
                    let example = format!("seed {seed}, {record}");
                    accepted.entry((record.event.action(), how)).or_insert(example);
                }
            }
        }
    }

    let mut unexplained = Vec::new();
    let mut used = BTreeSet::new();
    for ((action, how), example) in &accepted {
        match HARMLESS.iter().position(|harmless| harmless.covers(*action, how)) {
            Some(index) => drop(used.insert(index)),
            None => unexplained.push(format!("{} {how} ({example})", action.name())),
        }
    }
    ensure!(unexplained.is_empty(), "the judge accepts:\n{}", unexplained.join("\n"));
    for (index, harmless) in HARMLESS.iter().enumerate() {
        ensure!(used.contains(&index), "this is no longer needed: {}", harmless.reason);
    }
    Ok(())
}

/// Returns the positions of a few of the servers' records for each kind of event.
fn sample(records: &[Record], dice: &Dice) -> Vec<usize> {
    let mut by_action: BTreeMap<Action, Vec<usize>> = BTreeMap::new();
    for (position, record) in records.iter().enumerate() {
        let action = record.event.action();
        if record.server().is_some() && action.trace() != Trace::Utrace {
            by_action.entry(action).or_default().push(position);
        }
    }

    let mut sampled = Vec::new();
    for positions in by_action.values() {
        sampled.extend((0..SAMPLES).map(|_| dice.pick(positions)));
    }
    sampled
}

/// Returns each way to tamper with one record, and the resulting trace. A changed field is named
/// by its key.
fn tamper(records: &[Record], position: usize, dice: &Dice) -> Vec<(String, Vec<Record>)> {
    let record = &records[position];
    let mut traces = Vec::new();
    for (field, changed) in changes(record, dice) {
        let mut trace = records.to_vec();
        trace[position] = changed;
        traces.push((field, trace));
    }

    let mut repeated = records.to_vec();
    repeated.insert(position + 1, record.clone());
    traces.push(("repeat".to_owned(), repeated));

    // The copy has the state of its new neighbour, and could be on any server.
    let with_state = (0..records.len()).filter(|other| records[*other].state.is_some());
    let target = dice.pick(&with_state.collect::<Vec<_>>());
    let mut inserted = records.to_vec();
    let copy = Record { event: record.event.clone(), cause: None, ..records[target].clone() };
    inserted.insert(target + 1, copy);
    traces.push(("insert".to_owned(), inserted));

    let own: Vec<usize> = (0..records.len())
        .filter(|other| {
            (records[*other].at.node, records[*other].at.inc) == (record.at.node, record.at.inc)
        })
        .collect();
    let rank = own.partition_point(|other| *other < position);
    let distance = dice.draw(1..=MAX_MOVE) as usize;
    let ranks = [("earlier", rank.checked_sub(distance)), ("later", Some(rank + distance))];
    for (direction, rank) in ranks {
        let Some(target) = rank.and_then(|rank| own.get(rank)) else { continue };
        let mut moved = records.to_vec();
        let record = moved.remove(position);
        moved.insert(*target, record);
        traces.push((direction.to_owned(), moved));
    }
    traces
}

/// Returns the record with one field of its body or its state changed, for each such field.
fn changes(record: &Record, dice: &Dice) -> Vec<(String, Record)> {
    let mut line = Vec::new();
    write_record(record, &mut line);
    let json: Value = serde_json::from_slice(&line).expect("a record is JSON");

    let mut changed_records = Vec::new();
    for (part, prefix) in [("body", ""), ("state", "state.")] {
        for key in json[part].as_object().into_iter().flat_map(|fields| fields.keys()) {
            let mut changed = json.clone();
            change(&mut changed[part][key], dice);
            // A value that the format does not allow cannot even be read.
            if let Ok(Line::Record(changed)) = read_line(&changed.to_string(), false)
                && changed != *record
            {
                changed_records.push((format!("{prefix}{key}"), changed));
            }
        }
    }
    changed_records
}

/// Replaces a value by a similar one.
fn change(value: &mut Value, dice: &Dice) {
    const NAMES: [&[&str]; 4] = [
        &["s1", "s2", "s3", "s4", "s5"],
        &["follower", "preCandidate", "candidate", "leader"],
        &[
            "PreVoteRequest",
            "PreVoteReply",
            "VoteRequest",
            "VoteReply",
            "AppendRequest",
            "AppendReply",
        ],
        &["higherTerm", "otherVote", "logBehind", "liveLeader", "notVoter"],
    ];
    match value {
        Value::Number(number) => {
            let number = number.as_u64().expect("all numbers are unsigned");
            let goes_down = number == u64::MAX || number > 0 && dice.percent(50);
            *value = if goes_down { number - 1 } else { number + 1 }.into();
        }
        Value::String(text) => {
            let Some(names) = NAMES.iter().find(|names| names.contains(&text.as_str())) else {
                return;
            };
            let others: Vec<&str> = names.iter().copied().filter(|name| name != text).collect();
            *value = dice.pick(&others).into();
        }
        Value::Array(items) if !items.is_empty() => {
            let index = dice.draw(0..=items.len() as u64 - 1) as usize;
            change(&mut items[index], dice);
        }
        Value::Null => *value = dice.pick(NAMES[0]).into(),
        _ => {}
    }
}
