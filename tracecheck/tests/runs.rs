//! Runs that break no rule but raise a question. The terminal's and the page's tests share them.

use crate::script::{Script, c, done, op, put, s};
use tracecheck::schema::{Event, Kind, KvKind, KvOutcome, Node, RejectReason};

/// The digest of the labs' entry for c4/1, `put a = "0"`, as a simulated server has recorded it.
pub(crate) const PUT_DIGEST: u64 = 7_153_134_527_328_882_746;

pub(crate) fn lose(script: &mut Script, kind: Option<Kind>, from: u8, to: u8) {
    let sent_ns = script.last().t_ns;
    let why = "the link is cut".to_owned();
    script.emit(Node::Net, Event::Lost { kind, from: s(from), to: s(to), why });
    script.last().t_ns = sent_ns;
}

/// s2 stands three times. s1 refuses, and the requests to s3 are lost. In a fourth election, s3's
/// vote arrives only after the timeout.
pub(crate) fn no_leader() -> Script {
    let mut script = Script::of(3);
    script.start_with(1, 1, &[(1, 1, 0)]).start(2).start(3);
    for term in 2..=4 {
        script.campaign(2, term).send(2, Kind::VoteRequest, 3, term);
        lose(&mut script, Some(Kind::VoteRequest), 2, 3);
        script.recv_vote(2, 1, term).refuse(1, 2, term, Some(RejectReason::LogBehind));
        script.send_with(1, Kind::VoteReply, 2, term, None, None).recv(2, 1);
    }
    script.campaign(2, 5).grant(2, 3, 5).campaign(2, 6).recv(2, 3);
    script.end()
}

/// s2 forwards a put to the leader s1, whose entry is overwritten by s3's. The put never returns.
pub(crate) fn overwritten_put() -> Script {
    let (id, call) = (op(4, 1), put("a", "0"));
    let mut script = Script::committed(&[(1, 1, 0)]);
    script.begin(4).arrives(id, &call, 2).forward(2, 1, id, &call).write(1, &[(2, 1, PUT_DIGEST)]);
    script.election(2, 3, 2).write(2, &[(2, 2, 0)]);
    script.replicate(2, 1, 2, (1, 1), &[(2, 2, 0)]).commit(2, 2, &[(1, 1, 0), (2, 2, 0)]);
    script.stopped()
}

/// s1 executes a forwarded put, but its reply is lost, so the outcome is unknown.
pub(crate) fn lost_reply() -> Script {
    let (id, call) = (op(1, 1), put("k", "v"));
    let mut script = Script::coordinated();
    script.arrives(id, &call, 2).forward(2, 1, id, &call).commits((2, 1, 77));
    script.executes(1, (2, 77), id, &call, done()).result(1, id, &call, done());
    script.kv_send(s(1), KvKind::ForwardReply, s(2), id);
    lose(&mut script, None, 1, 2);
    script.kv_send(c(1), KvKind::Request, s(3), id);
    script.answers(id, &call, 2, KvOutcome::Unknown {}).stopped()
}

/// Two runs that differ in who votes for s1. Only the second prints a line before that.
pub(crate) fn before_and_after() -> [Script; 2] {
    let mut before = Script::started(3);
    let mut after = Script::started(3);
    after.emit(Node::Net, Event::Printed { by: s(1).into(), line: "debug".to_owned() });
    for (script, voter) in [(&mut before, 2), (&mut after, 3)] {
        script.election(1, voter, 1);
    }
    // Printing takes no time.
    for record in &mut after.records[3..] {
        record.t_ns -= 1_000_000;
    }
    [before.end(), after.end()]
}
