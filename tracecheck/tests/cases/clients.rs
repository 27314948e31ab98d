//! Test cases for K1 and K2.

use super::Cases;
use crate::script::{Script, c, done, op, put, s};
use tracecheck::schema::{Event, KvOutcome};

pub(super) fn cases() -> Vec<Cases> {
    vec![client_starts(), client_stops()]
}

#[rustfmt::skip]
fn client_starts() -> Cases {
    let first = op(1, 1);
let second = op(2, 1);
let call = put("x", "a");
    Cases::of("K1")
        .fail("an operation is invoked before the start", Script::started(1).invoke(first, &call).begin(1).closed(),
            "The first record of c1 is Invoke, not KvslibStart.",
            &["c1#1 its first record"])
        .fail("one of two clients never starts",
            Script::started(1).begin(1).invoke(second, &call).finish(1).finish(2).end(),
            "The first record of c2 is Invoke, not KvslibStart.",
            &["c2#1 its first record"])
        .fail("a client starts twice", Script::clerk().invoke(first, &call).begin(1).closed(),
            "c1 recorded KvslibStart twice.",
            &["c1#1 its first record", "c1#3 starts again"])
        .fail("a client starts again after a restart", Script::clerk().new_incarnation(c(1)).begin(1).closed(),
            "c1 recorded KvslibStart twice.",
            &["c1#1 its first record", "c1.2#1 starts again"])
        .fail("a server records the start of a client",
            Script::clerk().emit(s(2), Event::KvslibStart { client_id: 2 }).closed(),
            "s2 recorded the KvslibStart event of client 2.",
            &["s2#2 another client's event"])
        .pass("two clients, one of them without operations",
            Script::clerk().begin(2).invoke(second, &call).returns(second, KvOutcome::Unknown {}).finish(1)
                .finish(2).end(), 2)
        .vacuous("no clients", Script::started(3).end())
        .unknown("the first record is missing", Script::started(1).skip(c(1), 1).invoke(first, &call).end(),
            "possibly including its KvslibStart")
}

#[rustfmt::skip]
fn client_stops() -> Cases {
    let first = op(1, 1);
let call = put("x", "a");
    let with_late_answer = || {
        Script::clerk().arrives(first, &call, 1).result(1, first, &call, done())
            .returns(first, KvOutcome::Unknown {}).finish(1)
            .answer(1, first).end()
    };
    Cases::of("K2")
        .fail("a message after the stop", Script::clerk().arrives(first, &call, 1).finish(1).request(first, 2).end(),
            "c1 recorded KvSend after KvslibStop.",
            &["c1#4 stopped", "c1#5 recorded after the stop"])
        .fail("a client stops twice", Script::clerk().finish(1).finish(1).end(),
            "c1 recorded KvslibStop twice.",
            &["c1#2 stopped", "c1#3 recorded after the stop"])
        .fail("one of two clients never stops", Script::clerk().begin(2).finish(1).end(),
            "The run completed, but c2 did not record KvslibStop.",
            &["c2#1 its last record"])
        .fail("a client records the stop of another one",
            Script::clerk().begin(2).finish(2).emit(c(1), Event::KvslibStop { client_id: 2 }).end(),
            "c1 recorded the KvslibStop event of client 2.",
            &["c1#2 another client's event"])
        .pass("a late response after the stop", with_late_answer(), 1)
        .vacuous("the run is stopped early", Script::clerk().invoke(first, &call).stopped())
        .unknown("a record is missing", Script::clerk().skip(c(1), 1).invoke(first, &call).end(),
            "may include its KvslibStop")
}
