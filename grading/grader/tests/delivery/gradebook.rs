//! Tests that use Canvas and Moodle gradebooks. All names are fictional.

use super::{Expected, class, row};
use crate::support::{adjustment, run_grade, write_file};
use grader::delivery::export::gradebook::{FilledGradebook, Platform, fill};
use grader::delivery::export::table::Table;
use grader::grades::gradebook::{Gradebook, Row};
use grader::grades::record::Status;
use labs::error::CliError;

const CANVAS: &str = "\
Student,ID,SIS User ID,SIS Login ID,Section,Quiz (7),Lab 2 (12),Lab 2 Current Score,Final Score
,,,,,,Manual Posting,,
    Points Possible,,,,,10,7.50,(read only),(read only)
\"One, Alice\",101,s1,alice,\"A, B\",3,,,
\"Two, Bob\",102,s2,bob,A,4,1,,
\"Three, Carol\",103,s3,carol,A,5,2,,
\"Four, Dave\",104,s4,dave,A,,,,
\"Five, Erin\",105,s5,erin,A,,,,
\"Student, Test\",106,,x,A,,,,
";
const MOODLE: &str = "\
Vorname;Nachname;ID-Nummer;E-Mail-Adresse;Aufgabe: Lab 2 (Real);Aufgabe: Lab 2 (Percentage);Letzter Export\r
Alice;One;;Alice@example.edu;-;-;1\r
Bob;Two;;bob@example.edu;3,50;40,00;1\r
";

fn fill_bytes(
    file: &[u8],
    platform: Platform,
    requested: &[&str],
) -> Result<(Vec<u8>, String), CliError> {
    let requested: Vec<String> = requested.iter().map(|text| (*text).to_owned()).collect();
    let FilledGradebook { bytes, notes, .. } = fill(file, platform, &class(), &requested, false)?;
    Ok((bytes, notes.join("\n")))
}

/// Fills in a valid gradebook. Returns its text and the notes.
fn fill_text(
    file: &str,
    platform: Platform,
    gradebook: &Gradebook,
    missing_is_zero: bool,
) -> (String, String) {
    let filled = fill(file.as_bytes(), platform, gradebook, &[], missing_is_zero)
        .expect("the gradebook is valid");
    (String::from_utf8(filled.bytes).expect("the output is UTF-8"), filled.notes.join("\n"))
}

#[test]
fn canvas_export_changes_only_the_points() {
    let (text, notes) = fill_text(CANVAS, Platform::Canvas, &class(), false);
    let expected = CANVAS
        .replace("alice,\"A, B\",3,,", "alice,\"A, B\",3,2.5,")
        .replace("bob,A,4,1,", "bob,A,4,7.5,");
    assert_eq!(text, expected);
    assert_eq!(
        notes,
        "`Lab 2 (12)` now contains the lab2 points for 2 of 5 people.\nThese cells had another \
         value, which was replaced: Two, Bob (1 → 7.5).\nNot fully graded; \
         these cells are unchanged: Three, Carol.\nNo submission; these cells are unchanged: Four, \
         Dave.\nIn the gradebook, but not in the grades: Five, Erin."
    );
}

#[test]
fn line_breaks_in_cells_and_equal_logins_are_valid() {
    let canvas = CANVAS.replace("\"A, B\"", "\"A,\nB, C\"");
    let (text, _) = fill_text(&canvas, Platform::Canvas, &class(), false);
    assert!(text.contains("C\",3,2.5,") && text.contains("bob,A,4,7.5,"), "{text}");

    let moodle = format!("{MOODLE}Al;Six;;al@x.edu;-;-;1\r\nAl;Ten;;al@y.edu;-;-;1\r\n");
    let (text, _) = fill_text(&moodle, Platform::Moodle, &class(), false);
    assert!(text.contains("bob@example.edu;7,5;"), "{text}");
}

