//! Test cases for E7 and E10.

use super::Cases;
use crate::script::{INITIAL_STATE, Script, s};
use tracecheck::schema::{Action, Kind, RejectReason, Role, State};

pub(super) fn cases() -> Vec<Cases> {
    vec![up_to_date_cases(), valid_refusals()]
}

/// s2 votes for s1 in term 4. Their logs end with these entries.
fn granted(candidate: (u64, u64), voter: (u64, u64)) -> Script {
    let mut script = Script::of(3);
    script.log(1, candidate.0, candidate.1).log(2, voter.0, voter.1).start(1).start(2).start(3);
    script.campaign(1, 4).grant(1, 2, 4).clone()
}

/// The vote is lost in a crash before it reaches the disk, and is then granted again to a candidate
/// with a different log.
fn granted_again() -> Script {
    let entries = [(1, 1, 11), (2, 1, 12)];
    Script::started(3)
        .with_real_disks()
        .campaign(1, 4)
        .recv_vote(1, 2, 4)
        .vote(2, 4, 1)
        .confirm(2, 1, 4)
        .write(2, &entries)
        .restart_without_disk_record(2, State { last_index: 2, last_term: 1, ..INITIAL_STATE })
        .restored(2, (0, None), (0, 0), &entries)
        .grant(1, 2, 4)
        .end()
}

/// The candidate is simulated by the test and reports different logs to different servers.
fn inconsistent_candidate() -> Script {
    let mut script = Script::started(3).scripted(1);
    script.log(3, 5, 3).term(1, 4).timeout(3);
    script
        .request_votes(1, 4)
        .send(1, Kind::VoteRequest, 2, 4)
        .log(1, 9, 3)
        .request_votes(1, 4)
        .send(1, Kind::VoteRequest, 3, 4);
    script
        .each([2, 3], |script, voter| script.vote(voter, 4, 1).recv(voter, 1).confirm(voter, 1, 4))
        .end()
}

#[rustfmt::skip]
fn up_to_date_cases() -> Cases {
    Cases::of("E7")
        .fail("a shorter log", granted((2, 3), (3, 3)).end(),
            "s2 voted for s1 in term 4, even though s1's log was less up to date: it ends with \
             entry 2 of term 3, but s2's log ends with entry 3 of term 3.",
            &["s1#5 s1's log ends with entry 2 of term 3", "s2#3 s2's log ends with entry 3 of term 3"])
        .fail("a longer log that ends with an older term", granted((9, 2), (3, 3)).end(),
            "s2 voted for s1 in term 4, even though s1's log was less up to date: it ends with \
             entry 9 of term 2, but s2's log ends with entry 3 of term 3.",
            &["s1#5 s1's log ends with entry 9 of term 2", "s2#3 s2's log ends with entry 3 of term 3"])
        .fail("a vote that is granted again after a crash", granted_again(),
            "s2 voted for s1 in term 4, even though s1's log was less up to date: it is empty, but \
             s2's log ends with entry 2 of term 1.",
            &["s1#5 s1's log is empty", "s2.2#4 s2's log ends with entry 2 of term 1"])
        .pass("equal logs", granted((3, 3), (3, 3)).end(), 1)
        .pass("a shorter log that ends with a newer term", granted((1, 3), (9, 2)).end(), 1)
        .pass("the same vote again, regardless of the logs",
            granted((3, 2), (3, 2)).log(2, 4, 4).grant(1, 2, 4).end(), 1)
        .pass("a vote while the leader is alive",
            Script::with_leader().heartbeat(1, 2, 1).campaign(3, 2).grant(3, 2, 2).end(), 2)
        .vacuous("a pre-vote for a shorter log",
            Script::of(3).start(1).start_with(2, 1, &[(1, 1, 11)]).pre_vote(1, 2, 2).end())
        .pass("a candidate that reports different logs", inconsistent_candidate(), 2)
        .unknown("the request has no state", granted((3, 2), (3, 2)).strip_state(Action::VoteRequest).end(),
            "s1#5 (VoteRequest) has no state")
        .unknown("the vote has no state", granted((3, 2), (3, 2)).strip_state(Action::VoteConfirm).end(),
            "s2#3 (VoteConfirm) has no state")
}

/// s2 refuses to vote for s1 in term 4. `before` and `change` are applied first.
fn refused(
    reason: Option<RejectReason>,
    before: fn(&mut Script),
    change: fn(&mut State),
) -> Script {
    Script::started(3)
        .then(before)
        .campaign(1, 4)
        .set(2, change)
        .recv_vote(1, 2, 4)
        .refuse(2, 1, 4, reason)
        .clone()
}

/// s2 refuses to vote because it has a live leader, and stays in its term. `before` is applied
/// first.
fn refused_for_leader(before: fn(&mut Script)) -> Script {
    Script::started(3)
        .then(before)
        .campaign(1, 4)
        .send(1, Kind::VoteRequest, 2, 4)
        .recv(2, 1)
        .refuse(2, 1, 4, Some(RejectReason::LiveLeader))
        .end()
}

/// s2 restores its vote for s3 from disk.
fn refused_after_restart() -> Script {
    Script::started(3)
        .with_real_disks()
        .vote(2, 4, 3)
        .sync(2)
        .restart(2, State { term: 4, voted_for: Some(s(3)), ..INITIAL_STATE })
        .campaign(1, 4)
        .recv_vote(1, 2, 4)
        .refuse(2, 1, 4, Some(RejectReason::OtherVote))
        .end()
}

