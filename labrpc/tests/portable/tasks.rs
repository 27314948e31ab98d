//! Tests the tasks of a simulated node.

use super::{World, ms, new_log, run};
use futures::FutureExt;
use std::cell::RefCell;
use std::future::pending;
use std::rc::Rc;
use tokio::task::{
    JoinHandle, JoinSet, block_in_place, spawn_blocking, spawn_local, unconstrained, yield_now,
};
use tokio::time::{Instant, sleep};
use tokio::world::Refused;

/// Logs a word when it is dropped.
struct DropLogger(Rc<RefCell<Vec<&'static str>>>);

impl Drop for DropLogger {
    fn drop(&mut self) {
        self.0.borrow_mut().push("dropped");
    }
}

#[test]
fn a_task_runs_concurrently_and_returns_a_result() {
    run(async {
        let events = new_log();
        let task_events = events.clone();
        // Intentionally not `Send`.
        let handle = tokio::spawn(async move {
            task_events.borrow_mut().push("task");
            sleep(ms(2)).await;
            Rc::new(7)
        });
        events.borrow_mut().push("parent");
        assert!(!handle.is_finished());
        assert_eq!(*handle.await.expect("the task completes"), 7);
        assert_eq!(*events.borrow(), ["parent", "task"]);
        assert_eq!(spawn_local(unconstrained(async { 8 })).await.expect("the task completes"), 8);
    });
}

#[test]
fn a_task_continues_without_its_handle() {
    run(async {
        let events = new_log();
        let task_events = events.clone();
        drop(tokio::spawn(async move {
            sleep(ms(1)).await;
            task_events.borrow_mut().push("ran");
        }));
        sleep(ms(2)).await;
        assert_eq!(*events.borrow(), ["ran"]);
    });
}

#[test]
fn aborting_a_task_drops_its_future_first() {
    run(async {
        let events = new_log();
        let spawn = |never_polled: bool| {
            let guard = DropLogger(events.clone());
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
        yield_now().await;
        assert!(unpolled_task.is_finished() && !polled_task.is_finished());
        let abort = polled_task.abort_handle();
        abort.clone().abort();
        assert!(!abort.is_finished(), "it ends at its next turn");
        let error = polled_task.await.expect_err("the task never completes by itself");
        assert_eq!(events.borrow().len(), 2, "both futures have been dropped");
        assert!(error.is_cancelled() && !error.is_panic() && abort.is_finished());
        assert_eq!(error.to_string(), "task was cancelled");
        assert!(error.try_into_panic().is_err());
    });
}

#[test]
fn aborting_a_finished_task_has_no_effect() {
    run(async {
        let handle = tokio::spawn(async { 1 });
        yield_now().await;
        handle.abort();
        assert_eq!(handle.await.expect("the task had completed"), 1);
    });
}

#[test]
fn a_crash_drops_tasks_and_notifies_their_handles() {
    let events = new_log();
    let guard = DropLogger(events.clone());
    let handle_slot = Rc::new(RefCell::new(None::<JoinHandle<()>>));
    let shared_slot = handle_slot.clone();
    let world: Rc<World> = run(async move {
        *shared_slot.borrow_mut() = Some(tokio::spawn(async move {
            let _guard = guard;
            pending::<()>().await;
        }));
        yield_now().await;
    });
    assert!(events.borrow().is_empty());
    world.crash();
    assert_eq!(*events.borrow(), ["dropped"]);
    let handle = handle_slot.take().expect("the handle was stored");
    let result = handle.now_or_never().expect("the task has ended");
    assert!(result.expect_err("the task did not complete by itself").is_cancelled());
}

#[test]
fn yielding_runs_other_tasks_first() {
    run(async {
        let events = new_log();
        let tasks: JoinSet<()> = ["a", "b"]
            .map(|name| {
                let events = events.clone();
                async move {
                    for _ in 0..3 {
                        events.borrow_mut().push(name);
                        yield_now().await;
                    }
                }
            })
            .into_iter()
            .collect();
        tasks.join_all().await;
        assert_eq!(*events.borrow(), ["a", "b", "a", "b", "a", "b"]);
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
        assert_eq!(
            set.join_next().await.expect("the set is not empty").expect("the task completes"),
            1
        );
        sleep(ms(5)).await;
        assert_eq!(
            set.try_join_next().expect("the set is not empty").expect("the task completes"),
            2
        );
        assert_eq!(
            set.try_join_next().expect("the set is not empty").expect("the task completes"),
            3
        );
        assert!(set.try_join_next().is_none());
        assert_eq!(set.len(), 1);
        set.shutdown().await;
        assert!(set.is_empty() && endless_task.is_finished());
        assert_eq!(
            Instant::now() - ms(6),
            Instant::now().checked_sub(ms(6)).expect("the clock starts late enough to subtract")
        );
    });
}

#[test]
fn dropping_a_set_aborts_its_tasks_unless_detached() {
    run(async {
        let events = new_log();
        for detach in [false, true] {
            let mut set = JoinSet::new();
            let task_events = events.clone();
            set.spawn(async move {
                sleep(ms(1)).await;
                task_events.borrow_mut().push(detach);
            });
            yield_now().await;
            if detach {
                set.detach_all();
            }
            drop(set);
        }
        sleep(ms(5)).await;
        assert_eq!(*events.borrow(), [true]);
    });
}

#[test]
fn functions_that_need_threads_are_rejected() {
    let first_line = line!() + 2;
    let world = run(async {
        assert_eq!(spawn_blocking(|| 1).await.expect("the closure has completed"), 1);
        assert_eq!(block_in_place(|| 2), 2);
        let mut set = JoinSet::new();
        set.spawn_blocking(|| 3);
        assert_eq!(set.join_all().await, [3]);
    });
    let refused = [
        (Refused::SpawnBlocking, first_line),
        (Refused::BlockInPlace, first_line + 1),
        (Refused::SpawnBlocking, first_line + 3),
    ];
    assert_eq!(*world.refused_calls.borrow(), refused);
}
