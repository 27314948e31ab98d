//! OpenTelemetry spans: one put, from the client through a forwarding server to the disks.

use crate::command::Cli;
use crate::script::Script;
use serde_json::Value;
use std::collections::BTreeSet;
use tracecheck::otlp::Spans;
use tracecheck_schema::{EntryId, Event, KvCall, KvOutcome, Node, Op, Record, Server, Stamp};

/// Returns the events, which are one millisecond apart.
fn events() -> Vec<(Node, Event)> {
    let op = Op { client_id: 1, op_id: 7 };
    let client = Node::Client(1);
    let s1 = Server(1);
    let s2 = Server(2);
    let call = Box::new(KvCall::Put { key: "a".to_owned(), value: "b".to_owned() });
    let done = KvOutcome::Done {};
    let write =
        Event::LogWrite { term: 1, voted_for: None, from: 5, entries: vec![EntryId(5, 1, 99)] };
    let durable =
        Event::Durable { term: 1, voted_for: None, last_index: 5, last_term: 1, snap_index: 0 };
    vec![
        (client, Event::Invoke { op, call: call.clone() }),
        (s1.into(), Event::PutRecvd { op }),
        (s1.into(), Event::PutFwd { op, to: s2 }),
        (s2.into(), Event::PutFwdRecvd { op, from: s1 }),
        (s2.into(), write.clone()),
        (s1.into(), write),
        (s1.into(), durable.clone()),
        (s2.into(), durable),
        (s2.into(), Event::CoordCommit { term: 1, index: 5, entry_term: 1, operation: 99 }),
        (s2.into(), Event::Executed { index: 5, operation: 99, op, call, outcome: done.clone() }),
        (s2.into(), Event::PutResult { op, outcome: done.clone() }),
        (s1.into(), Event::PutResult { op, outcome: done.clone() }),
        (client, Event::Return { op, outcome: done }),
    ]
}

/// Returns the name, node, parent name and duration in milliseconds of each span.
fn tree(message: &str) -> Vec<(String, String, String, u64)> {
    let message: Value = serde_json::from_str(message).expect("the message is valid JSON");
    let text_of = |value: &Value| value.as_str().expect("a text").to_owned();
    let mut spans = Vec::new();
    for resource in message["resourceSpans"].as_array().expect("a list") {
        let node = text_of(&resource["resource"]["attributes"][0]["value"]["stringValue"]);
        for span in resource["scopeSpans"][0]["spans"].as_array().expect("a list") {
            spans.push((node.clone(), span.clone()));
        }
    }
    let name_of = |id: &Value| {
        let parent = spans.iter().find(|(_, span)| span["spanId"] == *id);
        parent.map(|(_, span)| text_of(&span["name"])).unwrap_or_default()
    };
    let millis_of = |span: &Value, field: &str| {
        text_of(&span[field]).parse::<u64>().expect("a number") / 1_000_000
    };
    let to_row = |(node, span): &(String, Value)| {
        let elapsed = millis_of(span, "endTimeUnixNano") - millis_of(span, "startTimeUnixNano");
        (text_of(&span["name"]), node.clone(), name_of(&span["parentSpanId"]), elapsed)
    };
    spans.iter().map(to_row).collect()
}

#[test]
fn the_spans_of_a_put_form_one_tree() {
    let mut spans = Spans::default();
    for (number, (node, event)) in (1..).zip(events()) {
        let at = Stamp { node, inc: 1, seq: number };
        spans.record(&Record {
            at,
            t_ns: number * 1_000_000,
            event,
            state: None,
            cause: None,
            clock: None,
        });
    }
    let (message, count) = spans.finish();
    assert_eq!(count, 5);
    let make_row = |name: &str, node: &str, parent: &str, elapsed| {
        (name.to_owned(), node.to_owned(), parent.to_owned(), elapsed)
    };
    let expected = [
        make_row("request", "s1", "put a = \"b\"", 10),
        make_row("write to disk", "s1", "forwarded request", 1),
        make_row("forwarded request", "s2", "request", 7),
        make_row("write to disk", "s2", "forwarded request", 3),
        make_row("put a = \"b\"", "c1", "", 12),
    ];
    assert_eq!(tree(&message), expected);
}

#[test]
fn only_exports_of_the_same_run_share_ids() {
    let cli = Cli::new();
    let ids = |seed, name: &str| -> BTreeSet<String> {
        let mut script = Script::of(2);
        script.header.run.seed = seed;
        script.each(events(), |script, (node, event)| script.emit(node, event));
        let span = |parent| Event::SpanStart { name: name.to_owned(), fields: [].into(), parent };
        let root = script.emit(Node::Client(1), span(None)).last().at;
        cli.file("run.jsonl", script.emit(Server(2), span(Some(root))).text());
        let output = cli.file("spans.json", "");
        assert_eq!(cli.run(&["export", "run.jsonl", "--for", "otlp", "-o", &output]).code, 0);
        let text = std::fs::read_to_string(output).expect("the export exists");
        text.split("Id\":\"")
            .skip(1)
            .filter_map(|rest| rest.split('"').next())
            .filter(|id| !id.is_empty())
            .map(str::to_owned)
            .collect()
    };
    let first = ids(1, "put");
    let count_of = |digits| first.iter().filter(|id| id.len() == digits).count();
    assert_eq!([count_of(32), count_of(16), first.len()], [2, 7, 9], "two trees, seven spans");
    assert_eq!(first, ids(1, "put"));
    assert!(first.is_disjoint(&ids(2, "put")) && first.is_disjoint(&ids(1, "other code")));
}
