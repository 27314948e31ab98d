//! Linearizability.

use crate::{Case, ms};
use labrpc_sim::Stream;
use protocol_sim::{Cluster, History, Model, Outcome, Rule, Test, Trace, linearizable};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Debug};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use tokio::time::{sleep, timeout};

/// Three lists, which serve as registers, counters, accounts, logs or queues.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Lists([Vec<u128>; 3]);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Call {
    Get(usize),
    Set(usize, u128),
    Add(usize, u128),
    Push(usize, u128),
    Pop(usize),
    /// Moves an amount from the first list to the second. It has no key.
    Transfer(Secret),
    Skipped(#[serde(skip)] u8),
}
use Call::{Add, Get, Pop, Push, Set, Skipped, Transfer};

/// Makes different calls print alike.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Secret(u128);

impl Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("…")
    }
}

impl Model for Lists {
    type Call = Call;
    type Output = Vec<u128>;

    fn apply(&mut self, call: &Call) -> Vec<u128> {
        match *call {
            Get(key) => return self.0[key].clone(),
            Pop(key) => {
                return Vec::from_iter((!self.0[key].is_empty()).then(|| self.0[key].remove(0)));
            }
            Set(key, value) => self.0[key] = vec![value],
            Add(key, amount) => {
                self.0[key] = vec![self.0[key].iter().fold(amount, |a, b| a.wrapping_add(*b))]
            }
            Push(key, value) => self.0[key].push(value),
            Transfer(Secret(amount)) => {
                drop([Add(0, amount.wrapping_neg()), Add(1, amount)].map(|add| self.apply(&add)))
            }
            Skipped(value) => return vec![value.into()],
        }
        Vec::new()
    }

    fn key(call: &Call) -> Option<String> {
        let (Get(key) | Set(key, _) | Add(key, _) | Push(key, _) | Pop(key)) = call else {
            return None;
        };
        Some(key.to_string())
    }
}

struct Operation {
    call: Call,
    start: u64,
    end: u64,
    outcome: Outcome<Vec<u128>>,
}

/// Chooses a call, given a random number and a unique one.
type Workload = fn(usize, u128) -> Call;

/// Returns a correct history of three clients, in the order of the responses.
fn generate(random: &mut Stream, workload: Workload, count: u64, unknown: u16) -> Vec<Operation> {
    let mut clocks = [0, 1, 2];
    let mut operations = Vec::new();
    for number in 0..count {
        let clock = &mut clocks[number as usize % 3];
        let start = *clock + 3 * random.draw(1..=5);
        *clock = start + 3 * random.draw(1..=20);
        let call = workload(random.draw(0..=999) as usize, number.into());
        let outcome = if random.chance(unknown) { Outcome::Unknown } else { Outcome::Done(vec![]) };
        let effect = match outcome {
            Outcome::Unknown if random.chance(500) => u64::MAX,
            Outcome::Unknown if random.chance(200) => *clock + random.draw(0..=200),
            _ => random.draw(start..=*clock - 1),
        };
        operations.push((effect, Operation { call, start, end: *clock, outcome }));
    }
    operations.sort_by_key(|(effect, _)| *effect);
    let mut state = Lists::default();
    let mut operations = Vec::from_iter(operations.into_iter().map(|(_, operation)| operation));
    for Operation { call, outcome, .. } in &mut operations {
        if let (result, Outcome::Done(output)) = (state.apply(call), outcome) {
            *output = result;
        }
    }
    operations.sort_by_key(|operation| operation.end);
    operations
}

