//! `tracecheck check --merge`: the files of one run, one per process.

use crate::command::{Cli, CliOutput};
use crate::script::{Script, s};
use std::collections::BTreeMap;
use tracecheck::schema::{Header, Node, Record, RunId, write_header, write_record};

pub(crate) fn text<'a>(header: &Header, records: impl IntoIterator<Item = &'a Record>) -> String {
    let mut out = Vec::new();
    write_header(header, &mut out);
    for record in records {
        write_record(record, &mut out);
    }
    String::from_utf8(out).expect("a trace is valid UTF-8")
}

/// Writes one file per process: one for each incarnation of a server, and one for the controller
/// and the network.
pub(crate) fn split(cli: &Cli, script: &Script) -> Vec<String> {
    let mut processes: BTreeMap<(Node, u32), Vec<&Record>> = BTreeMap::new();
    for record in &script.records {
        let node = if record.at.node == Node::Net { Node::Run } else { record.at.node };
        processes.entry((node, record.at.inc)).or_default().push(record);
    }
    let write_file = |((node, inc), records): ((Node, u32), Vec<&Record>)| {
        cli.file(&format!("{node}-{inc}.jsonl"), text(&script.header, records))
    };
    processes.into_iter().map(write_file).collect()
}

fn merge(cli: &Cli, files: &[String], extra_args: &[&str]) -> CliOutput {
    let mut args = vec!["check", "--merge"];
    args.extend(extra_args);
    args.extend(files.iter().map(String::as_str));
    cli.run(&args)
}

/// s1 replicates an entry to s2 and commits it, is killed before writing a final record, and
/// restarts. Then s2 becomes the leader.
pub(crate) fn killed() -> Script {
    let entries = [(1, 1, 0), (2, 1, 12)];
    let mut script = Script::committed(&entries);
    script.heartbeat(1, 2, 1).learn_commit(2, 1, &entries[..1]).new_incarnation(s(1)).start(1);
    script.restored(1, (1, Some(s(1))), (0, 0), &entries).heartbeat(2, 3, 1).end()
}

#[test]
fn files_of_one_run_are_judged_together() {
    let cli = Cli::new();
    let mut script = Script::committed(&[(1, 1, 0), (2, 1, 12)]);
    let mut files = split(&cli, &script.heartbeat(1, 2, 1).learn_commit(2, 1, &[(1, 1, 0)]).end());
    for _ in 0..files.len() {
        files.rotate_left(1);
        let CliOutput { code, out, err } = merge(&cli, &files, &[]);
        assert_eq!((code, err.as_str()), (0, ""), "{out}");
        assert!(
            out.contains("L3  pass            2") && out.contains("L4  pass            1"),
            "{out}"
        );
    }
    assert_ne!(cli.run(&["check", &files[0]]).code, 0, "a single file is not a complete run");
}

#[test]
fn violations_are_reported_with_their_file() {
    let cli = Cli::new();
    let files =
        split(&cli, &Script::with_leader().write(1, &[(1, 1, 0)]).commit(1, 1, &[(1, 1, 0)]).end());
    let CliOutput { code, out, .. } = merge(&cli, &files, &[]);
    assert_eq!(code, 1);
    assert!(out.contains("s1-1.jsonl, line 12:\nL3 s1 committed entry 1"), "{out}");
    let values = merge(&cli, &files, &["--format", "json"]).json();
    let rules = values[0]["rules"].as_array().expect("a list");
    let violated_rule =
        rules.iter().find(|rule| rule["rule"] == "L3").expect("there is a verdict for L3");
    assert!(
        violated_rule["file"].as_str().is_some_and(|file| file.ends_with("s1-1.jsonl")),
        "{violated_rule}"
    );
    assert_eq!(violated_rule["line"], 12);
}

#[test]
fn headers_must_agree() {
    let cli = Cli::new();
    let script = Script::started(3).end();
    type Change = fn(&mut Header);
    let changes: [(&str, Change); 4] = [
        ("run", |header| header.run = RunId { name: "other".to_owned(), seed: 1 }),
        ("set of servers", |header| header.servers.truncate(2)),
        ("set of voters", |header| header.voters.truncate(2)),
        ("durability setting", |header| header.durability = tracecheck::schema::Durability::Real),
    ];
    let first = cli.file("first.jsonl", script.text());
    for (field, change) in changes {
        let mut header = script.header.clone();
        change(&mut header);
        let other = cli.file("other.jsonl", text(&header, []));
        let CliOutput { code, err, .. } = cli.run(&["check", "--merge", &first, &other]);
        assert_eq!((code, err.lines().count()), (2, 1), "{err}");
        assert!(err.contains(&format!("other.jsonl: the {field} does not match")), "{err}");
    }
    let CliOutput { code, err, .. } = cli.run(&["check", "--merge", &first, "nowhere.jsonl"]);
    assert_eq!(code, 2, "{err}");
}

