//! The format as other programs see it: the book's recorder in Python, and the JSON Schema.

use crate::command::{Cli, CliOutput};
use crate::schema::every_event;
use crate::script::{Script, s};
use serde_json::{Value, json};
use std::process::Command;

/// Runs the book's example after an edit, and checks its traces.
fn check_demo(edit: impl Fn(String) -> String) -> CliOutput {
    let (cli, folder) = (Cli::new(), testkit::workspace_root().join("tracecheck/examples/python"));
    let read = |name| std::fs::read_to_string(folder.join(name)).expect("the example exists");
    cli.file("recorder.py", read("recorder.py"));
    let demo = cli.file("demo.py", edit(read("demo.py")));

    let mut python = Command::new(testkit::program("python3"));
    python.arg(&demo).current_dir(demo.trim_end_matches("demo.py"));
    assert!(python.status().expect("Python runs").success());
    cli.run(&["check", "--quiet", "traces"])
}

pub(crate) fn the_recorder_in_the_book_works() {
    let CliOutput { code, out, err } = check_demo(|demo| demo);
    assert!(code == 0 && out.contains(": pass ("), "{out}{err}");

    for (old, new, sentence) in [
        (
            r#"s2.record("VoteConfirm""#,
            "# ",
            "E4: s1 declared itself the winner of term 1 with 1 of 3 votes (its own), but needed 2.",
        ),
        (
            r#"s3.record("AppendConfirm""#,
            r#"s3.record("AppendReject""#,
            "DS6: s1 committed entry 1 in term 1 when 1 of 3 servers had confirmed it (s1)",
        ),
        (
            r#""operation": 42"#,
            r#""operation": 43"#,
            "DS9: s1 committed entry 1 of term 1, but entry 1 in the leader's AppendEntry has a \
             different operation.",
        ),
    ] {
        let CliOutput { code, out, .. } = check_demo(|demo| demo.replace(old, new));
        assert!(code == 1 && out.contains(sentence), "{out}");
    }
}

/// Whether an independent validator accepts all of these lines.
fn is_valid(lines: &[Value]) -> Result<(), String> {
    let cli = Cli::new();
    let mut line: Value = serde_json::from_str(&cli.run(&["schema"]).out).expect("it is JSON");
    let schema = json!({ "$schema": line["$schema"].take(), "$defs": line["$defs"].take(),
        "items": { "if": line["if"], "then": line["then"], "else": line["else"] } });

    let mut validator = Command::new(testkit::program("jsonschema"));
    validator.args(["--instance", &cli.file("lines.json", json!(lines).to_string())]);
    let output = validator.arg(cli.file("schema.json", schema.to_string())).output();
    let output = output.expect("the validator runs");
    if output.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into())
    }
}

pub(crate) fn the_json_schema_agrees_with_the_reader() {
    let mut script = Script::with_leader().scripted(3);
    script.last().clock = Some(vec![(s(1).into(), 9)]);
    script.each(every_event(), |script, event| script.emit(s(255), event));
    let parse = |line| serde_json::from_str(line).expect("it is JSON");
    let text = script.text();
    let lines: Vec<Value> = text.lines().map(parse).collect();
    assert_eq!(is_valid(&lines), Ok(()));

    let vote = text.lines().find(|line| line.contains("VoteConfirm")).expect("there is a vote");
    for (old, new) in
        [("\"s1\"", "\"s256\""), ("candidateServerId", "candidate"), ("etrace", "ltrace")]
    {
        let line = vote.replace(old, new);
        assert!(tracecheck::schema::read_line(&line, false).is_err(), "{line}");
        let value = serde_json::from_str(&line).expect("it is JSON");
        assert!(is_valid(&[value]).is_err(), "{line}");
    }
}
