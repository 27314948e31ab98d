//! Round-trip tests for the trace format.

use crate::script::{INITIAL_STATE, Script, s};
use std::collections::BTreeSet;
use tracecheck::schema::{
    Action, EntryId, Event, Failed, Kind, KvCall, KvKind, KvOutcome, Line, Node, Op, Record,
    RejectReason, Says, Stamp, Timer, read_line, state_digest, write_record,
};

/// Returns one event for every action.
pub(crate) fn every_event() -> Vec<Event> {
    let server_id = s(1);
    let candidate_server_id = s(2);
    let term = 3;
    let entries = vec![EntryId(1, 2, u64::MAX), EntryId(2, 2, 0)];
    let mut events = service_events();
    events.extend(shard_events());
    events.extend([
        Event::ServerStart { server_id },
        Event::ServerJoining { server_id },
        Event::ServerJoined { server_id },
        Event::CoordFail { server_id },
        Event::TimerFired { timer: Timer::Quorum },
        Event::PreVoteRequest { server_id, term },
        Event::PreVoteConfirm { server_id, candidate_server_id, term },
        Event::PreVoteReject {
            server_id,
            candidate_server_id,
            term,
            reason: Some(RejectReason::LiveLeader),
        },
        Event::Proposal { server_id, term },
        Event::VoteRequest { server_id, term },
        Event::VoteConfirm { server_id, candidate_server_id, term },
        Event::VoteReject { server_id, candidate_server_id, term, reason: None },
        Event::ProposalAccepted { server_id, term },
        Event::ProposalRejected { server_id, term },
        Event::CoordElected { server_id, term },
        Event::CoordStepDown { server_id, term },
        Event::AppendEntry {
            to: s(2),
            term,
            prev_index: 0,
            prev_term: 0,
            entries: entries.clone(),
            leader_commit: 0,
        },
        Event::AppendConfirm { to: s(2), term, match_index: 2 },
        Event::AppendReject { to: s(2), term },
        Event::LogWrite { term, voted_for: Some(s(2)), from: 1, entries },
        Event::CoordStepDown { server_id, term },
        Event::Restored { term, voted_for: None, snap_index: 4, snap_term: 2, entries: vec![] },
        Event::CoordCommit { term, index: 5, entry_term: 2, operation: 7 },
        Event::ServerCommit { term, index: 5, entry_term: 2, operation: 7 },
        Event::Apply { index: 5, operation: u64::MAX },
        Event::SnapshotTaken { index: 5, term, digest: 1 },
        Event::SnapshotInstalled { index: 5, term, digest: 1 },
        Event::SnapshotWrite { index: 5, term, digest: 1 },
        Event::LogCompact { upto: 5 },
        Event::Durable { term, voted_for: None, last_index: 2, last_term: 2, snap_index: 0 },
        Event::Send {
            kind: Kind::VoteReply,
            to: s(2),
            term,
            votes_for: Some(s(2)),
            match_index: Some(1),
            says: Some(Says::Granted(true)),
        },
        Event::Recv {
            kind: Kind::AppendRequest,
            from: s(2),
            term,
            armed: vec![Timer::Election, Timer::Quorum],
            says: Some(Says::Refused),
        },
        Event::Lost { kind: None, from: s(1), to: s(2), why: "a \"cut\" link\n".to_owned() },
        Event::Cut { from: s(1), to: s(2) },
        Event::Heal { from: s(1), to: s(2) },
        Event::Pause { server_id },
        Event::Resume { server_id },
        Event::Crash { server_id },
        Event::Printed { by: s(1).into(), line: "{\"type\":\"end\"}\t\u{1b}[31m".to_owned() },
        Event::RunFailed {
            why: Box::new(Failed {
                sentence: "s1 leads.\n".to_owned(),
                expected: None,
                witnesses: vec![(Stamp { node: s(1).into(), inc: 1, seq: 1 }, "here".to_owned())],
            }),
        },
        Event::RunEnd { records: u64::MAX, completed: true },
    ]);
    events.extend(protocol_events());
    events
}

