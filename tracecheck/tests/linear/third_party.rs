//! Format variations produced by other tools, including unsupported ones, which must be rejected
//! because a misread history would be misjudged.

use crate::command::Cli;
use serde_json::Value;

/// Returns the exit code and the JSON output.
fn judge(text: &str, options: &[&str]) -> (i32, Value) {
    let cli = Cli::new();
    let path = cli.file("history", text);
    let output = cli.run(&[&["linearizable", "--output", "json", &path], options].concat());
    (output.code, output.json().pop().expect("a line"))
}

/// Judges each history, and asserts the expected exit code and message.
fn assert_verdicts(cases: &[(&str, i32, &str)]) {
    for (text, code, expected_message) in cases {
        let (exit_code, report) = judge(text, &[]);
        let message = report["sentence"].as_str().expect("a sentence");
        assert!(
            exit_code == *code && message.contains(expected_message),
            "{text}\nexit {exit_code}: {report}"
        );
    }
}

#[test]
fn collections_are_single_values() {
    assert_verdicts(&[
        (
            "{:process 1 :type :invoke :f :write :value 5}{:process 1 :type :ok :f :write :value 5}
             {:process 1 :type :invoke :f :read}{:process 1 :type :ok :f :read :value [5 6]}",
            1,
            "returned \"[5 6]\"",
        ),
        (
            "{:process 1 :type :invoke :f :write :value [5, 6]}{:process 1 :type :ok :f :write :value [5, 6]}
             {:process 1 :type :invoke :f :read}{:process 1 :type :ok :f :read :value (5 6)}",
            0,
            "",
        ),
        (
            "1 :invoke :write \"a b\"\n1 :ok :write \"a b\"\n1 :invoke :read nil\n1 :ok :read \"a \
             c\"\n",
            1,
            "\"a c\"",
        ),
        ("1 :invoke :write \"a b\"\n1 :ok :write \"a b\"\n1 :invoke :read nil\n1 :ok :read \"a b\"\n", 0, ""),
        ("1 :invoke :read nil\n1 :ok :read a b\n", 2, "line 2 has `a b`, which is more than one value"),
    ]);
}

