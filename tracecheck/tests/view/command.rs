//! The command line of `cargo tracecheck view`.

use super::{page, passing_trace, violating_trace};
use crate::command::Cli;
use std::fs;

pub(crate) fn the_page_is_written_next_to_the_trace() {
    let cli = Cli::new();
    let invalid = cli.file("bad.jsonl", violating_trace("E3").text());
    let output = cli.run(&["view", &invalid]);
    assert_eq!((output.code, output.err.as_str()), (0, ""));
    let html = invalid.replace(".jsonl", ".html");
    assert!(
        output.out.starts_with(&format!("{html}: 20 events, E3 was violated\n")),
        "{}",
        output.out
    );
    let first_page = fs::read(&html).expect("the page was written");
    cli.run(&["view", &invalid, "-o", "again.html"]);
    let second_run = cli.run_with_input(&["view", "-"], &violating_trace("E3").text());
    assert_eq!(second_run.code, 0, "{}", second_run.err);
    let other = html.replace("bad.html", "again.html");
    assert!(
        first_page == fs::read(other).expect("the second page was written"),
        "two pages of the same trace differ"
    );
    assert!(
        fs::metadata(html.replace("bad.html", "trace.html")).is_ok(),
        "there is no page for standard input"
    );
}

pub(crate) fn unreadable_and_truncated_traces_produce_a_one_line_error() {
    let cli = Cli::new();
    let no_trace = cli.file("notes.txt", "Dear diary\n");
    let text = passing_trace().text();
    let cut = cli.file("cut.jsonl", &text[..text.len() - 20]);
    for (file, code, message) in
        [(&*no_trace, 2, "notes.txt"), ("missing.jsonl", 2, "missing.jsonl"), (&cut, 3, "cut off")]
    {
        let output = cli.run(&["view", file]);
        assert_eq!(output.code, code, "{}{}", output.out, output.err);
        assert!(output.err.contains(message) && output.err.lines().count() == 1, "{}", output.err);
    }
    assert!(
        fs::metadata(no_trace.replace(".txt", ".html")).is_err(),
        "a page was written for a file that is not a trace"
    );
    let page = fs::read_to_string(cut.replace(".jsonl", ".html"))
        .expect("a page of the complete lines was written");
    assert!(page.contains(r#""cut":""#), "the page does not show that the trace is truncated");
}

pub(crate) fn the_trace_is_never_overwritten() {
    let cli = Cli::new();
    let trace = cli.file("run.jsonl", passing_trace().text());
    for command in ["view", "export"] {
        let output = cli.run(&[command, &trace, "--output", "run.jsonl"]);
        assert_eq!(output.code, 2, "{}", output.out);
        assert!(output.err.contains("is the trace itself"), "{}", output.err);
    }
    assert_eq!(fs::read_to_string(&trace).expect("the trace exists"), passing_trace().text());
    let bad_path = cli.run(&["view", &trace, "--output", "no/such/folder.html"]);
    assert_eq!(bad_path.code, 2);
    assert!(bad_path.err.contains("choose another file with --output"), "{}", bad_path.err);
}

pub(crate) fn long_runs_are_trimmed_to_the_events_before_the_violation() {
    let cli = Cli::new();
    let trace = cli.file("run.jsonl", violating_trace("E3").text());
    let output = cli.run(&["view", &trace, "--limit", "8"]);
    assert!(output.out.contains(": 8 events, E3 was violated\n"), "{}", output.out);
    assert!(output.out.contains("10 earlier and 2 later"), "{}", output.out);
    let text = fs::read_to_string(page(&cli, &violating_trace("E3"), &["--limit", "8"]))
        .expect("the page was written");
    assert!(
        text.contains("voted twice") && !text.contains("[null,"),
        "the page does not contain the last witness"
    );
    assert_eq!(cli.run(&["view", &trace, "--limit", "0"]).code, 2);
    assert_eq!(cli.run(&["view", &trace, "--from", "soon"]).code, 2);
    let late = cli.run(&["view", &trace, "--from", "0.010"]);
    assert!(late.out.contains("Some events are not shown: 9 earlier."), "{}", late.out);
}
