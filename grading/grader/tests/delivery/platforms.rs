//! Tests that exports for platforms and CI systems handle malicious student text safely.

use super::{Expected, class, row};
use crate::support::{adjustment, lab2a, run_grade};
use grader::delivery::export::class as whole;
use grader::delivery::platforms::{Format, for_student, render};
use grader::grades::gradebook::{Gradebook, Row};
use grader::grades::record::Status;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Text that could be interpreted as markup, a formula, XML or terminal control sequences.
const MALICIOUS_TEXT: &str = "</pre><script>x</script> ]]> & |`@all` \u{1b}[2J\u{0}\u{202e}";

pub(crate) fn export_json(format: Format, row: &Row) -> Value {
    let text = render(format, row, &BTreeSet::new()).expect("the format can represent the results");
    serde_json::from_str(text.lines().last().filter(|_| format == Format::Autolab).unwrap_or(&text))
        .expect("the output is JSON")
}

fn malicious_row() -> Row {
    let results =
        [("lab2a", "lab2a_01", 5.0, Status::Failed), ("lab2a", "lab2a_02", 5.0, Status::Passed)];
    let mut row = row("alice", "", "", &results);
    let part = lab2a(&mut row.student);
    part.results[0].reason = Some(MALICIOUS_TEXT.to_owned());
    part.results[0].report = Some(MALICIOUS_TEXT.to_owned());
    row
}

#[test]
fn gradescope_shows_ungraded_tests_without_a_score_and_hides_the_total() {
    let gradebook = class();
    let carol = export_json(Format::Gradescope, &gradebook.rows[2]);
    let tests = carol["tests"].as_array().expect("the results list tests");
    assert_eq!(tests[0]["score"], 2.5);
    assert_eq!(tests[1]["name"], "lab2b_01 (not graded)");
    assert!(tests[1].get("score").is_none() && tests[1].get("status").is_none(), "{}", tests[1]);
    assert_eq!(tests[2]["visibility"], "hidden");
    assert!(carol.get("score").is_none(), "the platform calculates the total from the tests");
    let bob = export_json(Format::Gradescope, &gradebook.rows[1]);
    let tests = bob["tests"].as_array().expect("the results list tests");
    assert!(tests.iter().all(|test| test.get("visibility").is_none()));
    for format in ["output_format", "test_output_format", "test_name_format"] {
        assert_eq!(bob[format], "text", "{format}");
    }
}

#[test]
fn a_hidden_test_does_not_reveal_the_total() {
    let hidden = BTreeSet::from(["lab2b_01".to_owned()]);
    let text = render(Format::Gradescope, &class().rows[0], &hidden)
        .expect("the format can represent the results");
    let results: Value = serde_json::from_str(&text).expect("the output is JSON");
    assert_eq!(
        (&results["tests"][1]["visibility"], &results["output"]),
        (&json!("hidden"), &json!(""))
    );
}

#[test]
fn ungraded_tests_are_never_exported_as_zero() {
    let gradebook = class();
    let carol = &gradebook.rows[2];
    assert_eq!(export_json(Format::Prairielearn, carol)["gradable"], false);
    assert_eq!(export_json(Format::Autolab, carol), json!({ "scores": { "lab2a": 2.5 } }));
    let ungraded = row("dan", "", "", &[("lab2a", "lab2a_01", 5.0, Status::NotGraded)]);
    assert_eq!(export_json(Format::Autolab, &ungraded), json!({ "scores": { "lab2a": null } }));
    for format in [Format::Classroom50, Format::Codegrade] {
        let error = render(format, carol, &BTreeSet::new())
            .expect_err("the format cannot represent ungraded points")
            .message;
        assert!(error.contains("lab2b_01 for carol could not be graded"), "{error}");
    }
}

#[test]
fn points_are_exported_to_every_platform() {
    let row = malicious_row();
    assert_eq!(export_json(Format::Prairielearn, &row)["score"], 0.5);
    assert_eq!(export_json(Format::Autolab, &row), json!({ "scores": { "lab2a": 5.0 } }));
    assert_eq!(export_json(Format::Codegrade, &row)["points"], "5/10");
    let classroom = export_json(Format::Classroom50, &row);
    assert_eq!((&classroom["score"], &classroom["max-score"]), (&json!(5), &json!(10)));
}

#[test]
fn the_data_loss_ceiling_applies_on_every_platform() {
    let mut row = malicious_row();
    let part = lab2a(&mut row.student);
    (part.results[0].worth, part.results[0].loses_data, part.results[1].worth) = (1.0, true, 24.0);
    row.student.set_ceilings(None);
    let gradescope = export_json(Format::Gradescope, &row);
    assert_eq!(gradescope["score"], 12.5);
    let output = gradescope["output"].as_str().unwrap_or_default();
    assert!(
        output.contains("lab2a is limited to 12.5 of its 25 points")
            && output.contains("See lab2a_01"),
        "{output}"
    );
    assert_eq!(export_json(Format::Prairielearn, &row)["score"], 0.5);
    assert_eq!(export_json(Format::Autolab, &row), json!({ "scores": { "lab2a": 12.5 } }));
    assert_eq!(export_json(Format::Codegrade, &row)["points"], "12.5/25");
    assert_eq!(export_json(Format::Classroom50, &row)["score"], 12);
    // A ceiling caused by a hidden test still applies, but the test is not named.
    let hidden = BTreeSet::from(["lab2a_01".to_owned()]);
    let text =
        render(Format::Gradescope, &row, &hidden).expect("the format can represent the results");
    assert!(text.contains("12.5") && !text.contains("is limited to"), "{text}");
}

