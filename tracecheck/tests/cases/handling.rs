//! Test cases for K3.

use super::Cases;
use crate::script::{INITIAL_STATE, Script, c, cas, done, get, op, put, s, swapped, value};
use tracecheck::schema::{Event, KvCall, KvKind, KvOutcome, Op};

pub(super) fn cases() -> Vec<Cases> {
    vec![unrecorded_event_cases(), returned_responses(), forged_event_cases(), valid_cases()]
}

const OP: Op = Op { client_id: 1, op_id: 1 };

fn call() -> KvCall {
    put("x", "a")
}

/// A put is invoked on a client.
fn invoked() -> Script {
    Script::clerk().invoke(OP, &call()).clone()
}

/// The client's request arrives at s1.
fn arrived() -> Script {
    invoked().request(OP, 1).clone()
}

/// s1 also records the request.
fn received() -> Script {
    arrived().received(1, OP, &call()).clone()
}

/// s1 forwards the request to s2.
fn forwarded() -> Script {
    received().forward(1, 2, OP, &call()).clone()
}

/// Cases in which an event was not recorded.
#[rustfmt::skip]
fn unrecorded_event_cases() -> Cases {
    let call = call();
    let with_repeated_request = || {
        received().request(OP, 1).result(1, OP, &call, done()).answer(1, OP).result(1, OP, &call, done()).answer(1, OP)
            .closed()
    };
    let forward_received = || {
        received().emit(s(1), Event::PutFwd { op: OP, to: s(2) }).kv_send(s(1), KvKind::Forward, s(2), OP)
            .kv_recv(s(2), s(1)).kv_send(s(2), KvKind::ForwardReply, s(1), OP).closed()
    };
    let after_restart = || {
        received().result(1, OP, &call, done()).restart(1, INITIAL_STATE).request(OP, 1).received(1, OP, &call)
            .answer(1, OP)
            .closed()
    };
    Cases::of("K3")
        .fail("the arrival is not recorded", arrived().kv_send(s(1), KvKind::Reply, c(1), OP).closed(),
            "s1 responded to c1 for c1/1 without recording PutRecvd.",
            &["s1#2 the request arrives", "s1#3 the record for c1/1"])
        .fail("the second arrival is not recorded", with_repeated_request(),
            "s1 responded to c1 for c1/1 again without recording PutRecvd again.",
            &["s1#4 the request arrives", "s1#8 the record for c1/1"])
        .fail("the forwarding is not recorded", received().kv_send(s(1), KvKind::Forward, s(2), OP).closed(),
            "s1 forwarded c1/1 to s2 without recording PutFwd to s2.",
            &["s1#4 the record for c1/1"])
        .fail("the recorded server is not the one that receives the request",
            received().emit(s(1), Event::PutFwd { op: OP, to: s(3) }).kv_send(s(1), KvKind::Forward, s(2), OP).closed(),
            "s1 forwarded c1/1 to s2 without recording PutFwd to s2.",
            &["s1#5 the record for c1/1"])
        .fail("the arrival of a forwarded request is not recorded", forward_received(),
            "s2 responded to s1 for c1/1 without recording PutFwdRecvd.",
            &["s2#2 the request arrives", "s2#3 the record for c1/1"])
        .fail("the result is not recorded", received().answer(1, OP).closed(),
            "s1 responded to c1 for c1/1 without recording PutResult.",
            &["s1#2 the request arrives", "s1#4 the record for c1/1"])
        .fail("the result was recorded in an earlier incarnation", after_restart(),
            "s1 responded to c1 for c1/1 without recording PutResult.",
            &["s1.2#2 the request arrives", "s1.2#4 the record for c1/1"])
        .fail("the forwarding server does not record the result",
            forwarded().result(2, OP, &call, done()).answer_forward(2, 1, OP).answer(1, OP).closed(),
            "s1 responded to c1 for c1/1 without recording PutResult.",
            &["s1#2 the request arrives", "s1#7 the record for c1/1"])
}

/// Cases that compare what a client returns with the response that a server recorded.
#[rustfmt::skip]
fn returned_responses() -> Cases {
    let call = cas("x", "a", "b");
    let with_request = || Script::clerk().arrives(OP, &call, 1).clone();
    let with_responses = |mut script: Script, recorded: &[KvOutcome], returned: KvOutcome| {
        script.each(recorded, |script, outcome| script.result(1, OP, &call, outcome.clone()));
        script.answer(1, OP).returns(OP, returned).closed()
    };
    Cases::of("K3")
        .fail("the recorded response differs from the client's result",
            with_responses(with_request(), &[swapped(true)], swapped(false)),
            "c1 returned from c1/1 with not swapped, but s1 had recorded swapped as its response.",
            &["s1#4 recorded", "c1#5 returned"])
        .pass("two different responses, the second one returned",
            with_responses(with_request(), &[KvOutcome::Unknown {}, swapped(false)], swapped(false)), 5)
        .pass("the client gave up, regardless of the recorded response",
            with_responses(with_request(), &[swapped(true)], KvOutcome::Unknown {}), 3)
        .unknown("the matching record is missing",
            with_responses(with_request().skip(s(1), 1).clone(), &[swapped(true)], swapped(false)),
            "may include a response to c1/1")
}

