//! Tests of manual adjustments.

use crate::support::{error_message, temp_dir, write_file};
use grader::people::{Adjustment, Adjustments, AppendOutcome, parse_part, parse_points};

fn adjustment(id: &str, part: &str, points: f64) -> Adjustment {
    crate::support::adjustment(id, part, points, "A typo in the \"handout\"")
}

#[test]
fn adjustments_are_appended_deduplicated_and_editable() {
    let folder = temp_dir();
    let grades = folder.path();
    assert_eq!(Adjustments::load(grades).ok(), Some(Adjustments::default()));
    let alice = adjustment("alice", "lab2b", 2.5);
    assert_eq!(Adjustments::append(grades, alice.clone()).ok(), Some(AppendOutcome::New));
    assert!(
        matches!(Adjustments::append(grades, alice.clone()), Ok(AppendOutcome::Duplicate(existing)) if existing.date.is_some())
    );
    let path = grades.join("adjustments.toml");
    let text = std::fs::read_to_string(&path).expect("the file exists");
    // A hand-written entry with no trailing newline, date or part.
    let edited =
        format!("{text}\n[[adjustment]]  # by hand\nid = \"bob\"\npoints = -1\nwhy = \"Late\"");
    write_file(&path, &edited);
    assert_eq!(
        Adjustments::append(grades, adjustment("alice", "total", -1.0)).ok(),
        Some(AppendOutcome::New)
    );
    let after = std::fs::read_to_string(&path).expect("the file exists");
    assert!(after.starts_with(&edited), "{after}");
    let adjustments = Adjustments::load(grades).expect("the data is readable");
    assert!(
        adjustments.for_id("alice").map(|entry| entry.points).eq([2.5, -1.0]),
        "{adjustments:?}"
    );
    assert!(adjustments.for_id("bob").map(|entry| &entry.part).eq(["total"]), "{adjustments:?}");
}

#[test]
fn accepts_other_spellings_of_values() {
    let folder = temp_dir();
    let text = "[[adjustment]]\nid = 4001\npart\u{a0}= \"Total.\"\npoints = \"+2,5\"\nwhy = \
                \"Bonus\"\ndate = 2026-10-12\n";
    write_file(folder.path().join("adjustments.toml"), text);
    let adjustments = Adjustments::load(folder.path()).expect("the data is readable").entries;
    let date = Some("2026-10-12".to_owned());
    assert_eq!(
        adjustments,
        [Adjustment { reason: "Bonus".to_owned(), date, ..adjustment("4001", "total", 2.5) }]
    );
}

#[test]
fn errors_include_the_line_number() {
    let folder = temp_dir();
    write_file(
        folder.path().join("adjustments.toml"),
        "[[adjustment]]\nid = \"bob\"\npionts = 1\n",
    );
    let error =
        error_message(Adjustments::append(folder.path(), adjustment("alice", "total", 1.0)));
    assert!(error.starts_with("adjustments.toml, line 3: unknown field `pionts`"), "{error}");
}

#[test]
fn typos_produce_suggestions() {
    let parts = ["lab2a", "lab2b"].map(str::to_owned);
    for (text, part) in [("total", "total"), ("lab2a", "lab2a"), ("Lab 2B", "lab2b")] {
        assert_eq!(parse_part(text, &parts).ok().as_deref(), Some(part));
    }
    assert_eq!(
        error_message(parse_part("lab3", &parts)),
        "unknown part `lab3`; did you mean lab2a or lab2b?"
    );
}

#[test]
fn reads_points_as_people_type_them() {
    for (text, number) in [("+5", 5.0), ("-2.5", -2.5), ("−2,5", -2.5), (" 3 ", 3.0)] {
        assert_eq!(parse_points(text).ok(), Some(number));
    }
    for invalid in ["five", "", "inf", "NaN", "1.000,5"] {
        assert!(parse_points(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn a_repeated_adjustment_is_recognized_whatever_its_reason_contains() {
    let folder = temp_dir();
    for reason in ["a\u{a0}talk", "two\r\nlines", " padded "] {
        let new = Adjustment { reason: reason.to_owned(), ..adjustment("alice", "total", 1.0) };
        let append = || Adjustments::append(folder.path(), new.clone()).expect("it is writable");
        assert_eq!(append(), AppendOutcome::New);
        assert_ne!(append(), AppendOutcome::New, "{reason:?}");
    }
}

#[test]
fn appending_never_makes_the_file_invalid() {
    let folder = temp_dir();
    for text in ["adjustment = []", "adjustment = [{ id = 'bob', points = 1, why = 'x' }]"] {
        write_file(folder.path().join("adjustments.toml"), text);
        let result = Adjustments::append(folder.path(), adjustment("alice", "total", 1.0));
        assert!(error_message(result).contains("[[adjustment]]"));
        assert!(Adjustments::load(folder.path()).is_ok());
    }
}
