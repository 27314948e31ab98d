//! Tests of the time limit for a submission's tests.

use grader::grades::record::{Seeds, Test};
use grader::runner::time_budget::{ReferenceTimes, TimeBudget};
use std::time::{Duration, Instant};

const SEEDS: Seeds = Seeds { first: 0, count: 10, secret: false };

fn test(name: &str) -> Test {
    Test {
        name: name.to_owned(),
        part: "lab2a".to_owned(),
        points: 1.0,
        description: String::new(),
    }
}

/// Returns the instant that was `seconds` seconds ago.
fn seconds_ago(seconds: u64) -> Instant {
    Instant::now()
        .checked_sub(Duration::from_secs(seconds))
        .expect("the machine has been running longer than this")
}

#[test]
fn submissions_far_slower_than_the_reference_are_stopped() {
    let [first, second] = ["lab2a_01", "lab2a_02"].map(test);
    // The reference takes 100 s for ten runs of each test.
    let times =
        ReferenceTimes::from([("lab2a_01".to_owned(), 2_000.0), ("lab2a_02".to_owned(), 8_000.0)]);
    let tests = [(&first, SEEDS), (&second, SEEDS)];
    let mut budget = TimeBudget::new(&times, &tests, None);
    assert!(!budget.is_exhausted(seconds_ago(700)) && budget.is_exhausted(seconds_ago(2_001)));
    budget.charge(seconds_ago(1_200), &[&first], SEEDS);
    assert!(!budget.is_exhausted(seconds_ago(790)) && budget.is_exhausted(seconds_ago(801)));
    assert_eq!(
        budget.stop_reason(),
        "Stopped after running tests for 20 minutes: this code is 60 times slower than the \
         reference solution."
    );
}

#[test]
fn the_minimum_limit_and_the_courses_limit_apply() {
    let only_test = test("lab2a_01");
    let times = ReferenceTimes::from([("lab2a_01".to_owned(), 1.0)]);
    let tests = [(&only_test, SEEDS)];
    assert!(!TimeBudget::new(&times, &tests, None).is_exhausted(seconds_ago(590)));
    let mut short_budget = TimeBudget::new(&times, &tests, Some(Duration::from_secs(60)));
    assert!(short_budget.is_exhausted(seconds_ago(61)));
    // If the reference was just as slow, the message does not blame the code.
    let slow_reference = ReferenceTimes::from([("lab2a_01".to_owned(), 6_000.0)]);
    short_budget = TimeBudget::new(&slow_reference, &tests, Some(Duration::from_secs(60)));
    short_budget.charge(seconds_ago(60), &[&only_test], SEEDS);
    assert_eq!(
        short_budget.stop_reason(),
        "Stopped after running tests for a minute: this is the course's time limit."
    );
    // There is no limit on a platform's machine, where the reference's times are unknown, or for
    // approved submissions.
    assert!(
        !TimeBudget::new(&ReferenceTimes::new(), &tests, None).is_exhausted(seconds_ago(5_000))
    );
    assert!(!TimeBudget::unlimited(&times).is_exhausted(seconds_ago(5_000)));
}