/// Cases in which a record describes an event that did not happen, or has the wrong name.
#[rustfmt::skip]
fn forged_event_cases() -> Cases {
    let call = call();
    Cases::of("K3")
        .fail("an arrival without a message", invoked().received(1, OP, &call).closed(),
            "s1 recorded PutRecvd for c1/1, but no request for it had arrived from c1.",
            &["s1#2 the record for c1/1"])
        .fail("one message is recorded twice", received().received(1, OP, &call).closed(),
            "s1 recorded PutRecvd for c1/1 2 times, but only 1 request for it had arrived from c1.",
            &["s1#2 the last request that arrived", "s1#4 the record for c1/1"])
        .fail("the message arrived in an earlier incarnation",
            arrived().restart(1, INITIAL_STATE).received(1, OP, &call).closed(),
            "s1 recorded PutRecvd for c1/1, but no request for it had arrived from c1.",
            &["s1.2#2 the record for c1/1"])
        .fail("the recorded sender is wrong",
            forwarded().emit(s(2), Event::PutFwdRecvd { op: OP, from: s(3) }).closed(),
            "s2 recorded PutFwdRecvd for c1/1, but no request for it had arrived from s3.",
            &["s2#4 the record for c1/1"])
        .fail("a forwarded request is recorded as a client's", forwarded().received(2, OP, &call).closed(),
            "s2 recorded PutRecvd for c1/1, but no request for it had arrived from c1.",
            &["s2#4 the record for c1/1"])
        .fail("a forwarding without an arrival", invoked().emit(s(2), Event::PutFwd { op: OP, to: s(1) }).closed(),
            "s2 recorded PutFwd for c1/1, but had not recorded the arrival of a request for it.",
            &["s2#2 the record for c1/1"])
        .fail("a result without an arrival", invoked().result(3, OP, &call, done()).closed(),
            "s3 recorded PutResult for c1/1, but had not recorded the arrival of a request for it.",
            &["s3#2 the record for c1/1"])
        .fail("a put is recorded as a get", arrived().received(1, OP, &get("x")).closed(),
            "s1 recorded GetRecvd for c1/1, which is `put x = \"a\"`.",
            &["c1#2 the operation is invoked", "s1#3 the record for c1/1"])
        .fail("the result of a get is recorded as that of a put",
            Script::clerk().arrives(OP, &get("x"), 1).result(1, OP, &call, done()).closed(),
            "s1 recorded PutResult for c1/1, which is `get x`.",
            &["c1#2 the operation is invoked", "s1#4 the record for c1/1"])
}

/// Requests arrive twice, are forwarded twice and are answered three times.
fn repeated() -> Script {
    let call = call();
    let read = get("x");
    let mut script = received();
    script.kv_send(c(1), KvKind::Request, s(1), OP).kv_recv(s(1), c(1)).kv_recv(s(1), c(1));
    script
        .received(1, OP, &call)
        .received(1, OP, &call)
        .forward(1, 2, OP, &call)
        .forward(1, 3, OP, &call);
    script.result(3, OP, &call, done()).answer_forward(3, 1, OP).result(1, OP, &call, done());
    script.answer(1, OP).answer(1, OP).answer(1, OP).returns(OP, done());
    script.arrives(op(1, 2), &read, 2).answers(op(1, 2), &read, 2, value("a")).closed()
}

/// A real server performs an operation for a program that has no session and writes no trace.
fn own_operation() -> Script {
    let [_, own_clients] = tracecheck::schema::client_ids(1);
    let client_id = own_clients.into_iter().next().expect("a server has client IDs");
    let mut script = Script::clerk();
    script.received(1, op(client_id, 1), &call()).last().t_ns = u64::MAX;
    script.closed()
}

#[rustfmt::skip]
fn valid_cases() -> Cases {
    let call = call();
    Cases::of("K3")
        .pass("lost requests",
            arrived().request(OP, 2).received(2, OP, &call).forward(2, 1, OP, &call).closed(), 4)
        .pass("repeated requests, forwarded twice and answered three times", repeated(), 20)
        .pass("a real server is the client", own_operation(), 1)
        .vacuous("only an arrival", arrived().closed())
        .unknown("the message is missing", invoked().skip(s(1), 1).received(1, OP, &call).closed(),
            "may include an event on s1 for c1/1")
}

#[test]
fn without_bookkeeping_only_responses_must_be_recorded() {
    let check_fails = |script: Script, required: &[&str]| {
        let judge =
            tracecheck::Judge::with_rules(&script.header, &["K3"]).expect("the rule exists");
        let mut judge = judge.without_bookkeeping(required);
        script.records.iter().any(|record| judge.observe(record).is_some())
    };
    let without_arrival = || arrived().result(1, OP, &call(), done()).answer(1, OP).closed();
    let without_forward = || received().kv_send(s(1), KvKind::Forward, s(2), OP).closed();
    assert!(!check_fails(without_arrival(), &[]) && !check_fails(without_forward(), &["K1"]));
    assert!(check_fails(without_arrival(), &["K3"]) && check_fails(without_forward(), &["K3"]));
    assert!(
        check_fails(received().answer(1, OP).closed(), &[]),
        "a response without a recorded result"
    );
}
