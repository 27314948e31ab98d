//! Tests of deadlines and late days.

use grader::intake::Submission;
use grader::people::{LateRule, Lateness, lateness};
use jiff::{SignedDuration, Timestamp};

fn submission_at(at: &str) -> Submission {
    let mut submission = Submission::from_path("alice".as_ref());
    submission.submitted_at = Some(at.parse().expect("a time"));
    submission
}

#[test]
fn calculates_the_delay() {
    let deadline: Option<Timestamp> = Some("2026-10-01T22:00:00Z".parse().expect("a time"));
    let late = |at: &str, extra_days| {
        lateness(&submission_at(at), extra_days, deadline).map(|late| late.to_string())
    };
    assert_eq!(late("2026-10-01T22:00:00Z", 0.0), None);
    assert_eq!(late("2026-10-01T22:00:20Z", 0.0).as_deref(), Some("less than a minute late"));
    assert_eq!(late("2026-10-01T22:01:00Z", 0.0).as_deref(), Some("1 minute late"));
    assert_eq!(late("2026-10-04T01:30:00Z", 0.0).as_deref(), Some("2 days and 3 hours late"));
    assert_eq!(late("2026-10-04T01:30:00Z", 2.0).as_deref(), Some("3 hours late"));
    assert_eq!(late("2026-10-04T01:30:00Z", 2.5), None);
    assert_eq!(lateness(&submission_at("2026-10-04T01:30:00Z"), 0.0, None), None);
    let mut told = submission_at("2026-10-04T01:30:00Z");
    (told.submitted_at, told.marked_late) = (None, true);
    assert_eq!(lateness(&told, 0.0, deadline), Some(Lateness { by: None }));
}

#[test]
fn platform_times_are_in_the_courses_time_zone() {
    let folder = tempfile::tempdir().expect("the folder is writable");
    for name in
        ["Lab_alice_attempt_2026-10-01-23-59-00_x.rs", "397-2557 - Bob Clark - Oct 1, 2026 1159 PM - x.rs"]
    {
        std::fs::write(folder.path().join(name), "// x\n").expect("the folder is writable");
    }
    for (zone, hour) in [("Europe/Berlin", "21"), ("Asia/Tokyo", "14")] {
        let zone = jiff::tz::TimeZone::get(zone).expect("the time zone exists");
        for mut one in grader::intake::find(folder.path()).expect("a class").submissions {
            assert!(one.set_zone(&zone));
            assert_eq!(one.submitted_at.expect("a time").to_string(), format!("2026-10-01T{hour}:59:00Z"));
        }
    }
}

#[test]
fn calculates_late_penalties() {
    let late = |hours| Lateness { by: Some(SignedDuration::from_hours(hours)) };
    let rule: LateRule = "10% a day, at least 50%".parse().expect("a rule");
    assert_eq!(rule.apply(80.0, 100.0, late(1)), 70.0);
    assert_eq!(rule.apply(80.0, 100.0, late(24)), 70.0);
    assert_eq!(rule.apply(80.0, 100.0, late(25)), 60.0);
    assert_eq!(rule.apply(80.0, 100.0, late(1000)), 50.0);
    assert_eq!(rule.apply(30.0, 100.0, late(1000)), 30.0);
    assert_eq!(rule.apply(80.0, 100.0, Lateness { by: None }), 80.0);
    assert_eq!("20 % per day".parse::<LateRule>().expect("a rule").apply(80.0, 100.0, late(1000)), 0.0);
    for wrong in ["10", "a lot", "110% a day", "10% a week", "-5% a day"] {
        assert!(
            wrong.parse::<LateRule>().expect_err("the late rule is invalid").contains("expected `10% a day`")
        );
    }
}