/// Returns the time of the response that the checker blames, and its message.
fn judge(cluster: &Cluster, operations: &[Operation]) -> Option<(Option<u64>, String)> {
    let recorder = cluster.sim.controller();
    let source = recorder.clone();
    let history = History::new(Lists::default(), Rc::new(move || source.clone()));
    let mut tasks = Vec::new();
    let mut steps = BTreeMap::new();
    for Operation { call, start, end, outcome } in operations {
        steps.extend([(*start, tasks.len()), (*end, tasks.len())]);
        let mut polls = [Poll::Pending, Poll::Ready(outcome.clone())].into_iter();
        let operation = std::future::poll_fn(move |_| polls.next().expect("it is polled twice"));
        tasks.push(Box::pin(history.record(*call, operation)));
    }
    let mut times = BTreeMap::new();
    for (time, task) in steps {
        let _ = tasks[task].as_mut().poll(&mut Context::from_waker(Waker::noop()));
        times.insert(recorder.last(), time);
    }
    let violation = history.judge().err()?;
    Some((violation.witnesses.last().map(|last| times[&Some(last.at)]), violation.message))
}

/// Tries all orders. Returns the results that `target` has in those that explain all earlier ones.
fn results(rest: &[&Operation], state: &Lists, target: &Operation) -> BTreeSet<Vec<u128>> {
    let is_due = |other: &Operation| other.end <= target.end && other.outcome != Outcome::Unknown;
    let deadline = rest.iter().filter(|other| is_due(other)).map(|other| other.end).min();
    let Some(deadline) = deadline else { return [Vec::new()].into() };
    let mut all = BTreeSet::new();
    for (index, next) in rest.iter().enumerate().filter(|(_, next)| next.start < deadline) {
        let mut state = state.clone();
        let result = state.apply(&next.call);
        let later = || results(&[&rest[..index], &rest[index + 1..]].concat(), &state, target);
        if next.end == target.end {
            all.extend((!later().is_empty()).then_some(result));
        } else if !is_due(next) || next.outcome == Outcome::Done(result) {
            all.extend(later());
        }
    }
    all
}

async fn agrees_with_brute_force(cluster: Cluster) {
    let workloads: [Workload; 3] = [
        |draw, _| [Get(0), Get(0), Set(0, 1), Set(0, 2), Add(0, 1)][draw % 5],
        |draw, value| [Get(0), Pop(0), Push(0, value), Push(0, 1)][draw % 4],
        |draw, value| [Get(0), Get(1), Add(1, 1), Transfer(Secret(value % 3))][draw % 4],
    ];
    let mut random = cluster.sim.stream("histories");
    let mut violations = 0;
    for workload in workloads.repeat(40) {
        let mut operations = generate(&mut random, workload, 7, 400);
        for Operation { outcome, .. } in &mut operations {
            if *outcome != Outcome::Unknown && random.chance(150) {
                *outcome = Outcome::Done(vec![random.draw(1..=2).into()]);
            }
        }
        let expected = operations.iter().find_map(|target| {
            let Outcome::Done(output) = &target.outcome else { return None };
            let possible = results(&Vec::from_iter(&operations), &Lists::default(), target);
            let shown = Vec::from_iter(possible.iter().take(3).map(|it| format!("{it:?}")));
            (!possible.contains(output)).then(|| (target.end, shown.join(" or ")))
        });
        match (judge(&cluster, &operations), expected) {
            (Some((at, message)), Some((end, shown))) => {
                assert!(at == Some(end) && message.contains(&shown), "{message} Expected {shown}");
                violations += 1;
            }
            (found, expected) => assert_eq!((found, expected), (None, None)),
        }
    }
    assert!((10..110).contains(&violations));
}

async fn decides_long_histories(cluster: Cluster) {
    // The last two keep too much of their past to refute every order of many unknown operations.
    let workloads: [(Workload, u16, bool); 6] = [
        (|draw, value| [Get(0), Set(0, value)][draw % 2], 500, true),
        (|draw, value| [Get(draw % 3), Set(draw % 3, value)][draw % 2], 500, true),
        (|draw, _| [Get(0), Add(0, 1)][draw % 2], 500, true),
        (|draw, _| [Get(draw % 3), Transfer(Secret(5))][draw % 2], 500, true),
        (|draw, value| [Get(0), Push(0, value)][draw % 2], 100, false),
        (|draw, value| [Pop(0), Push(0, value)][draw % 2], 50, false),
    ];
    for (workload, unknown, should_refute) in workloads {
        let mut operations = generate(&mut cluster.sim.stream("histories"), workload, 150, unknown);
        assert_eq!(judge(&cluster, &operations), None);
        if should_refute {
            let has_value =
                |outcome: &_| matches!(outcome, Outcome::Done(it) if !Vec::is_empty(it));
            let read = operations.iter_mut().rfind(|it| has_value(&it.outcome)).expect("it reads");
            read.outcome = Outcome::Done(Vec::new());
            let end = read.end;
            assert_eq!(judge(&cluster, &operations).map(|(at, _)| at), Some(Some(end)));
        }
        sleep(ms(1)).await;
    }
}

