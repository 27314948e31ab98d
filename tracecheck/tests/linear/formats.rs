//! History files: each format, the errors for invalid files, and the command's output.

use crate::command::{Cli, CliOutput};
use crate::script::{Script, append, c, done, get, op, put, value};
use std::fmt::Write;

/// c1 puts 1, then 2; c2 then gets `observed`.
fn edn(observed: &str) -> String {
    let mut text = String::new();
    for (process, kind, function, value) in [
        (1, "invoke", "put", "\"1\""),
        (1, "ok", "put", "\"1\""),
        (1, "invoke", "put", "\"2\""),
        (1, "ok", "put", "\"2\""),
        (2, "invoke", "get", "nil"),
        (2, "ok", "get", observed),
    ] {
        let line = format!(
            "{{:process {process}, :type :{kind}, :f :{function}, :key \"x\", :value {value}}}"
        );
        writeln!(text, "{line}").expect("writing to memory cannot fail");
    }
    text
}

fn jepsen(observed: &str) -> String {
    [
        ("1\t:invoke\t:write\t1"),
        ("1\t:ok\t:write\t1"),
        ("1\t:invoke\t:cas\t[1 2]"),
        ("1\t:ok\t:cas\t[1 2]"),
        ("3\t:invoke\t:cas\t[4 1]"),
        ("3\t:fail\t:cas\t[4 1]"),
        ("5\t:invoke\t:write\t3"),
        (":nemesis\t:info\t:start\tnil"),
        ("2\t:invoke\t:read\tnil"),
        (&format!("2\t:ok\t:read\t{observed}")),
        ("5\t:info\t:write\t:timed-out"),
    ]
    .map(|line| format!("INFO  jepsen.util - {line}\n"))
    .concat()
}

/// A line from a tracing server.
fn tracing_line(tracer: &str, clock: &str, tag: &str, body: &str) -> String {
    format!(
        "{{\"TracerIdentity\":\"{tracer}\",\"TraceID\":7,\"Tag\":\"{tag}\",\"Body\":{body},\"VectorClock\":{{{clock}}}}}\n"
    )
}

/// client1 puts 1, then 2; client2 then gets `observed`. `synchronized` determines whether client2
/// first receives a message from client1.
fn tracing(observed: &str, synchronized: bool) -> Vec<String> {
    let put_lines = |count: u64, op: u64| {
        let invoke =
            format!("{{\"ClientId\":\"client1\",\"OpId\":{op},\"Key\":\"x\",\"Value\":\"{op}\"}}");
        let format_clock = |count: u64| format!("\"client1\":{count}");
        [
            tracing_line("client1", &format_clock(count), "kvslib.Put", &invoke),
            tracing_line(
                "client1",
                &format_clock(count + 1),
                "GenerateTokenTrace",
                "{\"Token\":\"x\"}",
            ),
            tracing_line(
                "server1",
                &format!("\"client1\":{},\"server1\":{count}", count + 1),
                "PutResult",
                "{\"OpId\":1}",
            ),
            tracing_line(
                "client1",
                &format_clock(count + 2),
                "kvslib.PutResultRecvd",
                &format!("{{\"OpId\":{op}}}"),
            ),
        ]
    };
    let seen = if synchronized { "\"client1\":7," } else { "" };
    let get = [
        tracing_line(
            "client2",
            &format!("{seen}\"client2\":1"),
            "KvslibGet",
            "{\"OpId\":1,\"Key\":\"x\"}",
        ),
        tracing_line(
            "client2",
            &format!("{seen}\"client2\":2"),
            "KvslibGetResult",
            &format!("{{\"OpId\":1,\"Key\":\"x\",\"Value\":\"{observed}\"}}"),
        ),
    ];
    [&put_lines(1, 1)[..], &put_lines(5, 2), &get].concat()
}

/// c1 puts 1, then 2; c2 then gets `observed`. c3's append gets no response.
fn raftlab_trace(observed: &str) -> Script {
    let mut script = Script::started(3);
    for (number, written) in [(1, "1"), (2, "2")] {
        script.invoke(op(1, number), &put("x", written)).returns(op(1, number), done());
    }
    script
        .invoke(op(3, 1), &append("x", "3"))
        .invoke(op(2, 1), &get("x"))
        .returns(op(2, 1), value(observed))
        .end()
}

