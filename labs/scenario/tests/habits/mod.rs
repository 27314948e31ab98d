//! Common habits in ordinary asynchronous Rust and their effects. With harmless habits, the trace
//! is the same in every process, order and build. Harmful ones are reported with their location.

mod harmful;
mod harmless;
// Reports differ on other platforms.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod page;
pub(crate) mod suite;

use crate::{assert_contains, run_fake_suite, temp_dir, text};
use scenario::line::{CauseKind, RunLine, RunVerdict};
use std::collections::BTreeMap;
use std::path::Path;

tests! {
    harmless_habits_are_deterministic,
    harmful_habits_fail_deterministically,
    habits_differ_without_protection,
    without_protection_hash_maps_are_located,
    real_tokio_is_not_reproducible,
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    page::is_up_to_date,
    external_waits_are_not_judged,
    #[cfg(unix)]
    a_suspended_program_keeps_its_runs,
    stuck_runs_do_not_affect_others,
}

/// Number of seeds for the comparisons. `RAFTLAB_MATRIX` overrides it.
const SEEDS: u64 = 5;

/// CPU time in milliseconds after which these tests treat a turn as an infinite loop. It must
/// exceed the 200 ms needed to locate a misuse.
const TURN_LIMIT_MS: &str = "600";

fn seeds() -> u64 {
    std::env::var("RAFTLAB_MATRIX").ok().and_then(|text| text.parse().ok()).unwrap_or(SEEDS)
}

/// The number of events and the hash of each run, by scenario and seed.
type Hashes = BTreeMap<(String, u64), (u64, String)>;

fn run_machine_mode(
    arguments: &[&str],
    environment: &[(&str, &str)],
    traces: &Path,
) -> Vec<RunLine> {
    let environment = [&[("RAFTLAB_FAKE", "habits")], environment].concat();
    crate::reported_runs(&run_fake_suite(
        &[&["--raftlab", "run"], arguments].concat(),
        &environment,
        traces,
    ))
}

fn hashes(runs: Vec<RunLine>) -> Hashes {
    let to_entry = |run: RunLine| Some(((run.scenario, run.seed), (run.events, run.hash?)));
    runs.into_iter().filter_map(to_entry).collect()
}

fn names(habits: Vec<suite::Habit>) -> Vec<&'static str> {
    habits.into_iter().map(|habit| habit.scenario.name).collect()
}

/// Runs the scenarios with these seeds as `cargo test` does. If `should_pass` is true, all must
/// pass; otherwise all must fail.
fn run_as_tests(
    arguments: &[&str],
    seeds: (&str, &str),
    should_pass: bool,
    traces: &Path,
) -> Hashes {
    let file = traces.join(format!("hashes{}{}", arguments.join(""), seeds.1));
    let path = file.display().to_string();
    let environment = [
        ("RAFTLAB_FAKE", "habits"),
        ("RAFTLAB_HASHES", path.as_str()),
        ("RAFTLAB_TURN", TURN_LIMIT_MS),
        seeds,
    ];
    let output = run_fake_suite(arguments, &environment, traces);
    assert_eq!(output.status.success(), should_pass, "{}", text(&output.stdout));
    let lines = std::fs::read_to_string(&file).unwrap_or_else(|error| {
        panic!(
            "{error}: {arguments:?} {seeds:?}: {}: {}{}",
            output.status,
            text(&output.stdout),
            text(&output.stderr)
        )
    });
    let parse = |line: &str| {
        let parts: Vec<&str> = line.split(' ').collect();
        let [name, seed, events, hash] = parts[..] else { panic!("{line}") };
        let parse_number = |text: &str| text.parse().expect("a number");
        ((name.to_owned(), parse_number(seed)), (parse_number(events), hash.to_owned()))
    };
    lines.lines().map(parse).collect()
}

