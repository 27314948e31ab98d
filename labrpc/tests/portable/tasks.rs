//! Tests tasks, and the traits of all types.

use super::{Log, ms, panic_message, run, tokio};
use futures::FutureExt;
use std::cell::Cell;
use std::error::Error;
use std::fmt::Debug;
use std::future::{pending, poll_fn, ready};
use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};
use tokio::sync::{Barrier, BarrierWaitResult, mpsc, watch};
use tokio::task::coop::{has_budget_remaining, unconstrained};
use tokio::task::{AbortHandle, JoinError, JoinHandle, JoinSet, spawn_local, yield_now};
use tokio::time::{Instant, Interval, Sleep, Timeout, error::Elapsed, sleep};

/// Compiles only if each type has the traits, in addition to `Send`, `Sync` and `Debug`.
macro_rules! require_traits {
    ($($($type:ty),+: [$($bounds:tt)*];)*) => { $(
        const _: () = {
            const fn check<T: Send + Sync + Debug + $($bounds)*>() {}
            $(check::<$type>();)+
        };
    )* };
}

require_traits! {
    JoinHandle<Cell<u8>>: [Unpin + UnwindSafe + RefUnwindSafe + Future];
    AbortHandle, BarrierWaitResult: [Unpin + UnwindSafe + RefUnwindSafe + Clone];
    JoinSet<u8>: [Unpin + UnwindSafe + RefUnwindSafe + Default];
    JoinError, Elapsed: [Unpin + Error + Into<std::io::Error>];
    tokio::time::error::Error: [Error + Copy];
    Instant: [Unpin + UnwindSafe + Copy + Ord + Hash + From<std::time::Instant>];
    Sleep, Timeout<Sleep>: [Future];
    Interval, Barrier, mpsc::OwnedPermit<Cell<u8>>: [Unpin];
    watch::Sender<Elapsed>, watch::Receiver<Elapsed>: [Unpin + Clone];
    mpsc::Sender<Elapsed>, mpsc::WeakSender<Elapsed>: [Unpin + UnwindSafe + Clone];
}

/// Logs a word when it is dropped.
struct DropLogger(Log<&'static str>, &'static str);

impl Drop for DropLogger {
    fn drop(&mut self) {
        self.0.push(self.1);
    }
}

#[test]
fn a_task_runs_concurrently_and_returns_a_result() {
    run(async {
        let events = Log::default();
        let task_events = events.clone();
        let mut handle = tokio::spawn(async move {
            task_events.push("task");
            sleep(ms(2)).await;
            7
        });
        events.push("parent");
        assert!(!handle.is_finished());
        assert_eq!((&mut handle).await.expect("the task completes"), 7);
        assert_eq!(panic_message(|| handle.now_or_never()), "JoinHandle polled after completion");
        assert_eq!(events.entries(), ["parent", "task"]);
        assert_eq!(spawn_local(unconstrained(async { 8 })).await.expect("the task completes"), 8);
    });
}

#[test]
fn a_task_continues_without_its_handle() {
    run(async {
        let events = Log::default();
        let task_events = events.clone();
        drop(tokio::spawn(async move {
            sleep(ms(1)).await;
            task_events.push("ran");
        }));
        sleep(ms(2)).await;
        assert_eq!(events.entries(), ["ran"]);
    });
}

#[test]
fn aborting_a_task_drops_its_future_first() {
    run(async {
        let events = Log::default();
        let spawn = |never_polled: bool| {
            let guard = DropLogger(events.clone(), "dropped");
            tokio::spawn(async move {
                let _guard = guard;
                assert!(!never_polled);
                pending::<()>().await;
            })
        };
        let polled_task = spawn(false);
        let unpolled_task = spawn(true);
        // Its first poll would happen before the abort.
        unpolled_task.abort_handle().abort();
        sleep(ms(1)).await;
        assert!(unpolled_task.is_finished() && !polled_task.is_finished());
        let abort = polled_task.abort_handle();
        abort.clone().abort();
        assert!(!abort.is_finished(), "it ends at its next turn");
        let error = polled_task.await.expect_err("the task never completes by itself");
        assert_eq!(events.entries().len(), 2, "both futures have been dropped");
        assert!(error.is_cancelled() && !error.is_panic() && abort.is_finished());
        assert!(error.to_string().ends_with(" was cancelled"));
        let error = error.try_into_panic().expect_err("the task did not panic");
        assert!(panic_message(|| error.into_panic()).contains("is not a panic"));
    });
}

