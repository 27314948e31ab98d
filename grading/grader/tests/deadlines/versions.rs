//! Which version of a student's work counts, and what it costs.

use super::{commit, grade, rubric};
use crate::grades::read_text;
use crate::support::{adjust, load_grades};
use grader::grades::choices::{Choice, Choices, ChosenVersion};

const CLASS_CSV: &str = "id\nana\n";
const COURSE: &str =
    "late = \"10% a day\"\n[deadline]\nlab2 = 2026-10-01T23:59:00\nlab3 = 2026-10-15T23:59:00\n";

#[test]
fn work_on_later_parts_does_not_make_a_part_late() {
    let term = [
        commit("2026-09-30 12:00", [5, 4, 0]),
        commit("2026-10-05 12:00", [5, 4, 1]),
        commit("2026-10-14 12:00", [5, 4, 5]),
    ];
    let graded = grade(&rubric(COURSE), CLASS_CSV, &term);
    assert_eq!((graded.points(), graded.extra_runs), ([10.0, 8.0, 10.0], 1));
    assert!(graded.gradebook.rows[0].member.late.is_empty());
    assert!(
        read_text(&graded.folder, "reports/ana.html")
            .contains("For lab2a, commit 00000000 of 2026-09-30 12:00 CEST")
    );
    // The same holds if the later work breaks the part.
    let broken_history = [term[0], commit("2026-10-14 12:00", [0, 0, 5])];
    assert_eq!(grade(&rubric(COURSE), CLASS_CSV, &broken_history).points(), [10.0, 8.0, 10.0]);
}

#[test]
fn lateness_follows_the_version_that_earns_the_points() {
    let term = [
        commit("2026-09-30 12:00", [5, 1, 0]),
        commit("2026-10-03 12:00", [5, 5, 0]),
        commit("2026-10-14 12:00", [5, 5, 5]),
    ];
    let graded = grade(&rubric(COURSE), CLASS_CSV, &term);
    assert_eq!(graded.points(), [10.0, 8.0, 10.0]);
    assert_eq!(graded.gradebook.rows[0].member.late.keys().collect::<Vec<_>>(), ["lab2b"]);
    assert!(graded.gradebook.time_notes()[0].contains("The grades of ana depend on commit dates"));
    // A fix that gains less than it costs does not count.
    let small_fix = [commit("2026-09-30 12:00", [5, 4, 0]), commit("2026-10-05 12:00", [5, 5, 0])];
    assert_eq!(grade(&rubric(COURSE), CLASS_CSV, &small_fix).points(), [10.0, 8.0, 0.0]);
}

#[test]
fn a_late_day_ends_at_the_deadlines_local_time() {
    for (deadline, submitted_at, expected) in [
        ("2026-10-24T23:59:00", "2026-10-25 23:30", 9.0),
        ("2026-10-24T23:59:00", "2026-10-26 00:00", 8.0),
        ("2027-03-27T23:59:00", "2027-03-28 23:59", 9.0),
        ("2027-03-27T23:59:00", "2027-03-29 00:30", 8.0),
    ] {
        let rubric = rubric(&format!("late = \"10% a day\"\ndeadline = {deadline}"));
        let graded = grade(&rubric, CLASS_CSV, &[commit(submitted_at, [5; 3])]);
        assert_eq!(graded.points(), [expected; 3], "{submitted_at}");
    }
}

#[test]
fn late_days_begin_after_the_grace_period() {
    let rubric = rubric(&format!("grace = \"15 minutes\"\n{COURSE}"));
    for (submitted_at, expected) in
        [("2026-10-02 00:14", 10.0), ("2026-10-02 00:15", 9.0), ("2026-10-03 00:10", 9.0)]
    {
        let graded = grade(&rubric, CLASS_CSV, &[commit(submitted_at, [5; 3])]);
        assert_eq!(graded.points()[0], expected, "{submitted_at}");
    }
}

