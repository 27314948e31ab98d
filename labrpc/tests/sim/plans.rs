//! Tests what a plan leaves out, and that it leaves out nothing else.

use super::echo::serve;
use super::{call, run, s, start_echo_cluster};
use labrpc::schema::{Event, Node};
use labrpc_sim::{FaultLog, Link, Options, Plan, Sim};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

fn options_with(plan: Plan) -> Options {
    Options { plan, ..Options::default() }
}

fn select_only(numbers: &[u64]) -> Option<BTreeSet<u64>> {
    Some(numbers.iter().copied().collect())
}

/// Runs every kind of fault. Returns the run's events and its list of faults.
fn run_faults(plan: Plan) -> (Vec<Event>, FaultLog) {
    let fault_log: Rc<RefCell<FaultLog>> = Rc::default();
    let shared_log = fault_log.clone();
    let records = run(1, options_with(plan), async move |sim| {
        let servers = [s(1), s(2), s(3)];
        for server in &servers {
            sim.start((*server).into());
        }
        sim.crash(s(1).into());
        sim.start(s(1).into());
        sim.sleep(Duration::from_millis(1)).await;
        sim.pause(s(2));
        sim.resume(s(2));
        // Two cuts at the same instant count as one fault, and a partition heals the links that it
        // does not cut.
        sim.cut(s(1), s(2));
        sim.cut(s(1), s(3));
        sim.partition(&servers, &[&[s(1), s(2)]]);
        sim.heal_all(&servers);
        sim.isolate(s(3), &servers);
        sim.heal_all(&servers);
        sim.link(s(1).into(), s(2).into(), |link| *link = Link::unreliable());
        // Healing is not numbered.
        sim.link(s(1).into(), s(2).into(), |link| *link = Link::reliable());
        sim.crash_keeping(s(2).into(), 3);
        sim.delete(s(3).into());
        // A fault with no effect still gets a number.
        sim.crash(s(3).into());
        *shared_log.borrow_mut() = sim.fault_log();
    });
    (records.into_iter().map(|record| record.event).collect(), fault_log.take())
}

#[test]
fn faults_are_numbered_and_listed() {
    let (_, fault_log) = run_faults(Plan::default());
    let actual: Vec<(u64, &str)> =
        fault_log.faults.iter().map(|fault| (fault.number, fault.what.as_str())).collect();
    let expected = [
        (1, "crash s1"),
        (2, "pause s2"),
        (3, "cut s1→s2, s1→s3"),
        (4, "partition s1 s2 | s3"),
        (5, "isolate s3"),
        (6, "link s1→s2 loses 100 in 1000 requests, loses 100 in 1000 replies, takes 0–26 ms"),
        (7, "crash s2, which keeps 3 unsynced records"),
        (8, "crash s3 and erase its disk"),
    ];
    assert_eq!(actual, expected);
}

#[test]
fn plans_select_faults() {
    let baseline = run_faults(Plan::default()).0;
    let numbers: Vec<u64> = (1..=9).collect();
    assert_eq!(run_faults(Plan { faults: select_only(&numbers), ..Plan::default() }).0, baseline);
    for number in 1..=8 {
        let (_, fault_log) = run_faults(Plan { faults: select_only(&[number]), ..Plan::default() });
        let injected: Vec<u64> = fault_log.faults.iter().map(|fault| fault.number).collect();
        assert_eq!(injected, [number]);
    }
    let (without_faults, fault_log) =
        run_faults(Plan { faults: select_only(&[]), ..Plan::default() });
    assert_eq!(fault_log, FaultLog::default());
    // The plan skipped s1's crash, so its incarnation ends only when the test restarts it.
    let [Event::Crash { server_id }, Event::RunEnd { .. }] = &without_faults[..] else {
        panic!("{without_faults:?}")
    };
    assert_eq!(*server_id, s(1));
}

#[test]
fn plans_do_not_affect_crash_data_loss() {
    let count_survivors = |plan| {
        let count_survivors: Rc<Cell<usize>> = Rc::default();
        let shared_count = count_survivors.clone();
        run(7, options_with(plan), async move |sim| {
            sim.start(s(1).into());
            sim.crash(s(1).into());
            let disk = sim.start(s(1).into()).disk();
            for n in 0..100 {
                disk.write(&[n]);
            }
            sim.crash(s(1).into());
            shared_count.set(sim.start(s(1).into()).disk().read().unwrap().len());
        });
        count_survivors.get()
    };
    let baseline = count_survivors(Plan::default());
    assert!(baseline < 100);
    assert_eq!(count_survivors(Plan { faults: select_only(&[1, 2]), ..Plan::default() }), baseline);
}

#[test]
fn a_server_loses_nothing_if_its_crash_is_skipped() {
    for (plan, expected_count) in
        [(Plan { faults: select_only(&[]), ..Plan::default() }, 5), (Plan::default(), 2)]
    {
        run(7, options_with(plan), async move |sim| {
            let disk = sim.start(s(1).into()).disk();
            for n in 0..5 {
                disk.write(&[n]);
            }
            sim.crash_keeping(s(1).into(), 2);
            let host = sim.start(s(1).into());
            assert_eq!(host.disk().read().unwrap().len(), expected_count);
            assert_eq!(host.recorder().node(), Node::from(s(1)));
        });
    }
}

