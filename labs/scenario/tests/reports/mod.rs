//! The exact text of the reports for students.

mod acknowledgements;
pub(crate) mod clients;
pub(crate) mod suite;

use crate::{assert_contains, reported_runs, run_fake_suite, temp_dir, text};
use scenario::Abort;
use std::hint::black_box;
use std::time::Duration;

tests! {
    violation_report_is_complete,
    stub_report_is_one_line,
    a_panic_shows_the_last_events_of_its_server,
    a_panic_in_a_library_names_its_caller,
    the_failing_step_shows_its_fields,
    fields_may_contain_any_text,
    a_request_without_an_answer_shows_what_stranded_it,
    a_missing_leader_is_explained,
    a_waiting_client_shows_its_last_attempt,
    a_false_acknowledgement_is_data_loss,
    an_expectation_shows_its_witness,
    kit_panics_are_reported_as_kit_bugs,
    irreproducible_runs_show_the_difference,
    passing_but_irreproducible_runs_fail,
    unmet_expectations_show_elections_not_heartbeats,
    invalid_actions_are_not_reported_as_panics,
    an_unanswered_request_explains_a_failure_but_causes_none,
    rules_that_are_not_exercised_fail,
    rules_that_cannot_be_exercised_are_kit_bugs,
    every_report_fits_a_screen,
    every_rule_has_a_complete_report,
}

/// Returns the report of this scenario and seed, with the path of the trace directory replaced by
/// `TRACES`.
fn report(scenario: &str, seed: u64) -> String {
    let traces = temp_dir();
    let seed = seed.to_string();
    let output = run_fake_suite(
        &["--raftlab", "run", "--names", scenario, "--seed", &seed],
        &[],
        traces.path(),
    );
    let output = text(&output.stdout);
    // A scenario may print text before the first output line.
    let line =
        output.find("{\"type\"").and_then(|at| output[at..].lines().next()).unwrap_or_default();
    let line: serde_json::Value = serde_json::from_str(line).expect("a JSON line");
    let report = line["report"].as_str().unwrap_or_default();
    report.replace(&traces.path().display().to_string(), "TRACES")
}