#[test]
fn every_clojure_form_is_supported() {
    assert_verdicts(&[
        (
            "#!/usr/bin/env clojure\n; Monday\n#jepsen.history.Op{:index 0, :time 10, :type :invoke, :process 0, :f :write, :value \"caf\\u00e9\"}
             {:process :nemesis, :type :info, :f :cut, :value [:isolated {\"n1\" #{\"n2\" \"n3\"}}], :at #inst \"2024-03-01\"}
             #jepsen.history.Op{:index 1, :time 20, :type :ok, :process 0, :f :write, :value nil, :ratio 1/3, :nan ##NaN}
             #_{:process 1, :type :invoke} {:process 0, :type :invoke, :f :read, :x #:a{:b \\newline}}
             ^{:doc 1} {:process 0, :type :ok, :f :read, :value \"café\"}",
            0,
            "2 operations on 1 key",
        ),
        (
            "[{:process 0, :type :invoke, :f :write,\n  :value 1}\n {:process 0, :type :ok, :f :write, :value 1}\n
              {:process 0, :type :invoke, :f :read, :value nil}\n {:process 0, :type :ok, :f :read, :value 2}]\n",
            1,
            "returned \"2\"",
        ),
        ("[{:process 0, :type :invoke, :f :read}\n {:process 0, :type :ok, :f :read, :value nil}", 3, "line 2 is truncated"),
        ("[{:process 0, :type :invoke, :f :txn, :value [[:r 1 nil]]}]", 2, "line 1 has an unknown operation `:txn`"),
    ]);
}

#[test]
fn json_objects_are_supported() {
    let lines = "{\"process\":0,\"type\":\"invoke\",\"f\":\"write\",\"value\":1}\n\
                 {\"process\":0,\"type\":\"ok\",\"f\":\"write\",\"value\":1}\n";
    let read_lines = |value: u8| {
        format!(
            "{{\"process\":\"a\",\"type\":\"invoke\",\"f\":\"read\"}}\n\
             {{\"process\":\"a\",\"type\":\"ok\",\"f\":\"read\",\"value\":{value}}}\n"
        )
    };
    assert_verdicts(&[
        (&(lines.to_owned() + &read_lines(1)), 0, "2 operations"),
        (&(lines.to_owned() + &read_lines(2)), 1, "returned \"2\""),
        (
            &format!("[{}]", (lines.to_owned() + &read_lines(2)).trim_end().replace('\n', ",\n ")),
            1,
            "returned \"2\"",
        ),
        (&lines.replacen("\"write\"", "write", 2), 2, "line 1 is not JSON"),
    ]);
    let (_, report) = judge(&(lines.to_owned() + &read_lines(2)), &[]);
    assert_eq!(
        (&report["format"], &report["violation"]["operations"][0]["invokedLine"]),
        (&"json".into(), &3.into())
    );
    assert_eq!(report["notes"][0], "c1 is \"a\".", "a client with a name has the wrong number");
}

/// `jepsen.independent` and Maelstrom write `[key value]` for every operation.
#[test]
fn independent_keys_are_judged_separately() {
    let history_with = |observed: &str| {
        format!(
            "{{:process 0, :type :invoke, :f :write, :value [7 3]}}\n\
             {{:process 0, :type :ok, :f :write, :value [7 3]}}\n\
             {{:process 0, :type :invoke, :f :cas, :value [7 [3 4]]}}\n\
             {{:process 0, :type :ok, :f :cas, :value [7 [3 4]]}}\n\
             {{:process 1, :type :invoke, :f :read, :value [8 nil]}}\n\
             {{:process 1, :type :ok, :f :read, :value [8 nil]}}\n\
             {{:process 1, :type :invoke, :f :read, :value [7 nil]}}\n{{:process 1, :type :ok, :f \
             :read, :value {observed}}}\n"
        )
    };
    let mixed = history_with("[7 4]") + "{:process 1, :type :invoke, :f :read, :value nil}\n";
    assert_verdicts(&[
        (&history_with("[7 4]"), 0, "4 operations on 2 keys"),
        (&history_with("[7 3]"), 1, "c1's get of 7 returned \"3\""),
        (
            &history_with("[8 4]"),
            2,
            "line 8 has a result for key 8, but process 1 invoked an operation on 7",
        ),
        (&mixed, 2, "line 9 has no value of the form [key value]"),
    ]);
}

#[test]
fn ambiguous_values_prove_no_violation() {
    let operation = |f: &str, invoked: &str, returned: &str| {
        format!(
            "{{:process 0 :type :invoke :f :{f} :value {invoked}}}\n\
             {{:process 0 :type :ok :f :{f} :value {returned}}}\n"
        )
    };
    let write = |value| operation("write", value, value);
    let cas = |values| operation("cas", values, values);
    let read = |value| operation("read", "nil", value);
    let stale = write("[1 1]") + &write("[2 2]") + &read("[1 1]");
    assert_verdicts(&[
        (&stale, 3, "unless the pairs mean [key value]"),
        (&stale.replace("nil", "[1 nil]"), 0, "on 2 keys"),
        (&stale.replace(":f", ":key 0 :f"), 1, ""),
        (&stale.replace("[2 2]", "[1 2]"), 1, ""),
        (&stale.replace("[2 2]", "2"), 1, ""),
        (&(write("[1 1]") + &cas("[[1 1] [2 2]]")), 0, "on 1 key"),
        (&(cas("[nil [1 1]]") + &cas("[[1 1] [2 2]]") + &read("[2 2]")), 0, "on 1 key"),
        (&operation("cas", "[1 2]", "false"), 3, "record such a result as :fail"),
    ]);
}

#[test]
fn lines_are_sorted_by_time() {
    let history_with = |time: &str, observed: u8| {
        format!(
            "{{:process 0, :type :invoke, :f :write, :value 1, :time 100}}\n\
             {{:process 0, :type :ok, :f :write, :value 1, :time 200}}\n\
             {{:process 0, :type :invoke, :f :write, :value 2, :time 700}}\n\
             {{:process 0, :type :ok, :f :write, :value 2, :time 800}}\n\
             {{:process 1, :type :invoke, :f :read, :value nil, :time 300}}\n{{:process 1, :type \
             :ok, :f :read, :value {observed}{time}}}\n"
        )
    };
    assert_verdicts(&[
        (&history_with(", :time 400", 1), 0, ""),
        (&history_with(", :time 400", 2), 1, "before c0's put of \"2\" was invoked"),
        // Operations with the same timestamp are concurrent.
        (&history_with(", :time 700", 2), 0, ""),
        (
            &history_with("", 1),
            2,
            "line 5 has an earlier :time than line 4, but line 6 has no :time",
        ),
    ]);
    let (_, report) = judge(&history_with(", :time 400", 1), &[]);
    assert_eq!(report["notes"][0], "The lines were out of order, so they were sorted by :time.");
    let dates = history_with(", :time 400", 2)
        .replace(":time ", ":time #inst \"2024-03-01T10:00:00.")
        .replace("00}", "00Z\"}");
    assert_eq!(judge(&dates, &[]).0, 1, "{dates}");
}

/// An unknown verdict never counts as a pass.
#[test]
fn histories_without_a_success_are_unknown() {
    assert_verdicts(&[
        (
            "1 :invoke :write 1\n1 :fail :write 1 :refused\n2 :invoke :read nil\n2 :info :read nil \
             :timeout\n",
            3,
            "no operation succeeded",
        ),
        ("1 :invoke :write 1\n1 :ok :write 1\n", 0, ""),
    ]);
}

#[test]
fn keys_may_have_an_initial_value() {
    let zero = "1 :invoke :read nil\n1 :ok :read 0\n1 :invoke :cas [0 5]\n1 :ok :cas [0 5]\n1 \
                :invoke :read nil\n1 :ok :read 5\n";
    let (code, report) = judge(zero, &[]);
    assert_eq!(code, 1);
    assert!(
        report["notes"][0].as_str().is_some_and(|note| note.contains("use --initial \"0\"")),
        "{report}"
    );
    assert_eq!(judge(zero, &["--initial", "0"]).0, 0);
    assert_eq!(judge(zero, &["--initial", "1"]).0, 1);
    assert_eq!(judge("1 :invoke :read nil\n1 :ok :read nil\n", &["--initial", "0"]).0, 1);
    let failed = "1 :invoke :write 3\n1 :fail :write 3\n2 :invoke :read nil\n2 :ok :read 3\n";
    let (_, report) = judge(failed, &[]);
    assert!(
        report["notes"][0].as_str().is_some_and(
            |note| note.contains("(lines 1-2), but the operation was reported as failed")
        ),
        "{report}"
    );
}

/// A log in the current format, with other lines between the operations.
#[test]
fn other_lines_in_jepsen_logs_are_ignored() {
    let timestamp = "2024-08-10 07:24:27,635{GMT}";
    let log_with = |observed: u8| {
        format!(
            "{timestamp}\tINFO\t[main] jepsen.core: Running test:\n \
             {{:nodes [\"n1\"]\n  :type :ok }}\n\
             {timestamp}\tINFO\t[jepsen worker 0] jepsen.util: 0\t:invoke\t:write\t[0 2]\n\
             {timestamp}\tINFO\t[jepsen worker 0] jepsen.util: 0\t:ok\t:write\t[0 2]\n\
             {timestamp}\tWARN\t[jepsen worker 1] jepsen.core: Process 1 crashed\n\
             java.net.SocketException: closed\n\tat a.b(C.java:1)\n\
             {timestamp}\tINFO\t[jepsen nemesis] jepsen.util: :nemesis\t:info\t:start\t[:isolated \
             {{\"n1\" #{{\"n2\"}}}}]\n\
             {timestamp}\tINFO\t[jepsen worker 1] jepsen.util: 1\t:invoke\t:read\t[0 nil]\n\
             {timestamp}\tINFO\t[jepsen worker 1] jepsen.util: 1\t:ok\t:read\t[0 {observed}]\n"
        )
    };
    assert_verdicts(&[
        (&log_with(2), 0, "2 operations on 1 key"),
        (&log_with(3), 1, "returned \"3\""),
    ]);
}

/// Wide characters do not shift the bars, and no control character reaches the terminal.
#[test]
fn diagrams_are_aligned_by_terminal_cells() {
    let line = |process: u8, kind: &str, f: &str, value: &str| {
        format!(
            "{{:process {process}, :type :{kind}, :f :{f}, :key \"名\u{1b}[2J\", :value \
             \"{value}\"}}\n"
        )
    };
    let mut text = String::new();
    for (process, f, value) in [(1, "put", "分散"), (2, "put", "abcd"), (3, "get", "分散")] {
        text += &(line(process, "invoke", f, value) + &line(process, "ok", f, value));
    }
    let cli = Cli::new();
    let out = cli.run(&["linearizable", &cli.file("h", text)]).out;
    assert!(!out.contains('\u{1b}'), "{out:?}");
    let bars: Vec<&str> = out.lines().filter(|line| line.starts_with("> ")).collect();
    assert_eq!(
        bars,
        [
            "> c1  put \"分散\"  ok      lines 1-2  ├───┤",
            "> c2  put \"abcd\"  ok      lines 3-4          ├───┤",
            "> c3  get         \"分散\"  lines 5-6                  ├───┤",
        ]
    );
}

/// A violation in a long history is explained with just a few operations, even if the same values
/// are written repeatedly.
#[test]
fn long_histories_with_few_values_are_explained_briefly() {
    let mut text = String::new();
    let mut add_operation = |process: usize, f: &str, value: usize| {
        text += &format!("{process} :invoke :{f} {value}\n{process} :ok :{f} {value}\n");
    };
    add_operation(9, "write", 77);
    for number in 0..4_000 {
        add_operation(number % 5, "write", number / 7 % 4);
        add_operation(number % 3, "read", if number == 3_700 { 77 } else { number / 7 % 4 });
    }
    let (code, report) = judge(&text, &[]);
    let needed = report["violation"]["needed"].as_array().map_or(0, Vec::len);
    assert!(code == 1 && needed == 2, "{report}");
    assert!(
        report["sentence"]
            .as_str()
            .is_some_and(|message| message.contains("returned \"77\", even though")),
        "{report}"
    );
    let cli = Cli::new();
    let output = cli.run(&["linearizable", "--quiet", &cli.file("h", text)]);
    assert!(
        output.code == 1 && output.out.contains("There is no order of 8001 operations on register"),
        "{}",
        output.out
    );
}

/// Returns a history of operations, each with its process, function, value and two times.
fn timed(operations: &[(u8, &str, &str, &str, &str)]) -> String {
    let mut text = String::new();
    for (process, f, value, invoked, returned) in operations {
        for (kind, time) in [("invoke", invoked), ("ok", returned)] {
            text += &format!(
                "{{:process {process} :type :{kind} :f :{f} :value {value} :time {time}}}\n"
            );
        }
    }
    text
}

#[test]
fn times_may_have_zones() {
    let [start, end] = ["\"2024-03-01T12:00:02+02:00\"", "\"2024-03-01T12:00:03.5+02:00\""];
    let read_at = |time| timed(&[(0, "write", "1", start, end), (1, "read", "nil", time, time)]);
    assert_verdicts(&[
        (&read_at("\"2024-03-01T15:30:01+05:30\""), 0, ""),
        (&read_at("\"2024-03-01 02:00:04-0800\""), 1, ""),
        (&read_at("\"2024-03-01T10:00Z\""), 0, ""),
        (&read_at("1709287203500000001.0"), 1, ""),
        (&read_at("1709287203499999999.5"), 0, ""),
        (&read_at("\"1709287201000000000\""), 0, ""),
    ]);
    let (_, report) = judge(&read_at("\"noon\""), &[]);
    assert!(report["notes"].to_string().contains("line 3 is neither a number"), "{report}");
}

#[test]
fn equal_times_keep_the_order_of_a_process() {
    let read_by = |process| {
        timed(&[
            (0, "write", "1", "1", "5"),
            (process, "read", "nil", "5", "9"),
            (2, "read", "nil", "0", "0"),
        ])
    };
    assert_verdicts(&[(&read_by(0), 1, ""), (&read_by(1), 0, "")]);
}

#[test]
fn a_write_whose_result_has_another_value_gets_a_note() {
    for (f, invoked, returned, has_note) in [
        ("write", "1", "2", true),
        ("cas", "[nil 2]", "false", true),
        ("write", "1", "1", false),
        ("write", "1", "nil", false),
    ] {
        let (_, report) = judge(&format!("1 :invoke :{f} {invoked}\n1 :ok :{f} {returned}\n"), &[]);
        let note =
            format!("line 2 has the value {returned}, but its :invoke on line 1 has {invoked}");
        assert_eq!(report["notes"].to_string().contains(&note), has_note, "{report}");
    }
}

#[test]
fn other_text_neither_hides_events_nor_counts_as_one() {
    let write = "0 :invoke :write 1\n0 :ok :write 1\n";
    let nemesis = r#"{:process :nemesis :f :kill :value [#"etcd\d+\"" #'a/b]}"#;
    assert_verdicts(&[
        (&format!("{write}WARN slow\n0 :invoke :read nil\n0 :ok :read 7\n"), 1, ""),
        (&format!("{write}INFO jepsen.db: started n1 :ok\n"), 0, ""),
        (&format!("{write}0 :invoke :read nil\n0\t:ok\t:read\t1\t:retried\n"), 0, ""),
        ("0\t:invoke\t:write\tx\t1\n0\t:ok\t:write\tx\t1\n", 2, "more than one value"),
        (&(timed(&[(0, "write", "1", "1", "2")]) + nemesis), 0, ""),
        (&timed(&[(0, "append", "1", "1", "2"), (0, "read", "[1]", "3", "4")]), 2, "reads a list"),
    ]);
}

#[test]
fn a_failed_write_to_another_key_explains_nothing() {
    let text =
        "1 :invoke :write [:y 0]\n1 :fail :write\n1 :invoke :read [:x nil]\n1 :ok :read [:x 0]\n";
    let (_, report) = judge(text, &[]);
    assert!(report["notes"].to_string().contains("use --initial"), "{report}");
}

/// Writes operations of one process, such as `write "", read nil`, in each format.
fn in_every_format(operations: &str) -> [String; 4] {
    let [mut edn, mut json, mut text, mut log] = [const { String::new() }; 4];
    for operation in operations.split(", ") {
        let (f, value) = operation.split_once(' ').expect("a function and a value");
        for kind in ["invoke", "ok"] {
            let json_value = value.replace("nil", "null").replace(' ', ",");
            edn += &format!("{{:process 0 :type :{kind} :f :{f} :value {value}}}\n");
            json += &format!(r#"{{"process":0,"type":"{kind}","f":"{f}","value":{json_value}}}"#);
            text += &format!("0\t:{kind}\t:{f}\t{value}\n");
            log += &format!("INFO  jepsen.util - 0\t:{kind}\t:{f}\t{value}\n");
        }
    }
    [edn, json, text, log]
}

#[test]
fn a_written_empty_string_is_not_nil() {
    for (operations, code, message) in [
        (r#"write "", read nil"#, 1, r#"found no value, even though c0's put of "" had returned"#),
        (r#"write "", cas [nil 1]"#, 1, "c0's cas on register found nil, even though"),
        (r#"cas [nil ""], read nil"#, 1, r#"even though c0's cas from nil to "" had returned"#),
        (r#"cas ["" ""], read nil"#, 1, "found no value"),
        (r#"append "", read nil"#, 1, r#"even though c0's append of "" had returned"#),
        (r#"delete nil, write "", read nil"#, 1, r#"even though c0's put of "" had returned"#),
        (r#"write [1 ""], read [2 nil], read [1 nil]"#, 1, "get of 1 found no value"),
        (r#"write [1 ""], read [2 nil], read [2 ""], read [1 ""]"#, 0, "on 2 keys"),
        (r#"read "", read nil, read "", write "", read """#, 0, ""),
        (r#"read nil, cas ["" 1], write "", cas ["" 2]"#, 0, ""),
        (r#"write "", delete nil, read "", read nil"#, 0, ""),
        (r#"write "", write nil, read "", append nil, read nil"#, 0, ""),
        (r#"write "", cas ["" nil], read nil"#, 0, ""),
        (r#"read nil, append "a", read "a", write "", append "b", read "b""#, 0, ""),
    ] {
        for history in in_every_format(operations) {
            assert_verdicts(&[(&history, code, message)]);
        }
    }
}
