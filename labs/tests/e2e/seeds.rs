//! Tests of `soak` and `stress`: the failures that they find, the saved progress, and the reports.

use crate::{command, directory, labs, output_of, path_text, suite};
use labs::many_seeds::{Batch, Identity, Progress, soak, stress};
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
    slow_scenarios_keep_all_jobs_busy,
    soak_prints_its_report,
    stress_prints_its_report,
    a_crash_is_reported_with_its_seed,
    mismatched_progress_is_rejected,
    results_of_different_cores_are_not_mixed,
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
    for failure in &mut report.failures {
        failure.failures.trace = None;
        failure.failures.report.clear();
    }
    report
}

fn seeds_with_bug() -> Vec<u64> {
    (0..10_000).filter(|seed| suite::has_bug(*seed)).collect()
}

fn a_bug_in_one_of_a_thousand_seeds_is_found() {
    let dir = directory();
    let (code, stdout, stderr) = run(&["soak", "lab2a", "--format", "json"], dir.path());
    assert_eq!(code, Some(1), "{stderr}");
    assert_eq!(stdout, fs::read_to_string(dir.path().join("report.json")).expect("a report"));
    let report = soak_report(dir.path());
    let bug = seeds_with_bug();
    assert!((5..20).contains(&bug.len()), "the bug does not occur in about one seed of a thousand");
    let [failure] = &report.failures[..] else {
        panic!("not exactly one scenario and cause: {:?}", report.failures)
    };
    assert_eq!((failure.failures.cause.as_str(), &failure.failures.seeds), ("E1", &bug));
    assert_eq!(failure.replay, format!("cargo labs replay lab2a_02_one_in_a_thousand {}", bug[0]));
    assert_eq!((report.runs, report.failed, report.seeds), (20_001, bug.len() as u64, 10_000));
    let by_name: Vec<_> =
        report.scenarios.iter().map(|entry| (entry.name.as_str(), entry.runs)).collect();
    let expected = [
        ("lab2a_01_steady", 10_000),
        ("lab2a_02_one_in_a_thousand", 10_000),
        ("lab2a_03_script", 1),
    ];
    assert_eq!(by_name, expected);
    let rules: Vec<&str> = report.obligations.iter().map(|entry| entry.rule.as_str()).collect();
    let catalogue: Vec<&str> = tracecheck::rules().iter().map(|info| info.id).collect();
    assert_eq!(rules, catalogue, "rules that were never triggered are missing");
    let traces = fs::read_dir(dir.path().join("traces")).expect("traces").count();
    assert_eq!(traces, 1, "not exactly the first failing run has a trace");
}

fn slow_scenarios_keep_all_jobs_busy() {
    for (arguments, expected) in [
        (["soak", "--jobs=2", "--seeds=32"], [16, 16]),
        (["stress", "--jobs=4", "--seeds=48"], [16, 32]),
    ] {
        let dir = directory();
        let mut command = command(&arguments);
        command
            .args(["lab2a", "--dir", path_text(dir.path())])
            .env("RAFTLAB_SUITE", "slow-first-seed");
        let (code, _, stderr) = output_of(&mut command);
        assert_eq!(code, Some(0), "{stderr}");
        let progress =
            fs::read_to_string(dir.path().join("progress.jsonl")).expect("progress is saved");
        let batches = progress.lines().filter_map(|line| serde_json::from_str::<Batch>(line).ok());
        assert_eq!(batches.map(|batch| batch.to - batch.from).collect::<Vec<_>>(), expected);
    }
}