/// A killed process's file is sufficient if nothing depends on its missing records.
#[test]
fn files_of_killed_processes_may_be_incomplete() {
    let cli = Cli::new();
    let files = split(&cli, &killed());
    let first =
        files.iter().position(|path| path.ends_with("s1-1.jsonl")).expect("s1 has a first file");
    let CliOutput { code, out, .. } = merge(&cli, &files, &[]);
    assert_eq!(code, 0, "{out}");
    // The file ends with a truncated line, but no complete record is missing.
    let content = std::fs::read_to_string(&files[first]).expect("the file exists");
    cli.file("s1-1.jsonl", format!("{content}{{\"node\":\"s1\",\"inc\""));
    let CliOutput { code, out, err } = merge(&cli, &files, &[]);
    assert_eq!(code, 0, "{out}");
    assert!(err.contains("is incomplete: its process was killed while writing it"), "{err}");
    // Now the records of messages that s2 received are missing. Rules that depend on those records
    // report unknown, and no rule fails.
    let lines: Vec<&str> = content.lines().collect();
    cli.file(
        "s1-1.jsonl",
        format!("{}\n{}", lines[..lines.len() - 3].join("\n"), &lines[lines.len() - 3][..30]),
    );
    let CliOutput { code, out, .. } = merge(&cli, &files, &[]);
    assert_eq!(code, 3, "{out}");
    assert!(
        out.contains("T2  unknown") && out.contains("L4  unknown") && out.contains("E4  pass"),
        "{out}"
    );
    assert!(!out.contains("FAIL"), "{out}");
    // A process that was killed immediately wrote nothing.
    cli.file("s1-1.jsonl", "");
    let CliOutput { code, out, err } = merge(&cli, &files, &[]);
    assert_eq!(code, 3, "{out}");
    assert!(err.contains("has no complete header") && !out.contains("FAIL"), "{err}{out}");
}

/// The files of several processes produce one page, and one log for ShiViz.
#[test]
fn several_files_produce_one_page() {
    let cli = Cli::new();
    let files = split(&cli, &killed());
    let page = cli.file("page.html", "");
    for command in ["view", "export"] {
        let mut args = vec![command, "--output", &page];
        args.extend(files.iter().map(String::as_str));
        let CliOutput { code, out, err } = cli.run(&args);
        assert_eq!(code, 0, "{out}{err}");
        // One more event shows that s1 is down.
        let record_count = killed().records.len() + 1;
        assert!(
            out.contains(&format!(" {record_count} events")),
            "expected {record_count} events: {out}"
        );
    }
}

#[test]
fn the_log_and_the_statistics_of_a_real_run_count_from_its_start() {
    let cli = Cli::new();
    let script = killed().on_real_clocks();
    split(&cli, &script);
    let times = |arguments: &[&str]| -> Vec<f64> {
        let log = cli.run(&[&["log", "--all"], arguments].concat()).out;
        log.lines().filter_map(|line| line.get(..9)?.trim().parse().ok()).collect()
    };
    assert_eq!(times(&[".", "--from", "0.002", "--to", "0.004"]), [0.002, 0.003, 0.004]);
    assert_eq!(times(&["*.jsonl", "--to", "1800000000.0025"]), [0.0, 0.001]);
    let without_s2 = times(&["s1-*", "s3-*", "run-*"]);
    assert!(without_s2.len() > 10 && without_s2.is_sorted(), "{without_s2:?}");
    let stats = &cli.run(&["stats", "--merge", "--format", "json", "."]).json()[0]["stats"];
    assert_eq!(stats["endNs"], (script.records.len() - 1) * 1_000_000);
}

/// A disk may contain writes that the process did not record before it was killed.
#[test]
fn unrecorded_writes_on_disk_are_not_violations() {
    let cli = Cli::new();
    let mut script = Script::started(3).with_real_disks();
    script.write(2, &[(1, 1, 11)]).sync(2).new_incarnation(s(2)).log(2, 2, 1).start(2);
    let script = script.restored(2, (0, None), (0, 0), &[(1, 1, 11), (2, 1, 12)]).end();
    assert_eq!(
        cli.run(&["check", &cli.file("one.jsonl", script.text())]).code,
        1,
        "in a single file, no record can have been lost"
    );
    let CliOutput { code, out, .. } = merge(&cli, &split(&cli, &script), &[]);
    assert_eq!(code, 3, "{out}");
    assert!(out.contains("L9  unknown") && !out.contains("FAIL"), "{out}");
}

/// Without the controller's RunEnd, more events may have followed.
#[test]
fn runs_without_the_controller_are_truncated() {
    let cli = Cli::new();
    let files: Vec<String> =
        split(&cli, &killed()).into_iter().filter(|path| !path.contains("run-")).collect();
    let CliOutput { code, out, .. } = merge(&cli, &files, &["--quiet"]);
    assert_eq!(code, 3);
    assert!(out.contains("the trace ends without RunEnd"), "{out}");
}
