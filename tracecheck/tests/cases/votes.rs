//! Test cases for E2 and E3.

use super::Cases;
use crate::script::{INITIAL_STATE, Script, s};
use tracecheck::schema::{Action, Kind, RejectReason, State};

pub(super) fn cases() -> Vec<Cases> {
    vec![requested_votes(), one_vote()]
}

#[rustfmt::skip]
fn requested_votes() -> Cases {
    let started = || Script::started(3);
    let with_vote_in_gap = || {
        started().campaign(1, 1).send(1, Kind::VoteRequest, 2, 1).vote(2, 1, 1).recv(2, 1).confirm(2, 1, 1)
            .lose(Action::VoteRequest).end()
    };
    let with_scripted_server = || {
        Script::of(3).scripted(3).start(1).start(2).term(3, 1).request_votes(3, 1).confirm(3, 2, 9)
            .send(3, Kind::VoteRequest, 1, 1).vote(1, 1, 3).recv(1, 3).confirm(1, 3, 1).end()
    };
    Cases::of("E2")
        .fail("a vote before the request arrives", started().campaign(1, 1).vote(2, 1, 1).confirm(2, 1, 1).end(),
            "s2 answered a RequestVote from s1 for term 1 before it received one.",
            &["s1#5 a request that s2 had not received yet", "s2#2 the reply"])
        .fail("a vote that was never requested", started().vote(2, 1, 1).confirm(2, 1, 1).stopped(),
            "s2 answered a RequestVote from s1 for term 1, but s1 never sent one.",
            &["s2#2 the reply"])
        .pass("a vote and a refusal",
            started().election(1, 2, 1).recv_vote(1, 3, 1).term(3, 2)
                .refuse(3, 1, 1, Some(RejectReason::HigherTerm)).end(), 2)
        .pass("a candidate simulated by the test", with_scripted_server(), 1)
        .unknown("the request is missing", with_vote_in_gap(), "may include the RequestVote")
}

#[rustfmt::skip]
fn one_vote() -> Cases {
    let with_two_candidates = || Script::started(3).campaign(1, 4).campaign(3, 4).clone();
    let with_real_disks = || Script::started(3).with_real_disks().campaign(1, 4).campaign(3, 4).clone();
    let restored = State { term: 4, voted_for: Some(s(1)), ..INITIAL_STATE };
    let with_scripted_server = || {
        let mut script = Script::started(2).scripted(3);
        script.header.servers.push(s(3));
        script.header.voters.push(s(3));
        script.campaign(1, 4).send_vote(3, 1, 4).send_vote(3, 2, 4).end()
    };
    Cases::of("E3")
        .fail("two candidates", with_two_candidates().grant(1, 2, 4).grant(3, 2, 4).end(),
            "s2 voted twice in term 4: first for s1, then for s3.",
            &["s2#3 first vote, for s1", "s2#6 second vote, for s3"])
        .fail("a candidate that votes for another", with_two_candidates().grant(3, 1, 4).end(),
            "s1 voted twice in term 4: first for itself, then for s3.",
            &["s1#4 first vote, for itself", "s1#7 second vote, for s3"])
        .fail("a restart that forgot the vote",
            with_real_disks().grant(1, 2, 4).restart(2, State { voted_for: None, ..restored }).grant(3, 2, 4).end(),
            "s2 voted twice in term 4: first for s1, then for s3.",
            &["s2#4 first vote, for s1, on disk", "s2.2#1 restarts between the votes",
              "s2.2#5 second vote, for s3, on disk"])
        .fail("a vote that was forgotten within its term",
            with_two_candidates().grant(1, 2, 4).set(2, |state| state.voted_for = None).timeout(2).end(),
            "s2 forgot that it had voted for s1 in term 4.",
            &["s2#3 its vote", "s2#5 s2 no longer has that vote"])
        .fail("a vote that was forgotten some steps earlier",
            with_two_candidates().grant(1, 2, 4).send(3, Kind::PreVoteReply, 2, 4)
                .set(2, |state| state.voted_for = None).recv(2, 3).timeout(2).end(),
            "s2 forgot that it had voted for s1 in term 4.",
            &["s2#3 its vote", "s2#5 s2 no longer has that vote", "s2#6 "])
        .fail("a vote that is not remembered",
            with_two_candidates().recv_vote(1, 2, 4).confirm(2, 1, 4).end(),
            "s2 voted for s1 in term 4, but did not set votedFor.", &["s2#3 the vote"])
        .pass("the same candidate again, also after a restart",
            with_real_disks().grant(1, 2, 4).grant(1, 2, 4).restart(2, restored).grant(1, 2, 4).end(), 3)
        .pass("a vote that was neither sent nor stored",
            with_real_disks().recv_vote(1, 2, 4).vote(2, 4, 1).confirm(2, 1, 4).restart(2, INITIAL_STATE).grant(3, 2, 4).end(), 3)
        .pass("a voter simulated by the test", with_scripted_server(), 1)
        .unknown("no restored state",
            Script::started(3).with_real_disks().then(|script| script.records[0].state = None).end(),
            "s1#1 (ServerStart) has no state")
}
