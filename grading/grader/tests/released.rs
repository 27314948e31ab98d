//! A class that was graded with a release is regraded with the same tests and points, under today's
//! names.

use crate::support::listed_test;
use grader::grades::record::Student;
use grader::people::Rubric;
use grader::runner::original_tests::OriginalTests;
use labs::git::Git;
use scenario::line::Listed;
use serde_json::json;

/// Returns the tests in a chapter's table, which `cargo kit book --check` compares with the test
/// programs.
fn tests(part: &str, chapter: &str) -> Vec<Listed> {
    let parse_row = |line: &str| {
        let (name, rest) = line
            .strip_prefix("| `")?
            .split_once("` | ")
            .filter(|(name, _)| name.starts_with(part))?;
        Some(listed_test(name, rest.split_once(" |")?.0.parse().ok()?))
    };
    chapter.lines().filter_map(parse_row).collect()
}

pub(crate) fn a_released_class_keeps_its_tests_and_points() {
    testkit::program("git");
    for release in ["d487ff12", "7ad07852"] {
        assert_tests_and_points_are_kept(release);
    }
}

fn assert_tests_and_points_are_kept(release: &str) {
    let root = testkit::workspace_root();
    // No release has a standalone lab.
    let parts =
        crate::intake::student_file_list().parts.into_iter().filter(|part| !part.standalone);
    for part in parts.map(|part| part.lab) {
        let path = format!("labs/book/src/{part}.md");
        let Ok(chapter) = Git::at(root).run(&["show", &format!("{release}:{path}")]) else {
            testkit::missing(format!(
                "this checkout lacks commit {release}; run `git fetch --unshallow`"
            ))
        };
        let released_tests = tests(&part, &chapter);
        let mut current_tests = tests(
            &part,
            &std::fs::read_to_string(root.join(path)).expect("every part has a chapter"),
        );
        assert!(released_tests.len() >= 3, "{part}");

        let rubric: String =
            released_tests.iter().map(|test| format!("{} = 1\n", test.name)).collect();
        let parsed = Rubric::parse(&format!("[points]\n{rubric}"), &current_tests)
            .expect("the former names are accepted");
        let points: serde_json::Map<_, _> =
            released_tests.iter().map(|test| (test.name.clone(), json!(1.0))).collect();
        let stored: Rubric =
            serde_json::from_value(json!({ "points": points })).expect("it is readable");
        assert_eq!(stored.points, parsed.points, "{part}");

        let results: Vec<_> = released_tests
            .iter()
            .map(|test| json!({ "test": test.name, "worth": test.points, "status": "passed" }))
            .collect();
        let conditions =
            json!({ "kit": "old", "sandbox": "full", "seeds": { "first": 0, "count": 10 } });
        let student = json!({ "id": "ana", "parts": { &part: { "terms": conditions, "files": "", "results": results } } });
        let student: Student = serde_json::from_value(student).expect("it is readable");
        let added = OriginalTests::from_results(&[student]).restore(&mut current_tests);
        let is_new = |name: &String| !stored.points.contains_key(name);
        assert!(added.iter().all(is_new), "{added:?}");
        let points_by_number = |tests: &[Listed]| {
            Vec::from_iter(
                tests.iter().map(|test| (test.name[..part.len() + 3].to_owned(), test.points)),
            )
        };
        assert_eq!(points_by_number(&current_tests), points_by_number(&released_tests), "{part}");
    }
}