fn harmless_habits_are_deterministic() {
    let traces = temp_dir();
    let count = seeds().to_string();
    let names = names(harmless::habits());
    let name_list = names.join(",");
    let reference =
        hashes(run_machine_mode(&["--names", &name_list, "--seeds", &count], &[], traces.path()));
    assert_eq!(reference.len() as u64, names.len() as u64 * seeds());
    assert!(reference.values().all(|(events, _)| *events > 350), "{reference:?}");
    let assert_same = |label: &str, others: Hashes| {
        let difference = others.iter().find(|(run, hash)| reference.get(*run) != Some(*hash));
        assert_eq!((difference, others.len()), (None, reference.len()), "{label}");
    };
    // A different process, reverse order, and several concurrent runs.
    let reversed: Vec<&str> = names.iter().rev().copied().collect();
    let arguments = ["--names", &reversed.join(","), "--seeds", &count, "--jobs", "3"];
    assert_same("reverse order", hashes(run_machine_mode(&arguments, &[], traces.path())));
    let run_tests = |arguments: &[&str]| {
        run_as_tests(arguments, ("RAFTLAB_SEEDS", &count), true, traces.path())
    };
    assert_same("parallel tests", run_tests(&["habit_"]));
    assert_same("one thread", run_tests(&["habit_", "--test-threads=1"]));
    // A process for each test, as with cargo-nextest.
    let isolated = names.iter().flat_map(|name| run_tests(&[name, "--exact", "--nocapture"]));
    assert_same("a process for each test", isolated.collect());
    // Different seeds produce different runs.
    for name in &names {
        let seed_hashes: Vec<&(u64, String)> = reference
            .iter()
            .filter(|((scenario, _), _)| scenario == name)
            .map(|run| run.1)
            .collect();
        assert!(seed_hashes.windows(2).all(|pair| pair[0] != pair[1]), "{name}");
    }
}

/// An abandoned run records the same events regardless of process, order and thread. Each seed gets
/// its own process, because stuck runs never free their memory.
fn harmful_habits_fail_deterministically() {
    let count = if std::env::var_os("RAFTLAB_MATRIX").is_some() { seeds() } else { 1 };
    let names = names(harmful::habits());
    let reversed: Vec<&str> = names.iter().rev().copied().collect();
    for seed in (0..count).map(|seed| seed.to_string()) {
        let traces = temp_dir();
        let run = |names: &[&str], jobs| {
            let arguments = ["--names", &names.join(","), "--seed", &seed, "--jobs", jobs];
            hashes(run_machine_mode(&arguments, &[("RAFTLAB_TURN", TURN_LIMIT_MS)], traces.path()))
        };
        let reference = run(&names, "1");
        assert_eq!(reference.len(), names.len());
        assert!(reference.values().all(|(events, _)| *events > 50), "{reference:?}");
        assert_eq!(reference, run(&reversed, "3"), "reverse order, seed {seed}");
        let run_tests = |arguments: &[&str]| {
            run_as_tests(arguments, ("RAFTLAB_SEED", &seed), false, traces.path())
        };
        assert_eq!(reference, run_tests(&["stuck_"]), "parallel tests, seed {seed}");
        assert_eq!(
            reference,
            run_tests(&["stuck_", "--test-threads=1"]),
            "one thread, seed {seed}"
        );
        let isolated =
            names.iter().flat_map(|name| run_tests(&[name, "--exact", "--nocapture"])).collect();
        assert_eq!(reference, isolated, "a process for each test, seed {seed}");
    }
}

/// With the real tokio, a run depends on earlier runs in the same process.
fn real_tokio_is_not_reproducible() {
    let traces = temp_dir();
    let hash_of_seed_3 = |arguments: &[&str]| {
        let runs = hashes(run_machine_mode(
            &[&["--names", "real_tokio"], arguments].concat(),
            &[],
            traces.path(),
        ));
        runs[&("real_tokio".to_owned(), 3)].clone()
    };
    assert_ne!(hash_of_seed_3(&["--seed", "3"]), hash_of_seed_3(&["--seeds", "4"]));
}

/// Without protection, the same habits produce a different trace in every process.
fn habits_differ_without_protection() {
    let traces = temp_dir();
    for name in
        ["habit_hash_map", "habit_hash_set", "habit_rand", "habit_instant", "habit_system_time"]
    {
        let arguments = ["--names", name, "--seed", "1"];
        let run =
            || hashes(run_machine_mode(&arguments, &[("RAFTLAB_UNPROTECTED", "1")], traces.path()));
        assert_ne!(run(), run(), "{name}");
    }
}

