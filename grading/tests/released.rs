//! Checks that the source check accepts the solutions of all releases, and the judge their correct
//! traces. The nightly checks also build and run the solutions.

use labs::forbidden::find_forbidden;
use labs::git::Git;
use labs::student_files::{PATH, StudentFiles};
use std::process::ExitCode;

fn main() -> ExitCode {
    let releases = testkit::releases_since("0.1.0");
    assert!(releases.len() >= 4, "COMPATIBILITY.md lists only these releases: {releases:?}");
    let test_for = |release: String| -> testkit::Test {
        (
            format!("the_solution_and_traces_of_{release}_are_accepted"),
            Box::new(move || assert_accepted(&release)),
        )
    };
    testkit::run(releases.into_iter().map(test_for).collect())
}

fn assert_accepted(release: &str) {
    testkit::program("git");
    let git = Git::at(testkit::workspace_root());
    let show = |path: &str| git.run(&["show", &format!("{release}:{path}")]);
    let Ok(text) = show(PATH) else {
        testkit::missing(format!(
            "this checkout lacks commit {release}; run `git fetch --unshallow`"
        ))
    };
    let student_files = StudentFiles::parse(&text).expect("the list is readable");
    assert!(!student_files.files().is_empty());
    for path in student_files.files() {
        let violations = find_forbidden(path, &show(path).expect("a listed file was released"));
        assert!(violations.is_empty(), "{path}: {}", violations[0]);
    }

    let demos =
        git.run(&["ls-tree", "--name-only", release, "labs/demos/"]).expect("git lists them");
    let traces: Vec<&str> = demos.lines().filter(|path| path.ends_with(".right.jsonl")).collect();
    assert!(!traces.is_empty(), "{release} has no demos");
    for path in traces {
        let text = show(path).expect("a listed file was released");
        let (_, verdicts) = tracecheck::judge_text(&text).expect("it is a trace");
        assert_eq!(verdicts.overall(), tracecheck::Overall::Pass, "{path}: {verdicts:?}");
    }
}
