//! Test cases for S1 to S3.

use super::Cases;
use crate::script::{INITIAL_STATE, Script, s};
use tracecheck::schema::{Event, Kind};

pub(super) fn cases() -> Vec<Cases> {
    vec![start_cases(), join_cases(), candidacy_cases()]
}

#[rustfmt::skip]
fn start_cases() -> Cases {
    Cases::of("S1")
        .fail("no start", Script::of(2).start(1).timeout(2).end(),
            "The first record of incarnation 1 of s2 is CoordFail, not ServerStart.",
            &["s2#1 its first record"])
        .fail("two starts", Script::started(3).start(1).end(),
            "s1 recorded ServerStart twice in incarnation 1.",
            &["s1#2 the second start"])
        .pass("a restart", Script::started(3).restart(2, INITIAL_STATE).end(), 4)
        .pass("a server simulated by the test", Script::of(3).scripted(3).start(1).start(2).request_votes(3, 1)
            .end(), 2)
        .unknown("the first record is missing", Script::started(2).skip(s(3), 1).timeout(3).end(),
            "the first records of incarnation 1 of s3")
}

#[rustfmt::skip]
fn join_cases() -> Cases {
    let started = || Script::started(3);
    Cases::of("S2")
        .fail("joined without joining first", started().joined(2).end(),
            "s2 recorded ServerJoined in incarnation 1 without a preceding ServerJoining.",
            &["s2#2 joined"])
        .fail("joined twice", started().joining(2).joined(2).joined(2).end(),
            "s2 recorded ServerJoined twice in incarnation 1.",
            &["s2#3 first", "s2#4 second"])
        .fail("joining before a crash, joined after it",
            started().joining(2).restart(2, INITIAL_STATE).joined(2).end(),
            "s2 recorded ServerJoined in incarnation 2 without a preceding ServerJoining.",
            &["s2.2#2 joined"])
        .pass("again after a restart", started().joining(2).joined(2).restart(2, INITIAL_STATE).joining(2).end(), 3)
        .vacuous("no server joins", started().end())
        .unknown("the ServerJoining is missing", started().skip(s(2), 1).joined(2).end(),
            "may include its ServerJoining")
}

#[rustfmt::skip]
fn candidacy_cases() -> Cases {
    let timer_fired = || Script::started(3).timeout(1).clone();
    let pre_vote = Event::PreVoteRequest { server_id: s(1), term: 1 };
    let in_term_4 = || Script::started(3).each(1..=3, |script, number| script.term(number, 4)).clone();
    let with_learner = || {
        let mut script = Script::started(4);
        script.header.voters.truncate(3);
        script
    };
    let message = "s1 had two election timeouts in a row without starting an election in between.";
    Cases::of("S3")
        .fail("no election follows", timer_fired().timeout(1).end(), message,
            &["s1#2 no election follows this timeout", "s1#3 the next timeout"])
        .fail("a message from the coordinator of an older term",
            in_term_4().timeout(1).send(2, Kind::AppendRequest, 1, 3).recv(1, 2).timeout(1).end(), message,
            &["s1#2 no election follows this timeout", "s1#4 the next timeout"])
        .pass("becomes a candidate twice", Script::started(3).campaign(1, 1).campaign(1, 2).end(), 2)
        .pass("requests pre-votes twice",
            timer_fired().record(1, pre_vote.clone()).timeout(1).record(1, pre_vote).end(), 2)
        .pass("receives a message from a coordinator", timer_fired().heartbeat(2, 1, 0).timeout(1).end(), 1)
        .pass("receives a higher term",
            timer_fired().send(2, Kind::AppendReply, 1, 5).term(1, 5).recv(1, 2).timeout(1).end(), 1)
        .pass("grants a vote", timer_fired().campaign(2, 1).grant(2, 1, 1).timeout(1).end(), 2)
        .vacuous("not a voter", with_learner().timeout(4).timeout(4).end())
        .vacuous("crashes, and the run ends", timer_fired().restart(1, INITIAL_STATE).timeout(1).end())
        .unknown("the candidacy is missing", timer_fired().skip(s(1), 1).timeout(1).end(),
            "may include a candidacy of s1")
}
