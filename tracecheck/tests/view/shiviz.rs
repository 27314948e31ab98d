//! The ShiViz log, parsed the same way ShiViz parses it.

use super::violating_trace;
use crate::command::Cli;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use testkit::browser::Browser;

/// Returns the preamble and the log, as ShiViz extracts them from a file: the first line is the
/// regular expression, and the second line, which would hold the delimiter between runs, is empty.
fn export_trace() -> (String, String, usize) {
    let cli = Cli::new();
    let script = violating_trace("E3");
    let trace = cli.file("run.jsonl", script.text());
    let output = cli.run(&["export", &trace]);
    assert_eq!((output.code, output.err.as_str()), (0, ""));
    let text =
        fs::read_to_string(trace.replace(".jsonl", ".shiviz.log")).expect("the log was written");
    let mut parts = text.splitn(3, '\n');
    let mut next_part = || parts.next().expect("the log has more lines").to_owned();
    let expression = next_part();
    let delimiter = next_part();
    let log = next_part();
    assert_eq!(delimiter, "");
    (expression, log, script.records.len())
}

pub(crate) fn every_record_is_in_the_log_with_a_correct_clock() {
    let (_, log, records) = export_trace();
    let lines: Vec<&str> = log.lines().collect();
    assert_eq!(lines.len(), 2 * records);
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for pair in lines.chunks(2) {
        let (host, clock) = pair[0].split_once(' ').expect("the line has a host and a clock");
        let clock: BTreeMap<String, u64> =
            serde_json::from_str(clock).expect("the clock is valid JSON");
        let count = counts.entry(host).or_default();
        *count += 1;
        assert_eq!(clock[host], *count, "{}", pair[0]);
        let is_known = |(other, seen): (&String, &u64)| {
            other == host || counts.get(&**other).is_some_and(|total| seen <= total)
        };
        assert!(
            clock.iter().all(is_known),
            "{} has a clock with events that have not happened",
            pair[0]
        );
    }
}

pub(crate) fn the_expression_matches_every_record_in_a_browser() {
    let mut browser = Browser::start();
    let (expression, log, records) = export_trace();
    let matches = browser.eval(&format!(
        "[...{}.matchAll(new RegExp({}, 'gm'))].map(({{ groups }}) => [groups.host, groups.clock, \
         groups.event])",
        json!(log.trim()),
        json!(format!("^{expression}$")),
    ));
    let matches: Vec<Value> = matches.as_array().expect("a list").clone();
    assert_eq!(matches.len(), records);
    let has_event =
        |event: &str| matches.iter().any(|groups| groups[0] == "s2" && groups[2] == event);
    assert!(has_event("votes for s1 t4") && has_event("votes for s3 t4"), "{matches:?}");
}
