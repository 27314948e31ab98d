//! Machine mode: the output consumed by `cargo labs` and the grader.

use crate::{assert_contains, run_fake_suite, temp_dir, text};
use scenario::line::{CauseKind, Line, Listed, RunLine, RunVerdict};
use std::path::Path;

tests! {
    lists_the_scenarios,
    results_do_not_depend_on_the_number_of_threads,
    seed_ranges,
    verdicts_and_causes,
    seeds_after_the_first_failure_are_skipped,
    one_of_ten_seeds_must_exercise_a_rule,
    only_the_first_seed_runs_twice,
    a_further_run_that_is_not_judged_blames_no_code,
    passing_runs_write_traces_on_request,
    the_judge_detects_a_planted_violation,
    scenarios_may_print,
    invalid_arguments_are_reported,
}

fn lines(arguments: &[&str], traces: &Path) -> Vec<Line> {
    let output = run_fake_suite(&[&["--raftlab"], arguments].concat(), &[], traces);
    assert!(output.status.success(), "{}", text(&output.stderr));
    text(&output.stdout)
        .lines()
        .map(|line| serde_json::from_str(line).expect("an output line of the machine mode"))
        .collect()
}

fn runs(lines: Vec<Line>) -> impl Iterator<Item = RunLine> {
    lines.into_iter().filter_map(|line| if let Line::Run(run) = line { Some(run) } else { None })
}

fn lists_the_scenarios() {
    let traces = temp_dir();
    let output = run_fake_suite(&["--raftlab", "list"], &[], traces.path());
    let listed: Result<Vec<Listed>, _> =
        text(&output.stdout).lines().map(serde_json::from_str).collect();
    let listed = listed.expect("every line is a scenario");
    let expected: Vec<Listed> = crate::fake::scenarios().iter().map(Listed::from).collect();
    assert_eq!(listed, expected);
}

fn results_do_not_depend_on_the_number_of_threads() {
    let traces = temp_dir();
    let names = "lab2a_05_panics,lab2a_01_first_leader,lab2a_02_two_leaders,lab2a_09_script";
    let run =
        |jobs| lines(&["run", "--names", names, "--seeds", "20", "--jobs", jobs], traces.path());
    let sequential = run("1");
    let parallel = run("5");
    assert_eq!(sequential, parallel);
    assert_eq!(sequential.len(), 62, "20 seeds of three scenarios, one of the script, and the end");
    let hashes: Vec<_> = runs(sequential).map(|run| run.hash).collect();
    assert_ne!(hashes[0], hashes[1], "different seeds give different runs");
}

/// Running only the second half of the seeds gives the same results for those seeds as a full run.
fn seed_ranges() {
    let traces = temp_dir();
    let run = |options: &[&str]| -> Vec<_> {
        let names = ["run", "--names", "lab2a_01_first_leader,lab2a_09_script"];
        let lines = lines(&[&names[..], options].concat(), traces.path());
        runs(lines).map(|run| (run.scenario, run.seed, run.hash)).collect()
    };
    let full_range = run(&["--seeds", "20"]);
    let upper_half = run(&["--seed-range", "10..20"]);
    assert_eq!(upper_half[..10], full_range[10..20]);
    assert_eq!(upper_half[10..], full_range[20..], "a script runs once, with seed 0");
    let without_hashes = run(&["--seed-range", "10..20", "--no-hash"]);
    let names_and_seeds = |runs: &[(String, u64, Option<String>)]| -> Vec<_> {
        runs.iter().map(|(name, seed, _)| (name.clone(), *seed)).collect()
    };
    assert_eq!(names_and_seeds(&without_hashes), names_and_seeds(&upper_half));
    assert!(
        upper_half.iter().all(|run| run.2.is_some())
            && without_hashes.iter().all(|run| run.2.is_none())
    );
}

