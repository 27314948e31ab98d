//! Shrinking: the search, what it can remove, and whether the result is reproducible.

use crate::{assert_contains, run_fake_suite, temp_dir, text};
use scenario::line::{Line, RunLine, RunVerdict, ShrunkLine};
use scenario::{Plan, ddmin};
use std::collections::BTreeSet;

tests! {
    ddmin_finds_minimal_subsets,
    shrinking_removes_irrelevant_parts,
    shrunk_runs_are_reproducible,
    shrinking_does_not_change_the_cause,
    runs_that_cannot_be_shrunk,
    keys_do_not_depend_on_the_seed,
    shrinking_respects_the_budget,
}

fn ddmin_finds_minimal_subsets() {
    let items: Vec<u32> = (0..100).collect();
    let cases: [&[u32]; 6] = [&[], &[0], &[99], &[3, 4], &[0, 50, 99], &[1, 2, 3, 60, 61, 80]];
    for needed in cases {
        let mut calls = 0;
        let kept = ddmin(&items, |kept| {
            calls += 1;
            needed.iter().all(|item| kept.contains(item))
        });
        assert_eq!(kept, needed);
        assert!(calls <= 400, "{needed:?}: {calls} questions");
    }
    // Any three items are enough. The result is minimal and in the original order.
    let kept = ddmin(&items, |kept| kept.len() >= 3);
    assert!(kept.len() == 3 && kept.is_sorted(), "{kept:?}");
    // All items are needed.
    assert_eq!(ddmin(&items[..7], |kept| kept.len() == 7), &items[..7]);
    assert_eq!(ddmin(&[7], |kept| !kept.is_empty()), [7]);
    assert!(ddmin::<u32>(&[], |_| false).is_empty());
}

fn last_line(arguments: &[&str]) -> Line {
    let traces = temp_dir();
    let output = run_fake_suite(
        &[&["--raftlab"], arguments].concat(),
        &[("RAFTLAB_FAKE", "troubled")],
        traces.path(),
    );
    let stdout = text(&output.stdout);
    let line = stdout.lines().last().unwrap_or_else(|| panic!("{}", text(&output.stderr)));
    serde_json::from_str(line).expect("an output line of the machine mode")
}

fn shrink(name: &str, seed: &str, options: &[&str]) -> ShrunkLine {
    match last_line(&[&["shrink", "--names", name, "--seed", seed], options].concat()) {
        Line::Shrunk(shrunk) => shrunk,
        other => panic!("{other:?}"),
    }
}

fn shrink_error(name: &str, seed: &str) -> String {
    match last_line(&["shrink", "--names", name, "--seed", seed]) {
        Line::Refused { sentence: expected } => expected,
        other => panic!("{other:?}"),
    }
}

fn run_with_plan(name: &str, seed: &str, plan: &Plan) -> RunLine {
    let traces = temp_dir();
    let plan = serde_json::to_string(plan).expect("a plan can be serialized");
    let arguments = [
        "--raftlab",
        "run",
        "--names",
        name,
        "--seed",
        seed,
        "--plan",
        &plan,
        "--again",
        "repeat me",
    ];
    crate::reported_runs(&run_fake_suite(
        &arguments,
        &[("RAFTLAB_FAKE", "troubled")],
        traces.path(),
    ))
    .remove(0)
}

fn shrinking_removes_irrelevant_parts() {
    let shrunk = shrink("lab2c_01_troubled", "3", &[]);
    let numbers: Vec<u64> = shrunk.faults.iter().map(|fault| fault.number).collect();
    assert_eq!((numbers, shrunk.key.as_str()), (vec![7, 14], "E1"));
    let faults: Vec<&str> = shrunk.faults.iter().map(|fault| fault.what.as_str()).collect();
    assert_eq!(faults, ["crash s3", "pause s2"]);
    assert_eq!(shrunk.plan.idle_clients, BTreeSet::from([1, 3, 4]));
    assert_eq!(shrunk.plan.wait_ms, Some(10), "waits are not part of the failure");
    let before = shrunk.before;
    let after = shrunk.after;
    assert_eq!((before.faults, after.faults, before.clients, after.clients), (14, 2, 4, 1));
    assert!(after.events * 5 < before.events && after.virtual_ns < before.virtual_ns, "{shrunk:?}");
    assert!(!shrunk.exhausted && shrunk.note.is_none());
}

