//! Tests of `soak` and `stress`: the failures that they find, the saved progress, and the reports.

use crate::{command, directory, labs, path_text, suite};
use labs::many_seeds::{Identity, Progress, soak, stress};
use serde::de::DeserializeOwned;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

tests![
    a_bug_in_one_of_a_thousand_seeds_is_found,
    failures_are_grouped_and_shrunk,
    a_killed_command_can_be_resumed,
    the_number_of_seeds_can_change,
    soak_prints_its_report,
    stress_prints_its_report,
    a_crash_is_reported_with_its_seed,
    mismatched_progress_is_rejected,
    usage_errors_are_one_sentence,
];

/// Runs `soak` or `stress`, saving its progress in `directory`.
fn run(arguments: &[&str], directory: &Path) -> (Option<i32>, String, String) {
    labs(&[arguments, &["--dir", path_text(directory)]].concat())
}

fn read<T: DeserializeOwned>(directory: &Path) -> T {
    let text = fs::read_to_string(directory.join("report.json")).expect("a report");
    serde_json::from_str(&text).expect("a valid report")
}

/// Returns the soak report without the values that differ between runs: timings and trace paths.
fn soak_report(directory: &Path) -> soak::Report {
    let mut report: soak::Report = read(directory);
    (report.wall_ms, report.cpu_ms) = (0, None);
    for failing in &mut report.failures {
        failing.failures.trace = None;
        failing.failures.report.clear();
    }
    report
}

fn seeds_with_bug() -> Vec<u64> {
    (0..10_000).filter(|seed| suite::has_bug(*seed)).collect()
}

fn a_bug_in_one_of_a_thousand_seeds_is_found() {
    let there = directory();
    let (code, out, said) = run(&["soak", "lab2a", "--format", "json"], there.path());
    assert_eq!(code, Some(1), "{said}");
    assert_eq!(out, fs::read_to_string(there.path().join("report.json")).expect("a report"));
    let (report, bug) = (soak_report(there.path()), seeds_with_bug());
    assert!((5..20).contains(&bug.len()), "the bug does not occur in about one seed of a thousand");
    let [failing] = &report.failures[..] else {
        panic!("not exactly one scenario and cause: {:?}", report.failures)
    };
    assert_eq!((failing.failures.cause.as_str(), &failing.failures.seeds), ("E1", &bug));
    assert_eq!(failing.replay, format!("cargo labs replay lab2a_02_one_in_a_thousand {}", bug[0]));
    assert_eq!((report.runs, report.failed, report.seeds), (20_001, bug.len() as u64, 10_000));
    let by_name: Vec<_> = report.scenarios.iter().map(|one| (one.name.as_str(), one.runs)).collect();
    let expected =
        [("lab2a_01_steady", 10_000), ("lab2a_02_one_in_a_thousand", 10_000), ("lab2a_03_script", 1)];
    assert_eq!(by_name, expected);
    let rules: Vec<&str> = report.obligations.iter().map(|one| one.rule.as_str()).collect();
    let catalogue: Vec<&str> = tracecheck::rules().iter().map(|info| info.id).collect();
    assert_eq!(rules, catalogue, "rules that were never triggered are missing");
    let traces = fs::read_dir(there.path().join("traces")).expect("traces").count();
    assert_eq!(traces, 1, "not exactly the first failing run has a trace");
}

