//! When work is due: dates, the rubric, and extensions.

use super::{berlin_time, class_list, rubric, try_rubric};
use crate::intake::seeded_rng;
use crate::support::error_message;
use grader::delivery::bundle::metadata;
use jiff::Timestamp;

const COURSE: &str = "[deadline]\nlab2 = 2026-10-01T23:59:00\nlab3 = 2026-10-15T23:59:00\n";

fn deadline(text: &str) -> anyhow::Result<Timestamp> {
    try_rubric(&format!("deadline = {text:?}")).map(|rubric| rubric.deadlines["lab2a"])
}

#[test]
fn every_date_component_is_parsed_or_rejected() {
    for (text, expected) in [
        ("2026-10-01 23:59 America/New_York", "2026-10-02T03:59:00Z"),
        ("2026-10-01T23:59:00[Asia/Tokyo]", "2026-10-01T14:59:00Z"),
        ("2026-10-01 23:59 UTC-12", "2026-10-02T11:59:00Z"),
        ("2026-10-01 23:59 CEST", "2026-10-01T21:59:00Z"),
        ("2026-10-25 02:30 CEST", "2026-10-25T00:30:00Z"),
        ("2026-10-25 02:30 CET", "2026-10-25T01:30:00Z"),
        ("2026-11-01 01:15 EST America/New_York", "2026-11-01T06:15:00Z"),
        ("2026-10-01 23:59UTC", "2026-10-01T23:59:00Z"),
        ("am 1. Oktober 2026 um 12:30", "2026-10-01T10:30:00Z"),
        ("Oct 1st, 2026 at 12:05 a.m.", "2026-09-30T22:05:00Z"),
        ("Donnerstag, 1. Oktober 2026, 23:59 Uhr", "2026-10-01T21:59:00Z"),
    ] {
        assert_eq!(deadline(text).expect(text).to_string(), expected, "{text}");
    }
    for (text, cause) in [
        ("2026-10-01 23:59 PST", "`PST` is not"),
        ("2026-10-01 23:59 Europe/Nowhere", "`Europe/Nowhere` is not"),
        ("2026-10-01T23:59:00+05:00[Europe/Berlin]", "does not match"),
        ("Friday, 1 October 2026, 23:59", "does not match"),
        ("01/10/2026 23:59", "which number is the month"),
    ] {
        let error = error_message(deadline(text));
        assert!(error.contains(cause), "{text}: {error}");
    }
}

#[test]
fn dates_round_trip_and_corrupt_input_never_panics() {
    const FORMATS: [&str; 6] = [
        "%Y-%m-%dT%H:%M:%S%:z",
        "%Y-%m-%d %H:%M:%S %z",
        "%A, %-d %B %Y, %-I:%M %p %:z",
        "%b %-d, %Y %I:%M%P GMT%:z",
        "%d.%m.%Y %H:%M %z",
        "%Y/%m/%d %H:%M%:z[%Q]",
    ];
    let mut random = seeded_rng(70);
    for _ in 0..1_000 {
        let time = Timestamp::from_second(1_700_000_040 + 60 * random(3_000_000) as i64)
            .expect("it is in range");
        let zone = ["Europe/Berlin", "America/St_Johns", "Asia/Kathmandu"][random(3)];
        let mut text =
            time.in_tz(zone).expect("the zone exists").strftime(FORMATS[random(6)]).to_string();
        assert_eq!(deadline(&text).expect(&text), time, "{text}");
        let index = random(text.len());
        text.replace_range(index..=index, ["", "99999", ":", "T", "-", "é", "+", "/"][random(8)]);
        assert!(
            deadline(&text)
                .err()
                .is_none_or(|error| error.to_string().starts_with("line 2: expected the date")),
            "{text}"
        );
    }
}

#[test]
fn the_rubric_accepts_a_lab_in_place_of_a_part() {
    let rubric = rubric(
        "hidden = [\"Lab 3\"]\n[deadline]\nlab2b = 2026-10-08T12:00:00\nlab2 = \
         2026-10-01T12:00:00\n\
         [points]\nlab2 = 50\nlab2a = 30\n",
    );
    assert_eq!(rubric.hidden.len(), 5);
    assert_eq!(rubric.deadlines["lab2a"], berlin_time("2026-10-01 12:00"));
    assert_eq!(rubric.deadlines["lab2b"], berlin_time("2026-10-08 12:00"));
    assert_eq!([rubric.points["lab2a_00"], rubric.points["lab2b_00"]], [6.0, 4.0]);
    assert!(error_message(try_rubric("grace = 15")).contains("`grace = \"15 minutes\"`"));
}

#[test]
fn extensions_are_read_in_days_hours_and_dates() {
    let rubric = rubric(COURSE);
    let unchanged = "10-15 23:59";
    for (title, cell, expected) in [
        ("Extension (days)", "2", ["10-03 23:59", "10-03 23:59", "10-17 23:59"]),
        ("late days", "1", ["10-02 23:59", "10-02 23:59", "10-16 23:59"]),
        ("lab2_extension", "36 h", ["10-03 11:59", "10-03 11:59", unchanged]),
        ("Lab 2B extra hours", "１２", ["10-01 23:59", "10-02 11:59", unchanged]),
        (
            "Extended deadline for Lab 2",
            "6 Oct 2026 17:00",
            ["10-06 17:00", "10-06 17:00", unchanged],
        ),
        ("lab3 due", "2026-10-26", ["10-01 23:59", "10-01 23:59", "10-26 23:59"]),
        ("Fristverlängerung", "30", ["10-31 23:59", "10-31 23:59", "11-14 23:59"]),
        // An extension never shortens a deadline.
        ("due date", "2026-10-10", ["10-10 23:59", "10-10 23:59", unchanged]),
    ] {
        let roster = class_list(&format!("id,{title}\nana,{cell}\nzoe,-\n"), &rubric).expect(title);
        let due_dates_of = |person: usize| {
            super::PARTS.map(|part| {
                roster.people[person].deadline(part, rubric.deadlines[part], &rubric.time_zone())
            })
        };
        assert_eq!(
            due_dates_of(0),
            expected.map(|time| berlin_time(&format!("2026-{time}"))),
            "{title}"
        );
        assert_eq!(due_dates_of(1), super::PARTS.map(|part| rubric.deadlines[part]), "{title}");
        assert!(
            roster.deadline_notes[0].contains(&format!("`{title}` is read as an exten")),
            "{roster:?}"
        );
    }
}