/// Returns the exit code and the single line that `linearizable --quiet` prints, without the file
/// name.
fn run_quiet(cli: &Cli, name: &str, text: impl AsRef<[u8]>) -> (i32, String) {
    let path = cli.file(name, text);
    let CliOutput { code, out, err } = cli.run(&["linearizable", "--quiet", &path]);
    (code, format!("{out}{err}").replace(&format!("{path}: "), ""))
}

/// Returns the exit code and the verdict with its complete sentence.
fn run_verbose(cli: &Cli, name: &str, text: impl AsRef<[u8]>) -> (i32, String) {
    let output = cli.run(&["linearizable", "--output", "json", &cli.file(name, text)]);
    let report = output.json().remove(0);
    (
        output.code,
        format!("{}: {}", report["overall"], report["sentence"])
            .replace('"', "")
            .replace('\\', "\""),
    )
}

#[test]
fn every_format_is_detected() {
    let cli = Cli::new();
    let tracing_log = |observed: &str| tracing(observed, true).concat();
    for (name, valid, invalid) in [
        ("h.edn", edn("\"2\""), edn("\"1\"")),
        ("h.log", jepsen("3"), jepsen("1")),
        ("h.json", tracing_log("2"), tracing_log("1")),
        ("h.jsonl", raftlab_trace("23").text(), raftlab_trace("1").text()),
    ] {
        let (code, out) = run_verbose(&cli, name, &valid);
        assert_eq!(code, 0, "{out}");
        assert!(out.starts_with("pass: linearizable: "), "{out}");
        let (code, out) = run_verbose(&cli, name, &invalid);
        assert_eq!(code, 1, "{out}");
        assert!(
            out.contains("c2's get of ") && out.contains(" returned \"1\", even though c1's "),
            "{name}: {out}"
        );
    }
    let path = cli.file("named", jepsen("2"));
    assert_eq!(cli.run(&["linearizable", "--format", "jepsen", &path]).code, 0);
    let CliOutput { code, err, .. } = cli.run(&["linearizable", "--format", "edn", &path]);
    assert_eq!(code, 2);
    assert!(err.contains("line 1 is not a map such as {:process 0"), "{err}");
    assert_eq!(cli.run_with_input(&["linearizable", "-"], &edn("\"1\"")).code, 1);
}

#[test]
fn outcomes_in_other_formats_are_understood() {
    let cli = Cli::new();
    let exit_code_of = |text: String| run_quiet(&cli, "h", text).0;
    // A write that timed out may take effect at any later time, or never.
    assert_eq!(exit_code_of(jepsen("2")), 0);
    assert_eq!(exit_code_of(jepsen("3")), 0);
    // A failed cas has no effect, and nil is the initial value.
    assert_eq!(exit_code_of(jepsen("4")), 1);
    assert_eq!(exit_code_of(jepsen("nil")), 1);
    assert_eq!(
        exit_code_of(
            "INFO  jepsen.util - 2 :invoke :read nil\nINFO  jepsen.util - 2 :ok :read nil\n"
                .to_owned()
        ),
        0
    );
    // A read that timed out has no result to check.
    assert_eq!(
        exit_code_of(
            "INFO  jepsen.util - 2 :invoke :read nil\nINFO  jepsen.util - 2 :info :read \
             :timed-out\n"
                .to_owned()
        ),
        3,
        "no operation succeeded"
    );
    let escaped = edn("\"a\\\"\\n\\\\b\"").replace(":value \"2\"", ":value \"a\\\"\\n\\\\b\"");
    assert_eq!(exit_code_of(escaped), 0);
    assert_eq!(
        exit_code_of(edn("2").replace("\"x\"", ":x")),
        0,
        "a keyword is not accepted as a key"
    );
}

/// Lines are sorted by vector clock if necessary. Operations that the clocks leave unordered prove
/// nothing.
#[test]
fn vector_clocks_determine_the_order() {
    let cli = Cli::new();
    let mut lines = tracing("1", true);
    lines.reverse();
    let (code, out) = run_quiet(&cli, "h", lines.concat());
    assert_eq!(code, 1, "{out}");
    let (code, out) = run_quiet(&cli, "h", tracing("1", false).concat());
    assert_eq!(code, 3, "{out}");
    assert!(out.contains("the vector clocks do not confirm that order"), "{out}");
    let mut lines = tracing("2", true);
    lines.reverse();
    assert_eq!(run_quiet(&cli, "h", lines.concat()).0, 0);
}

