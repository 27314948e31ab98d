//! Test cases for K7.

use super::Cases;
use crate::script::{Script, c, done, get, op, put, s, value};
use tracecheck::schema::{Event, KvCall, KvKind, KvOutcome, Op};

pub(super) fn cases() -> Vec<Cases> {
    vec![request_cases(), operation_number_cases(), valid_cases()]
}

const OP: Op = Op { client_id: 1, op_id: 1 };

fn call() -> KvCall {
    put("x", "a")
}

/// A client's request gets no response.
fn unanswered() -> Script {
    Script::clerk().arrives(OP, &call(), 1).clone()
}

fn answered() -> Script {
    unanswered().answers(OP, &call(), 1, done()).clone()
}

#[rustfmt::skip]
fn request_cases() -> Cases {
    let send_request = |mut script: Script, op| script.kv_send(c(1), KvKind::Request, s(2), op).closed();
    let with_forward = || unanswered().emit(s(1), Event::PutFwd { op: OP, to: s(2) }).clone();
    Cases::of("K7")
        .fail("a retry with a new number", send_request(unanswered(), op(1, 2)),
            "c1 sent s2 a request for c1/2 while its current operation was c1/1.",
            &["c1#2 c1/1 is invoked", "c1#4 the record for c1/2"])
        .fail("a retry after the return", send_request(answered(), OP),
            "c1 sent s2 a request for c1/1, which had already returned.",
            &["c1#5 returned", "c1#6 the record for c1/1"])
        .fail("a request between two operations", send_request(answered(), op(1, 2)),
            "c1 sent s2 a request for c1/2, but c1/1, its last operation, had already returned.",
            &["c1#5 returned", "c1#6 the record for c1/2"])
        .fail("a request before any operation", send_request(Script::clerk(), OP),
            "c1 sent s2 a request for c1/1 before any operation had been invoked on it.",
            &["c1#2 the record for c1/1"])
        .fail("an operation that was never invoked",
            with_forward().executes(2, (1, 7), op(1, 9), &call(), done()).closed(),
            "s2 recorded Executed for c1/9, but no such operation had been invoked on c1.",
            &["s2#2 names c1/9"])
        .fail("a different value is executed", unanswered().executes(1, (1, 7), OP, &put("x", "b"), done()).closed(),
            "s1 executed c1/1 as `put x = \"b\"`, but the client had sent `put x = \"a\"`.",
            &["c1#2 the operation is invoked", "s1#4 executed"])
}

#[rustfmt::skip]
fn operation_number_cases() -> Cases {
    let call = call();
    let foreign_invoke = Event::Invoke { op: op(2, 1), call: Box::new(call.clone()) };
    Cases::of("K7")
        .fail("one number for two operations", answered().invoke(OP, &get("x")).closed(),
            "Two operations were invoked on c1 with the same number, c1/1.",
            &["c1#2 c1/1 is invoked", "c1#6 the next Invoke"])
        .fail("numbers that decrease",
            Script::clerk().invoke(op(1, 5), &call).returns(op(1, 5), KvOutcome::Unknown {}).invoke(op(1, 4), &call)
                .closed(),
            "c1/4 was invoked on c1 after c1/5, which has a higher number.",
            &["c1#2 c1/5 is invoked", "c1#4 the next Invoke"])
        .fail("another client's number", Script::clerk().invoke(OP, &call).emit(c(1), foreign_invoke).closed(),
            "c1 recorded the Invoke of c2/1, which belongs to another client.",
            &["c1#3 another client's operation"])
        .fail("a return from another operation", Script::clerk().invoke(OP, &call).returns(op(1, 2), done()).closed(),
            "c1 returned from c1/2 while its current operation was c1/1.",
            &["c1#2 c1/1 is invoked", "c1#3 the record for c1/2"])
}

/// A retry through another server, followed by a get.
fn retried_request() -> Script {
    let call = call();
    let read = get("x");
    let mut script = unanswered();
    script.request(OP, 2).received(2, OP, &call).forward(2, 1, OP, &call).result(
        1,
        OP,
        &call,
        done(),
    );
    script.answer_forward(1, 2, OP).answers(OP, &call, 2, done());
    script.arrives(op(1, 3), &read, 3).answers(op(1, 3), &read, 3, value("a")).closed()
}

#[rustfmt::skip]
fn valid_cases() -> Cases {
    Cases::of("K7")
        .pass("a retry through another server, then a get", retried_request(), 26)
        .vacuous("a simulated server forwards an unknown operation",
            Script::clerk().scripted(3).kv_send(s(3), KvKind::Forward, s(1), op(8, 1)).kv_recv(s(1), s(3)).closed())
        .unknown("a record of the client is missing", Script::clerk().skip(c(1), 1).request(OP, 1).closed(),
            "the Invoke of c1/1")
}
