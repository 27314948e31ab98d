//! The default mode: the behaviour under `cargo test`.

use crate::{assert_contains, command, reported_runs, run_fake_suite, temp_dir, text};
use std::io::Write;
use std::process::Stdio;

tests! {
    behaves_like_a_test_binary,
    #[cfg(target_os = "linux")]
    unmatched_filter_is_explained,
    the_last_screen_names_the_report_to_start_with,
    the_summary_counts_failures_that_are_alike,
    the_summary_follows_the_steps_of_the_chapter,
    several_filters_select_their_union,
    a_script_runs_once,
    seeds_come_from_the_environment,
    invalid_environment_variables_are_reported,
    failing_runs_write_their_traces,
    the_last_result_is_saved,
    a_failure_is_kept_until_its_seed_passes,
    results_go_to_the_target_directory_that_cargo_reports,
    long_runs_are_reported,
    closing_the_output_early_is_not_an_error,
    other_broken_pipes_fail_only_their_tests,
    virtual_time_can_be_limited,
}

/// Where the program itself is, and where it was compiled, must not matter.
fn results_go_to_the_target_directory_that_cargo_reports() {
    let directory = temp_dir();
    let root = directory.path().canonicalize().expect("it exists");
    for (path, text) in [
        ("Cargo.toml", "[workspace]\nmembers = ['raft']\nresolver = '3'"),
        ("Cargo.lock", ""),
        ("raft/Cargo.toml", "[package]\nname = 'raft'"),
        ("raft/tests/labs/main.rs", ""),
        ("other/Cargo.toml", ""),
    ] {
        let path = root.join(path);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("it is writable");
        std::fs::write(path, text).expect("it is writable");
    }

    // Cargo runs a test in its package, but a relative directory refers to the workspace.
    for (target, shown) in [
        ("target", "target".into()),
        ("elsewhere", root.join("elsewhere")),
        ("other/target", root.join("other/target")),
    ] {
        let mut suite = command(&["lab2a_02_two_leaders"], &[], "".as_ref());
        suite.current_dir(root.join("raft")).env("CARGO_MANIFEST_DIR", root.join("raft"));
        let output = suite.env("CARGO_TARGET_DIR", target).output().expect("the suite starts");

        let trace = shown.join("raftlab").join("lab2a_02_two_leaders-3.jsonl");
        assert_contains(&text(&output.stdout), &format!(" {}\n", trace.display()));
        assert!(root.join(trace).is_file());
        let results = root.join(target).join("raftlab");
        assert_eq!(scenario::last_result::LastResult::load_all(&results).len(), 1);
        let programs = scenario::last_program::load_all(&results, &root);
        assert_eq!(programs[0].path, std::env::current_exe().expect("it has a path"));
    }
}

fn behaves_like_a_test_binary() {
    let traces = temp_dir();
    let listing = run_fake_suite(&["--list"], &[], traces.path());
    assert_contains(&text(&listing.stdout), "lab2a_01_first_leader: test\n");
    let passing_output = run_fake_suite(&["lab2a_01_first_leader", "--exact"], &[], traces.path());
    assert!(passing_output.status.success());
    assert_contains(&text(&passing_output.stdout), "1 passed; 0 failed");
    let failing_output = run_fake_suite(&["lab2a"], &[], traces.path());
    assert_eq!(failing_output.status.code(), Some(101), "the exit code is that of libtest");
    assert_contains(&text(&failing_output.stdout), "2 passed; 7 failed; 0 ignored");
    let invalid_output = run_fake_suite(&["lab2a", "--no-such-option"], &[], traces.path());
    assert!(
        !invalid_output.status.success()
            && text(&invalid_output.stderr).contains("--no-such-option")
    );
}

fn the_last_screen_names_the_report_to_start_with() {
    let traces = temp_dir();
    let last_screen = |filter: &str| {
        // The real book describes other tests with the same numbers.
        let mut suite = command(&[filter], &[], traces.path());
        suite.env("CARGO_MANIFEST_DIR", traces.path());
        let output = text(&suite.output().expect("the suite starts").stdout);
        let (_, after) = output.split_once("test result:").expect("the tests have ended");
        after.split_once('\n').expect("the line ends").1.trim().to_owned()
    };
    let summary = last_screen("lab2a");
    assert!(summary.starts_with("7 tests failed") && summary.lines().count() <= 20, "{summary}");
    assert_contains(&summary, "  happened    ");
    assert_contains(&summary, "  replay      cargo labs replay lab2a_");
    assert_eq!(last_screen("lab2a_02"), "", "a single report is on the last screen already");
}

