//! Tests [`attempt`] on a program that crashes, hangs and fails. This binary plays two roles: it is
//! the test itself and, when started by the grader's runner, the program under test.

use anyhow::bail;
use grading::attempt::{self, Attempt, Limits};
use grading::bench::{self, Build};
use grading::cli::ShrinkArguments;
use grading::json_lines::{Finding, Luck, Observation, SkippedRuns};
use grading::{luck, shrink};
use labs::run::Suite;
use labs::targets::{Binary, Request, Seeds, Traces};
use mutator::tree::BuildOutcome;
use scenario::{Ending, Expectation, Run, Scenario};
use std::process::ExitCode;
use std::time::Duration;
use tracecheck_schema::{Durability, Header, RunId, SCHEMA, Server};

fn main() -> ExitCode {
    let tests: Vec<scenario::ExtraTest> = vec![
        test(
            "a_crash_or_hang_does_not_affect_other_scenarios",
            a_crash_or_hang_does_not_affect_other_scenarios,
        ),
        test(
            "sufficient_findings_skip_the_remaining_runs",
            sufficient_findings_skip_the_remaining_runs,
        ),
        test("missing_runs_are_an_error", missing_runs_are_an_error),
        test(
            "shrinking_without_a_verdict_is_not_a_pass",
            shrinking_without_a_verdict_is_not_a_pass,
        ),
        test("the_total_time_limit_applies", the_total_time_limit_applies),
        test("every_set_of_seeds_must_catch_a_mutant", every_set_of_seeds_must_catch_a_mutant),
    ];
    let is_scenario_program = std::env::args().nth(1).is_some_and(|first| first == "--raftlab");
    scenario::main(&if is_scenario_program { scenarios() } else { vec![] }, tests)
}

fn test(name: &str, run: fn() -> anyhow::Result<()>) -> scenario::ExtraTest {
    (name.to_owned(), Box::new(run))
}

fn scenarios() -> Vec<Scenario> {
    let make_scenario = |name: &'static str, run| Scenario {
        name,
        part: "lab2a",
        sentence: "The run continues.",
        source: "§5.2",
        points: 1,
        rules: &[],
        seeded: true,
        run,
    };
    vec![
        make_scenario("lab2a_01_passes", |seed| run(seed, Ending::Completed)),
        make_scenario("lab2a_02_dies", |seed| {
            if seed >= 2 {
                // On the run's own thread, the abort would be caught.
                std::thread::scope(|scope| drop(scope.spawn(|| std::process::abort())));
            }
            run(seed, Ending::Completed)
        }),
        make_scenario("lab2a_03_fails", |seed| {
            run(seed, if seed < 3 || seed / 5 == 4 { Ending::Completed } else { unmet_ending() })
        }),
        make_scenario("lab2a_04_hangs", |seed| {
            if seed == 1 {
                std::thread::sleep(Duration::from_secs(600));
            }
            run(seed, Ending::Completed)
        }),
        Scenario {
            seeded: false,
            ..make_scenario("lab2a_05_script", |seed| run(seed, unmet_ending()))
        },
        make_scenario("lab2a_06_passes", |seed| run(seed, Ending::Completed)),
    ]
}

fn unmet_ending() -> Ending {
    Ending::Expectation(Expectation {
        sentence: "No leader was elected.".to_owned(),
        source: "§5.2".to_owned(),
        expected: "One should have been elected.".to_owned(),
        witnesses: vec![],
        line: None,
        loses_data: false,
    })
}

fn run(seed: u64, ending: Ending) -> Run {
    let header = Header {
        schema: SCHEMA,
        run: RunId { name: "made up".to_owned(), seed },
        kit: "0".to_owned(),
        servers: vec![Server(1)],
        voters: vec![Server(1)],
        scripted: vec![],
        durability: Durability::Assumed,
    };
    Run::from_records(header, vec![], ending)
}

fn suite() -> Suite {
    let program = std::env::current_exe().expect("a running program has a path");
    let directory = std::env::current_dir().expect("a running program has a working directory");
    let binary = Binary::at(program, directory);
    let scenarios = binary.list().expect("it lists its scenarios");
    Suite { binary, scenarios }
}

fn run_attempt(limits: Limits) -> Attempt {
    attempt::run(&[suite()], 5, limits).expect("the program can be started")
}

/// A scenario that crashes or hangs does not affect the others, and is reported with its name and
/// seed.
fn a_crash_or_hang_does_not_affect_other_scenarios() -> anyhow::Result<()> {
    let limits =
        Limits { per_run: Duration::from_secs(3), total: Duration::from_secs(600), parallelism: 2 };
    let Attempt { findings, runs, skipped } = run_attempt(limits);
    let summarize = |finding: &Finding| {
        (finding.scenario.clone(), finding.seeds, finding.label(), finding.kills())
    };
    let expected = [
        ("lab2a_02_dies", 3, "died", true),
        ("lab2a_03_fails", 4, "scenario", true),
        ("lab2a_04_hangs", 2, "not judged", false),
        ("lab2a_05_script", 1, "scenario", true),
    ];
    let expected = expected
        .map(|(name, seeds, label, kills)| (name.to_owned(), seeds, label.to_owned(), kills));
    assert_eq!(findings.iter().map(summarize).collect::<Vec<_>>(), expected);
    let costs_points = Vec::from_iter(findings.iter().map(Finding::costs_points));
    assert_eq!(costs_points, [false, true, false, true]);
    assert_eq!((runs, skipped), (5 + 2 + 4 + 1 + 1 + 5, None));
    let Observation::Died(message) = &findings[0].observation else {
        bail!("{:?}", findings[0]);
    };
    assert!(message.contains("right after lab2a_02_dies with seed 1"), "{message}");
    assert_eq!(findings[2].observation, Observation::NotJudged("no verdict within 3 s".to_owned()));
    Ok(())
}

