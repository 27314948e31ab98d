//! Tests that the options on the staff's page work as printed, and give the points that they state.

use super::{berlin_time, class_list, commit, rubric};
use crate::grades::{read_text, store};
use crate::support::{load_grades, run_grade, write_file, write_grades};
use grader::delivery::export::gradebook::{Platform, fill};
use grader::grades::attempts::Attempt;
use grader::grades::gradebook::Gradebook;
use grader::grades::questions::Answer;
use grader::grades::store::Store;
use grader::submissions::{self, Concern, Flag, Submission, SubmissionTime, TimeSource};

const ON_TIME: &str = "2020-10-01 12:00";
const LATE: &str = "2020-10-03 12:00";
const LAB2: [&str; 2] = ["lab2a", "lab2b"];

/// Ana, who has uploaded something, and Bo, who has not.
struct Class {
    folder: tempfile::TempDir,
    store: Store,
}

fn flag(concern: Concern) -> Flag {
    Flag::new("In doubt.".to_owned(), concern)
}

impl Class {
    fn new() -> Class {
        let (folder, store) = store(&[]);
        Class { folder, store }
    }

    /// Grades an upload. A flag about missing work is Bo's, and any other Ana's.
    fn run(&self, parts: &[&str], time: &str, passed: usize, flag: Option<Flag>) -> Gradebook {
        let parts = Vec::from_iter(parts.iter().map(|part| (*part).to_owned()));
        let rubric = rubric("late = '10% a day'\ndeadline = 2020-10-01T23:59:00");
        let mut uploads = [Submission::from_path("ana".as_ref())];
        uploads[0].set_time(berlin_time(time), TimeSource::Platform);
        let roster = class_list("id,email\nana,ana@x.edu\nbo,bo@x.edu\n", &rubric).unwrap();
        let mut matches = submissions::link(Some(&roster), &uploads);
        matches.command = Some("cargo grade run class".to_owned());

        let mut results = commit(time, [passed; 3]).results(&parts);
        results.parts.values_mut().for_each(|part| part.files = passed.to_string());
        self.store.save(&results).unwrap();
        let mut attempt = Attempt::new(uploads[0].submitted().unwrap(), results);
        if let Some(flag) = flag {
            match flag.concern {
                Concern::Owner | Concern::Clone { .. } => {
                    matches.flags.insert("bo".to_owned(), vec![flag]);
                }
                Concern::Lines(_) => attempt.flags.push(flag),
                _ => uploads[0].flags.push(flag),
            }
        }
        let mut attempts = self.store.attempts("ana").unwrap();
        attempts.push(attempt);
        self.store.save_attempts("ana", &attempts).unwrap();
        Gradebook::save_class(&self.store, &rubric, &matches, &uploads, &parts).unwrap();
        write_grades(&self.store)
    }

    /// Runs an option's commands, and checks the stated and the actual total.
    #[track_caller]
    fn decide(&self, answer: &Answer, student: usize, total: f64) {
        assert!(read_text(&self.folder, "staff.html").contains(&answer.command));
        let outcome = answer.outcome.as_ref().expect("the points are known");
        assert!(outcome.ends_with(&format!("total: {total}")), "{answer:?}");
        for command in answer.command.split("; ") {
            let words = Vec::from_iter(command.split(' ').skip(2));
            let (code, output) = run_grade(&self.folder, &words);
            assert_eq!(code, Some(0), "{command}: {output}");
        }
        let grades = load_grades(&self.store);
        assert_eq!(grades.rows[student].points("").points, total);
        assert_eq!(answers(&grades, student), []);
    }
}

fn answers(grades: &Gradebook, student: usize) -> Vec<Answer> {
    let store = grader::grades::store::Store { path: grades.folder.clone() };
    let term = grader::grades::term::Term::load(&store).expect("the grades are readable");
    let questions = grades.questions(&grades.rows[student], Some(&term));
    questions.into_iter().flat_map(|question| question.answers).collect()
}

fn lateness(other: &str) -> Flag {
    flag(Concern::Lateness { other: Some(berlin_time(other)) })
}

#[test]
fn either_of_two_times_can_count() {
    for (time, other, option, total) in [
        (ON_TIME, LATE, 0, 16.0),
        (ON_TIME, LATE, 2, 20.0),
        (LATE, ON_TIME, 0, 20.0),
        (LATE, ON_TIME, 2, 16.0),
    ] {
        let class = Class::new();
        let run = || class.run(&LAB2, time, 5, Some(lateness(other)));
        class.decide(&answers(&run(), 0)[option], 0, total);
        let again = run();
        assert_eq!((again.rows[0].points("").points, answers(&again, 0)), (total, vec![]));
    }
}

