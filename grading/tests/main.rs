//! Black-box tests of `cargo kit` that do not build mutants.

mod book;
mod cli;
mod combined;
mod corpus;
mod edit;
mod log;
mod matrix;
mod modules;
mod page;
mod reports;
mod source_check;
mod steps;
mod tidy;

use grading::corpus::Mutant;
use grading::edit::Edit;
use grading::json_lines::{Finding, Header, MutantLine, MutantVerdict, Observation};
use labs::files::Files;
use scenario::line::{Cause, CauseKind, Listed};
use std::path::Path;
use std::sync::LazyLock;

fn root() -> &'static Path {
    testkit::workspace_root()
}

/// Returns the files of the workspace.
fn files() -> Files {
    static FILES: LazyLock<Files> =
        LazyLock::new(|| labs::kit_files::read(root()).expect("the workspace is readable"));
    FILES.clone()
}

fn edit() -> Edit {
    Edit { item: "vote".to_owned(), old: "yes".to_owned(), new: "no".to_owned(), package: None }
}

fn mutant(id: &str, expect: &[&str]) -> Mutant {
    Mutant {
        id: id.to_owned(),
        package: "raft".to_owned(),
        description: "A server votes again in a term in which it has already voted.".to_owned(),
        paper: "§5.2".to_owned(),
        expect: expect.iter().map(|name| (*name).to_owned()).collect(),
        equivalent: expect.is_empty().then(|| "Nothing reads it.".to_owned()),
        exempt_in_paper_mode: None,
        part: None,
        kit: false,
        explore: None,
        edits: vec![edit()],
    }
}

fn header() -> Header {
    let names =
        ["lab2a_01_first_leader", "lab2a_02_votes_once", "lab2b_01_agree", "lab2b_05_figure8"];
    Header {
        points: [("lab2a_02_votes_once".to_owned(), 2), ("lab2b_05_figure8".to_owned(), 5)].into(),
        package: "raft".to_owned(),
        command: "cargo kit mutants".to_owned(),
        commit: Some("c0ffee1".to_owned()),
        seeds: 10,
        scenarios: names.map(str::to_owned).to_vec(),
        unseeded: vec!["lab2a_02_votes_once".to_owned()],
    }
}

fn rule_finding(scenario: &str, seeds: u64, rule: &str) -> Finding {
    let message = format!("{rule} was broken.");
    let cause = Cause {
        kind: CauseKind::Rule,
        rule: Some(rule.to_owned()),
        sentence: message,
        loses_data: false,
    };
    Finding {
        scenario: scenario.to_owned(),
        seeds,
        observation: Observation::Failed(cause),
        report: None,
    }
}

fn expectation_finding(scenario: &str, seeds: u64) -> Finding {
    let message = "No leader was elected for 5 s.".to_owned();
    let cause =
        Cause { kind: CauseKind::Expectation, rule: None, sentence: message, loses_data: false };
    Finding {
        scenario: scenario.to_owned(),
        seeds,
        observation: Observation::Failed(cause),
        report: None,
    }
}

/// Returns the scenarios of [`header`].
fn listed_tests() -> Vec<Listed> {
    let Header { scenarios, points, .. } = header();
    let listed = |name: String| Listed {
        part: name[..5].to_owned(),
        points: points.get(&name).copied().unwrap_or(0),
        name,
        sentence: String::new(),
        source: String::new(),
        rules: Vec::new(),
        seeded: true,
    };
    scenarios.into_iter().map(listed).collect()
}

fn line(id: &str, verdict: MutantVerdict, findings: Vec<Finding>) -> MutantLine {
    MutantLine {
        costs: grading::costs::by_part(&listed_tests(), &findings),
        luck: None,
        id: id.to_owned(),
        package: "raft".to_owned(),
        verdict,
        seeds: findings.iter().filter(|finding| finding.kills()).map(|finding| finding.seeds).min(),
        expect: vec!["E3".to_owned()],
        as_expected: true,
        equivalent: false,
        exempt: None,
        part: None,
        findings,
        skipped: None,
        compiler_output: None,
        build_ms: 1_400,
        run_ms: 2_000,
    }
}
