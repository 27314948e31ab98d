//! The default mode: the behaviour under `cargo test`.

use crate::{command, run_fake_suite, temp_dir, text};
use std::process::Stdio;

tests! {
    behaves_like_a_test_binary,
    #[cfg(target_os = "linux")]
    a_filter_that_selects_no_test_is_explained,
    a_script_runs_once,
    seeds_come_from_the_environment,
    invalid_environment_variables_are_reported,
    failing_runs_write_their_traces,
    the_last_result_is_saved,
    long_runs_are_reported,
    closing_the_output_early_is_not_an_error,
    virtual_time_can_be_limited,
}

fn behaves_like_a_test_binary() {
    let traces = temp_dir();
    let listed = run_fake_suite(&["--list"], &[], traces.path());
    assert!(text(&listed.stdout).contains("lab2a_01_first_leader: test\n"), "{}", text(&listed.stdout));
    let passing = run_fake_suite(&["lab2a_01_first_leader", "--exact"], &[], traces.path());
    assert!(passing.status.success());
    assert!(text(&passing.stdout).contains("1 passed; 0 failed"), "{}", text(&passing.stdout));
    let failing = run_fake_suite(&["lab2a"], &[], traces.path());
    assert_eq!(failing.status.code(), Some(101), "the exit code is that of libtest");
    assert!(text(&failing.stdout).contains("2 passed; 7 failed; 0 ignored"), "{}", text(&failing.stdout));
    let wrong = run_fake_suite(&["lab2a", "--no-such-option"], &[], traces.path());
    assert!(!wrong.status.success() && text(&wrong.stderr).contains("--no-such-option"));
}

/// As in `cargo test | head`.
fn closing_the_output_early_is_not_an_error() {
    let traces = temp_dir();
    let mut child = command(&["lab2a_0"], &[], traces.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the suite starts");
    drop(child.stdout.take());
    let left = child.wait_with_output().expect("the suite exits");
    assert_eq!((left.status.code(), text(&left.stderr)), (Some(101), String::new()));
}

fn a_script_runs_once() {
    let traces = temp_dir();
    let all = ["--raftlab", "run", "--names", "lab2a_09_script", "--seeds", "10"];
    let out = text(&run_fake_suite(&all, &[], traces.path()).stdout);
    assert_eq!(out.lines().count(), 2, "expected one run and the end: {out}");
    assert!(out.contains("\"verdict\":\"pass\""), "the script must run only once: {out}");
    assert!(out.contains("\"seed\":0") && out.contains("{\"type\":\"end\",\"runs\":1}"), "{out}");
}

/// This run takes two seconds of virtual time.
fn virtual_time_can_be_limited() {
    let traces = temp_dir();
    let run = |longest| {
        let all = ["--raftlab", "run", "--names", "lab2c_01_troubled", "--seed", "2"];
        let environment = [("RAFTLAB_FAKE", "troubled"), ("RAFTLAB_LONGEST", longest)];
        text(&run_fake_suite(&all, &environment, traces.path()).stdout)
    };
    let (enough, short) = (run("3"), run("1"));
    assert!(enough.contains("\"verdict\":\"pass\""), "{enough}");
    assert!(short.contains("within the run's limit of 1 s of virtual time"), "{short}");
}

/// The suite's second scenario fails for seeds 3 and above.
fn seeds_come_from_the_environment() {
    let traces = temp_dir();
    let run = |environment: &[(&str, &str)]| {
        let out = run_fake_suite(&["lab2a_02"], environment, traces.path());
        (out.status.success(), text(&out.stdout))
    };
    assert!(run(&[("RAFTLAB_SEEDS", "3")]).0);
    assert!(run(&[("RAFTLAB_SEED", "2")]).0);
    let (passed, said) = run(&[("RAFTLAB_SEED", "18446744073709551615")]);
    assert!(!passed && said.contains("lab2a_02_two_leaders, seed 18446744073709551615, failed"), "{said}");
    let (passed, said) = run(&[]);
    assert!(
        !passed && said.contains("lab2a_02_two_leaders, seed 3, failed"),
        "expected the first failing seed: {said}"
    );
}

/// For `cargo labs progress`. Passing with fewer seeds than the default does not count, but any failure does.
fn the_last_result_is_saved() {
    let traces = temp_dir();
    let run = |environment: &[(&str, &str)]| {
        run_fake_suite(&["lab2a_0"], environment, traces.path());
        let kept = scenario::last_result::LastResult::load_all(traces.path());
        assert!(kept.values().all(|last| last.built_ms > 0));
        ["lab2a_01_first_leader", "lab2a_02_two_leaders", "lab2a_09_script"]
            .map(|name| kept.get(name).map(|last| last.failed))
    };
    assert_eq!(run(&[("RAFTLAB_SEEDS", "3")]), [None, None, Some(None)], "a script needs only one seed");
    assert_eq!(run(&[("RAFTLAB_SEED", "7")]), [None, Some(Some(7)), Some(None)]);
    assert_eq!(run(&[]), [Some(None), Some(Some(3)), Some(None)]);
    assert_eq!(run(&[("RAFTLAB_SEEDS", "3")]), [Some(None), Some(Some(3)), Some(None)]);
}

fn invalid_environment_variables_are_reported() {
    let traces = temp_dir();
    let cases: [(&[(&str, &str)], &str); 4] = [
        (
            &[("RAFTLAB_PATIENCE", "long")],
            "error: invalid RAFTLAB_PATIENCE `long`; expected a number of seconds, at least 1, for example \
             RAFTLAB_PATIENCE=20\n",
        ),
        (&[("RAFTLAB_SEEDS", "0")], "error: RAFTLAB_SEEDS must be at least 1\n"),
        (
            &[("RAFTLAB_SEED", "x7")],
            "error: invalid RAFTLAB_SEED `x7`; expected a whole number, for example RAFTLAB_SEED=7\n",
        ),
        (
            &[("RAFTLAB_SEED", "1"), ("RAFTLAB_SEEDS", "2")],
            "error: RAFTLAB_SEEDS and RAFTLAB_SEED are both set; unset one of them. RAFTLAB_SEEDS sets the number \
             of seeds, while RAFTLAB_SEED selects a single seed\n",
        ),
    ];
    for (environment, sentence) in cases {
        let out = run_fake_suite(&["lab2a_01"], environment, traces.path());
        assert_eq!((out.status.code(), text(&out.stderr)), (Some(2), sentence.to_owned()));
    }
}

/// The progress notices do not affect the result.
fn long_runs_are_reported() {
    let traces = temp_dir();
    let arguments = ["--raftlab", "run", "--names", "lab2b_06_slow", "--seeds", "2", "--jobs", "2"];
    let environment = [("RAFTLAB_PATIENCE", "1"), ("RAFTLAB_FAKE", "slow")];
    let out = run_fake_suite(&arguments, &environment, traces.path());
    let said = text(&out.stderr);
    let line = |seed| format!("lab2b_06_slow, seed {seed} has been running for 1 s; press Ctrl-C to stop");
    // Seed 0 runs twice.
    let mut lines: Vec<&str> = said.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, [line(0), line(0), line(1)]);
    assert_eq!(text(&out.stdout).matches("\"verdict\":\"pass\"").count(), 2);
}

