//! Real servers that were killed or restarted, which their traces do not record.

use crate::command::Cli;
use crate::script::{Script, s};
use serde_json::{Value, json};
use std::fs;
use tracecheck::schema::Event;

const SECOND: u64 = 1_000_000_000;

/// Returns the statistics of a run on real clocks.
fn stats(script: &Script) -> Value {
    let cli = Cli::new();
    let path = cli.file("run.jsonl", script.clone().on_real_clocks().text());
    cli.run(&["stats", "--format", "json", &path]).json()[0]["stats"].take()
}

#[test]
fn a_killed_leader_is_down_from_its_last_record() {
    let last_ns = Script::with_leader().last().t_ns - 1_000_000;
    for restarts in [false, true] {
        let stats = stats(&Script::with_killed_leader(restarts));
        assert_eq!(stats["crashes"], 1);
        assert_eq!(stats["leaders"][0]["untilNs"], last_ns);
        assert_eq!(stats["leaders"][1]["untilNs"], Value::Null);
        assert_eq!(stats["events"].get("Crash"), None);
    }
}

#[test]
fn log_and_exports_show_the_outage() {
    let cli = Cli::new();
    let path = cli.file("run.jsonl", Script::with_killed_leader(true).on_real_clocks().text());
    let log = cli.run(&["log", "--all", "--node", "s1", &path]).out;
    let rows: Vec<&str> = log.lines().rev().take(3).map(|line| &line[10..]).collect();
    assert_eq!(rows, ["starts in t1", "✗ down: its trace ends here", "LEADER t1"], "{log}");

    let export = |tool: &str| {
        let output = cli.file("export", "");
        cli.run(&["export", "--for", tool, &path, "--output", &output]);
        fs::read_to_string(output).expect("the export was written")
    };
    assert_eq!(export("shiviz").matches("✗ down").count(), 1);
    let spans: Value = serde_json::from_str(&export("otlp")).expect("it is JSON");
    let span = &spans["resourceSpans"][0]["scopeSpans"][0]["spans"][0];
    assert_eq!([&span["name"], &span["status"]["code"]], [&json!("down"), &json!(2)]);
    let time = |field: &str| span[field].as_str().and_then(|time| time.parse::<u64>().ok());
    let (from, to) = time("startTimeUnixNano").zip(time("endTimeUnixNano")).expect("times");
    assert_eq!((to - from) / SECOND, 5);
}

#[test]
fn a_quick_restart_is_a_crash() {
    let mut script = Script::with_leader();
    script.new_incarnation(s(3)).start(3).heartbeat(1, 2, 1);
    assert_eq!(stats(&script)["crashes"], 1);
}

#[test]
fn stopping_the_whole_cluster_is_not_a_crash() {
    let mut script = Script::with_leader();
    script.timeout(2).last().t_ns += SECOND;
    assert_eq!(stats(&script)["crashes"], 0);
    assert_eq!(stats(&script)["leaders"][0]["untilNs"], Value::Null);

    script.later(60, |script| {
        script.each(1..=3, |script, number| script.new_incarnation(s(number)).start(number));
    });
    let stats = stats(&script);
    assert_eq!(stats["crashes"], 0);
    assert!(stats["leaders"][0]["untilNs"].as_u64().is_some_and(|until| until < SECOND));
}

#[test]
fn a_clock_that_is_behind_is_not_a_crash() {
    let mut script = Script::with_leader();
    script.heartbeat(1, 3, 1);
    for record in script.records.iter_mut().filter(|record| record.server() != Some(s(3))) {
        record.t_ns += 60 * SECOND;
    }
    assert_eq!(stats(&script)["crashes"], 0);
}

#[test]
fn a_silent_node_of_a_project_is_down_only_if_calls_to_it_fail() {
    let mut script = Script::of(3);
    script.each(1..=3, |script, number| script.emit(s(number), Event::NodeStart {}));
    let (method, error) = ("ping".to_owned(), "connection refused".to_owned());
    let failure = Event::RpcFailed { to: s(2).into(), method, error };
    script.later(5, |script| {
        script.emit(s(1), failure.clone());
    });
    assert_eq!(stats(&script)["crashes"], 0);
    script.later(10, |script| {
        script.emit(s(1), failure);
    });
    assert_eq!(stats(&script)["crashes"], 1);
}
