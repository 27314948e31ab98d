//! Common late policies, and columns whose titles are too vague to be read.

use super::{class_list, commit, grade, rubric};

const CLASS_CSV: &str = "id\nana\n";
const DEADLINES: &str = "[deadline]\nlab2 = 2026-10-01T23:59:00\nlab3 = 2026-10-15T23:59:00\n";

/// Returns Ana's points for lab 2A if she finishes it at this time, and has 2 before the deadline.
fn points(rules: &str, class_csv: &str, time: &str) -> f64 {
    let commits = [commit("2026-09-30 12:00", [1, 0, 0]), commit(time, [5, 0, 0])];
    grade(&rubric(&format!("{rules}\n{DEADLINES}")), class_csv, &commits).points()[0]
}

#[test]
fn late_work_can_be_refused() {
    let rule = "late = \"Not accepted\"";
    assert_eq!(points(rule, CLASS_CSV, "2026-10-01 23:59"), 10.0);
    assert_eq!(points(rule, CLASS_CSV, "2026-10-02 00:00"), 2.0);
    let rules = format!("{rule}\nlate-days = 1");
    assert_eq!(points(&rules, CLASS_CSV, "2026-10-02 12:00"), 10.0);
    assert_eq!(points(&rules, CLASS_CSV, "2026-10-03 12:00"), 2.0);
}

#[test]
fn work_after_the_last_day_earns_nothing() {
    for last_day in ["\"2 days\"", "2026-10-03"] {
        let rules = format!("last-day = {last_day}\ngrace = \"15 minutes\"");
        assert_eq!(points(&rules, CLASS_CSV, "2026-10-04 00:14"), 10.0);
        assert_eq!(points(&rules, CLASS_CSV, "2026-10-04 00:15"), 2.0);
        let rules = format!("{rules}\nlate = \"10% a day, at least 50%\"");
        assert_eq!(points(&rules, CLASS_CSV, "2026-10-03 12:00"), 8.0);
        assert_eq!(points(&rules, CLASS_CSV, "2026-11-01 12:00"), 2.0);
    }

    // Days count from the student's own deadline. A date stays, but never shortens an extension.
    let extended = "id,extra days\nana,5\n";
    assert_eq!(points("last-day = \"2 days\"", extended, "2026-10-08 12:00"), 10.0);
    assert_eq!(points("last-day = 2026-10-03", extended, "2026-10-06 12:00"), 10.0);
    assert_eq!(points("last-day = 2026-10-03", extended, "2026-10-07 12:00"), 2.0);
    assert_eq!(
        points("last-day = 2026-10-03", "id,extra hours\nana,6\n", "2026-10-03 22:00"),
        10.0
    );
}

#[test]
fn refused_work_uses_no_late_days() {
    let rules = "late = \"10% a day\"\nlate-days = 3\nlast-day = \"3 days\"";
    let commits = [commit("2026-10-17 12:00", [5, 5, 5])];
    let graded = grade(&rubric(&format!("{rules}\n{DEADLINES}")), CLASS_CSV, &commits);
    assert_eq!(graded.points(), [0.0, 0.0, 10.0]);
    assert_eq!(graded.gradebook.rows[0].late_days.as_ref().map(|days| days.remaining), Some(1));
}

#[test]
fn a_deadline_uses_no_more_late_days_than_its_limit() {
    let rules = "late = \"10% a day\"\nlate-days = 5\nlate-days-per-deadline = 2";
    let commits = [commit("2026-10-04 12:00", [5, 5, 0]), commit("2026-10-17 12:00", [5, 5, 5])];
    let graded = grade(&rubric(&format!("{rules}\n{DEADLINES}")), CLASS_CSV, &commits);
    assert_eq!(graded.points(), [9.0, 9.0, 10.0]);
    assert_eq!(graded.gradebook.rows[0].late_days.as_ref().map(|days| days.remaining), Some(1));
    // With five free days, the later version would count.
    let rules = rules.replace("10% a day", "not accepted");
    assert_eq!(points(&rules, CLASS_CSV, "2026-10-04 12:00"), 2.0);
}

#[test]
fn a_vague_title_is_not_an_extension() {
    let rubric = rubric(DEADLINES);
    for (title, cell) in [
        ("extra", "3"),
        ("Lab 2 bonus", "5"),
        ("Extra time", "25"),
        ("days late", "2"),
        ("Lab 2 late days", "2"),
        ("total days", "7"),
        ("Date", "2026-12-01"),
        ("Lab 2 date", "2026-12-01"),
        ("until", "2026-12-01"),
        ("additional", "2"),
    ] {
        let roster = class_list(&format!("id,{title}\nana,{cell}\n"), &rubric).expect(title);
        let plain = class_list(CLASS_CSV, &rubric).expect("it is valid");
        assert_eq!(roster.people, plain.people, "{title}");
        let [note] = &roster.deadline_notes[..] else { panic!("{title} needs one note") };
        assert!(note.contains("is not used"), "{note}");
    }
    let roster =
        class_list("id,Lab 2 total,date of birth\nana,7,\n", &rubric).expect("it is valid");
    assert_eq!(roster.deadline_notes, [""; 0]);
    let roster = class_list("id,extended until\nana,2026-12-01\n", &rubric).expect("it is valid");
    assert_eq!(roster.people[0].extensions.len(), 1);
}
