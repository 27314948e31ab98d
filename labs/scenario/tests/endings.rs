//! Code under test that affects the whole test program, by terminating it or printing to its
//! standard output.

use crate::{assert_contains, run_fake_suite, temp_dir, text};
use scenario::line::{Line, RunVerdict};

tests! {
    an_early_exit_is_a_failure,
    printed_text_is_not_a_result,
    nocapture_shows_printed_text_immediately,
}

/// Without protection, the code really terminates the program, as another thread or a signal could.
fn an_early_exit_is_a_failure() {
    for (name, status) in [("stuck_exit", "exit status: 0"), ("stuck_abort", "signal: 6")] {
        let traces = temp_dir();
        let environment = [("RAFTLAB_FAKE", "habits"), ("RAFTLAB_UNPROTECTED", "1")];
        let output = run_fake_suite(&[name], &environment, traces.path());
        let stderr = text(&output.stderr);
        assert_eq!(output.status.code(), Some(101), "{stderr}");
        assert_contains(&stderr, &format!("ended early during {name} with seed 0"));
        assert_contains(&stderr, status);
    }
}

/// Neither printed text nor direct writes to standard output are mistaken for results.
fn printed_text_is_not_a_result() {
    let traces = temp_dir();
    let arguments = ["--raftlab", "run", "--names", "forges", "--seed", "1"];
    let output = run_fake_suite(&arguments, &[("RAFTLAB_FAKE", "habits")], traces.path());
    let lines = text(&output.stdout);
    let lines: Vec<Line> =
        lines.lines().map(|line| serde_json::from_str(line).expect("a result")).collect();
    let [Line::Run(run), Line::End { runs: 1 }] = &lines[..] else { panic!("{lines:?}") };
    assert_eq!((run.seed, run.verdict), (1, RunVerdict::Fail), "{run:?}");
}

fn nocapture_shows_printed_text_immediately() {
    let traces = temp_dir();
    let line = "habit_prints 1, s2 at 0.0000 s: round 0\n";
    let count_lines = |arguments: &[&str]| {
        let environment = [("RAFTLAB_FAKE", "habits"), ("RAFTLAB_SEED", "1")];
        let output =
            run_fake_suite(&[&["habit_prints"], arguments].concat(), &environment, traces.path());
        assert!(output.status.success(), "{}", text(&output.stderr));
        text(&output.stdout).matches(line).count()
    };
    assert_eq!(
        [count_lines(&[]), count_lines(&["--nocapture"]), count_lines(&["--no-capture"])],
        [0, 1, 1]
    );
}
