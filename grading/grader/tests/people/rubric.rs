//! Tests of `rubric.toml`.

use crate::intake::assert_note;
use crate::support::{error_message, kit, listed_test, temp_dir, write_file};
use grader::people::Rubric;
use scenario::line::Listed;
use starter::course::Course;

fn tests() -> Vec<Listed> {
    let tests = [
        ("lab2a_01_first", 10),
        ("lab2b_01_agree", 10),
        ("lab2b_02_deaf", 20),
        ("lab2b_05_figure8", 30),
    ];
    tests.map(|(name, points)| listed_test(name, points)).into()
}

fn read(text: &str) -> Rubric {
    Rubric::parse(text, &tests()).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

#[track_caller]
fn assert_rejected(text: &str, expected: &str) {
    assert_eq!(error_message(Rubric::parse(text, &tests())), expected);
}

#[test]
fn the_documented_example_is_valid() {
    let source = std::fs::read_to_string(
        testkit::workspace_root().join("labs/starter/src/course/rubric.rs"),
    )
    .expect("the module exists");
    let example = source
        .split("```")
        .nth(1)
        .expect("the module documentation has an example")
        .trim_start_matches("toml");
    let example: String =
        example.lines().map(|line| line.trim_start_matches("//!").to_owned() + "\n").collect();
    let rubric = read(&example.replace("\"lab2d\"", "\"lab2a\""));
    assert_eq!((rubric.seeds, rubric.seconds, rubric.megabytes), (Some(100), Some(60), Some(2048)));
    assert_eq!(rubric.hidden.iter().collect::<Vec<_>>(), ["lab2a_01_first", "lab2b_05_figure8"]);
    assert_eq!(rubric.deadlines.len(), 2);
    // The remaining 35 points are distributed in the ratio 10 to 20.
    let test_points: Vec<f64> = tests().iter().map(|test| rubric.points_for(test)).collect();
    assert_eq!(test_points, [10.0, 11.67, 23.33, 5.0]);
    let saved = serde_json::to_string(&rubric).expect("the rubric is serializable");
    assert_eq!(serde_json::from_str::<Rubric>(&saved).expect("the data is readable"), rubric);
}

#[test]
fn points_that_no_test_can_earn_have_a_note() {
    let tests = [listed_test("lab2a_01_first", 10), listed_test("lab2a_02_deducts", 0)];
    for (text, worth) in
        [("[points]\nlab2a_01_first = 4", 4), ("dropped = ['lab2a_01_first']\n[points]", 0)]
    {
        let notes = Rubric::parse(&format!("{text}\nlab2a = 9"), &tests).expect(text).notes;
        assert_note(&notes, &format!("lab2a is worth {worth} points instead of 9"));
    }
}

#[test]
fn a_labs_deadline_that_replaces_a_parts_has_a_note() {
    let own = "lab2a = 2026-10-01T12:00:00Z";
    let course = Course::parse(&format!("[deadline]\n{own}"), &kit().student_files, tests());
    let course = course.expect("it is valid");
    let folder = temp_dir();
    let path = folder.path().join("rubric.toml");
    for (repeated, count) in [("", 1), (own, 0)] {
        write_file(&path, format!("[deadline]\nlab2 = 2026-10-17T12:00:00Z\n{repeated}"));
        let notes = course.rubric_for(&tests(), Some(&path)).expect("it is valid").notes;
        assert_eq!(notes.iter().filter(|note| note.contains("sets for lab2a")).count(), count);
    }
}

#[test]
fn an_empty_rubric_changes_nothing() {
    assert_eq!(read(""), Rubric::default());
    assert_eq!(read("# nothing\n[points]\n"), Rubric::default());
    assert_eq!(
        serde_json::from_str::<Rubric>("{}").expect("the data is readable"),
        Rubric::default()
    );
}

#[test]
fn parses_deadlines_and_rejects_invalid_ones() {
    let berlin = read("deadline = 2026-10-01T23:59:00+02:00");
    assert_eq!(berlin.deadlines["lab2a"].to_string(), "2026-10-01T21:59:00Z");
    let parts = read("[deadline]\nlab2b = \"2026-10-08 23:59Z\"\n");
    assert_eq!(parts.deadlines.keys().collect::<Vec<_>>(), ["lab2b"]);
    for day in ["2026-10-01", "\"01/10/2026\"", "\"tomorrow\"", "5", "23:59:00"] {
        assert_rejected(
            &format!("\ndeadline = {day}"),
            "line 2: expected the date and time of a deadline, for example `2026-10-01T23:59:00`",
        );
    }
}

/// The deadline must be the same regardless of which machine does the grading.
#[test]
fn warns_about_deadlines_without_a_time_zone() {
    let time = "2026-10-01T23:59:00";
    let berlin = read(&format!("deadline = {time}\nzone = \"Europe/Berlin\""));
    assert_eq!(
        (berlin.deadlines["lab2a"].to_string().as_str(), &berlin.notes[..]),
        ("2026-10-01T21:59:00Z", &[][..])
    );
    let parts = read(&format!("zone = \"America/New_York\"\n[deadline]\nlab2b = \"{time}\""));
    assert_eq!(parts.deadlines["lab2b"].to_string(), "2026-10-02T03:59:00Z");
    let without_zone = read(&format!("[deadline]\nlab2a = {time}\nlab2b = {time}"));
    assert_eq!((without_zone.deadlines.len(), without_zone.notes.len()), (2, 1));
    assert!(without_zone.notes[0].contains("add `zone = "), "{:?}", without_zone.notes);
    assert!(read(&format!("deadline = {time}Z")).notes.is_empty());
    assert_rejected(
        "seeds = 5\nzone = \"Berlin\"",
        "line 2: unknown time zone; expected a name such as `zone = \"Europe/Berlin\"`",
    );
}

#[test]
fn errors_include_the_line_number() {
    assert_rejected("seeds = 5\nseads = 5", "line 2: unknown setting `seads`; did you mean seeds?");
    assert_rejected(
        "seeds = 0",
        "line 1: expected a whole number of at least 1, for example `seeds = 100`",
    );
    assert_rejected(
        "seeds = \"many\"",
        "line 1: expected a whole number of at least 1, for example `seeds = 100`",
    );
    assert_rejected(
        "[points]\nlab2b_05_figur8 = 3",
        "line 2: unknown part or test `lab2b_05_figur8`; did you mean lab2b_05_figure8?",
    );
    assert_rejected(
        "[points]\nlab2b = \"ten\"",
        "line 2: expected a number of points, for example `lab2b = 10`",
    );
    assert_rejected(
        "[points]\nlab2b = -1",
        "line 2: expected a number of points, for example `lab2b = 10`",
    );
    assert_rejected("lab2b = 10", "line 1: `lab2b` must be in a table: write `[points]` above it");
    assert_rejected(
        "[points]\nlab2a = 5\nlab2a_01_first = 7",
        "line 2: lab2a is worth 5 points, but its tests add up to 7. Change one of them",
    );
    assert_rejected(
        "hidden = [\n\"lab2x\"]",
        "line 2: unknown part or test `lab2x`; did you mean lab2a or lab2b?",
    );
    assert_rejected(
        "[limits]\nmemory = 5",
        "line 2: unknown limit `memory`; expected one of seconds, minutes, megabytes",
    );
    assert_rejected("late = 10", "line 1: expected a string, for example `late = \"10% a day\"`");
    let percentage_error = "expected a percentage from 0% to 100%, for example `data-loss = \
                            \"50%\"`, or `\"100%\"` for no limit";
    for invalid in ["0.5", "\"half\"", "\"150%\""] {
        assert_rejected(
            &format!("seeds = 5\ndata-loss = {invalid}"),
            &format!("line 2: {percentage_error}"),
        );
    }
    assert_eq!(read("data-loss = \" 25 %\"").data_loss, Some(0.25));
    let error = error_message(Rubric::parse("seeds = 5\nseeds 7\n", &tests()));
    assert!(error.starts_with("line 2: invalid TOML"), "{error}");
}