/// Programs can read verdicts and causes without parsing the report.
fn verdicts_and_causes() {
    use CauseKind::{Deadlock, Expectation, Kit, Missed, NotImplemented, Panic, Rule, TimeUp};
    use RunVerdict::{Fail, NotReproducible, Pass};
    let traces = temp_dir();
    for (name, verdict, cause, trace) in [
        ("lab2a_01_first_leader", Pass, None, false),
        ("lab2a_02_two_leaders", Fail, Some((Rule, Some("E6"))), true),
        ("lab2a_03_stays_leader", Fail, Some((Expectation, None)), true),
        ("lab2a_04_stub", Fail, Some((NotImplemented, None)), false),
        ("lab2a_05_panics", Fail, Some((Panic, None)), true),
        ("lab2a_06_kit", Fail, Some((Kit, None)), false),
        ("lab2a_07_unsteady", NotReproducible, Some((TimeUp, None)), true),
        ("lab2a_08_vacuous", Fail, Some((Missed, Some("E10"))), true),
        ("lab2b_01_deadlock", Fail, Some((Deadlock, None)), true),
        (
            "lab2b_03_passes_unsteadily",
            NotReproducible,
            Some((CauseKind::NotReproducible, None)),
            true,
        ),
    ] {
        let lines = lines(&["run", "--names", name, "--seed", "4"], traces.path());
        let [Line::Run(line), Line::End { runs: 1 }] = &lines[..] else { panic!("{lines:?}") };
        let actual_cause = line.cause.as_ref().map(|cause| (cause.kind, cause.rule.as_deref()));
        assert_eq!(
            (line.verdict, actual_cause, line.trace.is_some()),
            (verdict, cause, trace),
            "{name}"
        );
        assert_eq!(line.report.is_some(), verdict != Pass, "{name}");
        assert!(line.cause.as_ref().is_none_or(|cause| !cause.sentence.is_empty()), "{name}");
    }
}

fn one_of_ten_seeds_must_exercise_a_rule() {
    let traces = temp_dir();
    let failed_seeds = |option, seeds| {
        let lines =
            lines(&["run", "--names", "lab2d_01_rarely_exercised", option, seeds], traces.path());
        runs(lines).filter_map(|run| Some((run.seed, run.cause?.kind))).collect::<Vec<_>>()
    };
    assert_eq!(failed_seeds("--seeds", "13"), [(1, CauseKind::Missed), (2, CauseKind::Missed)]);
    // A seed has the same verdict when it runs alone, and after the last seed comes the first.
    assert_eq!(failed_seeds("--seed", "3"), []);
    assert_eq!(failed_seeds("--seed", "18446744073709551615"), []);
}

/// The result does not depend on the number of threads, and no trace is written.
fn seeds_after_the_first_failure_are_skipped() {
    let traces = temp_dir();
    let names = "lab2a_02_two_leaders,lab2a_01_first_leader";
    let run = |jobs| {
        let arguments = [
            "run",
            "--names",
            names,
            "--seeds",
            "9",
            "--until-failure",
            "--no-traces",
            "--jobs",
            jobs,
        ];
        lines(&arguments, traces.path())
    };
    let sequential = run("1");
    let parallel = run("7");
    assert_eq!(sequential, parallel);
    let count_runs =
        |name: &str| runs(sequential.clone()).filter(|run| run.scenario == name).count();
    assert_eq!(count_runs("lab2a_02_two_leaders"), 4, "seed 3 is the first that fails");
    assert_eq!(count_runs("lab2a_01_first_leader"), 9);
    assert_eq!(sequential.last(), Some(&Line::End { runs: 13 }));
    assert_eq!(std::fs::read_dir(traces.path()).map(Iterator::count).unwrap_or(0), 0);
}

/// Repeating every run would double the time.
fn only_the_first_seed_runs_twice() {
    let traces = temp_dir();
    let lines =
        lines(&["run", "--names", "lab2b_03_passes_unsteadily", "--seeds", "4"], traces.path());
    let verdicts = runs(lines).map(|run| run.verdict);
    use RunVerdict::{NotReproducible, Pass};
    assert_eq!(verdicts.collect::<Vec<_>>(), [NotReproducible, Pass, Pass, Pass]);
}

