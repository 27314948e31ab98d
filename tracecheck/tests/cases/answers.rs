//! Test cases for K4.

use super::Cases;
use crate::script::{Script, c, done, get, put, s, value};
use tracecheck::schema::{KvCall, KvKind, KvOutcome, Op};

pub(super) fn cases() -> Vec<Cases> {
    vec![violation_cases(), valid_cases(), undecided_cases()]
}

/// A put, and the get that follows it.
const PUT: Op = Op { client_id: 1, op_id: 1 };
const GET: Op = Op { client_id: 1, op_id: 2 };

fn put_call() -> KvCall {
    put("x", "a")
}

fn get_call() -> KvCall {
    get("x")
}

/// s1 is the leader. It has executed a client's put as entry 2, but has not responded yet.
fn put_executed() -> Script {
    let mut script = Script::coordinated();
    script
        .arrives(PUT, &put_call(), 1)
        .commits((2, 1, 12))
        .executes(1, (2, 12), PUT, &put_call(), done())
        .clone()
}

fn put_answered() -> Script {
    put_executed().answers(PUT, &put_call(), 1, done()).clone()
}

/// s1 has responded to a put, and has received the client's get of the same key.
fn get_received() -> Script {
    put_answered().arrives(GET, &get_call(), 1).clone()
}

impl Script {
    /// Delivers the client's request to a second server as well.
    fn resend_to(&mut self, op: Op, call: &KvCall, server: u8) -> &mut Script {
        self.request(op, server).received(server, op, call)
    }

    /// s2 follows s1 and learns that these entries are committed.
    fn commit_on_s2(&mut self, entries: &[(u64, u64, u64)]) -> &mut Script {
        self.heartbeat(1, 2, 1).learn_commit(2, 1, entries)
    }

    fn respond_to_get(&mut self, server: u8, observed: &str) -> Script {
        self.answers(GET, &get_call(), server, value(observed)).closed()
    }

    /// The response is in flight when the client gives up, so K6 reports nothing.
    fn answer_lost(&mut self, server: u8, observed: &str) -> Script {
        self.result(server, GET, &get_call(), value(observed))
            .returns(GET, KvOutcome::Unknown {})
            .closed()
    }
}

/// s2 is the leader of term 2 and has not committed an entry from that term.
fn new_coordinator() -> Script {
    let mut script = get_received();
    script.election(2, 3, 2).write(2, &[(3, 2, 0)]).resend_to(GET, &get_call(), 2);
    script.replicate(2, 3, 2, (0, 0), &[]).read_point(2, 1).clone()
}

#[rustfmt::skip]
fn violation_cases() -> Cases {
    let call = put_call();
    let with_proposal = || Script::coordinated().arrives(PUT, &call, 1).write(1, &[(2, 1, 12)]).clone();
    let with_stale_read = || {
        get_received().resend_to(GET, &get_call(), 2).forward(2, 1, GET, &get_call()).confirm_leadership(2)
            .read_point(1, 2)
            .commit_on_s2(&[(1, 1, 0)]).clone()
    };
    Cases::of("K4")
        .fail("a write is answered before it is committed", with_proposal().answers(PUT, &call, 1, done()).closed(),
            "s1 responded to c1/1 (`put x = \"a\"`) with ok, but no coordinator had committed an \
             entry containing this operation.",
            &["s1#18 the response"])
        .fail("a server that could not know about the commit",
            put_executed().resend_to(PUT, &call, 3).answers(PUT, &call, 3, done()).closed(),
            "s3 responded to c1/1 (`put x = \"a\"`) with ok, before it could know that s1 had \
             committed it as entry 2.",
            &["s1#21 a commit that it could not have known about", "s3#4 the response"])
        .fail("a coordinator answers a get without a confirmation", get_received().answer_lost(1, "a"),
            "s1 responded to c1/2 (`get x`) with \"a\", but no entry containing this operation was \
             committed, and no quorum had confirmed the coordinator's leadership since the get was \
             invoked.",
            &["s1#28 the response"])
        .fail("a confirmation older than the get",
            put_answered().confirm_leadership(2).arrives(GET, &get_call(), 1).read_point(1, 2).answer_lost(1, "a"),
            "s1 responded to c1/2 (`get x`) with \"a\", but since the get was invoked, only 1 of 3 \
             servers (s1) had confirmed that s1 is the coordinator of term 1; a quorum is 2.",
            &["s1#31 treats its leadership as confirmed", "s1#32 the response"])
        .fail("a confirmation of an older get",
            put_answered().confirm_leadership(2).read_point(1, 2).arrives(GET, &get_call(), 1).answer_lost(1, "a"),
            "s1 responded to c1/2 (`get x`) with \"a\", but no entry containing this operation was \
             committed, and no quorum had confirmed the coordinator's leadership since the get was \
             invoked.",
            &["s1#32 the response"])
        .fail("a follower answers a get without a confirmation",
            get_received().resend_to(GET, &get_call(), 3).confirm_leadership(2).read_point(1, 2).answer_lost(3, ""),
            "s3 responded to c1/2 (`get x`) with \"\", but no entry containing this operation was \
             committed, and no quorum had confirmed the coordinator's leadership since the get was \
             invoked.",
            &["s3#4 the response"])
        .fail("a new coordinator without an entry of its own term", new_coordinator().answer_lost(2, ""),
            "s2 responded to c1/2 (`get x`) with \"\", but s2 had not yet committed an entry from \
             its current term 2.",
            &["s2#27 confirms the read too early", "s2#28 the response"])
        .fail("a confirmed index older than the get",
            get_received().confirm_leadership(2).read_point(1, 1).answer_lost(1, ""),
            "s1 responded to c1/2 (`get x`) with \"\", but s1 confirmed the read only up to entry \
             1, even though it had committed entries up to 2 when the get was invoked.",
            &["s1#31 confirms the read for an older index", "s1#32 the response"])
        .fail("a follower that has not applied all entries", with_stale_read().answer_lost(2, ""),
            "s2 responded to c1/2 (`get x`) with \"\", but it had applied entries only up to 1, \
             even though entries up to 2 were committed.",
            &["s1#33 confirms the read up to this index", "s2#22 the response"])
}