fn failures_are_grouped_and_shrunk() {
    let dir = directory();
    let arguments = ["stress", "lab2c", "lab2a_01", "--seeds", "60"];
    let (code, _, stderr) = run(&arguments, dir.path());
    assert_eq!(code, Some(1), "{stderr}");
    let report: stress::Report = read(dir.path());
    assert_eq!((report.runs, report.failed, report.not_judged), (180, 50, 0));
    let [rule, expectation] = &report.groups[..] else {
        panic!("not exactly two causes: {:?}", report.groups)
    };
    let odd_seeds: Vec<u64> = (0..60).filter(|seed| seed % 2 == 1).collect();
    let multiples_of_3: Vec<u64> = (0..60).filter(|seed| seed % 3 == 0).collect();
    assert_eq!((rule.cause.as_str(), &rule.seeds["lab2c_01_troubled"]), ("E1", &odd_seeds));
    assert_eq!(rule.replay(), format!("cargo labs replay lab2c_01_troubled {}", rule.seed));
    assert_eq!(
        (expectation.runs, &expectation.seeds["lab2c_02_expects_trouble"]),
        (20, &multiples_of_3)
    );
    let faults = [rule, expectation].map(|group| {
        let shrunk = group.shrunk.as_ref().expect("the run was shrunk");
        (shrunk.before.faults, shrunk.after.faults)
    });
    assert_eq!(faults, [(14, 2), (6, 1)]);
    let file = dir.path().join("shrunk").join(format!("lab2c_01_troubled-{}.toml", rule.seed));
    assert_eq!(labs::shrink::Schedule::read(&file).expect("a schedule").cause, "E1");
    let (_, _, stderr) = run(&[&arguments[..], &["--no-shrink"]].concat(), dir.path());
    assert!(stderr.starts_with("All 180 runs are already done."), "{stderr}");
    assert!(read::<stress::Report>(dir.path()).groups.iter().all(|group| group.shrunk.is_none()));
    let (code, stdout, _) = run(&["stress", "lab2a_01", "--seeds", "20", "--fresh"], dir.path());
    assert_eq!(code, Some(0));
    assert!(stdout.starts_with("20 runs of 1 scenario (seeds 0 to 19): all passed.\n"), "{stdout}");
    assert!(!file.exists(), "--fresh did not delete the results of the earlier stress");
}

fn a_killed_command_can_be_resumed() {
    let killed_dir = directory();
    let uninterrupted_dir = directory();
    let progress = killed_dir.path().join("progress.jsonl");
    let mut command = command(&["soak", "lab2a", "--dir", path_text(killed_dir.path())]);
    let mut child = command.stderr(Stdio::null()).spawn().expect("the command starts");
    let count_lines = || fs::read_to_string(&progress).map_or(0, |text| text.lines().count());
    let deadline = std::time::Instant::now() + testkit::TIMEOUT;
    while count_lines() < 6 {
        assert!(std::time::Instant::now() < deadline, "the command makes no progress");
        std::thread::sleep(Duration::from_millis(2));
        assert!(child.try_wait().expect("a child").is_none(), "it ended before it was killed");
    }
    child.kill().expect("the command is running");
    child.wait().expect("a child");
    assert!(
        !killed_dir.path().join("report.json").exists(),
        "there is a report on unfinished runs"
    );
    // Simulates a kill in the middle of a write.
    let mut torn_progress = fs::read(&progress).expect("progress");
    torn_progress.extend(b"{\"scenario\":\"lab2a_01_ste");
    fs::write(&progress, torn_progress).expect("it can be written");
    let (code, _, stderr) = run(&["soak", "lab2a"], killed_dir.path());
    assert!(code == Some(1) && stderr.starts_with("Resuming after "), "{stderr}");
    run(&["soak", "lab2a"], uninterrupted_dir.path());
    assert_eq!(soak_report(killed_dir.path()), soak_report(uninterrupted_dir.path()));
    assert_eq!(soak_report(killed_dir.path()).failures[0].failures.seeds, seeds_with_bug());
    // Running `stress` on the same programs reuses the saved runs.
    let (code, _, stderr) = run(&["stress", "lab2a", "--seeds", "10000"], killed_dir.path());
    assert!(code == Some(1) && stderr.starts_with("All 20,001 runs are already done."), "{stderr}");
}

fn the_number_of_seeds_can_change() {
    let extended_dir = directory();
    let uninterrupted_dir = directory();
    let (code, _, stderr) = run(&["soak", "lab2a", "lab2b", "--seeds", "60"], extended_dir.path());
    assert_eq!(code, Some(0), "{stderr}");
    let (code, _, stderr) = run(&["soak", "lab2a", "--seeds", "400"], extended_dir.path());
    assert!(code == Some(1) && stderr.starts_with("Resuming after 121 of 801 runs."), "{stderr}");
    run(&["soak", "lab2a", "--seeds", "400"], uninterrupted_dir.path());
    assert_eq!(soak_report(extended_dir.path()), soak_report(uninterrupted_dir.path()));
    let (code, _, stderr) = run(&["soak", "lab2a", "--seeds", "100"], extended_dir.path());
    assert!(code == Some(1) && stderr.starts_with("All 201 runs are already done."), "{stderr}");
    assert_eq!(soak_report(extended_dir.path()), soak_report(uninterrupted_dir.path()));
    let (code, _, stderr) =
        run(&["soak", "lab2a", "--seeds", "100", "--fresh"], extended_dir.path());
    assert!(code == Some(0) && stderr.starts_with("Starting 201 runs. "), "{stderr}");
    assert_eq!(soak_report(extended_dir.path()).runs, 201);
}

/// Returns the first line that is too long for a terminal. Paths and commands are not wrapped.
fn first_overlong_line(text: &str) -> Option<&str> {
    text.lines().find(|line| {
        line.chars().count() > 80 && !line.contains(".toml") && !line.contains("report")
    })
}