#[test]
fn unreadable_files_produce_a_one_line_error() {
    let cli = Cli::new();
    let replace_line = |text: &str, line: usize, new: &str| -> String {
        let change = |(number, old): (usize, &str)| {
            if number + 1 == line { new.to_owned() } else { old.to_owned() }
        };
        text.lines().enumerate().map(change).map(|line| line + "\n").collect()
    };
    let e = edn("\"2\"");
    let j = jepsen("2");
    let t = tracing("2", true).concat();
    let native = raftlab_trace("23").text();
    let cases: Vec<(String, &str)> = vec![
        (String::new(), "the file is empty"),
        ("\n \n".to_owned(), "the file is empty"),
        ("hello\n".to_owned(), "cannot determine the format from line 1"),
        ("{\"a\":1}\n".to_owned(), "cannot determine the format from line 1"),
        (
            replace_line(&e, 2, "{:process 1, :type :ok"),
            "line 2 starts a value that is never closed",
        ),
        (
            replace_line(&e, 2, "{:process 1, :type :okay, :f :put}"),
            "line 2 has an unknown :type `:okay`",
        ),
        (
            replace_line(&e, 3, "{:process 1, :type :invoke, :f :swap, :value 1}"),
            "line 3 has an unknown operation `:swap`",
        ),
        (
            replace_line(&e, 2, ""),
            "line 3 invokes an operation on process 1, whose previous operation is still pending",
        ),
        (
            replace_line(&e, 1, ""),
            "line 2 completes an operation on process 1, which has no pending operation",
        ),
        (
            replace_line(&e, 2, "{:process 1, :type :ok, :f :get, :value 1}"),
            "line 2 completes a :get operation on process 1",
        ),
        (
            replace_line(&e, 6, "{:process 2, :type :ok, :f :get}"),
            "line 6 is a completed get without a :value",
        ),
        (
            replace_line(&e, 1, &format!("{{:process {}", "[".repeat(100_000))),
            "line 1 is nested too deeply",
        ),
        (
            replace_line(&j, 2, "INFO  jepsen.util - x\t:ok\t:write\t1"),
            "line 2 has `x` instead of a process number",
        ),
        (
            replace_line(&j, 3, "INFO  jepsen.util - 1\t:invoke\t:cas\t[1 2"),
            "line 3 has `[1 2` with an unclosed bracket",
        ),
        (
            replace_line(&j, 3, "INFO  jepsen.util - 1\t:invoke\t:cas\t1"),
            "line 3 has a :cas without its two values",
        ),
        (replace_line(&j, 3, "what?"), "line 3 does not contain :invoke, :ok, :fail or :info"),
        (
            "INFO  jepsen.core - Everything looks good!\n".to_owned(),
            "the file has no client operations",
        ),
        (replace_line(&t, 3, "{\"TracerIdentity\":"), "line 3 is not JSON"),
        (t.replacen("\"VectorClock\"", "\"Clock\"", 1), "line 1 has no VectorClock"),
        (t.replacen("\"Key\":\"x\",", "", 1), "line 1 is an operation without a Key"),
        (replace_line(&native, 2, "{}"), "line 2 is not a record"),
    ];
    for (text, expected_message) in cases {
        let (code, out) = run_quiet(&cli, "h", &text);
        assert_eq!(code, 2, "{expected_message}: {out}");
        assert!(out.contains(expected_message), "{expected_message}: {out}");
        assert_eq!(
            out.lines().count(),
            2,
            "expected one line for the verdict and one for the error: {out}"
        );
    }
    let (code, out) = run_quiet(&cli, "h", [b'{', b':', 0xff, b'\n']);
    assert_eq!(code, 2);
    assert!(out.contains("line 1 is not valid UTF-8 or UTF-16"), "{out}");
    assert_eq!(cli.run(&["linearizable", "nowhere.edn"]).code, 2);
    assert_eq!(cli.run(&["linearizable"]).code, 2);
}