fn the_summary_counts_failures_that_are_alike() {
    let root = temp_dir();
    let arguments = ["--raftlab", "run", "--names", "lab2a_02_two_leaders", "--seed", "3"];
    let run = reported_runs(&run_fake_suite(&arguments, &[], root.path())).remove(0);
    for (count, start) in [(2, "Both failures are alike."), (3, "All 3 failures are alike.")] {
        let summary = scenario::summary::render(root.path(), vec![&run; count]);
        assert!(summary.starts_with(start), "{summary}");
    }
}

fn the_summary_follows_the_steps_of_the_chapter() {
    let root = temp_dir();
    let book = root.path().join("labs/book/src");
    std::fs::create_dir_all(&book).expect("it is writable");
    let first_with = |steps: &[&str]| {
        let chapter = steps.iter().map(|tests| format!("**Passes now:** {tests}\n\n`lab2a_02`\n"));
        std::fs::write(book.join("lab2a.md"), String::from_iter(chapter)).expect("it is writable");
        let mut suite = command(&["lab2a"], &[], root.path());
        let output = suite.env("CARGO_MANIFEST_DIR", root.path()).output().expect("it starts");
        text(&output.stdout).split_once("Start with ").expect("a summary").1[..8].to_owned()
    };
    assert_eq!(first_with(&[]), "lab2a_02");
    assert_eq!(first_with(&["`lab2a_01`,\n`lab2a_07`", "everything else"]), "lab2a_07");
    assert_eq!(first_with(&["`lab2a_01`", "all but `lab2a_02`", "everything else"]), "lab2a_03");
}

fn several_filters_select_their_union() {
    let traces = temp_dir();
    for (arguments, expected) in [
        (
            "lab2a_01 lab2a_09 first_leader",
            "2 passed; 0 failed; 0 ignored; 0 measured; 17 filtered",
        ),
        ("lab2a_01 --test-threads 1 lab2a_02 --skip two lab2a_09", "2 passed; 0 failed"),
        ("--exact lab2a_01_first_leader lab2a_09", "1 passed; 0 failed"),
        ("lab2a_01 lab2a_02", "1 passed; 1 failed"),
    ] {
        let arguments: Vec<&str> = arguments.split(' ').collect();
        assert_contains(&text(&run_fake_suite(&arguments, &[], traces.path()).stdout), expected);
    }
    let output = run_fake_suite(&["lab2a_01", "lab9_01"], &[], traces.path());
    assert!(output.status.success());
    assert_eq!(text(&output.stderr).matches("note: no test matches `lab9_01`").count(), 1);
}

/// As in `cargo test | head`.
fn closing_the_output_early_is_not_an_error() {
    let traces = temp_dir();
    let mut command = command(&["lab2a_0"], &[], traces.path());
    let mut child =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the suite starts");
    drop(child.stdout.take());
    let output = child.wait_with_output().expect("the suite exits");
    assert_eq!((output.status.code(), text(&output.stderr)), (Some(101), String::new()));
}

pub(crate) fn tests_with_broken_pipes() -> Vec<scenario::ExtraTest> {
    fn write() {
        let (_, mut writer) = std::io::pipe().expect("a pipe");
        writer.write_all(b"request").expect("the server reads it");
    }
    let tests: [(&str, fn()); 3] = [
        ("here", write),
        ("in_a_thread", || std::thread::spawn(write).join().expect("it does not panic")),
        ("passes", || ()),
    ];
    tests.iter().map(scenario_fixtures::extra_test).collect()
}

fn other_broken_pipes_fail_only_their_tests() {
    let output = run_fake_suite(&[], &[("RAFTLAB_FAKE", "pipes")], temp_dir().path());
    assert_eq!(output.status.code(), Some(101));
    assert_contains(&text(&output.stdout), "1 passed; 2 failed");
    assert_contains(&text(&output.stderr), "the server reads it");
}

fn a_script_runs_once() {
    let traces = temp_dir();
    let arguments = ["--raftlab", "run", "--names", "lab2a_09_script", "--seeds", "10"];
    let output = text(&run_fake_suite(&arguments, &[], traces.path()).stdout);
    assert_eq!(output.lines().count(), 2, "expected one run and the end: {output}");
    assert!(output.contains("\"verdict\":\"pass\""), "the script must run only once: {output}");
    assert!(
        output.contains("\"seed\":0") && output.contains("{\"type\":\"end\",\"runs\":1}"),
        "{output}"
    );
}

/// This run takes two seconds of virtual time.
fn virtual_time_can_be_limited() {
    let traces = temp_dir();
    let run = |limit| {
        let arguments = ["--raftlab", "run", "--names", "lab2c_01_troubled", "--seed", "2"];
        let environment = [("RAFTLAB_FAKE", "troubled"), ("RAFTLAB_LONGEST", limit)];
        text(&run_fake_suite(&arguments, &environment, traces.path()).stdout)
    };
    let within_limit = run("3");
    let over_limit = run("1");
    assert_contains(&within_limit, "\"verdict\":\"pass\"");
    assert_contains(&over_limit, "within the run's limit of 1 s of virtual time");
}