fn failing_runs_write_their_traces() {
    let traces = temp_dir();
    run_fake_suite(&["lab2a_02"], &[], traces.path());
    let file = std::fs::read_to_string(traces.path().join("lab2a_02_two_leaders-3.jsonl"));
    let file = file.expect("the file exists");
    for (number, line) in file.lines().enumerate() {
        tracecheck_schema::read_line(line, number == 0)
            .unwrap_or_else(|error| panic!("line {}: {error}", number + 1));
    }
    let left = std::fs::read_dir(traces.path()).expect("the directory exists").flatten();
    let traces_left = left.filter(|file| file.path().extension().is_some_and(|ending| ending == "jsonl"));
    assert_eq!(traces_left.count(), 1);
    // If the trace cannot be written, the report is still printed and contains the error.
    let blocked = traces.path().join("lab2a_02_two_leaders-3.jsonl");
    let out = text(&run_fake_suite(&["lab2a_02"], &[], &blocked).stdout);
    assert!(
        out.contains("rule        E6 (Raft Figure 3):") && out.contains("Cannot write the trace to"),
        "{out}"
    );
}

/// The parent process acts as cargo: only its command line matters.
#[cfg(target_os = "linux")]
fn a_filter_that_selects_no_test_is_explained() {
    let root = temp_dir();
    for (file, test) in
        [("raft/tests/labs/main.rs", "lab2a_01_first_leader"), ("shop/tests/labs/more/b.rs", "lab7b_01_sale")]
    {
        let file = root.path().join(file);
        std::fs::create_dir_all(file.parent().expect("a folder")).expect("the directory is writable");
        std::fs::write(file, format!("scenario({test:?})")).expect("the directory is writable");
    }
    let elsewhere = "lab7b is in the package `shop`.\nRun: cargo test -p shop lab7b_01\n";
    for (selection, filter, code, message) in [
        ("-p raft", "lab7b_01", 101, elsewhere),
        ("--package=raft", "lab7", 101, "Run: cargo test -p shop lab7\n"),
        ("-p raft", "lab2a_99", 101, "List the tests: cargo test -p raft lab2a -- --list\n"),
        ("-p raft", "lab9_01", 101, "lab9 does not exist, or has not been released yet"),
        ("", "lab7b_01", 0, elsewhere),
        ("-p raft -p shop", "lab7b_01", 0, elsewhere),
        ("-p raft", "lab2a_01", 0, ""),
        ("-p raft", "labrpc", 0, ""),
    ] {
        let mut cargo = std::process::Command::new("sh");
        cargo.args(["-c", r#""$PROGRAM" "$FILTER"; exit $?"#, "test"]).args(selection.split_whitespace());
        cargo.env("PROGRAM", std::env::current_exe().expect("this program has a path")).env("FILTER", filter);
        cargo.env("RAFTLAB_FAKE", "1").env("RAFTLAB_TRACE_DIR", root.path());
        let output = cargo.env("CARGO_MANIFEST_DIR", root.path().join("raft")).output().expect("sh starts");
        let stderr = text(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{selection} {filter}: {stderr}");
        assert!(stderr.contains(message) && stderr.is_empty() == message.is_empty(), "{filter}: {stderr}");
    }
}
