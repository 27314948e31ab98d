//! Tests runs that end abnormally.

use super::{call, run, run_with_outcome, s, start_echo_cluster};
use labrpc::schema::{Event, Node};
use labrpc_sim::{Abort, Options, Outcome};
use std::time::Duration;

#[test]
fn a_deadlock_is_reported_immediately() {
    let (outcome, _) = run_with_outcome(1, Options::default(), async |sim| {
        let host = sim.start(s(1).into());
        host.spawn(Box::pin(std::future::pending()));
        sim.sleep(Duration::from_millis(5)).await;
        let (_sender, receiver) = tokio::sync::oneshot::channel::<()>();
        receiver.await.unwrap();
    });
    let expected = "At 0.005 s the run is deadlocked: no timer is set, no message is in transit \
                    and no task can run. Still waiting: the test, s1 (1 task).";
    assert_eq!(outcome, Outcome::Aborted(Abort::Deadlock(expected.to_owned())));
}

#[test]
fn an_abandoned_timer_does_not_hide_a_deadlock() {
    let (outcome, _) = run_with_outcome(1, Options::default(), async |sim| {
        let host = sim.start(s(1).into());
        drop(host.sleep_until(Duration::from_secs(500)));
        std::future::pending::<()>().await;
    });
    let Outcome::Aborted(Abort::Deadlock(message)) = outcome else { panic!("{outcome:?}") };
    assert!(message.starts_with("At 0.000 s"), "{message}");
}

#[test]
fn endless_wake_ups_are_reported_as_livelock() {
    let (outcome, _) = run_with_outcome(1, Options::default(), async |sim| {
        sim.start(s(1).into()).spawn(Box::pin(std::future::poll_fn(|cx| {
            cx.waker().wake_by_ref();
            std::task::Poll::Pending
        })));
        sim.sleep(Duration::from_millis(1)).await;
    });
    assert!(matches!(outcome, Outcome::Aborted(Abort::Livelock(_))), "{outcome:?}");
}

#[test]
fn virtual_time_is_limited() {
    let options = Options { limit: Duration::from_secs(3), ..Options::default() };
    let (outcome, _) = run_with_outcome(1, options, async |sim| {
        loop {
            sim.sleep(Duration::from_millis(100)).await;
        }
    });
    let expected = "The test did not finish within the run's limit of 3 s of virtual time.";
    assert_eq!(outcome, Outcome::Aborted(Abort::TimeUp(expected.to_owned())));
}

#[test]
fn panic_reports_node_time_and_location() {
    let (outcome, records) = run_with_outcome(1, Options::default(), async |sim| {
        let host = sim.start(s(2).into());
        host.clone().spawn(Box::pin(async move {
            host.sleep_until(Duration::from_millis(3)).await;
            panic!("out of {}", "range");
        }));
        sim.sleep(Duration::from_secs(1)).await;
    });
    let Outcome::Aborted(Abort::Panic { node, t_ns, message, place: location }) = outcome else {
        panic!("{outcome:?}")
    };
    assert_eq!((node, t_ns, &message[..]), (Node::Server(s(2)), 3_000_000, "out of range"));
    assert!(location.contains("endings.rs:"), "{location}");
    assert_eq!(
        records.last().map(|record| record.event.clone()),
        Some(Event::RunEnd { records: 0, completed: false })
    );
}