fn failures_are_grouped_and_shrunk() {
    let there = directory();
    let arguments = ["stress", "lab2c", "lab2a_01", "--seeds", "60"];
    let (code, _, said) = run(&arguments, there.path());
    assert_eq!(code, Some(1), "{said}");
    let report: stress::Report = read(there.path());
    assert_eq!((report.runs, report.failed, report.not_judged), (180, 50, 0));
    let [rule, expectation] = &report.groups[..] else {
        panic!("not exactly two causes: {:?}", report.groups)
    };
    let odd: Vec<u64> = (0..60).filter(|seed| seed % 2 == 1).collect();
    let third: Vec<u64> = (0..60).filter(|seed| seed % 3 == 0).collect();
    assert_eq!((rule.cause.as_str(), &rule.seeds["lab2c_01_troubled"]), ("E1", &odd));
    assert_eq!(rule.replay(), format!("cargo labs replay lab2c_01_troubled {}", rule.seed));
    assert_eq!((expectation.runs, &expectation.seeds["lab2c_02_expects_trouble"]), (20, &third));
    let faults = [rule, expectation].map(|group| {
        let shrunk = group.shrunk.as_ref().expect("the run was shrunk");
        (shrunk.before.faults, shrunk.after.faults)
    });
    assert_eq!(faults, [(14, 2), (6, 1)]);
    let file = there.path().join("shrunk").join(format!("lab2c_01_troubled-{}.toml", rule.seed));
    assert_eq!(labs::shrink::Schedule::read(&file).expect("a schedule").cause, "E1");
    let (_, _, said) = run(&[&arguments[..], &["--no-shrink"]].concat(), there.path());
    assert!(said.starts_with("All 180 runs are already done."), "{said}");
    assert!(read::<stress::Report>(there.path()).groups.iter().all(|group| group.shrunk.is_none()));
    let (code, out, _) = run(&["stress", "lab2a_01", "--seeds", "20", "--fresh"], there.path());
    assert_eq!(code, Some(0));
    assert!(out.starts_with("20 runs of 1 scenario (seeds 0 to 19): all passed.\n"), "{out}");
    assert!(!file.exists(), "--fresh did not delete the results of the earlier stress");
}

fn a_killed_command_can_be_resumed() {
    let (killed, whole) = (directory(), directory());
    let progress = killed.path().join("progress.jsonl");
    let mut command = command(&["soak", "lab2a", "--dir", path_text(killed.path())]);
    let mut running = command.stderr(Stdio::null()).spawn().expect("the command starts");
    let lines = || fs::read_to_string(&progress).map_or(0, |text| text.lines().count());
    let deadline = std::time::Instant::now() + testkit::TIMEOUT;
    while lines() < 6 {
        assert!(std::time::Instant::now() < deadline, "the command makes no progress");
        std::thread::sleep(Duration::from_millis(2));
        assert!(running.try_wait().expect("a child").is_none(), "it ended before it was killed");
    }
    running.kill().expect("the command is running");
    running.wait().expect("a child");
    assert!(!killed.path().join("report.json").exists(), "there is a report on unfinished runs");
    // Simulates a kill in the middle of a write.
    let mut torn = fs::read(&progress).expect("progress");
    torn.extend(b"{\"scenario\":\"lab2a_01_ste");
    fs::write(&progress, torn).expect("it can be written");
    let (code, _, said) = run(&["soak", "lab2a"], killed.path());
    assert!(code == Some(1) && said.starts_with("Resuming after "), "{said}");
    run(&["soak", "lab2a"], whole.path());
    assert_eq!(soak_report(killed.path()), soak_report(whole.path()));
    assert_eq!(soak_report(killed.path()).failures[0].failures.seeds, seeds_with_bug());
    // Running `stress` on the same programs reuses the saved runs.
    let (code, _, said) = run(&["stress", "lab2a", "--seeds", "10000"], killed.path());
    assert!(code == Some(1) && said.starts_with("All 20,001 runs are already done."), "{said}");
}

fn the_number_of_seeds_can_change() {
    let (grown, whole) = (directory(), directory());
    let (code, _, said) = run(&["soak", "lab2a", "lab2b", "--seeds", "60"], grown.path());
    assert_eq!(code, Some(0), "{said}");
    let (code, _, said) = run(&["soak", "lab2a", "--seeds", "400"], grown.path());
    assert!(code == Some(1) && said.starts_with("Resuming after 121 of 801 runs."), "{said}");
    run(&["soak", "lab2a", "--seeds", "400"], whole.path());
    assert_eq!(soak_report(grown.path()), soak_report(whole.path()));
    let (code, _, said) = run(&["soak", "lab2a", "--seeds", "100"], grown.path());
    assert!(code == Some(1) && said.starts_with("All 201 runs are already done."), "{said}");
    assert_eq!(soak_report(grown.path()), soak_report(whole.path()));
    let (code, _, said) = run(&["soak", "lab2a", "--seeds", "100", "--fresh"], grown.path());
    assert!(code == Some(0) && said.starts_with("Starting 201 runs. "), "{said}");
    assert_eq!(soak_report(grown.path()).runs, 201);
}

