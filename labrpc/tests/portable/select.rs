//! Tests which branch `select!` polls first.

use super::{ms, run, run_with};
use std::cell::RefCell;
use std::future::{pending, ready};
use std::rc::Rc;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

/// Returns which of three branches, all of them ready, wins in each of 32 rounds.
fn collect_winners(seed: u32) -> (Vec<u32>, Vec<u32>) {
    let winners = Rc::new(RefCell::new(Vec::new()));
    let shared_winners = winners.clone();
    let world = run_with(seed, async move {
        for _ in 0..32 {
            let winner = tokio::select! {
                number = ready(0) => number,
                number = ready(1) => number,
                number = ready(2) => number,
            };
            shared_winners.borrow_mut().push(winner);
        }
    });
    (winners.take(), world.branch_counts.take())
}

#[test]
fn the_node_determines_the_branch_order() {
    let (first, branch_counts) = collect_winners(7);
    assert_eq!(branch_counts, [3; 32], "each poll draws one random number, for its branches");
    assert_eq!(collect_winners(7).0, first);
    assert_ne!(collect_winners(8).0, first);
    for branch in 0..3 {
        assert!(first.contains(&branch), "{branch} never wins: {first:?}");
    }
    // The test world's random numbers, computed by hand. They will differ if anything else draws a
    // number.
    let mut state = 7_u32;
    let expected: Vec<u32> = std::iter::repeat_with(|| {
        state = state.wrapping_mul(2_654_435_761).wrapping_add(12_345);
        (state >> 16) % 3
    })
    .take(32)
    .collect();
    assert_eq!(first, expected);
}

#[test]
fn biased_select_polls_in_source_order() {
    let world = run(async {
        for _ in 0..32 {
            tokio::select! {
                biased;
                () = pending() => panic!("it never ends"),
                number = ready(1) => assert_eq!(number, 1),
                _ = ready(2) => panic!("a later branch"),
            }
        }
    });
    assert!(world.branch_counts.borrow().is_empty());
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
