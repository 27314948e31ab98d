//! Tests which branch `select!` polls first.

use super::{ms, run, tokio};
use std::future::{pending, ready};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

#[test]
fn select_is_fair() {
    run(async {
        let mut has_won = [false; 3];
        for _ in 0..200 {
            tokio::select! {
                () = ready(()) => has_won[0] = true,
                () = ready(()) => has_won[1] = true,
                () = ready(()) => has_won[2] = true,
            }
        }
        assert_eq!(has_won, [true; 3]);
    });
}

#[test]
fn biased_select_polls_in_source_order() {
    run(async {
        for _ in 0..32 {
            tokio::select! {
                biased;
                () = pending() => panic!("it never ends"),
                number = ready(1) => assert_eq!(number, 1),
                _ = ready(2) => panic!("a later branch"),
            }
        }
    });
}

#[test]
fn select_supports_every_syntax() {
    run(async {
        // A disabled branch, and one whose pattern does not match.
        let enabled = false;
        let result = tokio::select! {
            _ = ready(1), if enabled => "off",
            Some(_) = ready(None::<u8>) => "some",
            else => "else",
        };
        assert_eq!(result, "else");
        assert_eq!(tokio::select! { else => 1 }, 1);
        assert_eq!(tokio::select! { biased; else => 2, }, 2);
        // A single branch, blocks without commas, a mutable borrow in a branch, and control flow
        // out of it.
        let mut sum = 0;
        let (sender, mut receiver) = mpsc::channel(4);
        for number in 1..=3 {
            sender.send(number).await.expect("the receiver exists");
        }
        drop(sender);
        loop {
            tokio::select! {
                message = receiver.recv() => {
                    let Some(number) = message else { break };
                    sum += number;
                }
                () = sleep(ms(1)) => panic!("a message is there")
            }
        }
        assert_eq!(sum, 6);
        let (a, b) = tokio::select! { (a, b) = async { (1, 2) } => (a, b) };
        assert_eq!((a, b), (1, 2));
    });
}

#[test]
fn a_future_polled_by_reference_resumes() {
    run(async {
        let long_sleep = sleep(ms(10));
        tokio::pin!(long_sleep);
        let mut ticks = 0;
        loop {
            tokio::select! {
                () = &mut long_sleep => break,
                () = sleep(ms(3)) => ticks += 1,
            }
        }
        assert_eq!(ticks, 3);
        let start = Instant::now();
        long_sleep.as_mut().reset(start + ms(5));
        long_sleep.await;
        assert_eq!(start.elapsed(), ms(5));
    });
}
