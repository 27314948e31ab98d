//! Tests the synchronization between tasks of a simulated node.

use super::{ms, new_log, run};
use std::rc::Rc;
use tokio::sync::{Barrier, Mutex, Notify, Semaphore, broadcast, mpsc, oneshot, watch};
use tokio::task::{JoinSet, yield_now};
use tokio::time::sleep;

/// Enough receivers to make a random order visible: tokio distributes them over eight lists.
const RECEIVERS: usize = 24;

#[test]
fn watch_receivers_wake_in_order() {
    run(async {
        let order = new_log();
        let (sender, receiver) = watch::channel(0);
        let mut tasks = JoinSet::new();
        for number in 0..RECEIVERS {
            let order = order.clone();
            let mut receiver = receiver.clone();
            tasks.spawn(async move {
                receiver.changed().await.expect("the sender exists");
                order.borrow_mut().push(number);
                assert_eq!(
                    *receiver.wait_for(|value| *value == 2).await.expect("the value is sent"),
                    2
                );
                order.borrow_mut().push(number);
                assert!(receiver.changed().await.is_err(), "the sender is gone");
                order.borrow_mut().push(number);
            });
        }
        for value in [1, 2] {
            yield_now().await;
            sender.send(value).expect("there are receivers");
            sleep(ms(1)).await;
        }
        drop(sender);
        tasks.join_all().await;
        let expected: Vec<usize> = (0..3).flat_map(|_| 0..RECEIVERS).collect();
        assert_eq!(*order.borrow(), expected);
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
fn barriers_open_in_order_and_are_reusable() {
    run(async {
        let order = new_log();
        let barrier = Rc::new(Barrier::new(RECEIVERS));
        for number in 0..2 * RECEIVERS {
            let order = order.clone();
            let barrier = barrier.clone();
            tokio::spawn(async move {
                let is_leader = barrier.wait().await.is_leader();
                order.borrow_mut().push((number, is_leader));
            });
        }
        sleep(ms(1)).await;
        let first = RECEIVERS - 1;
        let second = 2 * RECEIVERS - 1;
        let mut expected = vec![(first, true), (second, true)];
        expected.extend((0..first).chain(RECEIVERS..second).map(|number| (number, false)));
        assert_eq!(*order.borrow(), expected);
        assert!(Barrier::new(0).wait().await.is_leader());
    });
}

#[test]
fn tokios_own_channels_and_locks_work() {
    run(async {
        let (reply_sender, reply) = oneshot::channel();
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let (broadcaster, mut listener) = broadcast::channel(2);
        let lock = Rc::new(Mutex::new(0));
        let permits = Semaphore::new(1);
        let notify = Rc::new(Notify::new());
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
