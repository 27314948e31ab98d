//! Machine mode: the output consumed by `cargo labs` and the grader.

use crate::{run_fake_suite, temp_dir, text};
use scenario::line::{CauseKind, Line, Listed, RunVerdict};
use std::path::Path;

tests! {
    lists_the_scenarios,
    results_do_not_depend_on_the_number_of_threads,
    seed_ranges,
    verdicts_and_causes,
    seeds_after_the_first_failure_are_skipped,
    one_of_ten_seeds_must_exercise_a_rule,
    only_the_first_seed_runs_twice,
    passing_runs_write_traces_on_request,
    the_judge_detects_a_planted_violation,
    scenarios_may_print,
    invalid_arguments_are_reported,
}

fn lines(arguments: &[&str], traces: &Path) -> Vec<Line> {
    let out = run_fake_suite(&[&["--raftlab"], arguments].concat(), &[], traces);
    assert!(out.status.success(), "{}", text(&out.stderr));
    text(&out.stdout)
        .lines()
        .map(|line| serde_json::from_str(line).expect("an output line of the machine mode"))
        .collect()
}

fn lists_the_scenarios() {
    let traces = temp_dir();
    let out = run_fake_suite(&["--raftlab", "list"], &[], traces.path());
    let listed: Result<Vec<Listed>, _> = text(&out.stdout).lines().map(serde_json::from_str).collect();
    let listed = listed.expect("every line is a scenario");
    let expected: Vec<Listed> = crate::fake::scenarios().iter().map(Listed::from).collect();
    assert_eq!(listed, expected);
}

fn results_do_not_depend_on_the_number_of_threads() {
    let traces = temp_dir();
    let names = "lab2a_05_panics,lab2a_01_first_leader,lab2a_02_two_leaders,lab2a_09_script";
    let run = |jobs| lines(&["run", "--names", names, "--seeds", "20", "--jobs", jobs], traces.path());
    let (one, many) = (run("1"), run("5"));
    assert_eq!(one, many);
    assert_eq!(one.len(), 62, "20 seeds of three scenarios, one of the script, and the end");
    let hash = |line: &Line| match line {
        Line::Run(line) => line.hash.clone(),
        _ => None,
    };
    assert_ne!(hash(&one[0]), hash(&one[1]), "different seeds give different runs");
}

/// Running only the second half of the seeds gives the same results for those seeds as a full run.
fn seed_ranges() {
    let traces = temp_dir();
    let run = |options: &[&str]| {
        let names = ["run", "--names", "lab2a_01_first_leader,lab2a_09_script"];
        lines(&[&names[..], options].concat(), traces.path())
    };
    let of = |lines: Vec<Line>| -> Vec<_> {
        let runs = lines.into_iter().filter_map(|line| match line {
            Line::Run(run) => Some((run.scenario, run.seed, run.hash)),
            _ => None,
        });
        runs.collect()
    };
    let (all, part) = (of(run(&["--seeds", "20"])), of(run(&["--seed-range", "10..20"])));
    assert_eq!(part[..10], all[10..20]);
    assert_eq!(part[10..], all[20..], "a script runs once, with seed 0");
    let bare = of(run(&["--seed-range", "10..20", "--no-hash"]));
    let named = |all: &[(String, u64, Option<String>)]| -> Vec<_> {
        all.iter().map(|(name, seed, _)| (name.clone(), *seed)).collect()
    };
    assert_eq!(named(&bare), named(&part));
    assert!(part.iter().all(|run| run.2.is_some()) && bare.iter().all(|run| run.2.is_none()));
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
        ("lab2b_03_passes_unsteadily", NotReproducible, Some((CauseKind::NotReproducible, None)), true),
    ] {
        let lines = lines(&["run", "--names", name, "--seed", "4"], traces.path());
        let [Line::Run(line), Line::End { runs: 1 }] = &lines[..] else { panic!("{lines:?}") };
        let found = line.cause.as_ref().map(|cause| (cause.kind, cause.rule.as_deref()));
        assert_eq!((line.verdict, found, line.trace.is_some()), (verdict, cause, trace), "{name}");
        assert_eq!(line.report.is_some(), verdict != Pass, "{name}");
        assert!(line.cause.as_ref().is_none_or(|cause| !cause.sentence.is_empty()), "{name}");
    }
}

