//! Test cases for K6.

use super::Cases;
use crate::script::{Script, append, c, cas, done, get, op, put, swapped, value};
use tracecheck::schema::{Event, KvCall, KvOutcome};

/// Two clients with sequential operations.
fn run(operations: &[(u32, u64, KvCall, KvOutcome)]) -> Script {
    let mut script = Script::clerk();
    script.begin(2).each(operations, |script, (client, number, call, outcome)| {
        script.invoke(op(*client, *number), call).returns(op(*client, *number), outcome.clone())
    });
    script
}

fn closed(mut script: Script) -> Script {
    script.finish(2).closed()
}

#[rustfmt::skip]
pub(super) fn cases() -> Vec<Cases> {
    let with_stale_read = || run(&[(1, 1, put("x", "a"), done()), (1, 2, put("x", "b"), done()), (2, 1, get("x"), value("a"))]);
    let valid = run(&[
        (1, 1, put("x", "a"), done()),
        (2, 1, get("x"), value("a")),
        (1, 2, append("x", "b"), KvOutcome::Unknown {}),
        (2, 2, get("x"), value("ab")),
        (2, 3, get("y"), value("")),
    ]);
    let concurrent = run(&[(1, 1, put("x", "a"), done())]).invoke(op(1, 2), &put("x", "b"))
        .each([(1, "a"), (2, "b")], |script, (number, observed)| {
            script.invoke(op(2, number), &get("x")).returns(op(2, number), value(observed))
        }).clone();
    let foreign_return = Event::Return { op: op(2, 1), outcome: done() };
    let cases = Cases::of("K6")
        .fail("a get returns an overwritten value", closed(with_stale_read()),
            "c2's get of x returned \"a\", even though c1's put of \"b\" had returned before it \
             was invoked, so \"a\" had been overwritten.",
            &["c1#2 `put x = \"a\"` is invoked", "c1#3 `put x = \"a\"` returns: ok", "c1#4 `put x = \"b\"` is invoked",
              "c1#5 `put x = \"b\"` returns: ok", "c2#2 `get x` is invoked", "c2#3 `get x` returns: \"a\""])
        .fail("an append is applied twice",
            closed(run(&[(1, 1, append("x", "a"), done()), (2, 1, get("x"), value("aa"))])),
            "c2's get of x returned \"aa\", which no order of the writes can produce.",
            &["c1#2 `append x += \"a\"` is invoked", "c1#3 `append x += \"a\"` returns: ok", "c2#2 `get x` is invoked",
              "c2#3 `get x` returns: \"aa\""])
        .fail("a get without a value in its result", closed(run(&[(1, 1, get("x"), done())])),
            "c1/1 (`get`) returned ok, which is not a valid result for this operation.",
            &["c1#3 returned"])
        .pass("sequential operations, one with an unknown outcome", closed(valid), 5)
        .pass("a put in progress", closed(concurrent), 4)
        .vacuous("no operations", closed(run(&[])))
        .unknown("records of a client are missing", closed(with_stale_read().skip(c(1), 1).invoke(op(1, 9), &get("x")).clone()),
            "the trace is incomplete")
        .unknown("an operation that was never invoked", closed(run(&[]).emit(c(1), foreign_return).clone()),
            "another client's operation, c2/1");
    vec![cases, failed_writes()]
}

/// Operations that were reported as failed.
#[rustfmt::skip]
fn failed_writes() -> Cases {
    let first = op(1, 1);
let call = put("x", "a");
    let failed = || KvOutcome::Failed {};
    let lost = Script::clerk().arrives(first, &call, 1).executes(1, (1, 9), first, &call, done())
        .result(1, first, &call, done())
        .returns(first, failed()).closed();
    let forwarded = Script::clerk().arrives(first, &call, 1).forward(1, 2, first, &call)
        .executes(2, (1, 9), first, &call, done())
        .result(2, first, &call, done()).answers(first, &call, 1, failed()).closed();
    let proposed = Script::coordinated().arrives(first, &call, 1).answers(first, &call, 1, failed()).commits((2, 1, 12))
        .executes(1, (2, 12), first, &call, done()).closed();
    let forgotten = Script::clerk().arrives(first, &call, 1)
        .each([KvOutcome::Unknown {}, failed(), failed(), failed()], |script, outcome| {
            script.forward(1, 2, first, &call).result(2, first, &call, outcome).answer_forward(2, 1, first)
        })
        .answers(first, &call, 1, failed()).executes(2, (1, 9), first, &call, done()).closed();
    let lost_then_refused = Script::clerk().arrives(first, &call, 1).executes(1, (1, 9), first, &call, done())
        .request(first, 1).received(1, first, &call).answers(first, &call, 1, failed()).closed();
    let swap = cas("x", "b", "c");
    let no_effect = Script::clerk().arrives(first, &swap, 1).executes(1, (1, 9), first, &swap, swapped(false))
        .answers(first, &swap, 1, failed()).closed();
    Cases::of("K6")
        .fail("a client received no response", lost,
            "c1 reported that c1/1 (`put x = \"a\"`) failed without effect, but s1 executed it as \
             entry 1.",
            &["c1#3 the request", "s1#4 executed nevertheless", "c1#4 \"failed\""])
        .fail("a forwarding server received no response", forwarded,
            "s1 reported that c1/1 (`put x = \"a\"`) failed without effect, but s2 executed it as \
             entry 1.",
            &["s1#5 the request", "s2#4 executed nevertheless", "s1#6 \"failed\""])
        .fail("a coordinator had proposed it", proposed,
            "s1 reported that c1/1 (`put x = \"a\"`) failed without effect, but it executed it as \
             entry 2.",
            &["s1#17 \"failed\"", "s1#25 executed nevertheless"])
        .fail("refusals follow an unknown outcome", forgotten,
            "s1 reported that c1/1 (`put x = \"a\"`) failed without effect, but s2 executed it as \
             entry 1.",
            &["s1#5 the request", "s1#6 the response: \"unknown\"", "s1#9 the first later refusal",
              "s1#15 the last refusal", "s1#16 \"failed\"", "s2#18 executed nevertheless"])
        .fail("a refusal follows a lost response", lost_then_refused,
            "c1 reported that c1/1 (`put x = \"a\"`) failed without effect, but s1 executed it as \
             entry 1.",
            &["c1#3 the request", "s1#4 executed nevertheless", "c1#5 a later refusal", "c1#6 \"failed\""])
        .pass("a failed compare-and-swap had no effect", no_effect, 1)
}