fn soak_prints_its_report() {
    let dir = directory();
    let (_, stdout, stderr) = run(&["soak", "lab2a_02", "lab2a_03", "--seeds", "4000"], dir.path());
    assert!(stderr.contains("\nlab2a_02_one_in_a_thousand, seed 171, failed: E1\n"), "{stderr}");
    assert_eq!(first_overlong_line(&stdout), None);
    let masked_lines = stdout.lines().map(|line| match line.split_whitespace().next() {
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
  rules       95,997 obligations of 10 rules met: T1 16,003, S1 4,001,
              E1 19,983, E3 4,001, E11 8,001, DS1 8,001, DS2 4,001,
              DS7 16,003, DS8 12,002, DS9 4,001
  not checked C1 C2 D1 DS3–DS6 E2 E4–E10 E12 G1–G6 K1–K7 L1–L12 M1–M5 S2
              S3 T2 T3
  build
  report";
    assert_eq!(masked_lines.collect::<Vec<_>>().join("\n"), expected);
}

fn stress_prints_its_report() {
    let dir = directory();
    let (_, stdout, _) =
        run(&["stress", "lab2c_01", "lab2a_03", "--seeds", "20", "--from", "100"], dir.path());
    assert_eq!(first_overlong_line(&stdout), None);
    let prefix = "21 runs of 2 scenarios (seeds 100 to 119): 10 FAILED (1 cause).

1  E1: 10 runs of lab2c_01_troubled
  happened    s1 became a candidate in term 1, which was not a new term for
              it.
";
    assert!(stdout.starts_with(prefix), "{stdout}");
    for line in [
        "  seeds       101, 103, 105, 107, 109, 111, 113, 115, …",
        "faults 14 → 2",
        "s  crash s3\n",
        "s  pause s2\n",
        "              each wait in the test is limited to 10 ms\n",
        "              c1, c3, c4 do nothing\n",
        "  whole       cargo labs replay lab2c_01_troubled 101\n",
    ] {
        assert!(stdout.contains(line), "{line}: {stdout}");
    }
    assert!(stdout.lines().count() <= 24, "{stdout}");
}

/// A crash ends `soak`. `stress` counts it as a run that could not be judged, and continues.
fn a_crash_is_reported_with_its_seed() {
    let dir = directory();
    let (code, _, stderr) = run(&["soak", "lab2b", "--seeds", "200", "--jobs", "3"], dir.path());
    let expected = "error: the test program crashed in lab2b_01_dies with seed 77: `";
    assert!(stderr.contains(" --raftlab run` failed (exit status: 3). "), "{stderr}");
    assert!(code == Some(1) && stderr.contains(expected), "{stderr}");
    assert!(stderr.contains(" `cargo labs replay lab2b_01_dies 77`\n"), "{stderr}");
    let (code, stdout, stderr) =
        run(&["stress", "lab2b", "--seeds", "100", "--jobs", "3"], dir.path());
    assert!(code == Some(1) && stderr.starts_with("Resuming after 77 of 100 runs."), "{stderr}");
    let report: stress::Report = read(dir.path());
    assert_eq!((report.runs, report.failed, report.not_judged), (100, 0, 1));
    assert_eq!(report.groups[0].seeds["lab2b_01_dies"], [77]);
    let prefix = "100 runs of 1 scenario (seeds 0 to 99): none failed; 1 COULD NOT BE JUDGED.\n";
    assert!(stdout.starts_with(prefix), "{stdout}");
    assert!(
        stdout.contains("\n1  not judged: the test program crashed: 1 run of lab2b_01_dies\n"),
        "{stdout}"
    );
    assert!(stdout.contains("  replay      cargo labs replay lab2b_01_dies 77\n"), "{stdout}");
}

fn mismatched_progress_is_rejected() {
    let dir = directory();
    let progress = dir.path().join("progress.jsonl");
    let assert_rejected = |arguments: &[&str], expected: &str| {
        let before = fs::read(&progress).expect("progress");
        let (code, _, stderr) =
            run(&[&["soak", "lab2a", "--seeds", "20"], arguments].concat(), dir.path());
        assert!(
            code == Some(2) && stderr.contains(expected) && stderr.lines().count() == 1,
            "{stderr}"
        );
        assert_eq!(
            fs::read(&progress).expect("progress"),
            before,
            "the saved progress was changed"
        );
    };
    let other_build = Identity::new("another".to_owned(), 0);
    let open = Progress::open(dir.path(), other_build, false).expect("a new directory");
    assert_rejected(&[], " is in use by another `soak` or `stress` command: wait ");
    drop(open);
    assert_rejected(
        &[],
        "belongs to a different build: choose another directory with --dir, or discard",
    );
    let (code, _, stderr) = run(&["soak", "lab2a", "--seeds", "20", "--fresh"], dir.path());
    assert_eq!(code, Some(0), "{stderr}");
    assert_rejected(&["--from", "7"], "starts with seed 0, not 7: choose another");
    let original = fs::read_to_string(&progress).expect("progress");
    let batch = original.lines().nth(1).expect("a piece");
    let duplicate_batch = original.replacen(batch, &[batch, batch].join("\n"), 1);
    let broken = original.replacen(batch, &batch[..batch.len() / 2], 1);
    for (text, number) in [(duplicate_batch, 3), (broken, 2)] {
        fs::write(&progress, text).expect("it can be written");
        assert_rejected(&[], &format!("error: line {number} of "));
    }
    // The first line as written by an older version.
    fs::write(&progress, original.replacen("\"version\":2", "\"soak\":1", 1))
        .expect("it can be written");
    assert_rejected(
        &[],
        "was written by another version of raftlab: choose another directory with --dir, or \
         discard the progress with --fresh",
    );
}

fn results_of_different_cores_are_not_mixed() {
    for name in ["soak", "stress"] {
        let root = directory();
        fs::create_dir_all(root.path().join("raft/src/python")).expect("a folder");
        let run = |core: &str, options: &[&str]| {
            let mut command =
                command(&[&[name, "lab2a", "--seeds=1", "--dir=runs"], options].concat());
            command.current_dir(root.path()).env_remove("CARGO_MANIFEST_DIR");
            command.env("CARGO_TARGET_DIR", root.path());
            output_of(command.env("RAFTLAB_SUITE", "editing").env("RAFTLAB_CORE", core)).2
        };
        let python = labs::python::command("python3");
        for (core, options, expected) in [
            (python.as_str(), &[][..], "raft.py has changed"),
            (&python, &["--fresh"], "Starting 2 runs"),
            (&python, &[], "already done"),
            ("./my-core", &["--fresh"], "cannot be resumed"),
            ("./my-core", &[], "belongs to a different build"),
        ] {
            let stderr = run(core, options);
            assert!(stderr.contains(expected), "{name} with {core}: {stderr}");
        }
    }
}

fn usage_errors_are_one_sentence() {
    let dir = directory();
    let path_of = |name: &str| dir.path().join(name);
    fs::write(path_of("file"), "").expect("a file");
    fs::create_dir(path_of("photos")).expect("a directory");
    fs::write(path_of("photos").join("cat.jpg"), "").expect("a file");
    fs::create_dir_all(path_of("results").join("traces")).expect("a directory");
    fs::create_dir(path_of("grades")).expect("a directory");
    fs::write(path_of("grades").join("report.json"), "").expect("a file");
    let max_seed = u64::MAX.to_string();
    let cases: [(&[&str], &str, &str); 9] = [
        (
            &["soak", "--seeds", "0"],
            "new",
            "expected a whole number, 1 or greater, for example --seeds 10",
        ),
        (&["soak", "--from", "x"], "new", "expected a whole number, 0 or greater, for example 7"),
        (&["soak", "--from", &max_seed], "new", "error: cannot run 10000 seeds from "),
        (
            &["soak", "lab9"],
            "new",
            "error: no test starts with `lab9`; known labs: lab2a, lab2b and lab2c",
        ),
        (&["soak"], "file", "error: cannot save progress in "),
        (
            &["soak", "--fresh"],
            "photos",
            "photos contains cat.jpg, which `soak` and `stress` did not create: choose an empty or \
             new",
        ),
        (&["stress", "lab2a_03", "--fresh"], "results", "results contains traces, which "),
        (&["soak", "lab2a_03"], "grades", "grades contains report.json, which "),
        (&["stress"], "new", "<TEST>"),
    ];
    for (arguments, directory, expected) in cases {
        let (code, _, stderr) = run(arguments, &path_of(directory));
        assert!(code == Some(2) && stderr.contains(expected), "{arguments:?}: {stderr}");
    }
    assert!(path_of("photos").join("cat.jpg").exists());
    for (program, expected) in [
        ("gone", "gone: --binary expects the path to a compiled test program\n"),
        ("file", "file is not a test program with scenarios: cannot start the test program "),
    ] {
        let mut labs = std::process::Command::new(testkit::built_program("labs"));
        let (code, _, stderr) =
            crate::output_of(labs.args(["soak", "--binary", program]).current_dir(dir.path()));
        assert!(code == Some(2) && stderr.contains(expected), "{stderr}");
    }
}