/// Returns the events of a user's protocol.
fn protocol_events() -> Vec<Event> {
    let text = || "<b>\u{1b}[31m\n".repeat(20);
    let node = Node::Client(3);
    let values = [u64::MAX.into(), (-1).into(), 0.5.into(), true.into(), text().into()];
    let fields: tracecheck::schema::Fields =
        ["a", "b_c", "d", "e", "\t"].map(str::to_owned).into_iter().zip(values).collect();
    let span = Stamp { node, inc: 2, seq: 1 };
    vec![
        Event::NodeStart {},
        Event::Logged { name: text(), fields: fields.clone(), span: Some(span) },
        Event::SpanStart { name: text(), fields: fields.clone(), parent: None },
        Event::SpanEnd { name: text(), span },
        Event::Published { fields },
        Event::RpcSend { to: node, method: text(), is_reply: true, text: text() },
        Event::RpcRecv { from: node, method: text(), is_reply: false, text: text() },
        Event::RpcLost { from: node, to: node, method: text(), is_reply: true, why: text() },
        Event::RpcFailed { to: node, method: text(), error: text() },
        Event::FaultsEnd {},
    ]
}

/// Returns the events of a sharded store.
fn shard_events() -> Vec<Event> {
    let command = || "\"Freeze\"".to_owned();
    let op = Op { client_id: 1, op_id: 2 };
    let script = Script::sharded().moves("a").saves(11, 3, crate::script::frozen("a")).clone();
    let others = [
        Event::LayoutRead { current: 1, next: Some(2) },
        Event::ControllerStart { task: command() },
        Event::ControllerCrash {},
        Event::ControllerCut { is_cut: true },
        Event::WrongGroup { op, shard: 9, group: tracecheck::schema::GroupId(255) },
        Event::ShardsSettled {},
        Event::ShardSend { to: s(1).into(), shard: 0, what: command() },
        Event::ShardRecv { from: Node::Client(3), shard: 0, what: command() },
    ];
    script.records.into_iter().map(|record| record.event).chain(others).collect()
}

/// Returns client and service events that cover every call, outcome and kind of message.
fn service_events() -> Vec<Event> {
    let server_id = s(1);
    let op = Op { client_id: 100_000, op_id: 1_000_000 };
    let huge_ids = Op { client_id: u32::MAX, op_id: u64::MAX };
    let long_value = || "a \"long\" value\n, repeated many times ".repeat(9);
    let key = || "κλειδί".to_owned();
    let calls = [
        KvCall::Get { key: key() },
        KvCall::Put { key: long_value(), value: long_value() },
        KvCall::Append { key: key(), value: String::new() },
        KvCall::Cas { key: key(), from: long_value(), to: long_value() },
        KvCall::Delete { key: key() },
    ];
    let outcomes = [
        KvOutcome::Done {},
        KvOutcome::Value { value: long_value() },
        KvOutcome::Swapped { swapped: true },
        KvOutcome::Failed {},
        KvOutcome::Unknown {},
    ];
    let mut events = vec![
        Event::ServerFail { server_id },
        Event::SystemReady {},
        Event::ReadPoint { id: u64::MAX, index: 5 },
        Event::ConfigEntry {
            index: 5,
            entry_term: 7,
            voters: vec![s(1), s(2), s(3)],
            voters_outgoing: vec![s(1), s(2)],
            learners: vec![s(4)],
        },
        Event::ConfigChange { voters: vec![s(1)], voters_outgoing: vec![], learners: vec![] },
        Event::KvslibStart { client_id: 1 },
        Event::KvslibStop { client_id: 1 },
        Event::Unavailable { server_id },
        Event::Available { server_id },
        Event::PutRecvd { op },
        Event::PutRecvd { op: huge_ids },
        Event::PutFwd { op, to: s(2) },
        Event::PutFwdRecvd { op, from: s(2) },
        Event::GetRecvd { op },
        Event::GetFwd { op, to: s(2) },
        Event::GetFwdRecvd { op, from: s(2) },
        Event::StateSaved { index: 5, digest: 0 },
        Event::StateRestored { index: 5, digest: u64::MAX },
        Event::StoreExecuted { index: 6, operation: u64::MAX },
        Event::Told { from: s(2), joined: true, coord_term: Some(3) },
        Event::Told { from: s(2), joined: false, coord_term: None },
    ];
    for (call, outcome) in calls.into_iter().zip(outcomes) {
        events.push(Event::Invoke { op, call: Box::new(call.clone()) });
        events.push(Event::Return { op, outcome: outcome.clone() });
        events.push(Event::PutResult { op, outcome: outcome.clone() });
        events.push(Event::GetResult { op, outcome: outcome.clone() });
        events.push(Event::Executed { index: 5, operation: 7, op, call: Box::new(call), outcome });
    }
    for kind in [KvKind::Request, KvKind::Reply, KvKind::Forward, KvKind::ForwardReply] {
        events.push(Event::KvSend { kind, to: s(2).into(), op });
        events.push(Event::KvRecv { kind, from: Node::Client(7), op });
    }
    events
}