#[test]
fn aborting_a_finished_task_has_no_effect() {
    run(async {
        let handle = tokio::spawn(async { 1 });
        sleep(ms(1)).await;
        handle.abort();
        assert_eq!(handle.await.expect("the task had completed"), 1);
    });
}

#[test]
fn results_that_are_ready_use_up_the_budget() {
    run(async {
        let handles: Vec<_> = (0..128).map(|_| tokio::spawn(ready(()))).collect();
        let mut set: JoinSet<u8> = (0..=255).map(ready).collect();
        let (_sender, mut receiver) = watch::channel(());
        sleep(ms(5)).await;
        yield_now().await;
        assert!(handles.into_iter().all(|handle| handle.now_or_never().is_some()));
        assert!(!has_budget_remaining() && receiver.wait_for(|()| true).now_or_never().is_none());
        assert!((0..255).all(|next| set.try_join_next().and_then(Result::ok) == Some(next)));
        assert!(set.join_next().now_or_never().is_none(), "only this one needs budget");
    });
}

#[test]
fn yielding_runs_other_tasks_first() {
    run(async {
        let events = Log::default();
        let tasks: JoinSet<()> = ["a", "b"]
            .map(|name| {
                let events = events.clone();
                async move {
                    for _ in 0..3 {
                        events.push(name);
                        yield_now().await;
                    }
                }
            })
            .into_iter()
            .collect();
        tasks.join_all().await;
        // tokio does not specify the order within a round.
        let is_fair = |round: &&[&str]| round[0] != round[1];
        assert_eq!(events.entries().chunks(2).filter(is_fair).count(), 3);
    });
}

#[test]
fn a_set_returns_results_in_completion_order() {
    run(async {
        let mut set = JoinSet::new();
        assert!(set.join_next().await.is_none() && set.try_join_next().is_none() && set.is_empty());
        for delay_ms in [3, 1, 2] {
            set.spawn(async move {
                sleep(ms(delay_ms)).await;
                delay_ms
            });
        }
        let endless_task = set.spawn_local(pending());
        assert_eq!(set.len(), 4);
        assert!(set.try_join_next().is_none());
        assert!(matches!(poll_fn(|cx| set.poll_join_next(cx)).await, Some(Ok(1))));
        sleep(ms(5)).await;
        assert!(matches!([set.try_join_next(), set.try_join_next()], [Some(Ok(2)), Some(Ok(3))]));
        assert!(set.try_join_next().is_none());
        assert_eq!(set.len(), 1);
        set.shutdown().await;
        assert!(set.is_empty() && endless_task.is_finished());
        // The order also holds for tasks that end before anything waits for them.
        set.extend([3, 1, 2].map(|delay_ms| sleep(ms(delay_ms)).map(move |()| delay_ms)));
        sleep(ms(5)).await;
        assert_eq!(set.join_all().await, [1, 2, 3]);
    });
}

#[test]
fn dropping_a_set_aborts_its_tasks_unless_detached() {
    run(async {
        let events = Log::default();
        for detach in [false, true] {
            let mut set = JoinSet::new();
            let task_events = events.clone();
            set.spawn(async move {
                sleep(ms(1)).await;
                task_events.push(detach);
            });
            yield_now().await;
            if detach {
                set.detach_all();
            }
            drop(set);
        }
        sleep(ms(5)).await;
        assert_eq!(events.entries(), [true]);
    });
}

#[test]
fn a_set_aborts_its_oldest_task_first() {
    run(async {
        let mut set = JoinSet::new();
        let handles = [(); 2].map(|()| set.spawn(pending::<()>()));
        let order = Log::default();
        set.detach_all();
        for name in ["older", "newer"] {
            let guard = DropLogger(order.clone(), name);
            set.spawn(pending().map(|()| drop(guard)));
        }
        sleep(ms(1)).await;
        handles[0].abort();
        set.abort_all();
        sleep(ms(1)).await;
        assert_eq!((order.entries(), handles[1].is_finished()), (vec!["older", "newer"], false));
        let error = set.try_join_next().expect("a task has ended").expect_err("it was aborted");
        assert_eq!(std::io::Error::from(error).to_string(), "task was cancelled");
        assert!(panic_message(|| set.join_all().now_or_never()).contains("was cancelled"));
    });
}