/// Returns the first line that is too long for a terminal. Paths and commands are not wrapped.
fn first_overlong_line(text: &str) -> Option<&str> {
    text.lines().find(|line| line.chars().count() > 80 && !line.contains(".toml") && !line.contains("report"))
}

fn soak_prints_its_report() {
    let there = directory();
    let (_, out, said) = run(&["soak", "lab2a_02", "lab2a_03", "--seeds", "4000"], there.path());
    assert!(said.contains("\nlab2a_02_one_in_a_thousand, seed 171, failed: E1\n"), "{said}");
    assert_eq!(first_overlong_line(&out), None);
    let masked = out.lines().map(|line| match line.split_whitespace().next() {
        Some(word @ ("took" | "build" | "report")) => format!("  {word}"),
        _ => line.to_owned(),
    });
    let expected = "\
4,001 runs of 2 scenarios (seeds 0 to 3,999): 4 FAILED (1 cause).

1  E1: 4 runs of lab2a_02_one_in_a_thousand
  happened    s1 became a candidate in term 1, which was not a new term for
              it.
  seeds       171, 3345, 3568, 3915
  replay      cargo labs replay lab2a_02_one_in_a_thousand 171

  virtual     16.0 s
  events      16,003
  RPCs        8,002 (40,010 bytes)
  took
  rules       43,988 obligations of 4 rules met: T1 16,003, S1 4,001,
              S3 4,001, E1 19,983
  never met   C1 C2 D1 E2–E10 G1–G6 K1–K7 L1–L12 M1–M4 S2 T2 T3
  build
  report";
    assert_eq!(masked.collect::<Vec<_>>().join("\n"), expected);
}

fn stress_prints_its_report() {
    let there = directory();
    let (_, out, _) =
        run(&["stress", "lab2c_01", "lab2a_03", "--seeds", "20", "--from", "100"], there.path());
    assert_eq!(first_overlong_line(&out), None);
    let begin = "21 runs of 2 scenarios (seeds 100 to 119): 10 FAILED (1 cause).

1  E1: 10 runs of lab2c_01_troubled
  happened    s1 became a candidate in term 1, which was not a new term for
              it.
";
    assert!(out.starts_with(begin), "{out}");
    for line in [
        "  seeds       101, 103, 105, 107, 109, 111, 113, 115, …",
        "faults 14 → 2",
        "s  crash s3\n",
        "s  pause s2\n",
        "              each wait in the test is limited to 10 ms\n",
        "              c1, c3, c4 do nothing\n",
        "  whole       cargo labs replay lab2c_01_troubled 101\n",
    ] {
        assert!(out.contains(line), "{line}: {out}");
    }
    assert!(out.lines().count() <= 24, "{out}");
}

/// A crash ends `soak`. `stress` counts it as a run that could not be judged, and continues.
fn a_crash_is_reported_with_its_seed() {
    let there = directory();
    let (code, _, said) = run(&["soak", "lab2b", "--seeds", "200", "--jobs", "3"], there.path());
    let sentence = "error: the test program crashed (exit status: 3) in lab2b_01_dies with seed 77. ";
    assert!(code == Some(1) && said.contains(sentence), "{said}");
    assert!(said.contains(" `cargo labs replay lab2b_01_dies 77`\n"), "{said}");
    let (code, out, said) = run(&["stress", "lab2b", "--seeds", "100", "--jobs", "3"], there.path());
    assert!(code == Some(1) && said.starts_with("Resuming after 77 of 100 runs."), "{said}");
    let report: stress::Report = read(there.path());
    assert_eq!((report.runs, report.failed, report.not_judged), (100, 0, 1));
    assert_eq!(report.groups[0].seeds["lab2b_01_dies"], [77]);
    let begin = "100 runs of 1 scenario (seeds 0 to 99): none failed; 1 COULD NOT BE JUDGED.\n";
    assert!(out.starts_with(begin), "{out}");
    assert!(out.contains("\n1  not judged: the test program crashed: 1 run of lab2b_01_dies\n"), "{out}");
    assert!(out.contains("  replay      cargo labs replay lab2b_01_dies 77\n"), "{out}");
}