/// Calls a service over a network that loses, duplicates and delays messages. Returns the results
/// and the losses.
fn run_calls(plan: Plan) -> (String, FaultLog) {
    let result: Rc<RefCell<(String, FaultLog)>> = Rc::default();
    let shared_result = result.clone();
    run(3, options_with(plan), async move |sim| {
        let handled_count = start_echo_cluster(&sim);
        sim.links(
            &Link { late_replies: (300, 200_000_000..=900_000_000), ..Link::unreliable() }
                .duplicating(200),
        );
        let mut text = String::new();
        for n in 0..40u64 {
            let reply = call(&sim, &n.to_string(), 0).await;
            text.push_str(&format!("{n} {reply:?} {:?}\n", sim.now()));
        }
        text.push_str(&format!("handled {}", handled_count.get()));
        *shared_result.borrow_mut() = (text, sim.fault_log());
    });
    result.take()
}

#[test]
fn plans_select_losses() {
    let (baseline, fault_log) = run_calls(Plan::default());
    let numbers: Vec<u64> = fault_log.losses.iter().map(|loss| loss.number).collect();
    assert!(
        numbers.len() > 10 && numbers == (1..=numbers.len() as u64).collect::<Vec<_>>(),
        "{numbers:?}"
    );
    let kinds: BTreeSet<&str> = fault_log.losses.iter().map(|loss| loss.action).collect();
    let expected = ["delay a reply", "lose a reply", "lose a request", "repeat a request"];
    assert_eq!(kinds, BTreeSet::from(expected));
    assert_eq!(run_calls(Plan { losses: select_only(&numbers), ..Plan::default() }).0, baseline);
    let (without_faults, empty_log) =
        run_calls(Plan { losses: select_only(&[]), ..Plan::default() });
    assert!(
        empty_log.losses.is_empty()
            && !without_faults.contains("None")
            && without_faults.ends_with("handled 40"),
        "{without_faults}"
    );
    // Nothing changes before the first skipped loss.
    let (partial_results, _) =
        run_calls(Plan { losses: select_only(&numbers[..5]), ..Plan::default() });
    let common_lines = baseline
        .lines()
        .zip(partial_results.lines())
        .take_while(|(first, other)| first == other)
        .count();
    assert!(common_lines > 3 && partial_results != baseline, "{common_lines}");
}

#[test]
fn prompt_messages_have_the_minimum_delay() {
    let options = options_with(Plan { prompt: true, ..Plan::default() });
    run(1, options, async |sim| {
        start_echo_cluster(&sim);
        for n in 1..=5u32 {
            assert!(call(&sim, "x", 0).await.is_some());
            assert_eq!(sim.now(), Duration::from_millis(2) * n);
        }
    });
}

#[test]
fn idle_clients_never_run_and_waits_are_short() {
    let plan = Plan { idle_clients: BTreeSet::from([2]), wait_ms: Some(10), ..Plan::default() };
    run(1, options_with(plan), async |sim: Sim| {
        serve(&sim, s(1));
        let ticks = Rc::new([Cell::new(0), Cell::new(0)]);
        for client in 1..=2u32 {
            let host = sim.start(Node::Client(client));
            let ticks = ticks.clone();
            let task_host = host.clone();
            host.spawn(Box::pin(async move {
                loop {
                    task_host.sleep_until(task_host.now() + Duration::from_millis(3)).await;
                    let counter = &ticks[client as usize - 1];
                    counter.set(counter.get() + 1);
                }
            }));
        }
        sim.sleep(Duration::from_secs(7)).await;
        assert_eq!(sim.now(), Duration::from_millis(10));
        sim.sleep(Duration::from_millis(4)).await;
        assert_eq!(sim.now(), Duration::from_millis(14), "shorter waits do not change");
        assert_eq!((ticks[0].get(), ticks[1].get()), (4, 0));
        assert_eq!(sim.fault_log().clients, BTreeSet::from([1]));
    });
}

/// Shrinking keeps only the faults that are listed, and only those end with `end_faults`.
#[test]
fn every_fault_with_an_effect_is_listed() {
    run(1, Options::default(), async |sim| {
        let [from, to] = [s(1).into(), s(2).into()];
        sim.start(from);
        sim.exit(from);
        sim.delete(from);
        for rate in [Some(100), Some(10), Some(50), None] {
            sim.link(from, to, |link| link.bytes_per_s = rate);
        }
        let listed: Vec<_> = sim.fault_log().faults.into_iter().map(|fault| fault.what).collect();
        let expected =
            ["erase the disk of s1", "link s1→s2 carries 100 bytes/s, s1→s2 carries 10 bytes/s"];
        assert_eq!(listed, expected);
    });
}