#[test]
fn moodle_export_preserves_the_number_format() {
    let (text, notes) = fill_text(MOODLE, Platform::Moodle, &class(), false);
    let expected = MOODLE.replace("edu;-;-", "edu;2,5;-").replace("3,50;40", "7,5;40");
    assert_eq!(text, expected);
    assert!(notes.ends_with("In the grades, but not in the gradebook: carol, dave."), "{notes}");
}

#[test]
fn an_earlier_submission_never_replaces_a_later_one() {
    let mut gradebook = class();
    gradebook.rows.push(row("alice-one", "", "", &[("lab2a", "lab2a_01", 2.5, Status::Failed)]));
    assert!(
        fill_text(CANVAS, Platform::Canvas, &gradebook, false).0.contains("alice,\"A, B\",3,2.5,")
    );
}

/// A gradebook may cover only one section, and someone may have dropped the course.
#[test]
fn an_ambiguous_name_gets_no_points() {
    let passed = Status::Passed;
    let failed = Status::Failed;
    let ana_row = |id: &str, email: &str, status| {
        row(id, "Ana Sample", email, &[("lab2a", "lab2a_01", 5.0, status)])
    };
    let fill_rows = |rows: Vec<_>, file: &str, platform| {
        fill_text(file, platform, &Gradebook { rows, ..Gradebook::default() }, false)
    };
    let moodle = "First name,Last name,Email address,Lab 2 (Real)\nAna,Sample,ana2@uni.example,-\n";
    let namesakes = vec![
        ana_row("ana1", "ana1@uni.example", passed),
        ana_row("ana2", "ana2@uni.example", failed),
    ];
    let (text, notes) = fill_rows(namesakes, moodle, Platform::Moodle);
    assert!(
        text.ends_with("ana2@uni.example,0\n") && notes.contains("not in the gradebook: ana1."),
        "{text}{notes}"
    );
    let (text, notes) =
        fill_rows(vec![ana_row("ana1", "ana1@uni.example", passed)], moodle, Platform::Moodle);
    assert!(
        text.ends_with(",-\n") && notes.contains("not in the gradebook: ana1."),
        "{text}{notes}"
    );
    // Canvas submissions identify students by number, not by email address.
    let canvas = "Student,ID,Section,Lab 2\n\"Sample, Ana\",1002,A,\n";
    for (number, points) in [("1001", ""), ("1002", "5")] {
        let mut row = ana_row("sampleana", "", passed);
        row.member.other_ids = vec![number.to_owned()];
        let (text, _) = fill_rows(vec![row], canvas, Platform::Canvas);
        assert!(text.ends_with(&format!("1002,A,{points}\n")), "{number}: {text}");
    }
    let (text, notes) = fill_rows(vec![ana_row("sampleana", "", passed)], canvas, Platform::Canvas);
    assert!(text.ends_with("A,5\n") && notes.contains("Matched only by name"), "{text}{notes}");
}

#[test]
fn gradebook_encodings_are_preserved() {
    let table_with = |name: &str, points: &str| {
        format!("\u{feff}Student;ID;Section;Lab 2\r\n{name};1;A;{points}\r\n")
    };
    let to_utf16 =
        |text: String| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let (bytes, _) = fill_bytes(&to_utf16(table_with("Álice", "")), Platform::Canvas, &[])
        .expect("UTF-16 is read");
    assert_eq!(bytes, to_utf16(table_with("Álice", "2.5")));
    let to_latin1 = |text: String| text.chars().skip(1).map(|ch| ch as u8).collect::<Vec<u8>>();
    let (bytes, _) = fill_bytes(&to_latin1(table_with("Álice", "")), Platform::Canvas, &[])
        .expect("a code page is read");
    assert_eq!(bytes, to_latin1(table_with("Álice", "2.5")));
}

#[test]
fn excused_students_stay_excused() {
    let file = CANVAS.replace("bob,A,4,1,", "bob,A,4,EX,");
    let (bytes, notes) =
        fill_bytes(file.as_bytes(), Platform::Canvas, &[]).expect("the gradebook is valid");
    assert!(String::from_utf8_lossy(&bytes).contains("bob,A,4,EX,"));
    assert!(
        notes.contains("Excused or not assigned; these cells are unchanged: Two, Bob."),
        "{notes}"
    );
}

