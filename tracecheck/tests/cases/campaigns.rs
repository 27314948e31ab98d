//! Test cases for E11 and E12.

use super::Cases;
use super::changes::{FIRST, SECOND, leader};
use crate::script::Script;
use tracecheck::schema::{Action, Kind};

#[rustfmt::skip]
pub(super) fn cases() -> Vec<Cases> {
    let granted_by_s2 = |servers, term| Script::started(servers).pre_vote(1, 2, term).clone();
    let with_learner = || Script::started(4).with_voters(3);
    // s1 is replacing s2 and s3 with s4, and has lost its leadership.
    let joint = || leader(4, 3).replicate(1, 4, 1, (0, 0), &[FIRST])
        .configure(1, SECOND, &[1, 4], &[1, 2, 3], &[]).clone();
    let removed = || leader(3, 3).configure(1, SECOND, &[2, 3], &[], &[]).clone();
    let removal_committed = || removed().replicate_configuration(1, 2, (1, 1), &[SECOND])
        .replicate_configuration(1, 3, (0, 0), &[FIRST, SECOND]).commit(1, 1, &[SECOND]).clone();
    let with_scripted_servers = |scripted: &[u8]| {
        let mut script = scripted.iter().copied().fold(Script::started(5), Script::scripted);
        script.timeout(1).send(2, Kind::PreVoteReply, 1, 1).campaign_after(1, 2, 1).end()
    };
    let cases = Cases::of("E11")
        .fail("too few pre-votes", Script::started(5).timeout(1).pre_vote(1, 2, 1).campaign_after(1, 2, 1).end(),
            "s1 became a candidate in term 1 with 2 of 5 pre-votes, but needed 3.",
            &["s2#3 a pre-vote", "s1#5 becomes a candidate"])
        .fail("a pre-vote for an earlier term", granted_by_s2(3, 1).campaign_after(1, 2, 2).end(),
            "s1 became a candidate in term 2 with 1 of 3 pre-votes, but needed 2.",
            &["s1#4 becomes a candidate"])
        .fail("a pre-vote that has not arrived",
            granted_by_s2(5, 1).pre_vote(1, 3, 1).campaign_after(1, 2, 1).end(),
            "s1 became a candidate in term 1 with 2 of 5 pre-votes, but needed 3.",
            &["s2#3 a pre-vote", "s1#5 becomes a candidate"])
        .fail("a learner's pre-vote",
            with_learner().pre_vote(1, 4, 1).campaign_after(1, 4, 1).end(),
            "s1 became a candidate in term 1 with 1 of 3 pre-votes, but needed 2.",
            &["s4#3 not one of these voters", "s1#4 becomes a candidate"])
        .fail("pre-votes of the new voters only",
            joint().pre_vote(1, 4, 2).campaign_after(1, 4, 2).end(),
            "s1 became a candidate in term 2 with 1 pre-vote among the old voters s1, s2 and s3, \
             but needed 2.",
            &["s4#7 not one of these voters", "s1#23 becomes a candidate"])
        .fail("too few servers simulated by the test", with_scripted_servers(&[2]),
            "s1 became a candidate in term 1 with 2 of 5 pre-votes, but needed 3.",
            &["s1#4 becomes a candidate"])
        .fail("a server that was never a voter", with_learner().campaign(4, 1).end(),
            "s4 became a candidate in term 1, but it is not a voter in the initial configuration.",
            &["s4#3 becomes a candidate"])
        .fail("a server whose removal is committed", removal_committed().campaign(1, 2).end(),
            "s1 became a candidate in term 2, but it is not a voter in the committed configuration \
             of entry 2.",
            &["s1#26 becomes a candidate"])
        .pass("a quorum of pre-votes", Script::started(3).timeout(1).pre_vote(1, 2, 1).campaign_after(1, 2, 1).end(), 1)
        .pass("pre-votes of two attempts for the same term",
            granted_by_s2(5, 1).recv(1, 2).timeout(1).pre_vote(1, 3, 1).campaign_after(1, 3, 1)
                .end(), 1)
        .pass("pre-votes of servers simulated by the test", with_scripted_servers(&[2, 3]), 1)
        .pass("a timeout, without pre-votes", Script::started(3).campaign(1, 1).end(), 1)
        .pass("a server whose removal is not committed", removed().campaign(1, 2).end(), 2)
        .unknown("the pre-vote is missing",
            granted_by_s2(3, 1).campaign_after(1, 2, 1).lose(Action::PreVoteConfirm).end(),
            "may include a pre-vote");
    vec![cases, losers()]
}

#[rustfmt::skip]
fn losers() -> Cases {
    let lost = || Script::started(3).campaign(3, 1).election(1, 2, 1).append(1, 3, 1, (0, 0), &[]).clone();
    let follows = || lost().appended(1, 3, 1).agree(3, 1, 1, 0).clone();
    Cases::of("E12")
        .fail("remains a candidate", lost().recv(3, 1).agree(3, 1, 1, 0).end(),
            "s3 accepted AppendEntries from s1, the leader of term 1, but remained a candidate in that term.",
            &["s3#7 still a candidate"])
        .pass("becomes a follower", follows().end(), 1)
        .vacuous("was a follower", Script::with_leader().copy(1, 3, 1, (0, 0), &[]).end())
        .unknown("no state", follows().strip_state(Action::AppendConfirm).end(), "has no state")
}
