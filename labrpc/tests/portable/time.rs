//! Tests virtual time.

use super::{ms, new_log, run};
use futures::FutureExt;
use std::collections::BTreeSet;
use std::future::{pending, ready};
use tokio::time::error::Elapsed;
use tokio::time::{
    Duration, Instant, MissedTickBehavior, interval, interval_at, sleep, sleep_until, timeout,
    timeout_at,
};

#[test]
fn sleeps_are_exact() {
    run(async {
        let start = Instant::now();
        sleep(Duration::from_nanos(1_500)).await;
        assert_eq!(start.elapsed(), Duration::from_nanos(1_500));
        sleep_until(start + ms(7)).await;
        assert_eq!(start.elapsed(), ms(7));
        let past = sleep_until(start);
        assert!(past.is_elapsed() && past.deadline() == start);
        assert!(past.now_or_never().is_some(), "a past deadline completes immediately");
        assert!(sleep(Duration::ZERO).now_or_never().is_some());
        let never = sleep(Duration::MAX);
        assert!(!never.is_elapsed() && never.now_or_never().is_none());
        assert_eq!(start.elapsed(), ms(7));
    });
}

#[test]
fn sleepers_wake_in_the_order_of_their_deadlines() {
    run(async {
        let order = new_log();
        for delay_ms in [3, 1, 2] {
            let order = order.clone();
            tokio::spawn(async move {
                sleep(ms(delay_ms)).await;
                order.borrow_mut().push(delay_ms);
            });
        }
        sleep(ms(4)).await;
        assert_eq!(*order.borrow(), [1, 2, 3]);
    });
}

#[test]
fn a_timeout_returns_the_result_or_an_error() {
    run(async {
        let start = Instant::now();
        assert_eq!(timeout(ms(2), async { 1 }).await, Ok(1));
        let timed_out: Result<(), Elapsed> = timeout(ms(2), pending()).await;
        let timed_out = timed_out.expect_err("the future never completes");
        assert_eq!(
            (start.elapsed(), timed_out.to_string()),
            (ms(2), "deadline has elapsed".to_owned())
        );
        assert_eq!(std::io::Error::from(timed_out).kind(), std::io::ErrorKind::TimedOut);
        assert_eq!(timeout_at(start, ready(3)).await, Ok(3), "a completed future never times out");
        assert_eq!(timeout(Duration::MAX, sleep(ms(1))).await, Ok(()));
        // Both happen at the same instant, and the future is polled first.
        assert_eq!(timeout(ms(5), sleep(ms(5))).await, Ok(()));
        assert_eq!(timeout(ms(5), ready(4)).into_inner().await, 4);
    });
}

/// Returns when each tick was due and when it was received, in ms. The period is 10 ms, and the
/// second tick is received 25 ms late.
fn collect_ticks(behavior: Option<MissedTickBehavior>) -> Vec<(u128, u128)> {
    let ticks = new_log();
    let shared_ticks = ticks.clone();
    run(async move {
        let start = Instant::now();
        let mut interval = interval(ms(10));
        interval.set_missed_tick_behavior(behavior.unwrap_or(interval.missed_tick_behavior()));
        for number in 0..6 {
            if number == 1 {
                sleep(ms(35)).await;
            }
            let due = interval.tick().await;
            shared_ticks
                .borrow_mut()
                .push(((due - start).as_millis(), start.elapsed().as_millis()));
        }
    });
    ticks.take()
}

#[test]
fn missed_ticks_follow_the_configured_behaviour() {
    let burst = [(0, 0), (10, 35), (20, 35), (30, 35), (40, 40), (50, 50)];
    let delay = [(0, 0), (10, 35), (45, 45), (55, 55), (65, 65), (75, 75)];
    let skip = [(0, 0), (10, 35), (40, 40), (50, 50), (60, 60), (70, 70)];
    assert_eq!(collect_ticks(None), burst, "the default");
    assert_eq!(collect_ticks(Some(MissedTickBehavior::Burst)), burst);
    assert_eq!(collect_ticks(Some(MissedTickBehavior::Delay)), delay);
    assert_eq!(collect_ticks(Some(MissedTickBehavior::Skip)), skip);
}

#[test]
fn intervals_can_be_delayed_and_reset() {
    run(async {
        let start = Instant::now();
        let mut interval = interval_at(start + ms(3), ms(10));
        assert_eq!(interval.period(), ms(10));
        assert_eq!(interval.tick().await, start + ms(3));
        interval.reset();
        assert_eq!(interval.tick().await, start + ms(13));
        interval.reset_after(ms(1));
        assert_eq!(interval.tick().await, start + ms(14));
        interval.reset_at(start + ms(20));
        assert_eq!(interval.tick().await, start + ms(20));
        interval.reset_immediately();
        assert_eq!(interval.tick().await, start + ms(20));
        assert_eq!(start.elapsed(), ms(20));
    });
}

#[test]
#[should_panic(expected = "`period` must be non-zero.")]
fn an_interval_without_a_period_panics() {
    run(async { drop(interval(Duration::ZERO)) });
}

#[test]
fn instants_support_arithmetic_and_formatting() {
    run(async {
        let start = Instant::now();
        sleep(ms(1_250)).await;
        let mut now = Instant::now();
        assert_eq!(format!("{start:?} {now:?}"), "Instant(0ns) Instant(1.25s)");
        assert_eq!(format!("{:?}", start - ms(5)), "Instant(-5ms)");
        assert_eq!((now - start, start - now), (ms(1_250), Duration::ZERO));
        assert_eq!(start.checked_duration_since(now), None);
        assert_eq!(now.checked_duration_since(start), Some(ms(1_250)));
        assert_eq!(start.saturating_duration_since(now), Duration::ZERO);
        assert_eq!(now.checked_add(Duration::MAX), None);
        assert_eq!(now.checked_sub(Duration::MAX), None);
        now -= ms(1_250);
        assert_eq!(now, start);
        now += ms(1);
        assert_eq!(BTreeSet::from([now, start]).first(), Some(&start));
        assert_eq!(Instant::from_std(now.into_std()), now);
    });
}