#[test]
fn the_instructor_can_select_columns() {
    let (bytes, _) = fill_bytes(CANVAS.as_bytes(), Platform::Canvas, &["lab2a=quiz"])
        .expect("the column is there");
    assert!(String::from_utf8_lossy(&bytes).contains("alice,\"A, B\",2.5,,"));
    let ambiguous = CANVAS.replace("Quiz (7),Lab 2 (12)", "Lab 2 quiz (7),Lab 2: Raft (12)");
    let fill_error = |file: &str, requested: &[&str]| {
        fill_bytes(file.as_bytes(), Platform::Canvas, requested)
            .expect_err("the input is invalid")
            .message
    };
    assert_eq!(
        fill_error(&ambiguous, &[]),
        "both `Lab 2 quiz (7)` and `Lab 2: Raft (12)` match lab2. Select one with --column \
         'lab2=Lab 2: Raft (12)'"
    );
    assert_eq!(
        fill_error(CANVAS, &["lab2=Exam"]),
        "unknown column `Exam`; the file contains `Quiz (7)`, `Lab 2 (12)`"
    );
    assert!(
        fill_error("name,points\nalice,3\n", &[])
            .starts_with("not a gradebook exported from Canvas")
    );
}

#[test]
fn reports_different_maximum_points() {
    let file = CANVAS.replace("7.50", "100");
    let (_, notes) =
        fill_bytes(file.as_bytes(), Platform::Canvas, &[]).expect("the gradebook is valid");
    assert!(
        notes.contains("This column is worth 100 points in Canvas, but lab2 is worth 7.5"),
        "{notes}"
    );
}

#[test]
fn reports_columns_that_canvas_ignores() {
    let file = CANVAS.replace("Lab 2 (12)", "Lab 2 Final Score (12)");
    let error = fill_bytes(file.as_bytes(), Platform::Canvas, &[])
        .expect_err("no other column is left")
        .message;
    assert!(
        error.contains("Canvas ignores the column `Lab 2 Final Score (12)`")
            && error.contains("Rename the assignment"),
        "{error}"
    );
    let file = CANVAS.replace("Quiz (7)", "Override Status quiz (7)");
    let (_, notes) = fill_bytes(file.as_bytes(), Platform::Canvas, &[]).expect("Lab 2 is there");
    assert!(
        notes.contains("because its name contains `Override Status`") && !notes.contains("Current"),
        "{notes}"
    );
}

/// A single grade above the limit would make Moodle reject the whole file.
#[test]
fn grades_above_the_moodle_limit_are_left_out() {
    let passing_row =
        |id: &str, points| row(id, "", "", &[("lab2a", "lab2a_01", points, Status::Passed)]);
    let gradebook = Gradebook {
        rows: vec![passing_row("alice", 105.0), passing_row("bob", 100.0)],
        ..Gradebook::default()
    };
    let fill_moodle = |file: &str| fill_text(file, Platform::Moodle, &gradebook, false);
    let (table, notes) = fill_moodle(MOODLE);
    assert!(
        table.contains("Alice@example.edu;-;-") && table.contains("bob@example.edu;100;"),
        "{table}"
    );
    assert!(notes.contains("above 100; these cells are unchanged: Alice One (105)"), "{notes}");
    let (table, _) = fill_moodle(&MOODLE.replace("3,50", "120,00"));
    assert!(table.contains("Alice@example.edu;105;"), "{table}");
}

#[test]
fn missing_submissions_can_be_exported_as_zero() {
    let (text, _) = fill_text(CANVAS, Platform::Canvas, &class(), true);
    // Dave is in the grades and gets a zero. Erin is missing from them for unknown reasons, so her
    // cell is unchanged.
    assert!(
        text.contains("dave,A,,0,,")
            && text.contains("erin,A,,,,")
            && text.contains("carol,A,5,2,,"),
        "{text}"
    );
}