#[test]
fn deadline_columns_are_never_silently_ignored() {
    let rubric = rubric(COURSE);
    for (title, cell) in
        [("Extension reason", "flu"), ("Accommodations", "1.5x"), ("lab5 extension", "2")]
    {
        let roster = class_list(&format!("id,{title}\nana,{cell}\n"), &rubric).expect(title);
        assert!(roster.deadline_notes[0].contains("is not used"), "{roster:?}");
    }
    let error = error_message(class_list("id,lab2 due\nana,2026-10-06\nzoe,10/06/2026\n", &rubric));
    assert!(
        error
            .contains("line 3: invalid date `10/06/2026`: it is unclear which number is the month"),
        "{error}"
    );
}

#[test]
fn an_unreadable_extension_stops_the_run() {
    for (title, cell) in
        [("Lab 2 deadline", "10/5/2026 17:00"), ("extension", "yes"), ("lab2 due", "46300")]
    {
        let error =
            error_message(class_list(&format!("id,{title}\nana,{cell}\nzoe,\n"), &rubric(COURSE)));
        assert!(
            error.contains("line 2: invalid") && error.contains(cell) && error.contains(title),
            "{error}"
        );
    }
}

#[test]
fn one_date_shows_the_order_of_the_others() {
    let rubric = rubric(COURSE);
    let read = |ana: &str, zoe: &str| {
        let roster =
            class_list(&format!("id,lab2 due,lab3 due\nana,{ana} 9:15,\nzoe,{zoe}\n"), &rubric)?;
        anyhow::Ok(roster.people[0].deadline(
            "lab2a",
            jiff::Timestamp::UNIX_EPOCH,
            &rubric.time_zone(),
        ))
    };
    let mut draw = crate::intake::seeded_rng(1);
    for _ in 0..50 {
        let (month, day, year) = (1 + draw(12), 1 + draw(28), ["2026", "26"][draw(2)]);
        let expected = berlin_time(&format!("2026-{month:02}-{day:02} 09:15"));
        assert_eq!(read(&format!("{month}/{day}/{year}"), "10/15/2026,").ok(), Some(expected));
        assert_eq!(read(&format!("{day:02}/{month:02}/{year}"), ",15/10/26").ok(), Some(expected));
    }
    for others in ["10/15/2026,15/10/2026", "15.10.2026,"] {
        assert!(
            error_message(read("10/3/2026", others)).contains("unclear which number is the month"),
            "{others}"
        );
    }
}

#[test]
fn the_autograder_applies_deadlines_and_the_platforms_extensions() {
    let rubric = rubric(COURSE);
    let parts = super::PARTS.map(str::to_owned);
    let lateness_with = |own_due_date: &str| {
        let metadata = serde_json::json!({
            "created_at": "2026-10-02T15:59:00.000000-07:00",
            "assignment": { "due_date": "2026-10-01T14:59:00.000000-07:00" },
            "users": [{ "assignment": { "due_date": own_due_date } }],
        });
        let member =
            metadata::member("ana", metadata.to_string().as_bytes(), &rubric, parts.iter());
        member.late.into_values().flatten().collect::<Vec<_>>()
    };
    assert_eq!(lateness_with("2026-10-01T14:59:00.000000-07:00"), [25 * 3_600; 2]);
    assert_eq!(lateness_with("2026-10-02T14:59:00.000000-07:00"), [3_600; 2]);
    let unknown = metadata::member("ana", b"", &rubric, parts.iter());
    assert!(unknown.late.is_empty() && unknown.timing["lab2a"].submitted.is_none());
}

#[test]
fn a_platforms_extension_gives_earlier_parts_only_the_same_extra_time() {
    let parts = super::PARTS.map(str::to_owned);
    let time = |text: &str| berlin_time(&format!("2026-{text}"));
    for (course_due, own_due, lab2, lab3) in [
        ("10-15 23:59", "10-16 23:59", "10-02 23:59", "10-16 23:59"),
        // The platform's date need not be one of the course's deadlines.
        ("10-15 23:00", "10-17 23:00", "10-03 23:59", "10-17 23:00"),
        ("10-04 23:59", "10-06 23:59", "10-06 23:59", "10-15 23:59"),
    ] {
        let metadata = serde_json::json!({
            "assignment": { "due_date": time(course_due) },
            "users": [{ "assignment": { "due_date": time(own_due) } }],
        });
        let member =
            metadata::member("ana", metadata.to_string().as_bytes(), &rubric(COURSE), parts.iter());
        assert_eq!(super::PARTS.map(|part| member.timing[part].due), [lab2, lab2, lab3].map(time));
    }
}
