//! Seeded properties of the late policy, for random courses and histories.

use super::{Commit, GradedRun, PARTS, TESTS_PER_PART, berlin_time, grade, rubric};
use crate::delivery::platforms::export_json;
use crate::grades::read_text;
use crate::intake::seeded_rng;
use crate::support::{adjust, write_grades};
use grader::delivery::export::class::markdown_table;
use grader::delivery::export::gradebook::{Platform, fill};
use grader::delivery::platforms::Format;
use grader::grades::record::format_points;
use grader::people::Rubric;
use jiff::SignedDuration;
use serde_json::Value;
use testkit::sweep_step;

const CLASS_CSV: &str = "id\nana\n";

/// Returns a course whose deadlines are close to a change of the clocks.
fn random_rubric(random: &mut impl FnMut(usize) -> usize) -> Rubric {
    let late = format!(
        "late = \"{}% a day, at least {}%\"\n",
        [5, 10, 33, 100][random(4)],
        [0, 50][random(2)]
    );
    let budget = ["", "late-days = 1\n", "late-days = 4\n"][random(3)];
    let grace = ["", "grace = \"90 minutes\"\n"][random(2)];
    let deadlines =
        PARTS.map(|part| format!("{part} = 2026-10-{}T23:59:00\n", 22 + random(4))).concat();
    let limit = [
        "",
        "",
        "late-days-per-deadline = 1\n",
        "last-day = \"2 days\"\n",
        "last-day = 2026-10-26\n",
    ][random(5)];
    rubric(&format!("{late}{budget}{grace}{limit}[deadline]\n{deadlines}"))
}

fn random_history(random: &mut impl FnMut(usize) -> usize) -> Vec<Commit> {
    let mut time = berlin_time("2026-10-20 00:00");
    let next_commit = |_| {
        time += SignedDuration::from_mins(1 + random(3_500) as i64);
        Commit { time, passed: [(); 3].map(|()| random(TESTS_PER_PART + 1)) }
    };
    (0..6).map(next_commit).collect()
}

fn total(graded: &GradedRun) -> f64 {
    graded.gradebook.rows[0].points("").points
}

#[test]
fn an_extension_never_lowers_a_grade() {
    let mut gains = 0;
    for seed in (0..300).step_by(sweep_step()) {
        let mut random = seeded_rng(seed);
        let rubric = random_rubric(&mut random);
        let commits = random_history(&mut random);
        let column =
            ["extra days", "lab2 extension (hours)", "lab3a extension", "lab2b extra hours"]
                [random(4)];
        let length = 1 + random(if column.contains("hours") { 60 } else { 3 });
        let baseline = total(&grade(&rubric, CLASS_CSV, &commits));
        let extended = total(&grade(&rubric, &format!("id,{column}\nana,{length}\n"), &commits));
        assert!(
            extended >= baseline,
            "seed {seed}: {length} for `{column}` turns {baseline} into {extended}"
        );
        gains += usize::from(extended > baseline);
    }
    assert!(gains > 50 / sweep_step(), "only {gains} extensions had an effect");
}

/// The last version before a deadline replaces those before it, as a resubmission does. So no
/// commit here breaks a test.
#[test]
fn submitting_earlier_never_lowers_a_grade() {
    let mut gains = 0;
    for seed in (0..300).step_by(sweep_step()) {
        let mut random = seeded_rng(seed);
        let rubric = random_rubric(&mut random);
        let mut commits = random_history(&mut random);
        for index in 1..commits.len() {
            let before = commits[index - 1].passed;
            commits[index].passed = before.map(|passed| TESTS_PER_PART.min(passed + random(3)));
        }
        let baseline = total(&grade(&rubric, CLASS_CSV, &commits));
        let count = 1 + random(commits.len());
        let shift = SignedDuration::from_mins(random(3_000) as i64);
        for commit in &mut commits[..count] {
            commit.time -= shift;
        }
        let earlier = total(&grade(&rubric, CLASS_CSV, &commits));
        assert!(
            earlier >= baseline,
            "seed {seed}: handing in {shift:#} earlier turns {baseline} into {earlier}"
        );
        gains += usize::from(earlier > baseline);
    }
    assert!(gains > 30 / sweep_step(), "only {gains} changes had an effect");
}

#[test]
fn all_exports_agree() {
    for seed in (0..200).step_by(sweep_step()) {
        let mut random = seeded_rng(seed);
        let graded =
            grade(&random_rubric(&mut random), CLASS_CSV, &random_history(&mut random)[3..]);
        let part = ["lab2a", "lab2", "lab3a", "total"][random(4)];
        let points = random(13) as f64 / 4.0 - 1.5;
        adjust(&graded.store, "ana", part, points, "talk");
        let gradebook = write_grades(&graded.store);
        let row = &gradebook.rows[0];
        let [lab2, lab3, total] =
            ["lab2", "lab3", ""].map(|name| format_points(row.points(name).points));
        let check = |export_name: &str, text: String, expected: String| {
            assert!(
                text.contains(&expected),
                "seed {seed}: {export_name} lacks `{expected}`:\n{text}"
            );
        };
        check(
            "grades.csv",
            read_text(&graded.folder, "grades.csv"),
            format!("ana,{lab2},{lab3},{total},"),
        );
        let page = read_text(&graded.folder, "reports/ana.html");
        check("the page", page, format!("lab2: <b>{lab2}</b> of 20 · lab3: <b>{lab3}</b>"));
        check(
            "the job summary",
            markdown_table(&gradebook),
            format!("| {lab2} of 20 | {lab3} of 10 |"),
        );
        let canvas =
            b"Student,ID,SIS Login ID,Section,Lab 2 (1),Lab 3 (2)\nPoints Possible,,,,20,10\n\
              Ana,7,ana,A,,\n";
        let filled = fill(canvas, Platform::Canvas, &gradebook, &[], false)
            .expect("the gradebook is valid")
            .bytes;
        check(
            "Canvas",
            String::from_utf8_lossy(&filled).into_owned(),
            format!("ana,A,{lab2},{lab3}\n"),
        );

        let export = |format| export_json(format, row);
        let gradescope = export(Format::Gradescope);
        let autolab = export(Format::Autolab);
        let tests = gradescope["tests"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|test| test["score"].as_f64());
        let problems = autolab["scores"]
            .as_object()
            .into_iter()
            .flatten()
            .filter_map(|(_, score)| score.as_f64());
        let stored: Value =
            serde_json::from_str(&read_text(&graded.folder, "grades.json")).expect("it is JSON");
        for (export_name, points) in [
            ("Gradescope", gradescope["score"].as_f64().or(Some(tests.sum()))),
            ("Autolab", Some(problems.sum())),
            ("grades.json", stored["students"][0]["points"]["total"]["points"].as_f64()),
        ] {
            assert_eq!(
                points.map(format_points).as_ref(),
                Some(&total),
                "seed {seed}: {export_name}"
            );
        }
        // PrairieLearn takes a fraction between 0 and 1, and CodeGrade no negative points.
        let share = (row.points("").points / 30.0).clamp(0.0, 1.0);
        let prairielearn =
            export(Format::Prairielearn)["score"].as_f64().expect("there is a score");
        assert!(
            (prairielearn - share).abs() < 1e-4,
            "seed {seed}: {prairielearn} instead of {share}"
        );
        let points = format_points(row.points("").points.max(0.0));
        check("CodeGrade", export(Format::Codegrade)["points"].to_string(), format!("{points}/30"));
    }
}