#[test]
fn names_cannot_control_the_terminal() {
    let file = CANVAS.replace("Five, Erin", "\u{1b}[2J=Erin");
    let rows = vec![row("alice", "", "", &[("lab2a", "t", 1.0, Status::Passed)])];
    let (_, notes) =
        fill_text(&file, Platform::Canvas, &Gradebook { rows, ..Gradebook::default() }, false);
    assert!(!notes.contains('\u{1b}'));
}

#[test]
fn missing_is_zero_applies_per_lab() {
    let lab2 = row("alice", "", "", &[("lab2a", "lab2a_01", 5.0, Status::Passed)]);
    let lab3 = row("bob", "", "", &[("lab3a", "lab3a_01", 4.0, Status::Passed)]);
    let held_row = row("carol", "", "", &[("lab2a", "lab2a_01", 5.0, Status::NotGraded)]);
    let gradebook = Gradebook { rows: vec![lab2, lab3, held_row], ..Gradebook::default() };
    let file = "Student,ID,Section,SIS Login ID,Lab 2 (1),Lab 3 (2)\nA,1,,alice,,\nB,2,,bob,,\n\
                C,3,,carol,,\n";
    for (missing_is_zero, expected) in [
        (true, "alice,5,0\nB,2,,bob,0,4\nC,3,,carol,,0\n"),
        (false, "alice,5,\nB,2,,bob,,4\nC,3,,carol,,\n"),
    ] {
        let (text, _) = fill_text(file, Platform::Canvas, &gradebook, missing_is_zero);
        assert!(text.ends_with(expected), "{text}");
    }
}

#[test]
fn a_filled_column_is_selected_only_by_its_exact_name() {
    let canvas = |title: &str, cell: &str| format!("Student,ID,Section,{title}\nA,alice,,{cell}\n");
    let moodle =
        |title: &str, cell: &str| format!("Name,Email address,{title}\nA,alice@x.edu,{cell}\n");
    for (file, platform, requested, is_filled) in [
        (canvas("Lab 2 quiz (70)", "17.5"), Platform::Canvas, &[][..], false),
        (canvas("Lab 2 (quiz)", "complete"), Platform::Canvas, &[], false),
        (canvas("Lab 2 quiz (70)", "0"), Platform::Canvas, &["lab2=Lab 2"], false),
        (canvas("Lab 2 quiz (70)", "0"), Platform::Canvas, &["lab2=lab 2 quiz"], true),
        (canvas("Lab 2: Raft (70)", ""), Platform::Canvas, &[], true),
        (canvas("LAB2 (70)", "1"), Platform::Canvas, &[], true),
        (moodle("Quiz: Lab 2 (Real)", "3.00"), Platform::Moodle, &[], false),
        (moodle("Assignment: Lab 2 Raft (Real)", "-"), Platform::Moodle, &[], true),
        (moodle("Assignment: Lab 2 (Real)", "3.00"), Platform::Moodle, &[], true),
    ] {
        match fill_bytes(file.as_bytes(), platform, requested) {
            Ok((bytes, _)) => assert!(is_filled && bytes.ends_with(b",2.5\n"), "{file}"),
            Err(error) => {
                assert!(!is_filled && error.message.contains("already contains"), "{file}{error}");
            }
        }
    }

    // The other columns are still filled.
    let file = canvas("Lab 2 quiz (70),Lab 2A (71)", "17.5,");
    let (text, notes) = fill_text(&file, Platform::Canvas, &class(), false);
    assert!(text.ends_with("17.5,2.5\n") && notes.contains("--column 'lab2=Lab 2 quiz (70)'"));
}

#[test]
fn the_column_of_an_ungraded_part_does_not_get_the_points_of_its_lab() {
    for title in ["Lab 2 D (71)", "lab-2-c: Persistence (71)"] {
        let file = format!("Student,ID,Section,Lab 2 basics (70),{title}\nA,alice,,,\n");
        let (text, _) = fill_text(&file, Platform::Canvas, &class(), false);
        assert!(text.ends_with("A,alice,,2.5,\n"), "{text}");
    }
}