/// In a truncated history, a violation still counts, but any other verdict becomes unknown.
#[test]
fn truncated_histories_are_unknown() {
    let cli = Cli::new();
    for (valid, invalid) in [
        (edn("\"2\"") + "{:process 2, :type :inv", edn("\"1\"") + "{:process 2, :type :inv"),
        (jepsen("2") + "INFO  jepsen.util - 2\t:inv", jepsen("1") + "INFO  jepsen.util - 2\t:"),
        (tracing("2", true).concat() + "{\"Trac", tracing("1", true).concat() + "{\"Trac"),
        (
            raftlab_trace("23")
                .text()
                .rsplit_once("{\"node\":\"run\"")
                .expect("an end")
                .0
                .to_owned(),
            raftlab_trace("1").text(),
        ),
    ] {
        let (code, out) = run_quiet(&cli, "h", valid);
        assert_eq!(code, 3, "{out}");
        assert!(out.contains("linearizable so far, but "), "{out}");
        assert_eq!(run_quiet(&cli, "h", invalid).0, 1);
    }
    let complete = edn("\"2\"");
    let log = jepsen("2");
    assert_eq!(run_quiet(&cli, "h", complete.trim_end()).0, 0, "only the newline is missing");
    assert_eq!(run_quiet(&cli, "h", log.trim_end()).0, 0, "likewise");
    // `4` may be the start of `43`.
    let (log, _) = log.split_once("INFO  jepsen.util - 5\t:info").expect("a last line");
    let (code, out) = run_quiet(&cli, "h", log.trim_end().replace("read\t2", "read\t4"));
    assert_eq!(code, 3);
    assert!(out.contains("its last line is complete, but that line has no newline"), "{out}");
}

#[test]
fn exceeding_the_budget_is_unknown() {
    let cli = Cli::new();
    let path = cli.file("h", jepsen("4"));
    let CliOutput { code, out, .. } = cli.run(&["linearizable", "--budget", "1", &path]);
    assert_eq!(code, 3, "{out}");
    assert!(out.contains("could not be checked within 1 steps"), "{out}");
}

#[test]
fn linearizable_prints_json() {
    let cli = Cli::new();
    let path = cli.file("h.edn", edn("\"1\""));
    let output = cli.run(&["linearizable", "--output", "json", &path, "missing"]);
    assert_eq!(output.code, 1);
    let values = output.json();
    assert_eq!(values[0]["overall"], "fail");
    assert_eq!(values[0]["format"], "edn");
    assert_eq!(values[0]["operations"], 3);
    assert_eq!(values[0]["violation"]["key"], "x");
    assert_eq!(values[0]["violation"]["operations"][2]["returnedLine"], 6);
    assert_eq!(values[0]["violation"]["couldFind"], serde_json::json!(["2"]));
    assert_eq!(values[1]["overall"], "unreadable");
}

/// An operation that returned an error may or may not have taken effect.
#[test]
fn traced_errors_are_not_successes() {
    let cli = Cli::new();
    for (error, code) in [
        ("", 1),
        ("\"Err\":false,", 1),
        ("\"Err\":null,", 1),
        ("\"Err\":true,", 0),
        ("\"err\":\"closed\",", 0),
    ] {
        let log = tracing("1", true).concat().replacen(
            "{\"OpId\":2}",
            &format!("{{{error}\"OpId\":2}}"),
            1,
        );
        assert_eq!(run_verbose(&cli, "h", &log).0, code, "{error}: {log}");
    }
}

#[test]
fn one_file_of_a_real_run_proves_nothing() {
    let mut one_client = Script::of(3);
    one_client.invoke(op(2, 1), &get("x")).returns(op(2, 1), value("written by c1"));
    let mut unordered = raftlab_trace("2");
    unordered.records[3].t_ns += 1_000_000_000;
    for script in [one_client, unordered] {
        let (code, out) = run_quiet(&Cli::new(), "h", script.on_real_clocks().text());
        assert!(code == 3 && out.contains("run `tracecheck check`"), "{out}");
    }
}

#[test]
fn a_whole_real_run_in_one_file_gets_a_verdict() {
    let mut killed = raftlab_trace("1");
    killed.records.pop();
    let reader_first = |observed| {
        let mut script = raftlab_trace(observed);
        script.records.sort_by_key(|record| record.at.node != c(2));
        script
    };
    for (script, expected) in [(killed, 1), (reader_first("2"), 0), (reader_first(""), 3)] {
        let (code, out) = run_quiet(&Cli::new(), "h", script.on_real_clocks().text());
        assert_eq!(code, expected, "{out}");
    }
}