/// On macOS and Windows, the report names each line with a `HashMap` or `HashSet`, and the
/// replacement.
fn without_protection_hash_maps_are_located() {
    let root = temp_dir();
    let source = "// A HashMap\nuse std::collections::HashMap;\nstruct MyHashMap;\ntype Votes = \
                  HashSet<u8>;\n";
    let list = "files = [\"labs/core.rs\"]\nfiles = [\"labs/core.rs\", \"labs/missing.rs\"]\n\
                files = [\"labs/projects/other/core.rs\"]\n";
    let labs = root.path().join("labs");
    std::fs::create_dir_all(labs.join("projects/other")).expect("the folder is writable");
    for (name, content) in
        [("core.rs", source), ("projects/other/core.rs", source), ("student-files.toml", list)]
    {
        std::fs::write(labs.join(name), content).expect("the folder is writable");
    }
    let environment = [("RAFTLAB_FAKE", "habits"), ("RAFTLAB_UNPROTECTED", "1")];
    let mut command = crate::command(&["habit_hash_map"], &environment, root.path());
    let report = text(&command.current_dir(labs).output().expect("the suite starts").stdout);
    let advice: Vec<&str> =
        report.lines().map(str::trim).filter(|line| line.contains("core.rs")).collect();
    let expected = [
        "labs/core.rs:2: replace HashMap with BTreeMap",
        "labs/core.rs:4: replace HashSet with BTreeSet",
    ];
    assert_eq!(advice, expected, "{report}");
}

/// Stuck runs do not affect other runs executing in parallel.
fn stuck_runs_do_not_affect_others() {
    let traces = temp_dir();
    let reference =
        hashes(run_machine_mode(&["--names", "habit_rand", "--seeds", "4"], &[], traces.path()));
    let names = "stuck_loop,stuck_lock,stuck_stack,stuck_memory,habit_rand";
    let arguments = ["--names", names, "--seeds", "1", "--jobs", "5"];
    let concurrent =
        run_machine_mode(&arguments, &[("RAFTLAB_TURN", TURN_LIMIT_MS)], traces.path());
    let concurrent: Hashes =
        hashes(concurrent).into_iter().filter(|((name, _), _)| name == "habit_rand").collect();
    assert!(!concurrent.is_empty(), "{concurrent:?}");
    assert!(
        concurrent.iter().all(|(run, hash)| reference.get(run) == Some(hash)),
        "{concurrent:?}"
    );
}

/// A run that merely hit a real-time limit is retried on its own. If it hits the limit again, it is
/// not judged.
fn external_waits_are_not_judged() {
    let traces = temp_dir();
    let run = |name| {
        let arguments = ["--names", name, "--seed", "1"];
        run_machine_mode(&arguments, &[("RAFTLAB_STILL", "1")], traces.path()).remove(0)
    };
    let always_waiting = run("outside_always");
    let report = always_waiting.report.unwrap_or_default();
    assert_eq!(always_waiting.verdict, RunVerdict::NotJudged, "{report}");
    assert_eq!(always_waiting.cause.map(|cause| cause.kind), Some(CauseKind::NotJudged));
    assert_contains(&report, "no progress for 1 s of real time");
    assert_contains(&report, "attempted twice");
    assert_eq!(run("outside_later").verdict, RunVerdict::NotJudged);
    let waiting_once = run("outside_once");
    assert_eq!(waiting_once.verdict, RunVerdict::Pass, "{:?}", waiting_once.report);
}

#[cfg(unix)]
fn a_suspended_program_keeps_its_runs() {
    let traces = temp_dir();
    let arguments = ["--names", "suspended", "--seed", "1"];
    let run = run_machine_mode(&arguments, &[("RAFTLAB_STILL", "2")], traces.path()).remove(0);
    assert_eq!(run.verdict, RunVerdict::Pass, "{:?}", run.report);
}