#[test]
fn the_article_in_a_title_is_not_taken_for_part_a() {
    for title in ["Lab 2 - A replicated log (71)", "lab2. a consensus library (71)"] {
        let file = format!("Student,ID,Section,Lab 2B (70),{title}\nB,bob,,,\n");
        let (text, notes) = fill_text(&file, Platform::Canvas, &class(), false);
        assert!(text.ends_with("B,bob,,5,\n"), "{text}");
        assert!(notes.contains(&format!("`{title}` may mean lab2 or lab2a")), "{notes}");
    }

    for title in ["Lab 2 A (71)", "Lab 2-a Elections (71)", "Lab 2 A: Elections (71)"] {
        let file = format!("Student,ID,Section,{title}\nB,bob,,\n");
        let (text, _) = fill_text(&file, Platform::Canvas, &class(), false);
        assert!(text.ends_with("B,bob,,2.5\n"), "{text}");
    }

    // Lab 1 has no parts.
    let rows = vec![row("bob", "", "", &[("lab1", "lab1_01", 4.0, Status::Passed)])];
    let file = "Student,ID,Section,Lab 1 - A key/value server (70)\nB,bob,,\n";
    let (text, _) = fill_text(file, Platform::Canvas, &Gradebook { rows, ..class() }, false);
    assert!(text.ends_with("B,bob,,4\n"), "{text}");
}

#[test]
fn every_replaced_value_is_listed() {
    let (_, notes) = fill_text(MOODLE, Platform::Moodle, &class(), false);
    assert!(notes.contains("was replaced: Bob Two (3,50 → 7,5).\n"), "{notes}");

    let file = "Student,ID,Section,Lab 2\nA,alice,,2.50\nB,bob,,A-\nD,dave,,4\n";
    let (_, notes) = fill_text(file, Platform::Canvas, &class(), true);
    assert!(notes.contains("was replaced: B (A- → 7.5), D (4 → 0).\n"), "{notes}");
}