fn one_of_ten_seeds_must_exercise_a_rule() {
    let traces = temp_dir();
    let failed_seeds = |option, seeds| {
        let lines = lines(&["run", "--names", "lab2d_01_rarely_exercised", option, seeds], traces.path());
        let failed = lines.into_iter().filter_map(|line| match line {
            Line::Run(line) => line.cause.map(|cause| (line.seed, cause.kind)),
            _ => None,
        });
        failed.collect::<Vec<_>>()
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
        let arguments =
            ["run", "--names", names, "--seeds", "9", "--until-failure", "--no-traces", "--jobs", jobs];
        lines(&arguments, traces.path())
    };
    let (one, many) = (run("1"), run("7"));
    assert_eq!(one, many);
    let seeds = |name: &str| {
        let of = |line: &Line| matches!(line, Line::Run(line) if line.scenario == name);
        one.iter().filter(|line| of(line)).count()
    };
    assert_eq!(
        (seeds("lab2a_02_two_leaders"), seeds("lab2a_01_first_leader")),
        (4, 9),
        "seed 3 is the first that fails"
    );
    assert_eq!(one.last(), Some(&Line::End { runs: 13 }));
    assert_eq!(std::fs::read_dir(traces.path()).map(Iterator::count).unwrap_or(0), 0);
}

/// Repeating every run would double the time.
fn only_the_first_seed_runs_twice() {
    let traces = temp_dir();
    let lines = lines(&["run", "--names", "lab2b_03_passes_unsteadily", "--seeds", "4"], traces.path());
    let verdicts = lines.iter().filter_map(|line| match line {
        Line::Run(line) => Some(line.verdict),
        _ => None,
    });
    use RunVerdict::{NotReproducible, Pass};
    assert_eq!(verdicts.collect::<Vec<_>>(), [NotReproducible, Pass, Pass, Pass]);
}

fn passing_runs_write_traces_on_request() {
    let (traces, wanted) = (temp_dir(), temp_dir());
    let path = wanted.path().display().to_string();
    let name = "lab2a_01_first_leader";
    lines(&["run", "--names", name, "--seeds", "3", "--trace-dir", &path], traces.path());
    let count = |directory: &Path| std::fs::read_dir(directory).map(Iterator::count).unwrap_or(0);
    assert_eq!((count(traces.path()), count(wanted.path())), (0, 3));
    let file = wanted.path().join("one.jsonl");
    let path = file.display().to_string();
    lines(&["run", "--names", name, "--seed", "7", "--trace-file", &path], traces.path());
    let header = std::fs::read_to_string(file).expect("the file exists");
    assert!(header.contains("\"seed\":7"), "{header}");
}

fn the_judge_detects_a_planted_violation() {
    let traces = temp_dir();
    let planted = match &lines(&["plant"], traces.path())[..] {
        [Line::Planted(planted)] => planted.clone(),
        other => panic!("{other:?}"),
    };
    let said = "s2 was also made coordinator of term 1, right after s1 was elected";
    assert_eq!((planted.rule.as_str(), planted.planted.as_str()), ("E6", said));
    assert!(planted.report.contains("E6") && !planted.report.contains("replay"), "{}", planted.report);
}

/// Text that scenarios print is redirected to standard error.
fn scenarios_may_print() {
    let traces = temp_dir();
    let out = run_fake_suite(
        &["--raftlab", "run", "--names", "lab2b_02_prints", "--jobs", "3"],
        &[],
        traces.path(),
    );
    let (out, theirs) = (text(&out.stdout), text(&out.stderr));
    assert!(theirs.contains("seed 9\n") && theirs.contains("half a line, "), "{theirs}");
    let ours: Result<Vec<Line>, _> = out.lines().map(serde_json::from_str).collect();
    assert_eq!(ours.expect("every line is a result").len(), 11, "{out}");
}

fn invalid_arguments_are_reported() {
    let traces = temp_dir();
    let cases: [(&[&str], &str); 7] = [
        (
            &["--raftlab"],
            "error: missing or unknown command after --raftlab; known commands: list, guarantee, plant, \
             run, shrink, play, retell, bounds, explore, cores SOCKET\n",
        ),
        (&["--raftlab", "run", "--jobs", "0"], "error: --jobs must be at least 1\n"),
        (
            &["--raftlab", "run", "--seeds", "many"],
            "error: invalid value for --seeds: `many`; expected a \
            whole number\n",
        ),
        (&["--raftlab", "run", "--seed"], "error: --seed needs a value\n"),
        (
            &["--raftlab", "run", "--seed-range", "9..9"],
            "error: invalid value for --seed-range: `9..9`; expected a range of seeds, for example 20..30\n",
        ),
        (&["--raftlab", "run", "--names", "lab9"], "error: unknown scenario lab9\n"),
        (
            &["--raftlab", "run", "--trace-file", "x"],
            "error: --trace-file requires a single run: specify one scenario and one seed\n",
        ),
    ];
    for (arguments, sentence) in cases {
        let out = run_fake_suite(arguments, &[], traces.path());
        assert_eq!((out.status.code(), text(&out.stderr)), (Some(2), sentence.to_owned()));
    }
}