/// A put and a get are sent to s2, which forwards them.
fn forwarded_by_s2() -> Script {
    let (call, read) = (put_call(), get_call());
    let mut script = Script::coordinated();
    script.arrives(PUT, &call, 2).forward(2, 1, PUT, &call).commits((2, 1, 12));
    script
        .executes(1, (2, 12), PUT, &call, done())
        .result(1, PUT, &call, done())
        .answer_forward(1, 2, PUT);
    script
        .answers(PUT, &call, 2, done())
        .arrives(GET, &read, 2)
        .forward(2, 1, GET, &read)
        .confirm_leadership(2);
    script
        .read_point(1, 2)
        .result(1, GET, &read, value("a"))
        .answer_forward(1, 2, GET)
        .respond_to_get(2, "a")
}

/// s2 confirms a get, and s1 begins to change the voters before it responds.
fn confirmed_before_change(voters: &[u8]) -> Script {
    let mut script = get_received();
    script.start(4).replicate(1, 4, 1, (0, 0), &[(1, 1, 0), (2, 1, 12)]);
    script.confirm_leadership(2).read_point(1, 2).configure(1, (3, 1, 0), voters, &[1, 2, 3], &[]);
    script.heartbeat(1, 3, 1).respond_to_get(1, "a")
}

/// The step that commits the first no-op also confirms a get, which is why the records are in this
/// order.
fn read_confirmed_with_no_op() -> Script {
    let no_op = [(1, 1, 0)];
    let mut script = Script::with_leader();
    script
        .begin(1)
        .arrives(PUT, &get_call(), 1)
        .write(1, &no_op)
        .set(1, |state| state.commit_index = 1);
    script.replicate(1, 2, 1, (0, 0), &no_op).read_point(1, 1).commit(1, 1, &no_op);
    script.answers(PUT, &get_call(), 1, value("")).closed()
}

#[rustfmt::skip]
fn valid_cases() -> Cases {
    let (call, read) = (put_call(), get_call());
    let with_follower = || {
        get_received().resend_to(GET, &read, 2).confirm_leadership(2).read_point(1, 2)
            .commit_on_s2(&[(1, 1, 0), (2, 1, 12)])
            .apply(2, 2, 12).executes(2, (2, 12), PUT, &call, done()).clone()
    };
    Cases::of("K4")
        .pass("a put and a get through another server", forwarded_by_s2(), 4)
        .pass("a server becomes a voter between the confirmation and the response",
            confirmed_before_change(&[1, 2, 3, 4]), 2)
        .pass("the server that confirmed is removed before the response", confirmed_before_change(&[1, 3]), 2)
        .pass("a get in the step that commits the no-op", read_confirmed_with_no_op(), 1)
        .pass("a follower that has applied all entries", with_follower().respond_to_get(2, "a"), 2)
        .pass("a get through the log",
            get_received().commits((3, 1, 13)).executes(1, (3, 13), GET, &read, value("a")).respond_to_get(1, "a"), 2)
        .vacuous("a response with an unknown outcome",
            Script::coordinated().arrives(PUT, &call, 1).answers(PUT, &call, 1, KvOutcome::Unknown {}).closed())
        .vacuous("a service without Raft", Script::clerk().arrives(PUT, &call, 1).answers(PUT, &call, 1, done())
            .closed())
}

#[rustfmt::skip]
fn undecided_cases() -> Cases {
    let call = put_call();
    let with_existing_log = || {
        Script::of(1).start_with(1, 1, &[(1, 1, 11)]).begin(1).arrives(PUT, &call, 1).answers(PUT, &call, 1, done())
            .closed()
    };
    let with_scripted_server = || {
        Script::coordinated().scripted(3).arrives(PUT, &call, 3).forward(3, 2, PUT, &call).result(2, PUT, &call, done())
            .answer_forward(2, 3, PUT).closed()
    };
    let with_lost_records = || {
        Script::coordinated().kv_send(c(1), KvKind::Request, s(1), PUT).kv_recv(s(1), c(1)).received(1, PUT, &get_call())
            .result(1, PUT, &get_call(), value("a")).skip(c(1), 1).finish(1).end()
    };
    Cases::of("K4")
        .unknown("the commit is missing",
            Script::coordinated().arrives(PUT, &call, 1).skip(s(1), 3).answers(PUT, &call, 1, done()).closed(),
            "may include the commit or leadership confirmation that justifies a response")
        .unknown("the log is older than the trace", with_existing_log(), "the servers' logs predate this trace")
        .unknown("the invocation is missing", with_lost_records(), "does not show when c1/1 was invoked")
        .vacuous("a coordinator simulated by the test", with_scripted_server())
}
