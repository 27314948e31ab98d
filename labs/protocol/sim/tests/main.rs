//! Tests small projects as their authors would, and reads the reports.
//!
//! The program starts itself for each [`Case`], and then is that project's test program.

mod causes;
mod faults;
mod libraries;
mod models;
mod node;
mod original;
mod reports;
mod rules;
mod tables;
mod tcp;

use libtest_mimic::{Arguments, Trial};
use protocol::Node;
use protocol_sim::{Rule, Test};
use std::process::{Command, ExitCode};
use std::time::Duration;

const CASE_VARIABLE: &str = "PROTOCOL_CASE";

/// A project with one test, and what should come of it.
struct Case {
    test: Test,
    start: fn(Node),
    rules: Vec<Rule>,
    seeds: u32,
    environment: &'static [(&'static str, &'static str)],
    /// Phrases of the report. If there are none, the test must pass.
    report: &'static [&'static str],
}

impl Case {
    /// Returns a case whose servers do nothing, and which must pass with one seed.
    fn new(test: Test) -> Case {
        Case { test, start: |_| {}, rules: Vec::new(), seeds: 1, environment: &[], report: &[] }
    }

    fn check(&self) {
        let output = Command::new(std::env::current_exe().expect("the program has a path"))
            .env(CASE_VARIABLE, self.test.name())
            .env("RAFTLAB_SEEDS", self.seeds.to_string())
            .envs(self.environment.iter().copied())
            .output()
            .expect("the program starts");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let text = judge_saved_trace(&text) + &text;
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(output.status.success(), self.report.is_empty(), "{text}");
        for phrase in self.report {
            assert!(words.contains(phrase), "the report lacks `{phrase}`:\n{text}");
        }
    }
}

/// Returns the project's verdicts on the trace that a report names, as `offline: RULE FAIL.`
fn judge_saved_trace(report: &str) -> String {
    let Some(path) = report.lines().find_map(|line| line.strip_prefix("  trace  ")) else {
        return String::new();
    };
    let root = testkit::workspace_root();
    let text = std::fs::read_to_string(root.join(path.trim())).expect("the trace exists");
    let (_, verdicts) = tracecheck::judge_text(&text).expect("it is a trace");
    assert!(verdicts.failed().next().is_some(), "the saved trace does not fail:\n{report}");
    let own = verdicts.iter().filter(|(rule, _)| tracecheck::rule(rule.id).is_none());
    own.map(|(rule, verdict)| format!("offline: {} {}.\n", rule.id, verdict.word())).collect()
}

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn main() -> ExitCode {
    if std::env::var_os(tcp::NODE_VARIABLE).is_some() {
        return tcp::run_node();
    }
    if let Some(code) = original::run_child() {
        return code;
    }
    let modules = [
        causes::cases,
        faults::cases,
        libraries::cases,
        models::cases,
        node::cases,
        original::cases,
        reports::cases,
        rules::cases,
        tables::cases,
    ];
    let mut cases = modules.into_iter().flat_map(|cases| cases());
    if let Ok(name) = std::env::var(CASE_VARIABLE) {
        let case = cases.find(|case| case.test.name() == name).expect("the case exists");
        return protocol_sim::main(case.start, case.rules, vec![case.test]);
    }
    let trial = |case: Case| {
        Trial::test(case.test.name(), move || {
            case.check();
            Ok(())
        })
    };
    let tcp = Trial::test("tcp_server_calls_client", || {
        tcp::server_calls_client();
        Ok(())
    });
    let trials = cases.map(trial).chain([tcp]).chain(original::trials());
    libtest_mimic::run(&Arguments::from_args(), trials.collect()).exit_code()
}
