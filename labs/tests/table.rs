//! Tests of the output of `cargo labs run`: the table and the reports below it.

use labs::table::{Row, abbreviate_rules, abbreviate_seeds};
use scenario::line::{Listed, RunLine, RunVerdict};

fn render_results(rows: &[Row]) -> String {
    labs::run::render_results("no book".as_ref(), rows)
}

fn row(name: &str, runs: &[(u64, RunVerdict)], rules: &[&str], report: &str) -> Row {
    let to_run_line = |(seed, verdict): &(u64, RunVerdict)| RunLine {
        scenario: name.to_owned(),
        seed: *seed,
        verdict: *verdict,
        virtual_ns: 2_040_000_000 + seed * 10_000_000,
        rpcs: 86 + seed,
        bytes: 900,
        events: 529,
        rules: rules.iter().map(|id| ((*id).to_owned(), 3)).collect(),
        hash: None,
        cause: None,
        key: None,
        report: (*verdict != RunVerdict::Pass).then(|| report.to_owned()),
        trace: None,
        wall_us: None,
    };
    let scenario = Listed {
        name: name.to_owned(),
        part: "lab2a".to_owned(),
        sentence: "A leader is elected.".to_owned(),
        source: "§5.2".to_owned(),
        points: 10,
        rules: vec![],
        seeded: true,
    };
    Row { scenario, runs: runs.iter().map(to_run_line).collect() }
}

#[test]
fn failures_are_shown_with_their_reports() {
    use RunVerdict::{Fail, NotReproducible, Pass};
    let rules = [
        "E1", "E2", "E3", "E4", "E6", "E8", "E10", "S1", "S2", "S3", "T1", "L1", "L3", "L5", "D1",
        "C1", "C2",
    ];
    let rows = [
        row("lab2a_01_first_leader", &[(0, Pass), (1, Pass)], &["E1", "E2", "E3", "E6"], ""),
        row(
            "lab2a_05_deaf",
            &[(0, Pass), (1, Fail), (2, NotReproducible)],
            &rules,
            "lab2a_05_deaf, seed 1, failed\n\n  broke\n",
        ),
        row(
            "lab2a_06_stub",
            &[(0, Fail), (1, Fail)],
            &[],
            "not implemented: lab2a: vote: vote once (election.rs:3)",
        ),
        row(
            "lab2a_07_too",
            &[(0, Fail)],
            &[],
            "not implemented: lab2a: vote: vote once (election.rs:3)",
        ),
    ];
    let expected = "\
test                     passed   time  RPCs  rules checked
lab2a_01_first_leader       2/2  2.0 s    86  E1–E3 E6
lab2a_05_deaf          FAIL 1/3  2.0 s    87
lab2a_06_stub          FAIL 0/2  2.0 s    86
lab2a_07_too           FAIL 0/1  2.0 s    86

passed  Runs that passed, each with a different seed. Scripted tests run once.
time    Simulated time of an average run. It takes far less real time.
RPCs    Requests on the simulated network in an average run. Scripts bypass it.
rules   What must hold in every run. See `cargo tracecheck explain E1`.

lab2a_05_deaf, seed 1, failed

  broke
  also fails with seed 2

not implemented: lab2a: vote: vote once (election.rs:3)
  stops lab2a_06_stub, lab2a_07_too

8 runs simulated 16 s and checked 17 rules.
3 of 4 tests failed.
";
    assert_eq!(render_results(&rows), expected);
}

#[test]
fn only_the_first_report_is_shown() {
    let failed =
        |name, seed| row(name, &[(seed, RunVerdict::Fail)], &[], &format!("{name}\n\n  broke"));
    let out = render_results(&[failed("lab2b_01_late", 4), failed("lab2a_09_early", 0)]);
    let expected = "\nlab2a_09_early\n\n  broke\n\nTo see the other reports:\n  cargo labs replay \
                    lab2b_01_late 4\n\n2 runs";
    assert!(out.contains(expected), "{out}");
}

#[test]
fn long_lists_of_rules_are_wrapped() {
    let rules: Vec<String> = (1..60).step_by(2).map(|number| format!("E{number}")).collect();
    let rules: Vec<&str> = rules.iter().map(String::as_str).collect();
    let out =
        render_results(&[row("lab2a_17_lossy_network", &[(0, RunVerdict::Pass)], &rules, "")]);
    assert!(out.lines().all(|line| line.chars().count() <= 80), "{out}");
    assert!(out.contains("E1 E3 E5") && out.contains(" E59\n"), "{out}");
    assert!(
        out.ends_with("\n1 run simulated 2 s and checked 30 rules.\nThe test passed.\n"),
        "{out}"
    );
}

#[test]
fn seeds_are_abbreviated() {
    let expected = "1–3, 5, 7, 8, 20–22, 18446744073709551615";
    assert_eq!(abbreviate_seeds(&[1, 2, 3, 5, 7, 8, 20, 21, 22, u64::MAX]), expected);
    assert_eq!(abbreviate_seeds(&[]), "");
    let all_failed: Vec<(u64, RunVerdict)> = (0..50).map(|seed| (seed, RunVerdict::Fail)).collect();
    let out = render_results(&[row("lab2a_05_deaf", &all_failed, &[], "failed\n\n  broke")]);
    assert!(out.contains("\n  also fails with seeds 1–49\n"), "{out}");
    let alternating: Vec<(u64, RunVerdict)> =
        (0..50).map(|seed| (seed * 2, RunVerdict::Fail)).collect();
    let out = render_results(&[row("lab2a_05_deaf", &alternating, &[], "failed\n\n  broke")]);
    assert!(out.lines().all(|line| line.chars().count() <= 80) && out.contains("\n    "), "{out}");
}

#[test]
fn rule_ids_are_abbreviated() {
    let abbreviate = |ids: &[&str]| abbreviate_rules(ids.iter().copied());
    assert_eq!(abbreviate(&["E10", "E2", "E1", "E3", "L1", "L2"]), "E1–E3 E10 L1 L2");
    assert_eq!(abbreviate(&["E1", "E1", "any", "C1"]), "C1 E1 any");
    assert_eq!(abbreviate(&[]), "");
}
