//! Happened-before, and the sequencer.

use crate::cases::all;
use crate::script::{INITIAL_STATE, Script, s};
use tracecheck::judge_text;
use tracecheck::order::{Admission, Order, StampError};
use tracecheck::schema::{Kind, Node, Record, Stamp};
use tracecheck::sequence::Sequencer;

fn order_of(script: &Script) -> Order {
    let mut order = Order::new();
    for record in &script.records {
        order.admit(record.at, record.cause);
    }
    order
}

/// s1 → s2 → s3, with s2 crashing in between.
fn relay() -> (Script, [Stamp; 5]) {
    let mut script = Script::started(3);
    let first = script.send(1, Kind::AppendReply, 2, 0).last().at;
    let received = script.recv(2, 1).last().at;
    let second = script.restart(2, INITIAL_STATE).send(2, Kind::AppendReply, 3, 0).last().at;
    let last = script.recv(3, 2).last().at;
    let unrelated = script.send(1, Kind::AppendReply, 2, 0).last().at;
    (script, [first, received, second, last, unrelated])
}

#[test]
fn messages_and_restarts_preserve_happened_before() {
    let (script, [first, received, second, last, unrelated]) = relay();
    let order = order_of(&script);
    for (a, b) in [(first, received), (received, second), (second, last), (first, last)] {
        assert!(order.happens_before(a, b), "{a} before {b}");
        assert!(!order.happens_before(b, a), "{b} not before {a}");
    }
    assert!(
        !order.happens_before(unrelated, last) && !order.happens_before(last, unrelated),
        "concurrent"
    );
    assert!(!order.happens_before(first, first), "{first} happened before itself");
    let node = |number| Node::from(s(number));
    assert_eq!(order.clock(last), Some(vec![(node(1), 2), (node(2), 4), (node(3), 2)]));
    assert_eq!(order.position(second), Some(4));
    assert_eq!(order.clock(Stamp { seq: 99, ..last }), None);
}

/// Compares the relation with its definition: reachability along each node's records and causes.
#[test]
fn clocks_agree_with_reachability() {
    for case in all() {
        let records = &case.script.records;
        let order = order_of(&case.script);
        let is_complete = records.iter().all(|record| {
            let missing = record.cause.is_some_and(|cause| !order.contains(cause));
            !missing && record.at.node != Node::Run
        });
        if !is_complete || case.rule == "T1" || case.rule == "T2" {
            continue;
        }
        for (index, record) in records.iter().enumerate() {
            let mut causal_past: Vec<&Record> = vec![record];
            let mut reached = vec![];
            while let Some(record) = causal_past.pop() {
                let is_predecessor = |other: &&Record| {
                    record.cause == Some(other.at)
                        || (other.at.node == record.at.node && other.at < record.at)
                };
                for other in records[..index].iter().filter(is_predecessor) {
                    if !reached.contains(&other.at) {
                        reached.push(other.at);
                        causal_past.push(other);
                    }
                }
            }
            for other in records {
                let expected = reached.contains(&other.at);
                assert_eq!(
                    order.happens_before(other.at, record.at),
                    expected,
                    "{} {}",
                    other.at,
                    record.at
                );
            }
        }
        for record in records {
            for node in order.nodes() {
                // Finds the node's first record that is either this record or happened after it.
                let is_after = |other: &&Record| {
                    other.at.node == node
                        && (other.at == record.at || order.happens_before(record.at, other.at))
                };
                let first =
                    records.iter().find(is_after).and_then(|other| order.position(other.at));
                assert_eq!(order.first_after(record.at, node), first, "{} {node}", record.at);
            }
        }
    }
}

#[test]
fn stamps_out_of_sequence_are_classified() {
    let mut order = Order::new();
    let node = Node::from(s(1));
    let mut admit = |inc, seq| order.admit(Stamp { node, inc, seq }, None).oddity;
    assert_eq!(admit(1, 1), None);
    assert_eq!(admit(1, 1), Some(StampError::Repeated));
    assert_eq!(admit(1, 4), Some(StampError::Gap { after: 1 }));
    assert_eq!(admit(3, 1), Some(StampError::MissingIncarnation { after: 1 }));
    assert_eq!(admit(2, 1), Some(StampError::Repeated));
    assert_eq!(admit(4, 0), Some(StampError::Repeated));
    assert_eq!(admit(4, u64::MAX), Some(StampError::Gap { after: 0 }));
    assert_eq!(admit(u32::MAX, u64::MAX), Some(StampError::MissingIncarnation { after: 4 }));
    assert!(!order.contains(Stamp { node, inc: 1, seq: 3 }), "the order contains a missing record");
    let missing = Stamp { node, inc: 9, seq: 1 };
    let Admission { missing: actual, .. } =
        order.admit(Stamp { node: Node::Net, inc: 1, seq: 1 }, Some(missing));
    assert_eq!(actual, Some(missing));
}