#[test]
fn unlisted_student_gets_default_deadline_and_late_days() {
    let late_commits = [commit("2026-10-04 12:00", [5; 3])];
    for (budget, expected) in [("", 7.0), ("late-days = 2\n", 9.0)] {
        let rubric = rubric(&format!("{budget}{COURSE}"));
        for class_csv in [CLASS_CSV, "id,extra days\nzoe,9\n"] {
            assert_eq!(
                grade(&rubric, class_csv, &late_commits).points(),
                [expected, expected, 10.0],
                "{budget} {class_csv}"
            );
        }
    }
}

#[test]
fn personal_late_days_are_spent_in_course_deadline_order() {
    let rubric = rubric(&format!("late-days = 1\n{COURSE}"));
    let late_commits = [commit("2026-10-18 12:00", [5; 3])];
    // The extension makes lab 2 due after lab 3. They are two and three days late.
    let graded = grade(&rubric, "id,late days,lab2 deadline\nana,3,2026-10-16\n", &late_commits);
    assert_eq!(graded.points(), [10.0, 10.0, 8.0]);
    let graded =
        grade(&rubric, "id,extra late days,lab2 deadline\nana,5,2026-10-16\n", &late_commits);
    assert_eq!(graded.points(), [10.0; 3]);
    assert_eq!(
        graded.gradebook.rows[0].late_days.as_ref().map(|days| (days.total, days.remaining)),
        Some((6, 1))
    );
}

#[test]
fn extra_late_days_add_to_a_personal_budget_in_any_column_order() {
    let rubric = rubric(&format!("late-days = 1\n{COURSE}"));
    for class_csv in [
        "id,late days,extra late days\nana,5,2\n",
        "id,extra late days,late days\nana,2,5\n",
        "Bonus slip days,id,Slip days\n7,ana,0\n",
    ] {
        let graded = grade(&rubric, class_csv, &[commit("2026-10-08 12:00", [5; 3])]);
        assert_eq!(graded.points(), [10.0; 3], "{class_csv}");
    }
}

#[test]
fn a_small_fix_does_not_use_up_the_late_days_of_the_next_lab() {
    let rubric = rubric(&format!("late-days = 3\n{COURSE}"));
    let term = [
        commit("2026-09-30 12:00", [5, 4, 0]),
        commit("2026-10-04 12:00", [5, 5, 0]),
        commit("2026-10-18 12:00", [5; 3]),
    ];
    assert_eq!(grade(&rubric, CLASS_CSV, &term).points(), [10.0, 8.0, 10.0]);
}

#[test]
fn a_grade_outside_its_range_is_reported() {
    for (part, points, expected) in [
        ("lab2a", 3.0, "ana has 13 points for lab2a, which is more than the maximum of 10"),
        ("total", -11.0, "ana has -1 points in total, which is less than zero"),
    ] {
        let graded = grade(&rubric(""), CLASS_CSV, &[commit("2026-09-30 12:00", [5, 0, 0])]);
        assert!(graded.gradebook.rows[0].range_warnings(&graded.gradebook.maxima()).is_empty());
        adjust(&graded.store, "ana", part, points, "talk");
        let warnings =
            load_grades(&graded.store).rows[0].range_warnings(&graded.gradebook.maxima());
        assert_eq!(warnings, [format!("{expected}. Check the adjustments")]);
    }
}

#[test]
fn a_backdated_commit_is_flagged_only_in_the_parts_that_wait() {
    let commits = [commit("2026-09-30 12:00", [0, 5, 5]), commit("2026-10-17 12:00", [0, 5, 5])];
    let run = grade(&rubric(COURSE), CLASS_CSV, &commits);
    let mut attempts = run.store.attempts("ana").unwrap();
    attempts[0].missing_at = Some(commits[1].time);
    run.store.save_attempts("ana", &attempts).unwrap();
    std::fs::remove_file(run.store.path.join("ledger.json")).unwrap();
    let flagged =
        || Vec::from_iter(load_grades(&run.store).rows.remove(0).member.flags.into_keys());
    assert_eq!(flagged(), ["lab2b", "lab3a"]);

    let files = attempts[0].results.parts["lab2b"].files.clone();
    let version =
        ChosenVersion { submitted: attempts.remove(0).submitted, files, notes: Vec::new() };
    Choices::add(&run.store, "ana", "lab2b", Choice::Version(version)).unwrap();
    assert_eq!(flagged(), ["lab3a"]);
}