#[test]
fn misuse_is_attributed_to_the_node() {
    let client = Node::Client(7);
    let (outcome, _) = run_with_outcome(1, Options::default(), async move |sim| {
        sim.start(client);
        assert_eq!(sim.on(client, async { 1 }).await + sim.on_sync(client, || 2), 3);
        sim.on(client, async { panic!("its own") }).await;
    });
    let Outcome::Aborted(Abort::Panic { node, .. }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(node, client);

    let (outcome, _) = run_with_outcome(1, Options::default(), async move |sim| {
        sim.start(client);
        drop(sim.on_sync(client, || tokio::task::spawn_blocking(|| 1)));
    });
    let Outcome::Aborted(Abort::Misused { node, .. }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(node, client);

    // Afterwards, the turn belongs to the test again.
    let (outcome, _) = run_with_outcome(1, Options::default(), async move |sim| {
        sim.start(client);
        sim.on(client, sim.sleep(Duration::from_millis(1))).await;
        panic!("the test's");
    });
    let Outcome::Aborted(Abort::Panic { node, .. }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(node, Node::Run);
}

#[test]
fn unimplemented_functions_are_reported() {
    let (outcome, _) =
        run_with_outcome(1, Options::default(), async |_| labrpc::not_implemented!("lab9z: fly"));
    let Outcome::Aborted(Abort::NotImplemented(stub)) = outcome else { panic!("{outcome:?}") };
    assert_eq!(stub.what, "lab9z: fly");
    assert!(stub.place.contains("endings.rs:"), "{}", stub.place);
}

#[test]
fn a_watcher_stops_the_run_immediately() {
    let sim = labrpc_sim::Sim::new(1, Options::default());
    let world = sim.clone();
    sim.watch(|record| matches!(record.event, Event::ServerJoining { .. }));
    let (outcome, finished) = sim.run(async move {
        let recorder = world.start(s(1).into()).recorder().clone();
        recorder.record(Event::ServerStart { server_id: s(1) }, None, None);
        recorder.record(Event::ServerJoining { server_id: s(1) }, None, None);
        recorder.record(Event::ServerJoined { server_id: s(1) }, None, None);
    });
    assert_eq!(outcome, Outcome::Stopped);
    let actions: Vec<_> =
        finished.records.iter().map(|record| record.event.action().name()).collect();
    assert_eq!(actions, ["ServerStart", "ServerJoining", "RunEnd"]);
}

#[test]
fn invalid_bytes_fail_only_their_call() {
    run(1, Options::default(), async |sim| {
        let handled_count = start_echo_cluster(&sim);
        let wire = sim.wire(s(1).into(), s(2).into(), "echo", |_, _| None);
        let packet = labrpc::Packet { from: s(1).into(), stamp: None, body: vec![0xff; 9] };
        assert!(wire.call(packet).await.is_err());
        assert_eq!(handled_count.get(), 0);
        assert!(call(&sim, "x", 0).await.is_some());
    });
}

#[test]
fn endless_calls_without_delay_are_a_livelock() {
    let (outcome, _) = run_with_outcome(1, Options::default(), async |sim| {
        start_echo_cluster(&sim);
        sim.links(&labrpc_sim::Link::reliable().with_fixed_delay(0));
        for _ in 0..100_000 {
            call(&sim, "", 0).await;
        }
    });
    assert!(matches!(outcome, Outcome::Aborted(Abort::Livelock(_))), "{outcome:?}");
}

#[test]
fn the_longest_sleeps_outlast_the_run() {
    for duration in [Duration::MAX, Duration::from_secs(1 << 55)] {
        let (outcome, _) = run_with_outcome(1, Options::default(), async move |sim| {
            sim.sleep(Duration::from_secs(1)).await;
            sim.sleep(duration).await;
        });
        assert!(matches!(outcome, Outcome::Aborted(Abort::TimeUp(_))), "{outcome:?}");
    }
}

#[test]
fn only_the_users_own_files_are_blamed() {
    let own = ["raft/src/vendor/mod.rs", "labs/protocol/examples/two-phase-commit/src/lib.rs"];
    let others = [
        "labs/protocol/src/node.rs",
        "labs/protocol/sim/src/cluster.rs",
        "vendor/tokio-1.55.0/src/sync/oneshot.rs",
        ".cargo/registry/src/index/tarpc-0.38.0/src/server.rs",
    ];
    let files = own.into_iter().chain(others);
    assert_eq!(files.filter(|file| labrpc_sim::is_user_file(file)).collect::<Vec<_>>(), own);
}