/// The verdicts do not depend on how a file interleaves the nodes.
#[test]
fn the_order_of_lines_does_not_matter() {
    for case in all() {
        // A repeated line is wrong only because of its position. Concurrent client operations are
        // ordered by when they were recorded, not by messages. So are the steps of different
        // groups, because "at a time" means real time.
        if case.name == "a repeated line"
            || ["C1", "K6"].contains(&case.rule)
            || case.rule.starts_with('G')
        {
            continue;
        }
        let expected = judge_text(&case.script.text()).expect("the script is a valid trace").1;
        for seed in 1..=5 {
            let mut shuffled = case.script.clone();
            shuffled.records = interleave(&case.script.records, seed);
            let actual = judge_text(&shuffled.text()).expect("the script is a valid trace").1;
            let (expected, actual) = (expected.get(case.rule), actual.get(case.rule));
            // The interleaving can affect which of two concurrent violations is found first, but
            // not whether one is found.
            let label_of =
                |verdict: Option<&tracecheck::Verdict>| verdict.map(tracecheck::Verdict::word);
            assert_eq!(
                label_of(expected),
                label_of(actual),
                "{}, {}: {actual:?}",
                case.rule,
                case.name
            );
        }
    }
}

/// Returns a different interleaving that preserves each node's order.
fn interleave(records: &[Record], seed: u64) -> Vec<Record> {
    let mut nodes: Vec<Node> = records.iter().map(|record| record.at.node).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let mut streams: Vec<Vec<Record>> = nodes
        .iter()
        .map(|node| {
            records.iter().rev().filter(|record| record.at.node == *node).cloned().collect()
        })
        .collect();
    let mut state = seed;
    let mut out = Vec::new();
    while !streams.is_empty() {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let index = (state >> 33) as usize % streams.len();
        match streams[index].pop() {
            Some(record) => out.push(record),
            None => drop(streams.remove(index)),
        }
    }
    out
}

#[test]
fn sequencer_waits_for_causes_and_skips_lost_ones() {
    let (script, [first, received, ..]) = relay();
    let find = |at: Stamp| {
        script.records.iter().find(|record| record.at == at).expect("the record exists").clone()
    };
    let start_of = |number: u8| find(Stamp { node: s(number).into(), inc: 1, seq: 1 });
    let mut sequencer = Sequencer::new();
    let mut out = Vec::new();
    sequencer.push((), start_of(2), |(), record| out.push(record.at));
    sequencer.push((), find(received), |(), record| out.push(record.at));
    assert_eq!(sequencer.held(), 1, "the sequencer does not wait for the cause");
    sequencer.push((), start_of(1), |(), record| out.push(record.at));
    sequencer.push((), find(first), |(), record| out.push(record.at));
    assert_eq!(out[out.len() - 2..], [first, received]);
    assert_eq!(sequencer.held(), 0);

    let mut sequencer = Sequencer::new();
    let mut out = Vec::new();
    sequencer.push((), start_of(2), |(), record| out.push(record.at));
    sequencer.push((), find(received), |(), record| out.push(record.at));
    sequencer.push((), start_of(1), |(), record| out.push(record.at));
    let mut restarted = start_of(1);
    restarted.at.inc = 2;
    sequencer.push((), restarted, |(), record| out.push(record.at));
    assert_eq!(
        sequencer.held(),
        0,
        "the sequencer still waits for a cause that a restart has ruled out"
    );
    assert!(out.contains(&received));
}

#[test]
fn the_search_from_the_end_finds_every_partition_point() {
    for len in 0..70 {
        for point in 0..=len {
            assert_eq!(
                tracecheck::order::partition_point_near_end(len, |index| index < point),
                point,
                "{len}"
            );
        }
    }
}