/// Returns the report without its line breaks.
fn join_lines(report: &str) -> String {
    report.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn violation_report_is_complete() {
    let expected = "\
lab2a_02_two_leaders, seed 3, failed

  tried       Three servers elect a leader within 5 s, and it stays the leader
              (§5.2).
";
    let rest = "
  state       s1  leader         t1   vote s1
              s2  follower       t1   vote s1
              s3  leader         t1   vote s3
  seed        3
  replay      cargo labs replay lab2a_02_two_leaders 3
  explain     cargo tracecheck explain E6
  trace       TRACES/lab2a_02_two_leaders-3.jsonl
  view        cargo tracecheck view TRACES/lab2a_02_two_leaders-3.jsonl --open
  log         cargo tracecheck log TRACES/lab2a_02_two_leaders-3.jsonl
";
    let report = report("lab2a_02_two_leaders", 3);
    assert!(report.starts_with(expected) && report.ends_with(rest), "{report}");
    // The judge's messages are covered by the judge's own tests. This only checks that they are
    // included.
    let parts =
        ["\n  happened    ", "\n  should      ", "\n  rule        E6 (Raft Figure 3): ", "\n  > "];
    let offsets = parts
        .map(|part| report.find(part).unwrap_or_else(|| panic!("{part:?} is missing in {report}")));
    assert!(offsets.is_sorted(), "the sections are in the wrong order: {report}");
}

fn stub_report_is_one_line() {
    let line = "not implemented: lab2a: become_leader: you lead: send heartbeats at once (§5.2) \
                (raft/src/core/election.rs:72)";
    assert_eq!(report("lab2a_04_stub", 0), line);
}

fn a_panic_shows_the_last_events_of_its_server() {
    let report = report("lab2a_05_panics", 0);
    let expected = "panicked s2 at 0.420 s: index out of bounds: the len is 3 but the index is 3 \
                    location raft/src/core/election.rs:88 ";
    assert!(join_lines(&report).contains(expected) && report.contains("votes for s1"), "{report}");
}

fn a_panic_in_a_library_names_its_caller() {
    let calls: [(u32, fn()); 2] = [
        (line!(), || _ = black_box(Duration::ZERO) - Duration::from_secs(1)),
        (line!(), || _ = black_box(2_u32).pow(40)),
    ];
    for (line, call) in calls {
        let Err(Abort::Panic { place, .. }) = scenario::run_standalone(call) else {
            panic!("line {line} should panic");
        };
        assert_eq!(place, format!("{}:{line}", file!()));
    }
}

/// Returns the reports of a scenario in [`suite`] for the first `COUNT` seeds.
fn suite_reports<const COUNT: usize>(scenario: &str) -> [String; COUNT] {
    let arguments = ["--raftlab", "run", "--names", scenario, "--seeds", &COUNT.to_string()];
    let output = run_fake_suite(&arguments, &[("RAFTLAB_FAKE", "reports")], temp_dir().path());
    let reports = reported_runs(&output).into_iter().map(|run| run.report.unwrap_or_default());
    Vec::from_iter(reports).try_into().unwrap_or_else(|_| panic!("{}", text(&output.stderr)))
}

/// Returns the report of a scenario in [`suite`].
fn suite_report(scenario: &str, seed: u64) -> String {
    let arguments = ["--raftlab", "run", "--names", scenario, "--seed", &seed.to_string()];
    let output = run_fake_suite(&arguments, &[("RAFTLAB_FAKE", "reports")], temp_dir().path());
    reported_runs(&output).remove(0).report.unwrap_or_default()
}

fn the_failing_step_shows_its_fields() {
    let [witnessed, panicked] = suite_reports("lab2a_01_fields");
    let expected = r#"
  fields      s1's step at 0.003 s; * marks what it changed
              input: 3
            * votes: {s1, s2} → {s1, s2, s3}
            * log: [1 × {term: 0, …}, 1 × {term: 1, …}] → [1 × {term: 0, …},
              2 × {term: 1, …}]
            * next: {s2: 1, s3: 2 → 3}
              applied: 0, name: "a, {b", data: [20 items]
  state  "#;
    assert_contains(&witnessed, expected);
    let expected =
        "fields s1 before the step that panicked input: 3 applied: 0, votes: {s1, s2}, name:";
    assert_contains(&join_lines(&panicked), expected);

    for (report, [.., change]) in suite_reports::<4>("lab2a_03_designs").iter().zip(suite::DESIGNS)
    {
        assert_contains(report, change);
    }
}

fn fields_may_contain_any_text() {
    for (seed, report) in suite_reports::<100>("lab2a_04_noise").iter().enumerate() {
        let is_well_formed = seed.is_multiple_of(2);
        assert_contains(report, if is_well_formed { "* term: 1 → 2" } else { "input:" });
    }
}

fn a_request_without_an_answer_shows_what_stranded_it() {
    for report in suite_reports::<2>("lab3a_01_stranded") {
        for part in [
            "c1/7 (`put k = \"v\"`) was invoked at 0.390 s. It reached s2 at 0.420 s, which has not",
            "^ forwarded to s1",
            "^ s1 is no longer",
            "^ knows that s3 is",
            "operation c1/7: It has not returned when the trace ends",
            ".jsonl c1/7",
        ] {
            assert_contains(&join_lines(&report), part);
        }
    }
}

fn a_missing_leader_is_explained() {
    let causes = ["In 2 elections for terms 2–3", "s1, s2 and s3 did not ask for votes"];
    for (report, cause) in suite_reports::<2>("lab2a_02_leaderless").into_iter().zip(causes) {
        for part in ["election There has been no leader since", cause, "tracecheck elections"] {
            assert_contains(&join_lines(&report), part);
        }
    }
}

fn a_waiting_client_shows_its_last_attempt() {
    for (messages, sentence, note) in [
        (0, "c1 has made no attempt since.", "^ not returned"),
        (1, "its only attempt to s1 at 0.100 s. In the 1.900 s since, it", "^ the last attempt"),
        (2, "a response at 0.200 s. It has made no attempt in the 1.800 s", "^ the last response"),
        (19, "the last of 10 attempts to s1 at 1.900 s. In the 0.100 s", "^ the last attempt"),
    ] {
        let report = join_lines(&suite_report("lab3a_02_waiting", messages));
        assert_contains(&report, sentence);
        assert_contains(&report, note);
    }
}

fn a_false_acknowledgement_is_data_loss() {
    acknowledgements::assert_cases();
}

fn an_expectation_shows_its_witness() {
    let report = report("lab2a_03_stays_leader", 0);
    let expected = "happened s1 led term 1 for 0.2 s only should The first leader should lead for \
                    2 s more, since nothing failed (§5.2).";
    assert!(join_lines(&report).contains(expected) && !report.contains("\n  rule  "), "{report}");
    assert_contains(&report, "^ s1 learns of term 2 here");
}

fn kit_panics_are_reported_as_kit_bugs() {
    let report = report("lab2a_06_kit", 2);
    let expected = "The test kit itself panicked: the network lost a task (labs/scenario/";
    assert!(
        join_lines(&report).contains(expected) && report.contains("not in your code"),
        "{report}"
    );
}

fn irreproducible_runs_show_the_difference() {
    let report = report("lab2a_07_unsteady", 0);
    let joined = join_lines(&report);
    assert!(
        joined.starts_with("lab2a_07_unsteady, seed 0, failed and is not reproducible here"),
        "{report}"
    );
    assert_contains(
        &joined,
        "The first 15 records are the same. Then the first run has s3#3 at 0.420 s:",
    );
    // The report lists possible causes if the platform is fully protected, and names the missing
    // protection otherwise.
    assert!(joined.contains("a static") || joined.contains("HashMap"), "{report}");
}

fn passing_but_irreproducible_runs_fail() {
    let report = report("lab2b_03_passes_unsteadily", 7);
    assert!(
        report.starts_with("lab2b_03_passes_unsteadily, seed 7, is not reproducible here\n"),
        "{report}"
    );
    for part in [
        "The same seed should always give the same run",
        "The first",
        "why ",
        "trace TRACES/lab2b_03",
    ] {
        assert!(join_lines(&report).contains(part), "{part:?} is missing in {report}");
    }
}

fn unmet_expectations_show_elections_not_heartbeats() {
    let report = report("lab2b_04_nobody_leads", 0);
    let count_rows = |text: &str| report.lines().filter(|line| line.contains(text)).count();
    assert_eq!(
        (count_rows("election timeout"), count_rows("requests pre-votes")),
        (5, 5),
        "the last ten: {report}"
    );
    // The witness itself is preserved.
    assert_contains(&report, "^ follows in term 1, under s1");
    let end =
        "\n  state       s3  follower of s1 t1   vote -\n              s1, s2 played by the test\n";
    assert_contains(&report, end);
}

fn an_unanswered_request_explains_a_failure_but_causes_none() {
    let failed = join_lines(&report("lab2c_09_unanswered", 3));
    assert_contains(&failed, "s3 received a RequestVote RPC from s1, but left it unanswered");
    assert!(!failed.contains("E6"), "{failed}");
    assert_eq!(report("lab2c_09_unanswered", 0), "");
}

fn invalid_actions_are_not_reported_as_panics() {
    let report = report("lab2b_05_absurd", 0);
    let expected = "invalid Your Raft core requested an invalid action: it answered a call twice \
                    (s2 at 0.420 s). ";
    assert!(join_lines(&report).contains(expected), "{report}");
    assert!(
        !report.contains("panicked"),
        "the report must not show a location in the kit: {report}"
    );
    assert!(
        !report.contains("driver.rs"),
        "the report must not show a location in the kit: {report}"
    );
}

fn rules_that_are_not_exercised_fail() {
    let report = report("lab2a_08_vacuous", 0);
    let joined = join_lines(&report);
    assert_contains(
        &joined,
        "This scenario must exercise E10, but nothing in the run triggered it.",
    );
}

fn rules_that_cannot_be_exercised_are_kit_bugs() {
    let ungraded = join_lines(&suite_report("lab2a_05_ungraded_rule", 0));
    assert_contains(&ungraded, "E12, which graded tests ignore. This is a bug in the kit");

    let unknown = join_lines(&suite_report("lab2a_06_unknown_rule", 0));
    assert_contains(&unknown, "E99, but there is no such rule. This is a bug in the kit");
}

fn every_report_fits_a_screen() {
    for scenario in crate::fake::scenarios() {
        let report = report(scenario.name, 9);
        // The line that reports a stub has no length limit.
        if !report.starts_with("not implemented") {
            assert_fits_a_screen(&report);
        }
    }
}

/// At most 40 lines of 80 columns. Lines with a path may be longer.
fn assert_fits_a_screen(report: &str) {
    let lines = report.lines().filter(|line| !line.contains("TRACES"));
    let max_width = lines.map(|line| line.chars().count()).max().unwrap_or(0);
    assert!(max_width <= 80, "{max_width} columns:\n{report}");
    assert!(report.lines().count() <= 40, "{} lines:\n{report}", report.lines().count());
}

/// One rule of each kind. Their reports are stored as golden files.
const GOLDEN_RULES: [&str; 6] = ["S1", "C1", "E6", "D1", "L4", "K3"];

/// The report for every rule's example fits on a screen, names the rule, describes the correct
/// behaviour, and marks the events that prove the violation. To accept a change to the golden
/// reports, read them as a student would and run `RAFTLAB_UPDATE_GOLDEN=1 cargo test -p scenario
/// every_rule`.
fn every_rule_has_a_complete_report() {
    let traces = temp_dir();
    let count = tracecheck::rules().len().to_string();
    let run = ["--raftlab", "run", "--names", "lab3a_01_every_rule", "--seeds", &count];
    let output = text(&run_fake_suite(&run, &[], traces.path()).stdout);
    let mut page = String::new();
    for (line, rule) in output.lines().zip(tracecheck::rules()) {
        let line: serde_json::Value = serde_json::from_str(line).expect("a JSON line");
        let report = line["report"].as_str().unwrap_or_default();
        assert_eq!(line["cause"]["rule"], rule.id, "{report}");
        assert_fits_a_screen(&report.replace(&traces.path().display().to_string(), "TRACES"));
        for part in [
            "\n  happened    ",
            "\n  should      ",
            &format!("\n  rule        {} (", rule.id),
            "\n  > ",
        ] {
            assert!(report.contains(part), "{part:?} is missing in {report}");
        }
        if GOLDEN_RULES.contains(&rule.id) {
            // The commands at the end are the same for all rules, and tested above.
            let excerpt = report.split("\n  seed  ").next().unwrap_or_default();
            let excerpt = excerpt.find("  happened").map_or(excerpt, |at| &excerpt[at..]);
            page.push_str(&format!("## {}\n\n{excerpt}\n\n", rule.id));
        }
    }
    crate::assert_golden("tests/reports/rules.txt", &page);
}