fn mismatched_progress_is_rejected() {
    let there = directory();
    let progress = there.path().join("progress.jsonl");
    let refused = |arguments: &[&str], sentence: &str| {
        let before = fs::read(&progress).expect("progress");
        let (code, _, said) = run(&[&["soak", "lab2a", "--seeds", "20"], arguments].concat(), there.path());
        assert!(code == Some(2) && said.contains(sentence) && said.lines().count() == 1, "{said}");
        assert_eq!(fs::read(&progress).expect("progress"), before, "the saved progress was changed");
    };
    let other_build = Identity::new("another".to_owned(), 0);
    let open = Progress::open(there.path(), other_build, false).expect("a new directory");
    refused(&[], " is in use by another `soak` or `stress` command: wait ");
    drop(open);
    refused(&[], "belongs to a different build: choose another directory with --dir, or discard");
    let (code, _, said) = run(&["soak", "lab2a", "--seeds", "20", "--fresh"], there.path());
    assert_eq!(code, Some(0), "{said}");
    refused(&["--from", "7"], "starts with seed 0, not 7: choose another");
    let good = fs::read_to_string(&progress).expect("progress");
    let piece = good.lines().nth(1).expect("a piece");
    let twice = good.replacen(piece, &[piece, piece].join("\n"), 1);
    let broken = good.replacen(piece, &piece[..piece.len() / 2], 1);
    for (text, number) in [(twice, 3), (broken, 2)] {
        fs::write(&progress, text).expect("it can be written");
        refused(&[], &format!("error: line {number} of "));
    }
    // The first line as written by an older version.
    fs::write(&progress, good.replacen("\"version\":2", "\"soak\":1", 1)).expect("it can be written");
    refused(
        &[],
        "was written by another version of raftlab: choose another directory with --dir, or discard the progress with --fresh",
    );
}

fn usage_errors_are_one_sentence() {
    let there = directory();
    let path = |name: &str| there.path().join(name);
    fs::write(path("file"), "").expect("a file");
    fs::create_dir(path("photos")).expect("a directory");
    fs::write(path("photos").join("cat.jpg"), "").expect("a file");
    let last = u64::MAX.to_string();
    let cases: [(&[&str], &str, &str); 7] = [
        (&["soak", "--seeds", "0"], "new", "expected a whole number, 1 or greater, for example --seeds 10"),
        (&["soak", "--from", "x"], "new", "expected a whole number, 0 or greater, for example 7"),
        (&["soak", "--from", &last], "new", "error: cannot run 10000 seeds from "),
        (&["soak", "lab9"], "new", "error: no test starts with `lab9`; known labs: lab2a, lab2b and lab2c"),
        (&["soak"], "file", "error: cannot save progress in "),
        (
            &["soak", "--fresh"],
            "photos",
            "photos contains cat.jpg, which `soak` and `stress` did not create: choose an empty or new",
        ),
        (&["stress"], "new", "<TEST>"),
    ];
    for (arguments, directory, sentence) in cases {
        let (code, _, said) = run(arguments, &path(directory));
        assert!(code == Some(2) && said.contains(sentence), "{arguments:?}: {said}");
    }
    assert!(path("photos").join("cat.jpg").exists());
    for (program, sentence) in [
        ("gone", "gone: --binary expects the path to a compiled test program\n"),
        ("file", "file is not a test program with scenarios: cannot start the test program "),
    ] {
        let mut labs = std::process::Command::new(env!("CARGO_BIN_EXE_labs"));
        let out = labs.args(["soak", "--binary", program]).current_dir(there.path()).output();
        let out = out.expect("it starts");
        let said = String::from_utf8_lossy(&out.stderr);
        assert!(out.status.code() == Some(2) && said.contains(sentence), "{said}");
    }
}
