//! Projects' rules: what they mean, and their verdicts on the files of real processes.

use crate::command::Cli;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tracecheck::schema::{Durability, Event, Header, Node, Record, RunId, SCHEMA, Server, Stamp};
use tracecheck::schema::{write_header, write_record};
use tracecheck::{Overall, judge_text};
use tracecheck_rules::recorded::{rules_event, settled_event};
use tracecheck_rules::{Rule, Trace, event};

const SERVERS: [Server; 2] = [Server(1), Server(2)];
const SECOND: u64 = 1_000_000_000;

fn logged(name: &str, field: &str, value: Value) -> Event {
    Event::Logged { name: name.to_owned(), fields: [(field.to_owned(), value)].into(), span: None }
}

/// Appends a record, one second after the last. `cause` is an index.
fn push(records: &mut Vec<Record>, node: &str, event: Event, cause: Option<usize>) {
    let node = node.parse().expect("it is a node");
    let seq = records.iter().filter(|record| record.at.node == node).count() as u64 + 1;
    let (at, cause) = (Stamp { node, inc: 1, seq }, cause.map(|index| records[index].at));
    let t_ns = (1_800_000_000 + records.len() as u64) * SECOND;
    records.push(Record { at, t_ns, event, state: None, cause, clock: None });
}

/// An event of a random trace, as the formulas see it.
struct Fact {
    name: &'static str,
    node: &'static str,
    key: (u32, &'static str),
    index: usize,
    past: BTreeSet<usize>,
}

#[test]
fn kinds_agree_with_their_formulas_on_random_traces() {
    let mut outcomes = BTreeSet::new();
    for seed in 0..2_000 {
        let mut random = Pcg64::seed_from_u64(seed);
        let (is_local, is_s2_gone) = (random.random_bool(0.3), random.random_bool(0.3));
        let (mut records, mut facts) = (Vec::new(), Vec::<Fact>::new());
        for index in 0..random.random_range(0..14) {
            let name = ["a", "b", "b", "c"][random.random_range(0..4)];
            let node = ["s1", "s2", "c1"][random.random_range(0..3)];
            let id = random.random_range(0..2);
            let forms = [json!(id), json!(format!("{id}")), json!(f64::from(id))];
            let cause = (index > 0 && random.random()).then(|| random.random_range(0..index));
            let value = forms[random.random_range(0..3)].clone();
            push(&mut records, node, logged(name, "id", value), cause);
            let parents = facts.iter().filter(|it| it.node == node || Some(it.index) == cause);
            let past = parents.flat_map(|it| it.past.iter().copied().chain([it.index])).collect();
            facts.push(Fact {
                name,
                node,
                key: (id, if is_local { node } else { "" }),
                index,
                past,
            });
        }
        if is_s2_gone {
            push(&mut records, "run", logged("raftlab::gone", "server", json!("s2")), None);
        }
        push(&mut records, "run", settled_event(), None);

        let all = |name| facts.iter().filter(move |fact| fact.name == name);
        let like = |name, key| all(name).filter(move |fact| fact.key == key);
        let is_due = |a: &&Fact| a.index + 6 < records.len() && !(is_s2_gone && a.key.1 == "s2");
        let servers = if is_s2_gone { &["s1"][..] } else { &["s1", "s2"] };
        let live = |holds: &dyn Fn(&Fact, &Fact) -> bool| {
            all("a").filter(is_due).all(|a| like("b", a.key).any(|b| holds(a, b)))
        };
        let everywhere = |holds: &dyn Fn(&Fact, &Fact) -> bool| {
            servers.iter().all(|server| live(&|a, b| b.node == *server && holds(a, b)))
        };
        let rule = Rule::named("", "").per(if is_local { &["id", "node"] } else { &["id"] });
        let has_cause = |b: &Fact| like("a", b.key).any(|a| b.past.contains(&a.index));
        let kinds = [
            (rule.eventually("a", "b"), live(&|_, _| true)),
            (rule.eventually_everywhere("a", "b"), everywhere(&|_, _| true)),
            (rule.leads_to("a", "b"), live(&|a, b| a.index < b.index)),
            (rule.leads_to_everywhere("a", "b"), everywhere(&|a, b| a.index < b.index)),
            (rule.only_after("b", "a"), all("b").all(has_cause)),
            (rule.at_most_once("a"), all("a").all(|a| like("a", a.key).count() == 1)),
            (rule.never_both("a", "b"), all("a").all(|a| like("b", a.key).count() == 0)),
        ];
        for (kind, (rule, holds)) in kinds.into_iter().enumerate() {
            let result = rule.judge(&Trace::new(&records, &SERVERS));
            assert_eq!(result.is_ok(), holds, "seed {seed}, kind {kind}: {result:?}");
            assert!(!result.as_ref().is_err_and(|error| error.is_undecided), "seed {seed}");
            if let (Ok(count), 0..4) = (&result, kind) {
                assert_eq!(*count, all("a").filter(is_due).count(), "seed {seed}, kind {kind}");
            }
            outcomes.insert((kind, result.ok().map(|count| count > 0)));
        }
    }
    assert_eq!(outcomes.len(), 7 * 3, "each kind passes, fails and checks nothing");
}

#[test]
fn pattern_matches_lists_and_maps_as_debug_prints_them() {
    let map = std::collections::BTreeMap::from([("a", vec![1.5]), ("b", Vec::new())]);
    let cases = [
        (format!("{:?}", [1, 2]), json!([1, 2])),
        (format!("{:?}", [2, 1]), json!([2, 1])),
        (format!("{:?}", [[true], [false]]), json!([[true], [false]])),
        (format!("{:?}", ["a\"", "b"]), json!(["a\"", "b"])),
        (format!("{SERVERS:?}"), json!(["s1", "s2"])),
        (format!("{map:?}"), json!(map)),
        (format!("{:?}", None::<u8>), Value::Null),
    ];
    let mut records = Vec::new();
    for (printed, _) in &cases {
        push(&mut records, "s1", logged("a", "field", json!(printed)), None);
    }
    let trace = Trace::new(&records, &SERVERS);
    for (printed, value) in cases {
        let rule = Rule::named("", "").never_both(event("a").with("field", value), "b");
        assert_eq!(rule.judge(&trace).ok(), Some(1), "{printed}");
    }
}

#[test]
fn values_that_print_alike_are_equal() {
    let groups = [
        vec![json!(u128::MAX.to_string()), json!(format!("\"{}\"", u128::MAX))],
        vec![json!(7), json!("7"), json!("\"7\""), json!(7.0), json!("7.0"), json!("'7'")],
        vec![json!("007")],
        vec![json!(true), json!("true")],
        vec![json!(1.1), json!(f64::from(1.1_f32)), json!("1.1")],
        vec![json!("1.10")],
        vec![json!("a\"\n\x1b"), json!(format!("{:?}", "a\"\n\x1b"))],
    ];
    let mut records = Vec::new();
    for value in groups.concat() {
        push(&mut records, "s1", logged("a", "node", value), None);
    }
    let trace = Trace::new(&records, &SERVERS);
    for group in &groups {
        for value in group {
            let pattern = event("a").with("node", value.clone()).with("raftlab::node", "s1");
            let rule = Rule::named("", "").never_both(pattern, "b");
            assert_eq!(rule.judge(&trace).ok(), Some(group.len()), "{value}");
        }
    }
    assert_eq!(trace.events[1].get("node").ok(), Some(u128::MAX));
    for seven in &trace.events[2..6] {
        assert_eq!(
            (seven.get("node").ok(), seven.get("node").ok()),
            (Some(7), Some("7".to_owned()))
        );
    }
}

#[test]
fn filters_add_up() {
    let mut records = Vec::new();
    for name in ["a", "b", "c"] {
        push(&mut records, "s1", logged(name, "id", json!(1)), None);
    }
    let trace = Trace::new(&records, &SERVERS);
    let rest = trace.filtered(|event| event.name != "a").filtered(|event| event.name != "c");
    assert_eq!(Vec::from_iter(rest.events.iter().map(|event| &event.name)), ["b"]);
}

#[test]
fn report_mentions_snapshot_of_server_that_lacks_an_event() {
    let rule = Box::leak(Box::new(Rule::named("", "").eventually_everywhere("a", "b")));
    for (installer, has_hint) in [("s1", false), ("s2", true)] {
        let mut records = Vec::new();
        push(&mut records, "c1", logged("a", "id", json!(1)), None);
        push(
            &mut records,
            installer,
            Event::SnapshotInstalled { index: 5, term: 1, digest: 0 },
            None,
        );
        for _ in 0..6 {
            push(&mut records, "s1", logged("b", "id", json!(1)), None);
        }
        push(&mut records, "run", settled_event(), None);
        let (_, verdict) = rule.verdict(&Trace::new(&records, &SERVERS));
        let tracecheck::Verdict::Fail(violation) = verdict else { panic!("{verdict:?}") };
        assert_eq!(violation.expected.is_some_and(|hint| hint.contains("snapshot")), has_hint);
    }
}

fn header() -> Header {
    let run = RunId { name: "tcp".to_owned(), seed: 0 };
    let (servers, scripted, voters) = (SERVERS.to_vec(), SERVERS.to_vec(), Vec::new());
    let (kit, durability) = (env!("CARGO_PKG_VERSION").to_owned(), Durability::Real);
    Header { schema: SCHEMA, run, kit, servers, voters, scripted, durability }
}

#[test]
fn a_simulated_run_is_unknown_whichever_line_is_missing() {
    let mut records = Vec::new();
    push(&mut records, "run", rules_event([&Rule::named("r", "").leads_to("Sent", "Got")]), None);
    push(&mut records, "s1", logged("Sent", "id", json!(1)), None);
    push(&mut records, "s2", logged("Got", "id", json!(1)), Some(1));
    for _ in 0..8 {
        push(&mut records, "s1", logged("Idle", "id", json!(1)), None);
    }
    push(&mut records, "run", settled_event(), None);
    let end = Event::RunEnd { records: records.len() as u64, completed: true };
    push(&mut records, "run", end, None);

    let overall = |lost: usize| {
        let mut bytes = Vec::new();
        write_header(&header(), &mut bytes);
        for (line, record) in (0..).zip(&records).filter(|(line, _)| *line != lost) {
            write_record(&Record { t_ns: line as u64 * SECOND, ..record.clone() }, &mut bytes);
        }
        let text = String::from_utf8(bytes).expect("it is text");
        judge_text(&text).expect("it is a trace").1.overall()
    };
    assert_eq!(overall(usize::MAX), Overall::Pass);
    for (lost, record) in records.iter().enumerate() {
        assert_eq!(overall(lost), Overall::Unknown, "without {record}");
    }
}

/// Checks a real run in which c1 sends a message to s1, which passes it on to s2. `rules` are those
/// of c1 and of the servers.
fn check(rules: [&[Rule]; 2], nodes: &[&str]) -> (i32, String) {
    let mut records = Vec::new();
    for (node, rules) in [("c1", rules[0]), ("s1", rules[1]), ("s2", rules[1])] {
        let first = if rules.is_empty() { Event::NodeStart {} } else { rules_event(rules) };
        push(&mut records, node, first, None);
    }
    push(&mut records, "c1", logged("Sent", "id", json!(1)), None);
    push(&mut records, "s1", logged("Got", "id", json!(1)), Some(3));
    push(&mut records, "s2", logged("Got", "id", json!(1)), Some(4));

    let cli = Cli::new();
    let header = header();
    let write = |name: &&str| {
        let (mut bytes, node) = (Vec::new(), name.parse::<Node>().ok());
        write_header(&header, &mut bytes);
        for record in records.iter().filter(|record| Some(record.at.node) == node) {
            write_record(record, &mut bytes);
        }
        cli.file(&format!("{name}-1.jsonl"), bytes)
    };
    let files: Vec<String> = nodes.iter().map(write).collect();
    let output = cli.run(&["check", "--merge", "."]);
    let view: Vec<&str> = ["view"].into_iter().chain(files.iter().map(String::as_str)).collect();
    let summary = ["every rule held", "r was violated", "", "could not be judged"];
    assert!(cli.run(&view).out.contains(summary[output.code as usize]), "{}", output.out);
    (output.code, output.out.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[test]
fn files_of_real_processes_are_judged_by_the_rules_that_they_carry() {
    let rule = Rule::named("r", "The rule.").per(&["id"]);
    let all = &["c1", "s1", "s2"][..];
    for (rule, nodes, code, words) in [
        (rule.leads_to_everywhere("Sent", "Got"), all, 0, "r pass 1 The rule."),
        (rule.at_most_once("Got"), all, 1, "although s1 had done so before"),
        (rule.only_after("Sent", "Got"), all, 1, "before it could know of any"),
        (rule.at_most_once("Got"), all, 1, " 5.0000 Got id=1"),
        (rule.leads_to("Got", "Sent"), all, 3, "may have been stopped too early"),
        (rule.at_most_once("Snet"), all, 3, "Did you mean \"Sent\"?"),
        (rule.check(|_| Ok(1)), all, 3, "Rust function"),
        (rule.only_after("Got", "Sent"), &["s1", "s2"], 3, "records of c1 are missing"),
        (rule.at_most_once("Got"), &["c1", "s1"], 3, "there is no trace of s2"),
    ] {
        let (actual, report) = check([std::slice::from_ref(&rule); 2], nodes);
        assert!(actual == code && report.contains(words), "{actual}: {report}");
    }
    let [old, new] = [[rule.at_most_once("Got")], [rule.at_most_once("Sent")]];
    for (rules, words) in [([&[][..]; 2], "no rules"), ([&old, &new], "different rules")] {
        let (code, report) = check(rules, all);
        assert!(code == 3 && report.contains(words), "{code}: {report}");
    }
}

#[test]
fn names_that_differ_on_purpose_are_not_typos() {
    let mut records = Vec::new();
    for name in ["Committed", "Ack", "Synced"] {
        push(&mut records, "s1", logged(name, "mode", json!(1)), None);
    }
    let rule = Rule::named("", "");
    let per_node = rule.per(&["node"]).check(|_| Ok(1));
    for rule in [rule.never_both("Committed", "Nack"), rule.never_both("Ack", "Asynced"), per_node]
    {
        let (_, verdict) = Box::leak(Box::new(rule)).verdict(&Trace::new(&records, &SERVERS));
        assert_ne!(verdict.word(), "unknown", "{verdict:?}");
    }
}
