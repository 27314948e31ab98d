//! Where the simulation promises more than tokio, or cannot do what tokio does.

use crate::{Log, ms, panic_message, run_on_runtime, simulate};
use futures::FutureExt;
use labrpc::schema::Node;
use labrpc_sim::{Abort, Misuse, Options, Outcome, Refused, Sim};
use std::future::{pending, ready};
use std::rc::Rc;
use tokio::sync::watch;
use tokio::task::{JoinSet, block_in_place, spawn_blocking, yield_now};
use tokio::time::{Duration, Instant, sleep, timeout};

#[test]
fn the_seed_determines_the_branch_order() {
    let winners = |seed| {
        let winners = Log::default();
        let log = winners.clone();
        Sim::new(seed, Options::default()).run(async move {
            for _ in 0..32 {
                log.push(tokio::select! { () = ready(()) => 0, () = ready(()) => 1 });
            }
        });
        winners.entries()
    };
    assert!(winners(7) == winners(7) && winners(7) != winners(8));
}

#[test]
fn watch_receivers_wake_in_order() {
    simulate(async {
        let order = Log::default();
        // Enough receivers to show a random order: tokio distributes them over eight lists.
        let (sender, receiver) = watch::channel(0);
        let mut tasks = JoinSet::new();
        for number in 0..24 {
            let order = order.clone();
            let mut receiver = receiver.clone();
            tasks.spawn(async move {
                receiver.changed().await.expect("the sender exists");
                order.push(number);
                assert_eq!(
                    *receiver.wait_for(|value| *value == 2).await.expect("the value is sent"),
                    2
                );
                order.push(number);
                assert!(receiver.changed().await.is_err(), "the sender is gone");
                order.push(number);
            });
        }
        for value in [1, 2] {
            yield_now().await;
            sender.send(value).expect("there are receivers");
            sleep(ms(1)).await;
        }
        drop(sender);
        tasks.join_all().await;
        let expected: Vec<usize> = (0..3).flat_map(|_| 0..24).collect();
        assert_eq!(order.entries(), expected);
    });
}

#[test]
fn simulated_time_is_exact_and_starts_at_zero() {
    simulate(async {
        let start = Instant::now();
        assert!(sleep(Duration::ZERO).now_or_never().is_some());
        sleep(Duration::from_nanos(1_500)).await;
        let text = format!("{:?} {:?}", start - ms(5), Instant::now());
        assert_eq!(text, "Instant(-5ms) Instant(1.5µs)");
    });
}

#[test]
fn simulated_timers_with_the_same_deadline_fire_one_by_one() {
    let tie = async || timeout(ms(10), sleep(ms(2)).then(|()| sleep(ms(8)))).await;
    simulate(async move { assert!(tie().await.is_err()) });
    run_on_runtime(async move { assert!(tie().await.is_ok()) });
}

#[test]
fn a_task_need_not_be_send_and_a_sleep_elapses_without_a_poll() {
    let program = async || {
        let unpolled = sleep(ms(1));
        let task = tokio::spawn(sleep(ms(1)).map(|()| Rc::new(1)));
        assert!(task.await.is_ok() && unpolled.is_elapsed());
    };
    simulate(program());
    run_on_runtime(program());
}

#[test]
fn a_crash_cancels_tasks() {
    let sim = Sim::new(1, Options::default());
    let world = sim.clone();
    let (outcome, _) = sim.run(async move {
        world.start(Node::Client(1));
        let task = world.on_sync(Node::Client(1), || tokio::spawn(pending::<()>()));
        world.crash(Node::Client(1));
        assert!(task.await.is_err_and(|error| error.is_cancelled()));
    });
    assert_eq!(outcome, Outcome::Completed);
}

#[test]
fn only_outside_the_simulation_does_a_join_error_contain_a_panic() {
    run_on_runtime(async {
        let fail = async || tokio::spawn(async { panic!("planted") }).await.expect_err("it panics");
        assert!(fail().await.is_panic() && fail().await.to_string().contains("planted"));
        assert_eq!(fail().await.into_panic().downcast_ref(), Some(&"planted"));
        assert_eq!(std::io::Error::from(fail().await).to_string(), "task panicked");
    });
}

#[test]
fn only_outside_the_simulation_are_there_threads() {
    let calls: [(fn(), _); 3] = [
        (|| drop(spawn_blocking(|| ())), Refused::SpawnBlocking),
        (|| drop(JoinSet::new().spawn_blocking(|| ())), Refused::SpawnBlocking),
        (|| block_in_place(|| ()), Refused::BlockInPlace),
    ];
    for (call, refused) in calls {
        let (outcome, _) = Sim::new(1, Options::default()).run(async move { call() });
        let Outcome::Aborted(Abort::Misused { what, place, .. }) = outcome else { panic!() };
        assert!(what == Misuse::Tokio(refused) && place.is_some_and(|at| at.contains(file!())));
    }
    let runtime = real_tokio::runtime::Builder::new_current_thread().build();
    runtime.expect("the runtime starts").block_on(async {
        let mut set = JoinSet::new();
        set.spawn_blocking(|| std::thread::current().id());
        assert_ne!(set.join_all().await[0], std::thread::current().id());
        assert!(panic_message(|| block_in_place(|| ())).contains("a node has only one thread"));
    });
}