#[test]
fn every_action_survives_a_round_trip() {
    let events = every_event();
    let seen: BTreeSet<Action> = events.iter().map(Event::action).collect();
    assert_eq!(seen.len(), Action::ALL.len(), "an action is missing in this test");
    for event in events {
        for full in [false, true] {
            let at = Stamp { node: Node::Client(7), inc: 2, seq: 9 };
            let record = Record {
                at,
                t_ns: 5,
                event: event.clone(),
                state: full.then_some(INITIAL_STATE),
                cause: full.then_some(Stamp { node: Node::Net, inc: 1, seq: 1 }),
                clock: full.then(|| vec![(Node::Run, 1), (s(9).into(), 2), (s(10).into(), 3)]),
            };
            let mut line = Vec::new();
            write_record(&record, &mut line);
            let text = String::from_utf8(line.clone()).expect("a line is valid UTF-8");
            assert_eq!(text.matches('\n').count(), 1, "one line");
            assert_eq!(read_line(&text, false), Ok(Line::Record(record.clone())));
            let phrase = tracecheck::phrase(&record);
            assert!(!phrase.is_empty() && phrase.chars().count() <= 60, "{phrase}");
        }
    }
}

#[test]
fn headers_survive_a_round_trip() {
    for script in [Script::of(3), Script::of(5).with_real_disks().scripted(2)] {
        let text = script.text();
        assert_eq!(read_line(&text, true), Ok(Line::Header(script.header)));
    }
}

/// The digest of a state covers its keys and values and the boundaries between them.
#[test]
fn digests_cover_keys_and_values() {
    let digest = |pairs: &[(&str, &str)]| {
        state_digest(
            &pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
        )
    };
    assert_eq!(digest(&[]), 0x2d06_8005_38d3_94c2, "the digest of an empty state is wrong");
    assert_eq!(
        digest(&[("x", "a"), ("y", "")]),
        digest(&[("x", "a")]),
        "a key with an empty value changes the digest"
    );
    let digests = [
        digest(&[]),
        digest(&[("x", "a")]),
        digest(&[("xa", "a")]),
        digest(&[("x", "aa")]),
        digest(&[("x", "a"), ("y", "b")]),
        digest(&[("x", "b"), ("y", "a")]),
    ];
    assert_eq!(digests.iter().collect::<BTreeSet<_>>().len(), digests.len());
    // The exact bytes are part of the trace format.
    let bytes = [&1u64.to_le_bytes()[..], b"x", &2u64.to_le_bytes()[..], b"ab"].concat();
    assert_eq!(digest(&[("x", "ab")]), xxhash_rust::xxh3::xxh3_64(&bytes));
}

#[test]
fn the_fields_of_a_body_are_checked() {
    let read = |body: &str| {
        let head = r#""node":"s1","inc":1,"seq":1,"t_ns":0,"trace":"ntrace","action":"Told""#;
        read_line(&format!(r#"{{{head},"body":{body}}}"#), false).map_err(|error| error.to_string())
    };
    let expected = read(r#"{"from":"s2","joined":true,"coordTerm":null}"#);
    assert!(expected.is_ok(), "{expected:?}");
    for body in [
        r#"{"joined":true,"from":"s2"}"#,
        r#"{ "fr\u006fm" : "s2" , "joined" : true }"#,
        r#"{"from":"s2","note":{"any":[1]},"joined":true}"#,
    ] {
        assert_eq!(read(body), expected, "{body}");
    }
    for (body, message) in [
        (r#"{"from":"s2"}"#, "missing field `joined`"),
        (r#"{"from":"s2","from":"s3","joined":true}"#, "duplicate field `from`"),
        (
            r#"{"from":"s2","joined":true,"coordTerm":"1"}"#,
            "invalid field `coordTerm`: invalid type: string",
        ),
        ("7", "expected an object with the fields of an event"),
    ] {
        let error = read(body).expect_err(body);
        assert!(
            error.starts_with("not a trace record: ") && error.contains(message),
            "{body}: {error}"
        );
    }
}