fn shrunk_runs_are_reproducible() {
    let shrunk = shrink("lab2c_01_troubled", "3", &[]);
    assert_eq!(
        shrunk,
        self::shrink("lab2c_01_troubled", "3", &[]),
        "the search depends only on the seed"
    );
    let run = run_with_plan("lab2c_01_troubled", "3", &shrunk.plan);
    assert_eq!(
        (run.verdict, run.key.as_deref(), run.events),
        (RunVerdict::Fail, Some("E1"), shrunk.after.events)
    );
    assert!(
        run.hash.is_some()
            && run.hash == run_with_plan("lab2c_01_troubled", "3", &shrunk.plan).hash
    );
    let report = run.report.unwrap_or_default();
    assert!(report.contains("\n  replay      repeat me\n"), "{report}");
    assert!(!report.contains("cargo labs replay"), "{report}");
    let trace = run.trace.unwrap_or_default();
    assert!(
        trace.ends_with("lab2c_01_troubled-3-shrunk.jsonl"),
        "the original run's trace must not be overwritten: {trace}"
    );
    // A plan that omits nothing counts as no plan.
    let full = run_with_plan("lab2c_01_troubled", "3", &Plan::default());
    assert_eq!(full.events, shrunk.before.events);
    let traces = temp_dir();
    let invalid_arguments = [
        "--raftlab",
        "run",
        "--names",
        "lab2c_01_troubled",
        "--seed",
        "3",
        "--plan",
        "{\"skip\":[1]}",
    ];
    let output = run_fake_suite(&invalid_arguments, &[("RAFTLAB_FAKE", "troubled")], traces.path());
    let stderr = text(&output.stderr);
    let expected = "error: invalid plan for --plan: unknown field `skip`";
    assert!(output.status.code() == Some(2) && stderr.starts_with(expected), "{stderr}");
}

fn shrinking_does_not_change_the_cause() {
    // With no faults, every seed fails in the same way, but not for the same reason as this run.
    let shrunk = shrink("lab2c_02_expects_trouble", "3", &[]);
    assert_eq!((shrunk.before.faults, shrunk.after.faults), (6, 1));
    assert_eq!(shrunk.key, "After # s s# did not agree.");
    for (name, seed, reason) in [
        ("lab2c_03_never_as_expected", "3", "none of the 20 seeds after 3 passes"),
        ("lab2c_04_no_seed", "0", "this test has no other seeds"),
        ("lab2c_03_never_as_expected", "18446744073709551614", "none of the 20 seeds"),
    ] {
        let unshrunk = self::shrink(name, seed, &[]);
        assert_eq!((unshrunk.before, &unshrunk.plan), (unshrunk.after, &Plan::default()));
        assert_contains(&unshrunk.note.unwrap_or_default(), reason);
    }
}

fn runs_that_cannot_be_shrunk() {
    for (name, seed, expected) in [
        ("lab2c_01_troubled", "2", "nothing to shrink: lab2c_01_troubled passes with seed 2"),
        (
            "lab2a_07_unsteady",
            "1",
            "cannot shrink lab2a_07_unsteady: every run with seed 1 is different",
        ),
        (
            "lab2a_04_stub",
            "1",
            "cannot shrink lab2a_04_stub: a function is not implemented yet: lab2a: become_leader: ",
        ),
        (
            "lab2a_06_kit",
            "4",
            "cannot shrink lab2a_06_kit: the kit itself failed: the network lost a task",
        ),
    ] {
        let message = shrink_error(name, seed);
        assert!(message.starts_with(expected), "{message}");
    }
}

fn keys_do_not_depend_on_the_seed() {
    let key_of = |name: &str, seed: &str| {
        run_with_plan(name, seed, &Plan::default()).key.unwrap_or_default()
    };
    assert_eq!(key_of("lab2a_05_panics", "0"), "panic at raft/src/core/election.rs:88");
    assert_eq!(key_of("lab2a_08_vacuous", "3"), "E10 not exercised");
    assert_eq!(key_of("lab2a_03_stays_leader", "1"), key_of("lab2a_03_stays_leader", "2"));
    assert_eq!(key_of("lab2a_03_stays_leader", "1"), "s# led term # for #.# s only");
    assert_eq!(key_of("lab2a_01_first_leader", "1"), "", "a passing run has no key");
}

fn shrinking_respects_the_budget() {
    let full = shrink("lab2c_01_troubled", "3", &[]);
    let budget_limited = shrink("lab2c_01_troubled", "3", &["--budget", "12"]);
    assert!(
        budget_limited.exhausted && budget_limited.runs < full.runs,
        "{} of {}",
        budget_limited.runs,
        full.runs
    );
    assert!(budget_limited.after.events >= full.after.events && budget_limited.key == full.key);

    // The search for passing seeds counts too.
    let cut_short = shrink("lab2c_03_never_as_expected", "3", &["--budget", "5"]);
    assert!(
        cut_short.exhausted && cut_short.runs < 10 && cut_short.note.is_none(),
        "{cut_short:?}"
    );
}