/// Starts a client that records these operations after a delay. One without an outcome is killed.
fn client(cluster: &Cluster, delay: u64, operations: Vec<(Call, Option<Outcome<Vec<u128>>>)>) {
    cluster.client(async move |node| {
        sleep(ms(delay)).await;
        for (call, outcome) in operations {
            let operation = async {
                let Some(outcome) = outcome else { return std::future::pending().await };
                outcome
            };
            let _ = timeout(ms(1), node.record::<Lists>(call, operation)).await;
        }
    });
}

/// Judges the records node by node, which is a valid causal order without messages.
fn case(test: Test, report: &'static [&'static str]) -> Case {
    let rule = Rule::named("lists", "The lists are linearizable.").check(|trace| {
        let mut records = trace.records.to_vec();
        records.sort_by_key(|record| record.at.node);
        let check = linearizable(Lists::default());
        let count = check(&Trace::new(&records, trace.servers))?;
        assert_eq!(check(trace).ok(), Some(count));
        Ok(count)
    });
    Case { rules: vec![rule], report, ..Case::new(test) }
}

pub(crate) fn cases() -> Vec<Case> {
    fn done(values: &[u128]) -> Option<Outcome<Vec<u128>>> {
        Some(Outcome::Done(values.to_vec()))
    }
    let killed = Test::new("models_03_killed_client", "", |cluster| async move {
        client(&cluster, 20, vec![(Get(0), done(&[])), (Get(0), done(&[u128::MAX]))]);
        client(&cluster, 10, vec![(Set(0, u128::MAX), None)]);
    });
    let stale = Test::new("models_04_stale_read", "", |cluster| async move {
        client(&cluster, 20, vec![(Get(2), done(&[])), (Get(1), done(&[]))]);
        client(&cluster, 10, vec![(Set(2, 7), done(&[])), (Set(2, 8), Some(Outcome::Failed))]);
        client(&cluster, 10, vec![(Set(1, 9), done(&[]))]);
    });
    let hard = Test::new("models_05_gives_up", "", |cluster| async move {
        client(&cluster, 10, (0..20).map(|value| (Push(0, value), None)).collect());
        client(&cluster, 90, vec![(Get(0), done(&[99]))]);
    });
    let lossy = Test::new("models_06_lossy_encoding", "", |cluster| async move {
        client(&cluster, 10, vec![(Skipped(5), done(&[]))]);
    });
    let forgotten = Test::new("models_07_no_rule", "", |cluster| async move {
        client(&cluster, 10, vec![(Get(0), done(&[99]))]);
    });
    vec![
        Case { report: &["no rule checks the operations of"], ..Case::new(forgotten) },
        Case {
            seeds: 5,
            ..Case::new(Test::new("models_01_brute_force", "", agrees_with_brute_force))
        },
        Case { seeds: 3, ..Case::new(Test::new("models_02_long", "", decides_long_histories)) },
        case(killed, &[]),
        case(
            stale,
            &[
                "c1's Get(2) returned []",
                "on key `2` it returns [7].",
                "invokes Set(2, 7)",
                "invokes Get(2) >",
            ],
        ),
        case(hard, &["undecided", "gave up", "c2's Get(0) returned [99]"]),
        case(lossy, &["undecided", "it is deserialized as `invokes Skipped(0)`"]),
    ]
}
