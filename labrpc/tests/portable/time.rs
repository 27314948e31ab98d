//! Tests sleeps, timeouts, intervals and instants.

use super::{Log, ms, panic_message, run, tokio};
use futures::FutureExt;
use std::collections::BTreeSet;
use std::future::{pending, poll_fn, ready};
use std::sync::{Arc, Mutex};
use tokio::time::error::Elapsed;
use tokio::time::{
    Duration, Instant, MissedTickBehavior, interval, interval_at, sleep, sleep_until, timeout,
    timeout_at,
};

#[test]
fn sleeps_are_exact() {
    run(async {
        let start = Instant::now();
        sleep_until(start + ms(7)).await;
        assert_eq!(start.elapsed(), ms(7));
        let mut past = Box::pin(sleep_until(start));
        past.as_mut().await;
        assert!(past.is_elapsed() && past.deadline() == start);
        for seconds in [u64::MAX, u64::MAX / 2, u64::MAX / 4] {
            let far = Duration::from_secs(seconds);
            assert_eq!(start.checked_add(far).is_some(), seconds == u64::MAX / 4);
            let never = sleep(far);
            assert_eq!(never.deadline() - Instant::now(), interval(far).period());
            assert!(!never.is_elapsed() && never.now_or_never().is_none());
            assert!(timeout(far, pending::<()>()).now_or_never().is_none());
        }
        assert_eq!(start.elapsed(), ms(7));
    });
}

#[test]
fn a_reset_reaches_the_task_that_is_waiting() {
    run(async {
        // Later, earlier, and in the past.
        for (deadline_ms, expected_ms) in [(30, 30), (10, 10), (1, 5)] {
            let start = Instant::now();
            let timers = (Box::pin(sleep(ms(20))), interval_at(start + ms(20), ms(50)));
            let timers = Arc::new(Mutex::new(timers));
            let [first, second] = [timers.clone(), timers.clone()];
            let sleeper = poll_fn(move |cx| first.lock().expect("no panic").0.poll_unpin(cx));
            let ticker = poll_fn(move |cx| second.lock().expect("no panic").1.poll_tick(cx));
            let tasks = [tokio::spawn(sleeper), tokio::spawn(ticker.map(drop))];
            sleep(ms(5)).await;
            timers.lock().expect("no panic").0.as_mut().reset(start + ms(deadline_ms));
            timers.lock().expect("no panic").1.reset_at(start + ms(deadline_ms));
            for task in tasks {
                task.await.expect("the task completes");
                assert_eq!(start.elapsed(), ms(expected_ms));
            }
        }
    });
}

#[test]
fn sleepers_wake_in_the_order_of_their_deadlines() {
    run(async {
        let order = Log::default();
        for delay_ms in [3, 1, 2] {
            let order = order.clone();
            tokio::spawn(async move {
                sleep(ms(delay_ms)).await;
                order.push(delay_ms);
            });
        }
        sleep(ms(4)).await;
        assert_eq!(order.entries(), [1, 2, 3]);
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
            (start.elapsed(), format!("{timed_out:>21}")),
            (ms(2), " deadline has elapsed".to_owned())
        );
        assert_eq!(std::io::Error::from(timed_out).kind(), std::io::ErrorKind::TimedOut);
        assert_eq!(timeout_at(start, ready(3)).await, Ok(3), "a completed future never times out");
        assert_eq!(timeout(Duration::MAX, sleep(ms(1))).await, Ok(()));
        // Both happen at the same instant, and the future is polled first.
        assert_eq!(timeout(ms(5), sleep(ms(5))).await, Ok(()));
        let mut limited = timeout(ms(5), ready(3));
        *limited.get_mut() = ready(4);
        assert_eq!((limited.get_ref().clone().await, limited.into_inner().await), (4, 4));
    });
}

/// Returns when each tick was due and when it was received, in ms. The period is 10 ms, and the
/// second tick is received 25 ms late.
fn collect_ticks(behavior: Option<MissedTickBehavior>) -> Vec<(u128, u128)> {
    let ticks = Log::default();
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
            shared_ticks.push(((due - start).as_millis(), start.elapsed().as_millis()));
        }
    });
    ticks.entries()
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
        assert_eq!((interval.period(), interval.deadline()), (ms(10), start + ms(3)));
        assert_eq!(interval.tick().await, start + ms(3));
        assert_eq!(interval.deadline(), start + ms(13));
        interval.reset();
        assert_eq!(interval.tick().await, start + ms(13));
        interval.reset_after(ms(1));
        assert_eq!(interval.tick().await, start + ms(14));
        interval.reset_at(start + ms(20));
        assert_eq!(interval.tick().await, start + ms(20));
        interval.reset_immediately();
        assert_eq!(interval.tick().await, start + ms(20));
        interval.reset_after(Duration::MAX);
        assert!(start.elapsed() == ms(20) && interval.tick().now_or_never().is_none());
        assert_eq!(panic_message(|| interval_at(start, ms(0))), "`period` must be non-zero.");
    });
}

#[test]
fn instants_support_arithmetic() {
    run(async {
        let start = Instant::now();
        sleep(ms(125)).await;
        let mut now = Instant::now();
        assert_eq!(now.duration_since(start - ms(5)), ms(130));
        assert!(panic_message(|| now + Duration::MAX).contains("overflow when adding"));
        assert_eq!((now - start, start - now), (ms(125), Duration::ZERO));
        assert_eq!(start.checked_duration_since(now), None);
        assert_eq!(now.checked_duration_since(start), Some(ms(125)));
        assert_eq!(start.saturating_duration_since(now), Duration::ZERO);
        assert_eq!(now.checked_add(Duration::MAX), None);
        assert_eq!(now.checked_sub(Duration::MAX), None);
        now -= ms(125);
        assert_eq!(now, start);
        now += ms(1);
        assert_eq!(BTreeSet::from([now, start]).first(), Some(&start));
        assert_eq!(Instant::from_std(now.into_std()), now);
    });
}