/// The further runs repeat a pass, look for a missed rule, and repeat a failure.
fn a_further_run_that_is_not_judged_blames_no_code() {
    let traces = temp_dir();
    let outcomes = ["0", "1", "3"].map(|seed| {
        let arguments = ["run", "--names", "lab2d_02_busy_machine", "--seed", seed];
        let run = runs(lines(&arguments, traces.path())).next().expect("there is a run");
        (run.verdict, run.cause.expect("it does not pass").kind)
    });
    let not_judged = (RunVerdict::NotJudged, CauseKind::NotJudged);
    assert_eq!(outcomes, [not_judged, not_judged, (RunVerdict::Fail, CauseKind::Rule)]);
}

fn passing_runs_write_traces_on_request() {
    let traces = temp_dir();
    let trace_dir = temp_dir();
    let path = trace_dir.path().display().to_string();
    let name = "lab2a_01_first_leader";
    lines(&["run", "--names", name, "--seeds", "3", "--trace-dir", &path], traces.path());
    let count = |directory: &Path| std::fs::read_dir(directory).map(Iterator::count).unwrap_or(0);
    assert_eq!((count(traces.path()), count(trace_dir.path())), (0, 3));
    let file = trace_dir.path().join("one.jsonl");
    let path = file.display().to_string();
    lines(&["run", "--names", name, "--seed", "7", "--trace-file", &path], traces.path());
    let header = std::fs::read_to_string(file).expect("the file exists");
    assert_contains(&header, "\"seed\":7");
}

fn the_judge_detects_a_planted_violation() {
    let traces = temp_dir();
    let lines = lines(&["plant"], traces.path());
    let [Line::Planted(planted)] = &lines[..] else { panic!("{lines:?}") };
    let expected = "s2 was also made coordinator of term 1, right after s1 was elected";
    assert_eq!((planted.rule.as_str(), planted.planted.as_str()), ("E6", expected));
    assert!(
        planted.report.contains("E6") && !planted.report.contains("replay"),
        "{}",
        planted.report
    );
}

/// Text that scenarios print is redirected to standard error.
fn scenarios_may_print() {
    let traces = temp_dir();
    let arguments = ["--raftlab", "run", "--names", "lab2b_02_prints", "--jobs", "3"];
    let output = run_fake_suite(&arguments, &[], traces.path());
    let stderr = text(&output.stderr);
    let stdout = text(&output.stdout);
    assert!(stderr.contains("seed 9\n") && stderr.contains("half a line, "), "{stderr}");
    let results: Result<Vec<Line>, _> = stdout.lines().map(serde_json::from_str).collect();
    assert_eq!(results.expect("every line is a result").len(), 11, "{stdout}");
}

fn invalid_arguments_are_reported() {
    let traces = temp_dir();
    let cases: [(&[&str], &str); 7] = [
        (
            &["--raftlab"],
            "error: missing or unknown command after --raftlab; known commands: list, guarantee, \
             plant, run, shrink, play, retell, bounds, explore, cores SOCKET\n",
        ),
        (&["--raftlab", "run", "--jobs", "0"], "error: --jobs must be at least 1\n"),
        (
            &["--raftlab", "run", "--seeds", "many"],
            "error: invalid value for --seeds: `many`; expected a whole number\n",
        ),
        (&["--raftlab", "run", "--seed"], "error: --seed needs a value\n"),
        (
            &["--raftlab", "run", "--seed-range", "9..9"],
            "error: invalid value for --seed-range: `9..9`; expected a range of seeds, for example \
             20..30\n",
        ),
        (&["--raftlab", "run", "--names", "lab9"], "error: unknown scenario lab9\n"),
        (
            &["--raftlab", "run", "--trace-file", "x"],
            "error: --trace-file requires a single run: specify one scenario and one seed\n",
        ),
    ];
    for (arguments, message) in cases {
        let output = run_fake_suite(arguments, &[], traces.path());
        assert_eq!((output.status.code(), text(&output.stderr)), (Some(2), message.to_owned()));
    }
}
