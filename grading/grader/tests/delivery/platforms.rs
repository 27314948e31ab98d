//! Tests that exports for platforms and CI systems handle malicious student text safely.

use super::{class, row};
use crate::support::lab2a;
use grader::delivery::cli::Tool;
use grader::delivery::export::{class as whole, similarity};
use grader::delivery::platforms::{Format, for_student, render};
use grader::grades::gradebook::{Gradebook, Row};
use grader::grades::record::Status;
use labs::files::Files;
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

#[test]
fn exports_for_plagiarism_checkers_contain_no_names() {
    let files_with = |text: &str| {
        Files::from([("raft/src/core/election.rs".to_owned(), text.as_bytes().to_vec())])
    };
    let students = [("001", "alice"), ("002", "bob")].map(|(label, owner)| similarity::Entry {
        label: label.to_owned(),
        owner: owner.to_owned(),
        files: files_with(label),
    });
    let (tree, names) = similarity::build_export(Tool::Jplag, &files_with("base"), &students);
    let paths: Vec<&str> = tree.keys().map(String::as_str).collect();
    assert_eq!(
        paths,
        [
            "base/raft/src/core/election.rs",
            "submissions/001/raft/src/core/election.rs",
            "submissions/002/raft/src/core/election.rs"
        ]
    );
    assert_eq!(names, "number,student\n001,alice\n002,bob\n");
    let (tree, _) = similarity::build_export(Tool::Dolos, &files_with("base"), &students);
    assert!(tree.keys().map(String::as_str).eq([
        "base.rs",
        "submissions/001.rs",
        "submissions/002.rs"
    ]));
}