#[test]
fn student_text_is_escaped_in_every_format() {
    let gradebook = Gradebook { rows: vec![malicious_row()], ..Gradebook::default() };
    let xml = whole::junit(&gradebook).expect("the class can be exported as XML");
    assert!(!xml.contains("<script") && !xml.contains(['\u{1b}', '\u{0}', '\u{202e}']), "{xml}");
    let table = whole::markdown_table(&gradebook);
    assert!(table.contains("\\<script\\>") && table.contains("\\|\\`\\@all\\`"), "{table}");
    for format in [Format::Gradescope, Format::Prairielearn, Format::Autolab] {
        let text = render(format, &malicious_row(), &BTreeSet::new())
            .expect("the format can represent the results");
        assert!(!text.contains(['\u{1b}', '\u{202e}']) && !text.contains("\\u001b"), "{text}");
    }
}

#[test]
fn secret_seeds_and_hidden_tests_stay_secret() {
    let mut row = malicious_row();
    lab2a(&mut row.student).conditions.seeds.secret = true;
    let visible = for_student(&row, &[]);
    let result = visible.student.results().next().expect("there is a result");
    assert_eq!((result.seed, result.report.as_deref()), (None, None));
    assert_eq!(result.reason.as_deref(), Some("The reason is shown once grades are published."));
    assert!(
        for_student(&row, &["lab2a".to_owned()])
            .student
            .results()
            .any(|result| result.report.is_some())
    );
    let hidden = BTreeSet::from(["lab2a_01".to_owned()]);
    let autolab =
        render(Format::Autolab, &row, &hidden).expect("the format can represent the results");
    assert!(!autolab.contains("lab2a_01") && !autolab.contains("script"), "{autolab}");
}

/// Runs the command for a class of one student.
fn export(row: &Row, command: &str) -> String {
    let command = format!("export {command}");
    run_grade(super::stored(std::slice::from_ref(row)), &Vec::from_iter(command.split(' '))).1
}

#[test]
fn platforms_do_not_show_which_hidden_test_failed() {
    for format in ["prairielearn", "autolab", "classroom50"] {
        let [first, second] = [0, 1].map(|failed| {
            let mut row = malicious_row();
            lab2a(&mut row.student).results.rotate_left(failed);
            row.rubric.hidden = row.student.results().map(|result| result.test.clone()).collect();
            let output = export(&row, format);
            String::from_iter(output.lines().filter(|line| !line.contains("datetime")))
        });
        assert_eq!(first, second);
        assert!(first.contains("Hidden tests") && !first.contains("failed"), "{first}");
    }
}

#[test]
fn exports_explain_unusual_grades() {
    let mut expected = Expected::default();
    let mut row = malicious_row();
    row.member.email = "a@x.edu".to_owned();
    row.adjustments.push(adjustment("alice", "lab2", 2.0, "interview"));
    lab2a(&mut row.student).notes.push("A file is missing.".to_owned());
    lab2a(&mut row.student).results[0].report = Some("a\u{ffff}b".to_owned());
    for (command, text) in [
        ("prairielearn", "A file is missing."),
        ("autolab", "A file is missing."),
        ("classroom50", "Adjustments"),
        ("codegrade a@x.edu", "7/10"),
        ("junit", "a\u{fffd}b"),
    ] {
        expected.contains(&export(&row, command), text);
    }

    // Classroom 50 rejects a score above the maximum.
    row.adjustments[0].points = 8.0;
    expected.contains(&export(&row, "classroom50"), "13 is written as 10");
    expected.check();
}

#[test]
fn a_script_can_export_every_student_by_id() {
    let mut rows = class().rows;
    rows[0].member.standing.excused.insert("lab2".to_owned());
    rows[1].member.name = "Bob Li".to_owned();
    // A submission that counts for nobody has the ID of a student.
    rows.push(row("dave", "", "", &[("lab2a", "lab2a_01", 2.5, Status::Passed)]));
    let folder = super::stored(&rows);

    for format in ["autolab", "classroom50", "codegrade", "gradescope"] {
        for id in ["alice", "dave"] {
            let (code, output) = run_grade(&folder, &["export", format, id, "--out", "result"]);
            assert!(code == Some(0) && output.contains("no graded work counts"), "{output}");
            std::fs::remove_file(folder.path().join("result")).expect("it was written");
        }
    }
    assert_eq!(run_grade(&folder, &["export", "gradescope", "li"]).0, Some(2));
}

#[test]
fn a_long_error_in_every_test_stays_below_a_megabyte() {
    let mut row = malicious_row();
    let results = &mut lab2a(&mut row.student).results;
    results[0].report = Some("x".repeat(6_000));
    *results = vec![results[0].clone(); 177];
    for format in ["prairielearn", "gradescope"] {
        assert!((10_000..1_000_000).contains(&export(&row, format).len()), "{format}");
    }
}