#[test]
fn other_uploads_still_compete_with_one_whose_time_was_chosen() {
    let class = Class::new();
    class.run(&LAB2, "2020-09-30 12:00", 3, None);
    let grades = class.run(&LAB2, ON_TIME, 4, Some(lateness("2020-10-04 12:00")));
    class.decide(&answers(&grades, 0)[0], 0, 12.0);
    assert_eq!(class.run(&LAB2, "2020-10-04 13:00", 5, None).rows[0].points("").points, 14.0);
}

#[test]
fn only_flags_that_can_change_points_are_asked_and_they_stay_dismissed() {
    let lines = || flag(Concern::Lines("lab2b".to_owned()));
    for (flag, time, passed, total) in [
        (flag(Concern::Lateness { other: None }), ON_TIME, 5, Some(20.0)),
        (flag(Concern::Lateness { other: None }), LATE, 5, None),
        (lateness(LATE), ON_TIME, 0, Some(0.0)),
        (lateness("2020-10-03 18:00"), LATE, 5, None),
        (flag(Concern::Untimed), LATE, 5, Some(16.0)),
        (flag(Concern::Untimed), ON_TIME, 3, None),
        (flag(Concern::Order), ON_TIME, 5, Some(20.0)),
        (lines(), LATE, 5, Some(16.0)),
        (lines(), ON_TIME, 3, Some(12.0)),
        (lines(), ON_TIME, 5, None),
    ] {
        let class = Class::new();
        let ask = || answers(&class.run(&LAB2, time, passed, Some(flag.clone())), 0);
        if let Some(total) = total {
            class.decide(ask().last().expect("a question"), 0, total);
        }
        assert_eq!(ask(), [], "{flag:?}");
    }
}

#[test]
fn missing_work_is_not_a_zero_until_staff_say_so() {
    for concern in [Concern::Owner, Concern::Clone { command: "cargo grade clone".to_owned() }] {
        let class = Class::new();
        let run = || class.run(&LAB2, ON_TIME, 5, Some(flag(concern.clone())));
        let assert_zero = |grades: &Gradebook, is_zero: bool| {
            for page in ["staff.html", "reports/bo.html"] {
                let page = read_text(&class.folder, page);
                assert_eq!(page.contains("Nothing was submitted"), is_zero);
            }
            assert_eq!(grader::report::summary::table(grades).contains("no submission"), is_zero);
            assert_eq!(read_text(&class.folder, "grades.csv").contains("bo@x.edu,0"), is_zero);
            let sheet =
                b"First name,Last name,Email address,Assignment: Lab 2 (Real)\nB,O,bo@x.edu,-\n";
            let filled = fill(sheet, Platform::Moodle, grades, &[], true).unwrap().bytes;
            assert_eq!(String::from_utf8_lossy(&filled).contains("bo@x.edu,0"), is_zero);
            let export = run_grade(&class.folder, &["export", "gradescope", "bo", "--grades", "."]);
            assert_eq!(export.0 == Some(0), is_zero, "{export:?}");
        };

        // Only a run of the same part replaces the flag.
        assert_zero(&run(), false);
        assert_eq!(answers(&class.run(&["lab3a"], ON_TIME, 5, None), 1).len(), 2);
        assert_eq!(answers(&class.run(&LAB2, ON_TIME, 5, None), 1), []);

        let options = answers(&run(), 1);
        let repeat = format!("cargo grade run class --out {}", class.store.path.display());
        assert!(options[0].command.ends_with(&repeat), "{options:?}");
        class.decide(&options[1], 1, 0.0);
        assert_zero(&run(), true);
    }
}

#[test]
fn a_doubt_about_the_order_that_kit_0_7_0_dismissed_stays_dismissed() {
    let class = Class::new();
    let old = r#"{"ana":{"lab2a":{"dismissed":[{"message":"In doubt.","concern":"version"}]}}}"#;
    write_file(class.store.path.join("choices.json"), old);
    assert_eq!(answers(&class.run(&["lab2a"], ON_TIME, 3, Some(flag(Concern::Order))), 0), []);
}

#[test]
fn a_flag_that_an_older_kit_dismissed_stays_dismissed() {
    let class = Class::new();
    let old = r#"{"ana":{"lab2a":{"dismissed":[{"message":"In doubt.","concern":"version"}]}}}"#;
    write_file(class.store.path.join("choices.json"), old);

    let commit = Some("1f3c9e2".to_owned());
    let mut flag = Flag { newest_commit: commit.clone(), ..flag(Concern::Version) };
    flag.commits.push(SubmissionTime {
        time: berlin_time(ON_TIME),
        source: TimeSource::List,
        commit,
    });
    let answer = &answers(&class.run(&LAB2, LATE, 5, Some(flag)), 0)[0];
    let command = "cargo grade choose ana lab2b 1f3c9e2 --time 2020-10-01T12:00:00+02:00";
    assert!(answer.command.starts_with(command), "{answer:?}");
    assert_eq!(answer.outcome.as_deref(), Some("lab2b: 10, total: 18"));
}