#[test]
fn a_doubled_quote_is_an_escape_only_in_a_quoted_cell() {
    for (cell, contents) in [(r#"5""x"#, r#"5""x"#), (r#""5"",x""#, r#"5",x"#)] {
        let text = format!("{cell},1\nb,2\n");
        let table = Table::read(text.as_bytes(), |_| true).expect("any table is accepted");
        assert_eq!(table.row_count(), 2, "{cell}");
        assert_eq!(table.row(0), [contents, "1"]);
        assert_eq!(table.row(1), ["b", "2"]);
    }
}

/// Runs the command for these grades. Returns the filled file, followed by the command's output.
fn export(rows: &[Row], command: &str, file: &str) -> String {
    let folder = super::stored(rows);
    write_file(folder.path().join("book"), file);
    let command = format!("export {command} book");
    let (_, output) = run_grade(&folder, &Vec::from_iter(command.split(' ')));
    std::fs::read_to_string(folder.path().join("book-filled")).unwrap_or_default() + &output
}

fn passing(id: &str, name: &str, email: &str) -> Row {
    row(id, name, email, &[("lab2a", "lab2a_01", 2.5, Status::Passed)])
}

#[test]
fn every_guess_about_a_column_is_shown() {
    let mut expected = Expected::default();
    for (title, text) in [
        ("Lab 2 quiz (7)", "chosen for lab2 only because its name is similar"),
        ("Lab 2: A replicated log (7)", "chosen for lab2 only because"),
        ("Lab 2 (5%)", "B,bob,,7.5\n"),
        ("Lab 2 - 5 points (7)", "B,bob,,7.5\n"),
        ("Lab 2: 3-node cluster", "B,bob,,7.5\n"),
        ("Lab 2 (Parts A-D)", "B,bob,,7.5\n"),
        ("Lab 2 (2A, 2B)", "B,bob,,7.5\n"),
        ("Lab 2A: Part A", "B,bob,,2.5\n"),
        ("Lab 2, Part B (7)", "may mean more or less than lab2."),
        ("Lab 2 (A) (7)", "may mean more or less than lab2."),
        ("Lab 2A+2B (7)", "may mean more or less than lab2a."),
        ("Lab 2 and Lab 3", "may mean more or less than lab2."),
        ("Lab 2 (parts A and C)", "may mean more or less than lab2."),
        ("Lab 2, 3 (Raft)", "may mean more or less than lab2."),
        ("Lab 2 (1 of 2)", "may mean more or less than lab2."),
        ("Lab 2.5", "may mean more or less than lab2."),
        ("Lab 2A", "No column was chosen for lab2b."),
    ] {
        let file = format!("Student,ID,Section,\"{title}\"\nB,bob,,\n");
        expected.contains(&export(&class().rows, "canvas", &file), text);
    }

    let project = [row("bob", "", "", &[("gossip", "gossip_01", 4.0, Status::Passed)])];
    let file = "Student,ID,Section,Quiz - one (7),Gossip (8)\nB,bob,,,\n";
    expected.contains(&export(&project, "canvas", file), "B,bob,,,4\n");

    let mut partial = passing("bob", "", "");
    partial.rubric.parts = vec!["lab2a".to_owned(), "lab2b".to_owned()];
    expected.contains(&export(&[partial], "moodle", MOODLE), "Of lab2, only lab2a has been graded");
    expected.check();
}

#[test]
fn every_guess_about_a_person_is_shown() {
    let file = "Name,ID number,Email address,Lab 2\nAna Li,1,ana@a.edu,-\nBo Wu,2,bo@a.edu,-\n";
    let mut expected = Expected::default();
    for (rows, text) in [
        (vec![passing("ana", "", "")], "only by the login in an email address: ana → 1"),
        (vec![passing("ana", "Ana Li", "ana@b.edu")], "please check: ana (Ana Li) → 1 (Ana Li)"),
        (vec![passing("1", "", "ana@b.edu")], "differ, so please check: 1 → 1 (Ana Li)"),
        (vec![passing("ana", "", "ana@b.edu"), passing("2", "", "")], "ana@a.edu,-\n"),
        (vec![passing("ana", "Ana Roy", "ana@b.edu"), passing("2", "", "")], "ana@a.edu,-\n"),
        (vec![passing("1", "Cy Li", "")], "differ, so please check: 1 (Cy Li) → 1 (Ana Li)"),
        (vec![passing("1", "Bo Wu", "")], "ana@a.edu,-\nBo Wu,2,bo@a.edu,-\n"),
        (vec![passing("1", "", "bo@a.edu")], "the match is not unique: 1."),
        (vec![passing("1", "", ""), passing("ana", "", "")], "not unique: ana → 1"),
        (vec![passing("1", "", "a.li@a.edu"), passing("ana", "", "")], "not unique: ana → 1"),
        (vec![passing("1", "Anabel Li", ""), passing("ana", "", "")], "not unique: ana → 1"),
        (vec![passing("1", "", "bo@a.edu"), passing("ana", "", "")], "ana@a.edu,-\n"),
        (vec![passing("7", "Ana Li", ""), passing("ana", "", "")], "ana@a.edu,-\n"),
        (vec![row("1", "", "", &[]), passing("ana", "", "")], "ana@a.edu,-\n"),
        (vec![row("1", "", "", &[]), passing("x", "", "")], "cells are now 0: Ana Li."),
    ] {
        expected.contains(&export(&rows, "moodle --nothing-is-zero", file), text);
    }
    expected.check();
    assert!(!export(&[passing("1", "Li, Ána M.", "")], "moodle", file).contains("Matched"));
}

#[test]
fn the_points_reach_their_cell_in_any_layout() {
    let mut expected = Expected::default();
    for (platform, file, text) in [
        ("canvas", "Student,ID,Section,Quiz,Lab 2\nB,bob,A\n", "B,bob,A,,2.5\n"),
        ("canvas", "Student;ID;Section;Quiz;Lab 2\nB;bob;1.2;3,50;\n", "3,50;2,5\n"),
        ("canvas", "Student,ID,Section,Lab 2\nB,bob,\"1,2\",\n", "2\",2.5\n"),
        ("moodle", "Name,Username,Email address,Lab 2\nB,b@id,bob@x,-\n", "bob@x,2.5\n"),
        ("moodle", "Name,Email address,Lab 2\nA,,-\nB,bob@x,-\n", "bob@x,2.5\n"),
        ("moodle", "Name:Email address:Lab 2\nB:bob@x:-\n", "bob@x:2.5\n"),
        ("moodle", "Name,Email address,Lab 2,Quiz @ home\nB,bob@x,-,-\n", "bob@x,2.5,-\n"),
        ("moodle", "Name;Email address;Lab 2;Quiz 1, 2, 3\nB;bob@x;-;-\n", "bob@x;2.5;-\n"),
        (
            "moodle",
            "Name,Email,Lab 2,X (Feedback)\nA,a@x,-,\"Hi\nyes, ok\"\nB,bob@x,-,\n",
            "b@x,2.5",
        ),
    ] {
        expected.contains(&export(&[passing("bob", "", "")], platform, file), text);
    }
    expected.check();
}

#[test]
fn no_adjustment_is_lost_silently() {
    let mut expected = Expected::default();
    for (id, part, title, text) in [
        ("dave", "lab2", "Lab 2", "D,dave,,3\n"),
        ("bob", "total", "Lab 2", "in no column: bob (+3 for total)"),
        ("bob", "lab2", "Lab 2A", "in no column: bob (+3 for lab2)"),
    ] {
        let mut rows = class().rows;
        rows[0].adjustments.push(adjustment(id, part, 3.0, "interview"));
        let file = format!("Student,ID,Section,{title}\nB,bob,,\nD,dave,,\n");
        expected.contains(&export(&rows, "canvas", &file), text);
    }
    expected.check();
}

#[test]
fn a_note_about_many_students_gives_their_number() {
    let lines: String = (0..600).map(|number| format!("Student {number},{number},,\n")).collect();
    let file = format!("Student,ID,Section,Lab 2\n{lines}");
    let filled =
        fill(file.as_bytes(), Platform::Canvas, &class(), &[], false).expect("it is valid");
    let notes = filled.notes.concat();
    assert!(notes.contains("600 students (") && notes.len() < 500, "{notes}");
    assert!(filled.full_notes.concat().contains("Student 599"));
    assert!(export(&class().rows, "canvas", &file).contains("export-notes.txt has all names"));
}

#[test]
fn editing_a_cell_changes_nothing_else() {
    const PIECES: [&str; 8] = ["a", "é", ",", "\"", "\n", "\r\n", "x y", "1"];
    for seed in 0..500_u64 {
        let mut state = seed;
        let mut below = |limit: usize| {
            state = xxhash_rust::xxh3::xxh3_64(&state.to_le_bytes());
            state as usize % limit
        };
        let mut rows = Vec::new();
        let mut writer = csv::WriterBuilder::new().flexible(true).from_writer(Vec::new());
        for _ in 0..3 {
            let mut cells = Vec::new();
            for _ in 0..2 + below(3) {
                cells.push(String::from_iter((0..below(4)).map(|_| PIECES[below(PIECES.len())])));
            }
            writer.write_record(&cells).expect("it fits in memory");
            rows.push(cells);
        }
        let bytes = writer.into_inner().expect("it fits in memory");
        let mut table = Table::read(&bytes, |table| table.row(0).len() > 1).expect("it is CSV");
        assert_eq!(table.bytes(), bytes, "seed {seed}");

        for _ in 0..3 {
            let row = below(3);
            let column = below(6);
            table.set(row, column, "2,5");
            let length = rows[row].len().max(column + 1);
            rows[row].resize(length, String::new());
            rows[row][column] = "2,5".to_owned();
        }
        let bytes = table.bytes();
        let reader =
            csv::ReaderBuilder::new().flexible(true).has_headers(false).from_reader(&bytes[..]);
        assert_eq!(Vec::from_iter(reader.into_records().flatten()), rows, "seed {seed}");
    }
}