fn missing_runs_are_an_error() -> anyhow::Result<()> {
    let Suite { binary, .. } = suite();
    let run = |name: &str, timeout: Option<Duration>| {
        let names = vec![name.to_owned()];
        let request = Request { names, seeds: Seeds::UpTo(3), jobs: 1, traces: Traces::Never };
        attempt::run_to_end(&binary, &request, timeout).map(|lines| lines.len()).ok()
    };
    let trial_without_scenarios = |suites: Vec<Suite>| {
        let build = Build { outcome: BuildOutcome::Suites(suites), duration_ms: 0 };
        let trial = bench::run_trial(build, |suites| attempt::run(suites, 1, Limits::new(1, 1)));
        trial.map(|trial| trial.attempt.findings.len()).ok()
    };
    let results = [
        run("lab2a_01_passes", None),
        run("lab2a_02_dies", Some(Duration::from_secs(60))),
        run("lab2a_04_hangs", Some(Duration::from_millis(200))),
        trial_without_scenarios(vec![]),
        trial_without_scenarios(vec![Suite { scenarios: vec![], ..suite() }]),
    ];
    assert_eq!(results, [Some(3), None, None, None, None]);
    Ok(())
}

fn shrinking_without_a_verdict_is_not_a_pass() -> anyhow::Result<()> {
    let mutant = toml_edit::de::from_str("sentence = ''\npaper = ''\nexpect = ['E3']")?;
    let arguments = ShrinkArguments {
        only: Vec::new(),
        package: None,
        largest: false,
        seeds: 5.try_into()?,
        jobs: None,
        format: labs::cli::Format::Human,
    };
    for (numbers, is_sound) in [("01 03", true), ("02", false), ("01 02 03", false)] {
        let mut suite = suite();
        suite.scenarios.retain(|scenario| numbers.contains(&scenario.name[6..8]));
        let result = shrink::check(&mutant, &[suite], &[], &arguments)?;
        assert_eq!(result.is_sound, is_sound, "{result:?}");
        let text = shrink::render_text(&[result]);
        assert!(text.contains("in the same way on 0 of"), "{text}");
    }
    Ok(())
}

fn the_total_time_limit_applies() -> anyhow::Result<()> {
    let Attempt { findings, runs, .. } = run_attempt(Limits {
        per_run: Duration::from_secs(60),
        total: Duration::ZERO,
        parallelism: 2,
    });
    assert_eq!((findings.len(), runs), (6, 0));
    assert!(findings.iter().all(|finding| finding.label() == "not judged" && !finding.kills()));
    Ok(())
}

/// After a few seeds, the remaining runs are skipped only if the findings are sufficient.
fn sufficient_findings_skip_the_remaining_runs() -> anyhow::Result<()> {
    let limits = Limits {
        per_run: Duration::from_secs(60),
        total: Duration::from_secs(600),
        parallelism: 2,
    };
    let mut suite = suite();
    suite.scenarios.retain(|scenario| !scenario.name.ends_with("hangs"));
    let suites = [suite];
    let run_until = |expected: &str| {
        let is_sufficient =
            |findings: &[Finding]| findings.iter().any(|finding| finding.scenario == expected);
        attempt::run_until(&suites, 5, limits, is_sufficient).expect("the program can be started")
    };

    let Attempt { findings, runs, skipped } = run_until("lab2a_02_dies");
    let names: Vec<&str> = findings.iter().map(|finding| finding.scenario.as_str()).collect();
    assert_eq!(
        (names, runs),
        (vec!["lab2a_02_dies"], 3 + 2 + 3 + 3),
        "three seeds each, because it crashes with the third"
    );
    assert_eq!(
        skipped,
        Some(SkippedRuns { seeds: 3, not_run: vec!["lab2a_05_script".to_owned()] })
    );

    let Attempt { runs, skipped, .. } =
        attempt::run_until(&suites, 5, limits, |_| true).expect("the program can be started");
    assert_eq!(
        (runs, skipped.map(|skipped| skipped.seeds)),
        (4, Some(1)),
        "one seed can be enough"
    );

    let complete_attempt = attempt::run(&suites, 5, limits).expect("the program can be started");
    assert_eq!(
        run_until("lab2a_03_fails"),
        complete_attempt,
        "this scenario fails with the fourth seed"
    );
    assert_eq!(run_until("missing"), complete_attempt);
    Ok(())
}

/// `lab2a_03_fails` passes the seeds 0 to 2 and 20 to 24.
fn every_set_of_seeds_must_catch_a_mutant() -> anyhow::Result<()> {
    let check = |names: &[&str], first_set: u64, sets: u64| {
        let mut suite = suite();
        suite.scenarios.retain(|scenario| names.contains(&&scenario.name[6..8]));
        let (suites, limits) = ([suite], Limits::new(5, 1));
        let first = attempt::run_until(&suites, first_set, limits, |found| !found.is_empty());
        let findings = first.expect("the program can be started").findings;
        luck::check(&suites, &findings, sets, 5, limits).expect("the program can be started")
    };
    let seedless = Luck::Seedless("lab2a_05_script".to_owned());
    assert_eq!(check(&["01", "03"], 5, 4), Luck::EverySet { sets: 4, seeds: 5 });
    assert_eq!(
        check(&["01", "03"], 5, 10),
        Luck::Missed { first: 20, last: 24, loses_data: false }
    );
    assert_eq!(check(&["01", "03", "05"], 5, 10), seedless);
    // A scenario that the first set skipped or passed gets its turn.
    assert_eq!(check(&["01", "03"], 1, 4), Luck::EverySet { sets: 4, seeds: 5 });
    Ok(())
}
