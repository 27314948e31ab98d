//! Without a simulated node, the crate uses the real tokio. These tests only check that time
//! passes, not how much.

use super::ms;
use std::future::{Future, pending, ready};
use std::rc::Rc;
use tokio::sync::{Barrier, watch};
use tokio::task::{JoinSet, block_in_place, spawn_blocking, yield_now};
use tokio::time::{Duration, Instant, interval, sleep, sleep_until, timeout};

fn run_on_real_tokio<T>(main: impl Future<Output = T>) -> T {
    let runtime = real_tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .expect("the runtime starts");
    real_tokio::task::LocalSet::new().block_on(&runtime, main)
}

#[test]
fn tasks_run_on_real_tokio() {
    run_on_real_tokio(async {
        let handle = tokio::spawn(async {
            yield_now().await;
            Rc::new(1)
        });
        assert_eq!(*handle.await.expect("the task completes"), 1);
        let endless_task = tokio::task::spawn_local(pending::<()>());
        endless_task.abort();
        assert!(endless_task.await.expect_err("the task never completes").is_cancelled());
        let mut set: JoinSet<u64> = [2, 1].into_iter().map(ready).collect();
        let endless_task = set.spawn(pending());
        let sum = [set.join_next().await, set.join_next().await];
        let sum: u64 =
            sum.into_iter().flatten().map(|result| result.expect("the task completes")).sum();
        assert_eq!((sum, set.len(), set.try_join_next().is_none()), (3, 1, true));
        set.shutdown().await;
        assert!(endless_task.is_finished());
    });
}

#[test]
fn join_error_contains_panic() {
    run_on_real_tokio(async {
        let error = tokio::spawn(async { panic!("planted") }).await.expect_err("the task panics");
        assert!(error.is_panic() && error.to_string().contains("planted"), "{error}");
        assert_eq!(error.into_panic().downcast_ref(), Some(&"planted"));
    });
}

#[test]
fn blocking_work_runs_on_another_thread() {
    let main_thread = std::thread::current().id();
    let blocking_thread =
        run_on_real_tokio(async { spawn_blocking(|| std::thread::current().id()).await });
    assert_ne!(blocking_thread.expect("the task completes"), main_thread);
}

#[test]
#[should_panic(expected = "a node has only one thread")]
fn there_is_no_other_thread_to_move_tasks_to() {
    run_on_real_tokio(async { block_in_place(|| ()) });
}

#[test]
fn time_is_real() {
    run_on_real_tokio(async {
        let start = Instant::now();
        sleep(ms(2)).await;
        sleep_until(start).await;
        assert!(start.elapsed() >= ms(2));
        let mut interval = interval(ms(2));
        assert!(interval.tick().await >= start);
        let first = interval.tick().await;
        let second = interval.tick().await;
        assert!(second - first >= ms(2));
        assert!(timeout(ms(1), pending::<()>()).await.is_err());
        assert_eq!(timeout(Duration::MAX, ready(1)).await, Ok(1));
        let (now, std) = (Instant::now(), std::time::Instant::now());
        assert!(now <= Instant::from(std) && std::time::Instant::from(now) <= std);
        assert_eq!(Instant::from_std(now.into_std()), now);
    });
}

#[test]
fn select_uses_its_own_randomness_and_channels_work() {
    run_on_real_tokio(async {
        let mut winners = [false; 2];
        // One of two branches wins each time. The probability that either branch never wins is
        // 2^-199.
        for _ in 0..200 {
            tokio::select! {
                () = ready(()) => winners[0] = true,
                () = ready(()) => winners[1] = true,
            }
        }
        assert_eq!(winners, [true; 2]);
        let (sender, mut receiver) = watch::channel(0);
        let waiter = tokio::spawn(async move {
            receiver.changed().await.expect("the sender exists");
            *receiver.wait_for(|value| *value == 2).await.expect("the value is sent")
        });
        for value in [1, 2] {
            sender.send(value).expect("the receiver exists");
            yield_now().await;
        }
        assert_eq!(waiter.await.expect("the task completes"), 2);
        let barrier = Rc::new(Barrier::new(2));
        let other = barrier.clone();
        let is_leader = tokio::spawn(async move { other.wait().await.is_leader() });
        let is_main_leader = barrier.wait().await.is_leader();
        assert_ne!(is_leader.await.expect("the task completes"), is_main_leader);
    });
}
