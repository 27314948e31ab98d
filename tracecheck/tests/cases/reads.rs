//! Test cases for the part of K4 that judges a ReadPoint, whether or not a client is answered.

use super::Cases;
use super::changes::{FIRST, SECOND, leader};
use crate::script::Script;
use tracecheck::schema::{Event, Index, Kind};

/// A read arrives at s1. After `actions`, s1 allows it at this index.
fn read(
    script: &mut Script,
    index: Index,
    actions: impl for<'a> FnOnce(&'a mut Script) -> &'a mut Script,
) -> Script {
    let arrival = script.seq(1);
    actions(script).answers_request(1, Event::ReadPoint { id: 1, index }, arrival).end()
}

impl Script {
    /// s1 sends a heartbeat, and receives the reply.
    fn round(&mut self, follower: u8) -> &mut Script {
        let term = self.state(1).term;
        self.replicate(1, follower, term, (0, 0), &[])
    }

    /// s1 begins to replace s2 and s3 with s4.
    fn replace_voters(&mut self) -> &mut Script {
        self.configure(1, SECOND, &[1, 4], &[1, 2, 3], &[])
    }
}

#[rustfmt::skip]
pub(super) fn cases() -> Vec<Cases> {
    let with_s4 = || leader(4, 3).replicate(1, 4, 1, (0, 0), &[FIRST]).clone();
    let slow_reply = || leader(3, 3).copy(1, 2, 1, (0, 0), &[]).clone();
    // s2 has handled a heartbeat, but has not sent its reply yet.
    let held_reply = || leader(3, 3).heartbeat(1, 2, 1).clone();
    let cases = Cases::of("K4")
        .fail("a read without a round", read(&mut leader(3, 3), 1, |script| script),
            "s1 allowed a read, but since the read arrived, only 1 of 3 servers (s1) had confirmed \
             that s1 is the coordinator of term 1; a quorum is 2.",
            &["s1#14 the read arrives after this event",
              "s1#15 treats its leadership as confirmed"])
        .fail("a reply that was sent before the read arrived",
            read(&mut slow_reply(), 1, |script| script.recv(1, 2)),
            "s1 allowed a read, but since the read arrived, only 1 of 3 servers (s1) had confirmed \
             that s1 is the coordinator of term 1; a quorum is 2.",
            &["s1#16 the read arrives after this event",
              "s1#18 treats its leadership as confirmed"])
        .fail("a learner confirms a read", read(&mut with_s4(), 1, |script| script.round(4)),
            "s1 allowed a read, but since the read arrived, only 1 of 3 servers (s1) had confirmed \
             that s1 is the coordinator of term 1; a quorum is 2.",
            &["s1#17 the read arrives after this event",
              "s1#21 treats its leadership as confirmed"])
        .fail("only the new voters confirm a read",
            read(with_s4().replace_voters(), 1, |script| script.round(4)),
            "s1 allowed a read, but since the read arrived, only 1 server among the old voters s1, \
             s2 and s3 (s1) had confirmed that s1 is the coordinator of term 1; a quorum is 2.",
            &["s1#20 the read arrives after this event",
              "s1#24 treats its leadership as confirmed"])
        .fail("only the old voters confirm a read",
            read(with_s4().replace_voters(), 1, |script| script.round(2)),
            "s1 allowed a read, but since the read arrived, only 1 server among the new voters s1 \
             and s4 (s1) had confirmed that s1 is the coordinator of term 1; a quorum is 2.",
            &["s1#20 the read arrives after this event",
              "s1#24 treats its leadership as confirmed"])
        .fail("a read before the leader's first commit",
            read(Script::with_leader().write(1, &[FIRST]), 0, |script| script.round(2)),
            "s1 allowed a read, but s1 had not yet committed an entry from its current term 1.",
            &["s1#10 the read arrives after this event", "s1#14 confirms the read too early"])
        .fail("an index that is older than the read",
            read(leader(3, 3).commits((2, 1, 12)), 1, |script| script.round(2)),
            "s1 allowed a read, but s1 confirmed the read only up to entry 1, even though it had \
             committed entries up to 2 when the read arrived.",
            &["s1#20 the read arrives after this event",
              "s1#24 confirms the read for an older index"])
        .pass("a read after a round", read(&mut leader(3, 3), 1, |script| script.round(2)), 1)
        .pass("an index that is as old as the read",
            read(&mut leader(3, 3), 1, |script| script.commits((2, 1, 12))), 1)
        .pass("the old voters confirm a read that arrived before the change",
            read(&mut with_s4(), 1, |script| script.round(2).replace_voters()), 1)
        .pass("a reply to an older message that was sent after the read arrived",
            read(&mut held_reply(), 1, |script| script.send(1, Kind::AppendRequest, 2, 1).recv(2, 1)
                .reply(2, 1, 1, 0).recv(1, 2)), 1)
        .vacuous("a trace that does not show when the read arrived",
            leader(3, 3).read_point(1, 1).end());
    vec![cases]
}
