//! Tests node crashes, restarts and pauses.

use super::echo::serve;
use super::{call, run, s, start_echo_cluster};
use labrpc::schema::{Event, Node, Stamp};
use labrpc::{Handler, LocalBoxFuture, Packet};
use labrpc_sim::{Options, Sim};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

#[test]
fn crash_kills_only_tasks_of_crashed_node() {
    run(1, Options::default(), async |sim| {
        let first = sim.start(s(1).into());
        let second = sim.start(s(2).into());
        let ticks = Rc::new([Cell::new(0), Cell::new(0)]);
        for (index, host) in [first.clone(), second].into_iter().enumerate() {
            let ticks = ticks.clone();
            host.clone().spawn(Box::pin(async move {
                let task_host = host.clone();
                // Spawned by one of the node's tasks rather than by the test, but the crash still
                // ends it.
                host.spawn(Box::pin(async move {
                    loop {
                        task_host.sleep_until(task_host.now() + Duration::from_millis(1)).await;
                        ticks[index].set(ticks[index].get() + 1);
                    }
                }));
            }));
        }
        sim.sleep(Duration::from_micros(5500)).await;
        sim.crash(s(1).into());
        sim.sleep(Duration::from_millis(10)).await;
        assert_eq!((ticks[0].get(), ticks[1].get()), (5, 15));
        assert!(!sim.is_up(s(1).into()) && sim.is_up(s(2).into()));
        // A dead incarnation's host does nothing.
        first.spawn(Box::pin(async { panic!("a crashed node runs") }));
        first.recorder().record(Event::ServerStart { server_id: s(1) }, None, None);
        sim.sleep(Duration::from_millis(1)).await;
    });
}

#[test]
fn a_crash_fails_calls_in_flight() {
    run(1, Options::default(), async |sim| {
        let handled_count = start_echo_cluster(&sim);
        let crasher = sim.clone();
        sim.start(labrpc::schema::Node::Client(1)).spawn(Box::pin(async move {
            crasher.sleep(Duration::from_millis(50)).await;
            crasher.crash(s(2).into());
        }));
        assert_eq!(call(&sim, "x", 1_000).await, None);
        assert_eq!(handled_count.get(), 1);
        assert!(
            sim.now() < Duration::from_millis(151),
            "it fails when the server crashes, not when it would have answered"
        );
        assert_eq!(call(&sim, "x", 0).await, None, "the server is down");
        serve(&sim, s(2));
        assert!(call(&sim, "x", 0).await.is_some(), "the next incarnation answers");
    });
}

#[test]
fn a_handler_that_crashes_in_its_last_turn_sends_no_reply() {
    run(1, Options::default(), async |sim| {
        start_echo_cluster(&sim);
        assert!(call(&sim, "write", 0).await.is_some());
        sim.crash_at_point(s(2).into(), sim.crash_points(s(2).into()) + 1);
        assert_eq!(call(&sim, "write", 0).await, None);
        assert!(!sim.is_up(s(2).into()));
    });
}

#[test]
fn each_incarnation_is_numbered_and_resets_stamps() {
    let records = run(1, Options::default(), async |sim| {
        for _ in 0..2 {
            let host = sim.start(s(1).into());
            host.recorder().record(Event::ServerStart { server_id: s(1) }, None, None);
            host.recorder().record(Event::ServerJoining { server_id: s(1) }, None, None);
            sim.crash(s(1).into());
        }
    });
    let stamps: Vec<Stamp> =
        records.iter().map(|record| record.at).filter(|at| at.node == s(1).into()).collect();
    let expected =
        [(1, 1), (1, 2), (2, 1), (2, 2)].map(|(inc, seq)| Stamp { node: s(1).into(), inc, seq });
    assert_eq!(stamps, expected);
    let crashes =
        records.iter().filter(|record| record.event == Event::Crash { server_id: s(1) }).count();
    assert_eq!(crashes, 2);
    let last = records.last().map(|record| record.event.clone());
    assert_eq!(last, Some(Event::RunEnd { records: 6, completed: true }));
}

#[test]
fn a_deleted_node_has_an_empty_disk() {
    run(1, Options::default(), async |sim| {
        let host = sim.start(s(1).into());
        host.disk().write(b"one");
        host.disk().sync().await.unwrap();
        sim.delete(s(1).into());
        let host = sim.start(s(1).into());
        assert_eq!(host.disk().read().unwrap(), []);
    });
}

#[test]
fn a_paused_server_resumes_with_late_timers() {
    let records = run(1, Options::default(), async |sim| {
        let handled_count = start_echo_cluster(&sim);
        let host = sim.start(s(3).into());
        let ticks = Rc::new(Cell::new(0));
        let counter = ticks.clone();
        let task_host = host.clone();
        host.spawn(Box::pin(async move {
            loop {
                task_host.sleep_until(task_host.now() + Duration::from_millis(10)).await;
                counter.set(counter.get() + 1);
            }
        }));
        sim.sleep(Duration::from_millis(25)).await;
        sim.pause(s(3));
        sim.pause(s(3));
        sim.pause(s(2));
        let pending_call = call(&sim, "x", 5);
        let resume = async {
            sim.sleep(Duration::from_millis(100)).await;
            assert_eq!((handled_count.get(), ticks.get()), (0, 2), "messages arrive and wait");
            sim.resume(s(2));
            sim.resume(s(3));
            sim.sleep(Duration::from_millis(9)).await;
            assert_eq!(
                ticks.get(),
                3,
                "an overdue timer fires once, and the next one is set relative to now"
            );
        };
        let (reply, ()) = futures::future::join(pending_call, resume).await;
        assert_eq!((reply.as_deref(), handled_count.get()), (Some("x"), 1));
        // A crash ends both the incarnation and the pause.
        sim.pause(s(2));
        sim.crash(s(2).into());
        serve(&sim, s(2));
        assert!(call(&sim, "x", 0).await.is_some());
    });
    let count = |event: &Event| records.iter().filter(|record| record.event == *event).count();
    assert_eq!(count(&Event::Pause { server_id: s(3) }), 1, "pausing twice has no further effect");
    assert_eq!(
        (count(&Event::Pause { server_id: s(2) }), count(&Event::Resume { server_id: s(2) })),
        (2, 1)
    );
}

/// Like a guard that reports to another task, which is gone after a crash.
struct PanicOnDrop;

impl Drop for PanicOnDrop {
    fn drop(&mut self) {
        assert!(std::thread::panicking(), "the receiver is gone");
    }
}

impl Handler for PanicOnDrop {
    fn handle(
        &self,
        request: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, tarpc::ServerError>> {
        Box::pin(async { Ok(request) })
    }
}

#[test]
fn destructors_that_a_real_crash_would_not_run_cannot_fail_a_run() {
    let endings: [fn(&Sim, Node); 3] = [Sim::crash, Sim::halt, |_, _| ()];
    for end in endings {
        run(1, Options::default(), async move |sim| {
            let host = sim.start(s(1).into());
            for service in ["first", "second"] {
                sim.serve(s(1).into(), service, Rc::new(PanicOnDrop));
                host.spawn(Box::pin(async {
                    let _guard = PanicOnDrop;
                    std::future::pending().await
                }));
            }
            sim.sleep(Duration::from_millis(1)).await;
            end(&sim, s(1).into());
            sim.sleep(Duration::from_millis(1)).await;
        });
    }
}
