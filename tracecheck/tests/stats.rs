//! `tracecheck stats`.

use crate::command::{Cli, CliOutput};
use crate::script::{INITIAL_STATE, Script, done, op, put, s};
use tracecheck::schema::{Event, Kind, KvOutcome, Node, State};

/// s1 is the leader, replicates two entries to s2, commits them and crashes. Then s3 becomes the
/// leader. One lost message has a known kind, and another does not.
fn run() -> Script {
    let entries = [(1, 1, 0), (2, 1, 12)];
    let lost_event = |kind| Event::Lost { kind, from: s(1), to: s(3), why: "by chance".to_owned() };
    let mut script = Script::committed(&entries);
    script.apply(1, 2, 12).send(1, Kind::AppendRequest, 3, 1);
    script.emit(Node::Net, lost_event(Some(Kind::AppendRequest))).emit(Node::Net, lost_event(None));
    script
        .take_snapshot(1, 2, 1, 7)
        .restart(1, State { term: 1, ..INITIAL_STATE })
        .election(2, 3, 2);
    script.commit(2, 2, &entries[..1]).end()
}

#[test]
fn stats_are_printed_as_text() {
    let cli = Cli::new();
    let path = cli.file("run.jsonl", run().text());
    let CliOutput { code, out, err } = cli.run(&["stats", &path]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert!(out.lines().all(|line| line.chars().count() <= 80), "{out}");
    let expected = "
  terms      up to 2
  elections  2 attempts, 2 wins
  commits    2 entries, up to index 2
  applied    s1 up to 2 (1)
  snapshots  1 taken, 0 installed
  crashes    1
  no leader  longest for 0.014 s (from 0.000 s to 0.014 s)
  no commit  longest for 0.023 s (from 0.000 s to 0.023 s)

  leader     term        from       until
  s1            1     0.014 s     0.030 s
  s2            2     0.042 s     the end

  message               sent   handled      lost
  VoteRequest              2         2         0
  VoteReply                2         2         0
  AppendRequest            2         1         1
  AppendReply              1         1         0
  of unknown kind                              1
";
    assert!(out.contains(expected), "{out}");
    assert!(out.contains("  by node    run 1, net 3, s1 19, s2 17, s3 4\n"), "{out}");
    let families = "  by family  strace 6, ctrace 0, etrace 12, ltrace 9, ktrace 0, ntrace 17,\n";
    assert!(out.contains(families), "{out}");
}

#[test]
fn gaps_are_unknown_without_the_records_of_a_leader() {
    // In the second run, s2 also leads a term itself.
    for mut script in [Script::committed(&[(1, 1, 0)]), run()] {
        script.records.retain(|record| record.server() == Some(s(2)));
        let cli = Cli::new();
        let file = cli.file("s2.jsonl", script.text());
        let summary = cli.run(&["summary", &file]).out;
        assert!(summary.contains("followed s1"), "{summary}");
        for claim in ["ever elected", "time without one"] {
            assert!(!summary.contains(claim), "{summary}");
        }

        let warning = cli.run(&["stats", "--format", "json", &file]).err;
        assert!(warning.contains("`leaderless`"), "{warning}");
        let out = cli.run(&["stats", &file]).out;
        assert!(out.contains("no leader  unknown") && out.contains("no commit  unknown"), "{out}");
    }
}

/// Traces with clients have additional rows.
#[test]
fn stats_include_clients() {
    let cli = Cli::new();
    let call = put("x", "a");
    let mut script = Script::coordinated();
    let first = op(1, 1);
    script.arrives(first, &call, 2).forward(2, 1, first, &call).commits((2, 1, 12));
    script.executes(1, (2, 12), first, &call, done()).result(1, first, &call, done());
    script.answer_forward(1, 2, first).answers(first, &call, 2, done());
    script.invoke(op(1, 2), &call).returns(op(1, 2), KvOutcome::Unknown {}).read_point(1, 2);
    let path = cli.file("clients.jsonl", script.closed().text());
    let CliOutput { code, out, .. } = cli.run(&["stats", &path]);
    assert_eq!(code, 0);
    for line in [
        "  operations 2 by 1 client: 1 succeeded, 0 failed, 1 unknown\n",
        "  executed   1 entries, 1 reads confirmed\n",
        "  AppendReply              2         2         0\n  Request                  1         1\n",
        "  ForwardReply             1         1\n",
    ] {
        assert!(out.contains(line), "{out}");
    }
    let stats = &cli.run(&["stats", "--format", "json", &path]).json()[0]["stats"];
    assert_eq!(stats["operations"]["unknown"], 1);
    assert_eq!(stats["kvMessages"]["Forward"]["handled"], 1);
}

#[test]
fn stats_are_printed_as_json() {
    let cli = Cli::new();
    let path = cli.file("run.jsonl", run().text());
    let output = cli.run(&["stats", "--format", "json", &path, "missing.jsonl"]);
    assert_eq!(output.code, 2);
    let values = output.json();
    let stats = &values[0]["stats"];
    assert_eq!(stats["elections"]["wins"], 2);
    assert_eq!(stats["leaders"][0]["server"], "s1");
    assert_eq!(stats["leaders"][1]["untilNs"], serde_json::Value::Null);
    assert_eq!(stats["messages"]["AppendRequest"]["lost"], 1);
    assert_eq!(stats["lostOfNoKnownKind"], 1);
    assert_eq!(stats["events"]["CoordCommit"], 3);
    let families = stats["families"].as_object().expect("an object");
    assert_eq!((families.len(), &families["etrace"]), (7, &12.into()));
    assert_eq!(stats["records"], families.values().filter_map(|count| count.as_u64()).sum::<u64>());
    assert_eq!(stats["commits"], 2, "an entry that is committed again must count only once");
    assert!(values[1]["problem"].as_str().is_some_and(|text| text.contains("does not exist")));
}

#[test]
fn incomplete_and_unreadable_traces_are_reported() {
    let cli = Cli::new();
    let text = run().text();
    let cut = cli.file("cut.jsonl", &text[..text.len() - 20]);
    let broken = cli.file("broken.jsonl", text.replace("CoordFail", "CoordNap"));
    let empty = cli.file("empty.jsonl", Script::of(3).text());
    let CliOutput { code, out, err } = cli.run(&["stats", &cut]);
    assert_eq!(code, 3);
    assert!(err.contains("is cut off") && out.contains("the trace has no RunEnd"), "{err}{out}");
    let CliOutput { code, err, .. } = cli.run(&["stats", &broken]);
    assert_eq!((code, err.lines().count()), (2, 1), "{err}");
    let CliOutput { code, out, .. } = cli.run(&["stats", &empty]);
    assert_eq!(code, 0);
    assert!(out.contains("applied    nothing") && !out.contains("leader     term"), "{out}");
    assert_eq!(cli.run(&["stats", "nowhere.jsonl"]).code, 2);
    assert_eq!(cli.run(&["stats"]).code, 2);
    let CliOutput { code, out, .. } = cli.run_with_input(&["stats", "-"], &text);
    assert_eq!(code, 0);
    assert!(out.starts_with("standard input: run example, seed 1\n"), "{out}");
}