/// The suite's second scenario fails for seeds 3 and above.
fn seeds_come_from_the_environment() {
    let traces = temp_dir();
    let run = |environment: &[(&str, &str)]| {
        let output = run_fake_suite(&["lab2a_02"], environment, traces.path());
        (output.status.success(), text(&output.stdout))
    };
    // An empty variable counts as unset.
    assert!(run(&[("RAFTLAB_SEEDS", "3"), ("RAFTLAB_SEED", "")]).0);
    assert!(run(&[("RAFTLAB_SEED", "2"), ("RAFTLAB_SEEDS", ""), ("RAFTLAB_TURN", "")]).0);
    let (passed, stdout) = run(&[("RAFTLAB_SEED", "18446744073709551615")]);
    assert!(!passed, "{stdout}");
    assert!(stdout.contains("lab2a_02_two_leaders, seed 18446744073709551615, failed"), "{stdout}");
    let (passed, stdout) = run(&[]);
    assert!(
        !passed && stdout.contains("lab2a_02_two_leaders, seed 3, failed"),
        "expected the first failing seed: {stdout}"
    );
}

/// For `cargo labs progress`. Passing with fewer seeds than the default does not count, but any
/// failure does.
fn the_last_result_is_saved() {
    let traces = temp_dir();
    let run = |environment: &[(&str, &str)]| {
        run_fake_suite(&["lab2a_0"], environment, traces.path());
        let results = scenario::last_result::LastResult::load_all(traces.path());
        assert!(results.values().all(|last| last.built_ms > 0));
        ["lab2a_01_first_leader", "lab2a_02_two_leaders", "lab2a_09_script"]
            .map(|name| results.get(name).map(|last| last.failed))
    };
    assert_eq!(
        run(&[("RAFTLAB_SEEDS", "3")]),
        [None, None, Some(None)],
        "a script needs only one seed"
    );
    assert_eq!(run(&[("RAFTLAB_SEED", "7")]), [None, Some(Some(7)), Some(None)]);
    assert_eq!(run(&[]), [Some(None), Some(Some(3)), Some(None)]);
    assert_eq!(run(&[("RAFTLAB_SEEDS", "3")]), [Some(None), Some(Some(3)), Some(None)]);
}

fn a_failure_is_kept_until_its_seed_passes() {
    use scenario::last_result::{LastResult, record_failure, record_passes};
    const NAME: &str = "lab2a_02_two_leaders";
    let traces = temp_dir();
    let directory = traces.path();
    let last = || LastResult::load_all(directory).get(NAME).map(|last| last.failed);
    let fail = |seed: &str| {
        run_fake_suite(&[NAME], &[("RAFTLAB_SEED", seed)], directory);
        last()
    };
    let pass = |is_seeded, seeds: std::ops::Range<u64>| {
        record_passes(directory, 1, NAME, is_seeded, &Vec::from_iter(seeds)).expect("it is saved");
        last()
    };

    assert_eq!(fail("17"), Some(Some(17)));
    assert_eq!(pass(true, 0..10), Some(Some(17)));
    assert_eq!(pass(true, 0..18), Some(None));

    // A newer failure only hides an older one.
    assert_eq!([fail("17"), fail("4"), fail("4")], [17, 4, 4].map(|seed| Some(Some(seed))));
    assert_eq!(pass(true, 0..10), Some(Some(17)));
    assert_eq!(pass(true, 17..18), None);

    // Seed 1 passes in a command in which seed 3 then fails.
    let arguments = ["--raftlab", "run", "--names", NAME, "--seed", "3"];
    let mut failure = crate::reported_runs(&run_fake_suite(&arguments, &[], directory)).remove(0);
    failure.seed = 1;
    record_failure(directory, 1, &failure).expect("it is saved");
    run_fake_suite(&[NAME], &[], directory);
    assert_eq!(pass(true, 3..4), None);

    // A test without seeds has only one run, whichever seed it is given.
    assert_eq!(fail("17"), Some(Some(17)));
    assert_eq!(pass(false, 0..1), Some(None));
}

