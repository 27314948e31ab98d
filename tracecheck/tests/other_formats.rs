//! Files that are not traces: the error names the format and what reads it.

use crate::command::{Cli, CliOutput};
use crate::script::passing_trace;
use std::fs;

#[test]
fn histories_are_referred_to_the_command_that_reads_them() {
    let cli = Cli::new();
    let histories = [
        ("{:process 0, :type :invoke, :f :read, :value nil}\n", "Jepsen, Knossos or Maelstrom"),
        ("[\n {:type :invoke,\n  :process 0, :f :read}]\n", "Jepsen, Knossos or Maelstrom"),
        ("{\"process\":0,\"type\":\"invoke\",\"f\":\"read\"}\n", "Jepsen history in JSON"),
        ("INFO  jepsen.util - 3\t:invoke\t:cas\t[4 1]\n", "Jepsen log"),
    ];
    for (text, name) in histories {
        let path = cli.file("history.txt", text);
        for command in ["check", "log", "stats", "export"] {
            let CliOutput { code, err, .. } = cli.run(&[command, &path]);
            assert_eq!((code, err.lines().count()), (2, 1), "{err}");
            assert!(err.contains(name) && err.contains("`tracecheck linearizable`"), "{err}");
        }
    }
}

#[test]
fn every_command_names_archives_and_outputs() {
    let cli = Cli::new();
    let trace = cli.file("run.jsonl", passing_trace().text());
    let written_by = |args: &[&str]| {
        let path = cli.file("written", "");
        cli.run(&[args, &[&trace, "--output", &path]].concat());
        fs::read(path).expect("the file was written")
    };
    let files: [(Vec<u8>, &str); 9] = [
        (written_by(&["export"]), "a ShiViz log"),
        (written_by(&["export", "--for", "otlp"]), "(OTLP) export"),
        (written_by(&["view"]), "a web page"),
        (cli.run(&["check", "--format", "json", &trace]).out.into(), "output of tracecheck"),
        (b"\x1f\x8b\x08\0\0\0\0\0\0\x03".into(), "`gunzip`"),
        (b"PK\x03\x04\x14\0".into(), "`unzip`"),
        (b"{\n  \"format\": 1,\n  \"students\": []\n}\n".into(), "`cargo grade show STUDENT`"),
        (br#"{"tests":[{"name":"2A","score":5}]}"#.into(), "a test report"),
        (b"<?xml version=\"1.0\"?>\n<testsuites/>\n".into(), "a test report"),
    ];
    for (bytes, name) in files {
        let path = cli.file("input", bytes);
        for command in ["check", "view", "linearizable"] {
            let CliOutput { code, err, .. } = cli.run(&[command, &path]);
            assert_eq!((code, err.lines().count()), (2, 1), "{command}: {err}");
            assert!(err.contains(name), "{command}: {err}");
        }
    }
}

#[test]
fn unknown_files_are_not_given_a_format() {
    let cli = Cli::new();
    for text in ["# Notes\n", "[1, 2]\n", "{\"type\":\"module\"}\n"] {
        let err = cli.run(&["check", &cli.file("input", text)]).err;
        assert!(err.contains("line 1 is not"), "{err}");
    }
}

#[test]
fn reads_without_a_result_are_not_counted_as_checked() {
    let cli = Cli::new();
    let line = |process: u8, kind: &str, f: &str, value: &str| {
        format!("{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n")
    };
    let read = |process, kind, value| {
        line(process, "invoke", "read", "nil") + &line(process, kind, "read", value)
    };
    let write = line(0, "invoke", "write", "1") + &line(0, "ok", "write", "1");
    let unanswered = write + &read(1, "info", "nil") + &line(2, "invoke", "read", "nil");
    let judge = |text: &str| cli.run(&["linearizable", "-q", &cli.file("history.edn", text)]);

    let CliOutput { code, out, .. } = judge(&unanswered);
    assert!(code == 3 && out.contains("no read has a result"), "{out}");
    let CliOutput { code, out, .. } = judge(&(unanswered + &read(3, "ok", "1")));
    assert!(code == 0 && out.contains("linearizable: 2 operations"), "{out}");
    assert!(out.contains("2 reads without a result were not checked"), "{out}");
}