#[rustfmt::skip]
fn valid_refusals() -> Cases {
    use RejectReason::{HigherTerm, LogBehind, NotVoter, OtherVote};
    let unchanged: fn(&mut Script) = |_| {};
    let no_change: fn(&mut State) = |_| {};
    let has_log: fn(&mut State) = |state| (state.last_index, state.last_term) = (5, 3);
    let votes_for_s3: fn(&mut Script) = |script| { script.campaign(3, 4).grant(3, 2, 4); };
    let heartbeat_from_s3: fn(&mut Script) = |script| { script.term(3, 3).heartbeat(3, 2, 3); };
    let refused_as_learner = || refused(Some(NotVoter), unchanged, no_change)
        .then(|script| script.header.voters = vec![s(1), s(3)])
        .end();
    Cases::of("E10")
        .fail("no reason", refused(None, unchanged, no_change).end(),
            "s2 refused to vote for s1 in term 4 without a valid reason: it had not voted in that \
             term, and s1's log is at least as up to date as its own.",
            &["s2#3 the refusal"])
        .fail("no higher term", refused(Some(HigherTerm), unchanged, no_change).end(),
            "s2 refused to vote for s1 in term 4 without a valid reason: the recorded reason is \
             that its own term was higher, but it was in term 4.",
            &["s2#3 the refusal"])
        .fail("no vote for another candidate", refused(Some(OtherVote), unchanged, no_change).end(),
            "s2 refused to vote for s1 in term 4 without a valid reason: the recorded reason is a \
             vote for another candidate in that term, but it had not voted in that term.",
            &["s2#3 the refusal"])
        .fail("a vote in an older term",
            refused(Some(OtherVote), |script| { script.campaign(3, 2).grant(3, 2, 2).timeout(2); }, no_change).end(),
            "s2 refused to vote for s1 in term 4 without a valid reason: the recorded reason is a \
             vote for another candidate in that term, but its vote for s3 was in an earlier term.",
            &["s2#7 the refusal"])
        .fail("a vote for the same candidate",
            Script::started(3).campaign(1, 4).grant(1, 2, 4).recv_vote(1, 2, 4).refuse(2, 1, 4, Some(OtherVote)).end(),
            "s2 refused to vote for s1 in term 4 without a valid reason: the recorded reason is a \
             vote for another candidate in that term, but it had voted for s1, the same candidate.",
            &["s2#3 its only vote in that term", "s2#6 the refusal"])
        .fail("equal logs", refused(Some(LogBehind), unchanged, no_change).end(),
            "s2 refused to vote for s1 in term 4 without a valid reason: the recorded reason is \
             that the candidate's log is less up to date, but s1's log is empty, and s2's log is \
             empty.",
            &["s1#5 s1's log is empty", "s2#3 the refusal"])
        .fail("no live leader", refused_for_leader(unchanged),
            "s2 refused to vote for s1 in term 4 without a valid reason: the recorded reason is a \
             live leader, but it had not heard from a leader in term 0 since it started.",
            &["s2#3 the refusal"])
        .fail("a leader that has been silent for too long",
            refused_for_leader(|script| { script.term(3, 3).heartbeat(3, 2, 3).timeout(2); }),
            "s2 refused to vote for s1 in term 4 without a valid reason: the recorded reason is a \
             live leader (s3), but it had not heard from a leader in term 3 since its election \
             timeout.",
            &["s2#3 no message from a leader of term 3 since then", "s2#5 the refusal"])
        .fail("the server is a voter", refused(Some(NotVoter), unchanged, no_change).end(),
            "s2 refused to vote for s1 in term 4 without a valid reason: the recorded reason is \
             that it is not a voter, but it is one.",
            &["s2#3 the refusal"])
        .pass("a higher term", refused(Some(HigherTerm), unchanged, |state| state.term = 6).end(), 1)
        .pass("a vote for another candidate", refused(Some(OtherVote), votes_for_s3, no_change).end(), 1)
        .pass("a restored vote for another candidate", refused_after_restart(), 1)
        .pass("a log that is less up to date", refused(Some(LogBehind), unchanged, has_log).end(), 1)
        .pass("a live leader", refused_for_leader(heartbeat_from_s3), 1)
        .pass("a successor that has not had a timeout since it heard from its leader", refused_for_leader(|script| {
            script.term(3, 2).heartbeat(3, 2, 2).vote(2, 3, 2).set(2, |state| state.role = Role::Candidate);
        }), 1)
        .fail("a follower whose leader is from an earlier term",
            refused_for_leader(|script| { script.term(3, 2).heartbeat(3, 2, 2).term(2, 3); }),
            "s2 refused to vote for s1 in term 4 without a valid reason: the recorded reason is a \
             live leader (s3), but it had not heard from a leader in term 3 since it started.",
            &["s2#4 the refusal"])
        .pass("the server itself is the leader", refused_for_leader(|script| { script.election(2, 3, 3); }), 1)
        .pass("not a voter", refused_as_learner(), 1)
        .unknown("no state", refused(None, unchanged, no_change).strip_state(Action::VoteReject).end(),
            "s2#3 (VoteReject) has no state")
        .unknown("the request has no state",
            refused(Some(LogBehind), unchanged, has_log).strip_state(Action::VoteRequest).end(),
            "s1#5 (VoteRequest) has no state")
}