fn invalid_environment_variables_are_reported() {
    let traces = temp_dir();
    let cases: [(&[(&str, &str)], &str); 4] = [
        (
            &[("RAFTLAB_PATIENCE", "long")],
            "error: invalid RAFTLAB_PATIENCE `long`; expected a number of seconds, at least 1, for \
             example RAFTLAB_PATIENCE=20\n",
        ),
        (&[("RAFTLAB_SEEDS", "0")], "error: RAFTLAB_SEEDS must be at least 1\n"),
        (
            &[("RAFTLAB_SEED", "x7")],
            "error: invalid RAFTLAB_SEED `x7`; expected a whole number, for example \
             RAFTLAB_SEED=7\n",
        ),
        (
            &[("RAFTLAB_SEED", "1"), ("RAFTLAB_SEEDS", "2")],
            "error: RAFTLAB_SEEDS and RAFTLAB_SEED are both set; unset one of them. RAFTLAB_SEEDS \
             sets the number of seeds, while RAFTLAB_SEED selects a single seed\n",
        ),
    ];
    for (environment, message) in cases {
        let output = run_fake_suite(&["lab2a_01"], environment, traces.path());
        assert_eq!((output.status.code(), text(&output.stderr)), (Some(2), message.to_owned()));
    }
}

/// The progress notices do not affect the result.
fn long_runs_are_reported() {
    let traces = temp_dir();
    let arguments = ["--raftlab", "run", "--names", "lab2b_06_slow", "--seeds", "2", "--jobs", "2"];
    let environment = [("RAFTLAB_PATIENCE", "1"), ("RAFTLAB_FAKE", "slow")];
    let output = run_fake_suite(&arguments, &environment, traces.path());
    let stderr = text(&output.stderr);
    let notice_for =
        |seed| format!("lab2b_06_slow, seed {seed} has been running for 1 s; press Ctrl-C to stop");
    // Seed 0 runs twice.
    let mut lines: Vec<&str> = stderr.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, [notice_for(0), notice_for(0), notice_for(1)]);
    assert_eq!(text(&output.stdout).matches("\"verdict\":\"pass\"").count(), 2);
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
    let entries = std::fs::read_dir(traces.path()).expect("the directory exists").flatten();
    let traces_left = entries
        .filter(|file| file.path().extension().is_some_and(|extension| extension == "jsonl"));
    assert_eq!(traces_left.count(), 1);
    // If the trace cannot be written, the report is still printed and contains the error.
    let blocked_path = traces.path().join("lab2a_02_two_leaders-3.jsonl");
    let output = text(&run_fake_suite(&["lab2a_02"], &[], &blocked_path).stdout);
    assert_contains(&output, "rule        E6 (Raft Figure 3):");
    assert_contains(&output, "Cannot write the trace to");
}

/// The parent process acts as cargo: only its command line matters.
#[cfg(target_os = "linux")]
fn unmatched_filter_is_explained() {
    let root = temp_dir();
    for (file, test) in [
        ("Cargo.lock", ""),
        ("raft/tests/labs/main.rs", "lab2a_01_first_leader"),
        ("labs/projects/clock/tests/labs/main.rs", "lab8_01_tick"),
        ("shop/tests/labs/more/b.rs", "lab7b_01_sale"),
    ] {
        let file = root.path().join(file);
        std::fs::create_dir_all(file.parent().expect("a folder"))
            .expect("the directory is writable");
        std::fs::write(file, format!("scenario({test:?})")).expect("the directory is writable");
    }
    let other_package = "lab7b is in the package `shop`.\nRun: cargo test -p shop lab7b_01\n";
    for (selection, filter, code, message) in [
        ("-p raft", "lab7b_01", 101, other_package),
        ("--package=raft", "lab7", 101, "Run: cargo test -p shop lab7\n"),
        ("-p raft", "lab2a_99", 101, "List the tests: cargo test -p raft lab2a -- --list\n"),
        ("-p raft", "lab9_01", 101, "lab9 does not exist, or has not been released yet"),
        ("", "lab7b_01", 0, other_package),
        ("-p raft -p shop", "lab7b_01", 0, other_package),
        ("-p clock", "lab7b_01", 101, other_package),
        ("-p clock", "lab8_02", 101, "List the tests: cargo test -p clock lab8 -- --list\n"),
        ("-p raft", "lab2a_01", 0, ""),
        ("-p raft", "labrpc", 0, ""),
    ] {
        let mut cargo = std::process::Command::new("sh");
        cargo
            .args(["-c", r#""$PROGRAM" "$FILTER"; exit $?"#, "test"])
            .args(selection.split_whitespace());
        cargo
            .env("PROGRAM", std::env::current_exe().expect("this program has a path"))
            .env("FILTER", filter);
        cargo.env("RAFTLAB_FAKE", "1").env("RAFTLAB_TRACE_DIR", root.path());
        let package = if selection == "-p clock" { "labs/projects/clock" } else { "raft" };
        let output =
            cargo.env("CARGO_MANIFEST_DIR", root.path().join(package)).output().expect("sh starts");
        let stderr = text(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{selection} {filter}: {stderr}");
        assert!(
            stderr.contains(message) && stderr.is_empty() == message.is_empty(),
            "{filter}: {stderr}"
        );
    }
}
