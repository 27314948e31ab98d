//! Tests the synchronization between tasks.

use super::{ms, panic_message, run, tokio};
use futures::FutureExt;
use std::sync::Arc;
use tokio::sync::{Barrier, Mutex, Notify, Semaphore, broadcast, mpsc, oneshot, watch};
use tokio::sync::mpsc::error::{SendTimeoutError, TrySendError};
use tokio::task::yield_now;
use tokio::time::{Duration, Instant, sleep};

#[test]
fn a_watch_checks_each_value_once_and_needs_no_clone() {
    struct Unique(u8);
    run(async {
        let (sender, receiver) = watch::channel(Unique(0));
        let mut receiver = receiver.clone();
        sender.send_replace(Unique(1));
        tokio::spawn(async move {
            sender.send_replace(Unique(2));
            sleep(ms(1)).await;
        });
        assert!(receiver.wait_for(|value| value.0 == 1).await.is_ok_and(|new| new.has_changed()));
        let mut checked = Vec::new();
        let is_never = |value: &Unique| {
            checked.push(value.0);
            false
        };
        assert!(receiver.wait_for(is_never).await.is_err());
        assert_eq!(checked, [1, 2]);
    });
}

#[test]
fn a_bounded_sender_times_out_and_reserves() {
    run(async {
        let start = Instant::now();
        let (sender, mut receiver) = mpsc::channel(1);
        assert_eq!(sender.send_timeout(1, Duration::MAX).await, Ok(()));
        assert_eq!(sender.send_timeout(2, ms(7)).await, Err(SendTimeoutError::Timeout(2)));
        assert!(matches!(sender.clone().try_reserve_owned(), Err(TrySendError::Full(_))));
        assert_eq!((start.elapsed(), receiver.recv().await), (ms(7), Some(1)));
        let weak = sender.downgrade().clone();
        let sender = sender.reserve_owned().await.expect("there is room").release();
        let sender: mpsc::Sender<u8> = sender.try_reserve_owned().expect("there is room").send(3);
        assert!(weak.upgrade().is_some_and(|other| other.same_channel(&sender)));
        receiver.close();
        assert_eq!(sender.send_timeout(4, ms(7)).await, Err(SendTimeoutError::Closed(4)));
        drop(sender);
        assert_eq!((weak.upgrade().is_none(), receiver.recv().await), (true, Some(3)));
        assert!(panic_message(|| mpsc::channel::<u8>(0)).contains("requires buffer > 0"));
        assert!(panic_message(|| receiver.blocking_recv()).contains("Cannot block"));
    });
}

#[test]
fn a_watch_keeps_the_last_value() {
    run(async {
        let (sender, mut receiver) = watch::channel(1);
        assert_eq!(
            (*receiver.borrow(), receiver.has_changed().expect("the channel is open")),
            (1, false)
        );
        sender.send_modify(|value| *value += 1);
        assert!(!sender.send_if_modified(|_| false));
        assert_eq!(sender.send_replace(3), 2);
        assert!(receiver.has_changed().expect("the channel is open"));
        receiver.changed().await.expect("the value has changed");
        assert_eq!((*receiver.borrow_and_update(), sender.receiver_count()), (3, 1));
        receiver.mark_changed();
        receiver.mark_unchanged();
        assert!(receiver.changed().now_or_never().is_none());
        receiver.mark_changed();
        receiver.changed().await.expect("the value counts as unseen");
        let second = sender.clone();
        let subscriber = sender.subscribe();
        assert!(second.same_channel(&sender) && subscriber.same_channel(&receiver));
        drop(sender);
        assert!(!receiver.is_closed() && second.sender_count() == 1);
        second.send(4).expect("there are receivers");
        drop(second);
        receiver.changed().await.expect("the last value is still new");
        assert!(
            receiver.changed().await.is_err()
                && receiver.wait_for(|value| *value == 5).await.is_err()
        );
        assert_eq!(*receiver.wait_for(|value| *value == 4).await.expect("the value was sent"), 4);
        let unsubscribed = watch::Sender::<u8>::default();
        assert!(
            unsubscribed.is_closed()
                && unsubscribed.send(1).is_err()
                && *unsubscribed.borrow() == 0
        );
        unsubscribed.closed().await;
    });
}

#[test]
fn a_barrier_has_one_leader_per_round_and_counts_cancelled_waits() {
    run(async {
        let barrier = Barrier::new(3);
        for _ in 0..2 {
            assert!(barrier.wait().now_or_never().is_none());
            let (first, last) = tokio::join!(biased; barrier.wait(), barrier.wait());
            assert!(!first.is_leader() && last.is_leader());
        }
        assert!(Barrier::new(0).wait().await.is_leader());
    });
}

#[test]
fn tokios_own_channels_and_locks_work() {
    run(async {
        let (reply_sender, reply) = oneshot::channel();
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let (broadcaster, mut listener) = broadcast::channel(2);
        let lock = Arc::new(Mutex::new(0));
        let permits = Semaphore::new(1);
        let notify = Arc::new(Notify::new());
        let shared_lock = lock.clone();
        let notified = notify.clone();
        tokio::spawn(async move {
            *shared_lock.lock().await += 1;
            notified.notified().await;
            sender.send(1).expect("the receiver exists");
            broadcaster.send(2).expect("the receiver exists");
            reply_sender.send(3).expect("the receiver exists");
        });
        yield_now().await;
        notify.notify_one();
        let result = tokio::join!(receiver.recv(), listener.recv(), reply);
        assert_eq!(result, (Some(1), Ok(2), Ok(3)));
        assert_eq!(*lock.lock().await, 1);
        let permit = permits.acquire().await.expect("the semaphore is open");
        assert!(permits.try_acquire().is_err());
        drop(permit);
        let result = tokio::try_join!(async { Ok::<u8, u8>(1) }, async { Err::<u8, u8>(2) });
        assert_eq!(result, Err(2));
    });
}

tokio::task_local! {
    static TASK_ID: u8;
}

#[test]
fn task_locals_work() {
    run(async {
        let first = tokio::spawn(TASK_ID.scope(1, task_id()));
        let second = tokio::spawn(TASK_ID.scope(2, task_id()));
        assert_eq!(
            (first.await.expect("the task completes"), second.await.expect("the task completes")),
            (1, 2)
        );
    });
}

async fn task_id() -> u8 {
    yield_now().await;
    TASK_ID.get()
}
