//! Test cases for E1, E8 and E9.

use super::Cases;
use crate::script::{INITIAL_STATE, Script, s};
use tracecheck::schema::{Action, Event, Kind, RejectReason, Role, State, Timer};

pub(super) fn cases() -> Vec<Cases> {
    vec![term_cases(), adopts_higher_terms(), stale_message_cases()]
}

#[rustfmt::skip]
fn term_cases() -> Cases {
    let started = || Script::started(3);
    let with_real_disks = || Script::started(3).with_real_disks();
    Cases::of("E1")
        .fail("the term decreases",
            started().term(1, 5).term(2, 3).timeout(1).term(1, 4)
                .record(1, Event::PreVoteRequest { server_id: s(1), term: 5 }).end(),
            "s1 went back from term 5 to term 4.",
            &["s1#2 s1 is in term 5", "s1#3 s1 goes back to term 4"])
        .fail("a restart forgets the term", with_real_disks().term(1, 5).timeout(1).sync(1).restart(1, INITIAL_STATE).end(),
            "s1 restarted in term 0, even though it had stored term 5 on disk.",
            &["s1#3 s1 has reached term 5", "s1.2#1 s1 goes back to term 0"])
        .fail("a restart forgets the term, with assumed durability",
            started().term(1, 5).timeout(1).restart(1, INITIAL_STATE).end(),
            "s1 restarted in term 0, even though it had already reached term 5.",
            &["s1#2 s1 has reached term 5", "s1.2#1 s1 goes back to term 0"])
        .fail("the disk returns to an older term", with_real_disks().term(1, 5).sync(1).term(1, 4).sync(1).end(),
            "s1 wrote term 4 to its disk, which already had term 5.",
            &["s1#2 s1 has reached term 5", "s1#3 s1 goes back to term 4"])
        .fail("a second candidacy in the same term", started().campaign(1, 1).timeout(1).proposal(1, 1).end(),
            "s1 became a candidate in term 1, which was not a new term for it.",
            &["s1#3 had been a candidate in this or a later term", "s1#7 becomes a candidate"])
        .fail("a candidacy in the term of a leader",
            started().heartbeat(2, 1, 1).timeout(1).proposal(1, 1).end(),
            "s1 became a candidate in term 1, which was not a new term for it.",
            &["s1#2 was already in this or a later term", "s1#4 becomes a candidate"])
        .fail("a candidacy in the term of a received message",
            started().send(2, Kind::VoteReply, 1, 4).term(1, 4).recv(1, 2).proposal(1, 4).end(),
            "s1 became a candidate in term 4, which was not a new term for it.",
            &["s1#3 learned of this term from the message it was handling"])
        .fail("votes requested without a new term", started().heartbeat(2, 1, 1).timeout(1).request_votes(1, 1).end(),
            "s1 requested votes in term 1 without starting a new term for the election.",
            &["s1#2 s1 is already in term 1", "s1#4 requests votes"])
        .fail("votes requested in a new term, in the old role", started().term(1, 1).timeout(1).request_votes(1, 1).end(),
            "s1 requested votes in term 1, but was a follower, not a candidate.",
            &["s1#3 requests votes"])
        .fail("votes requested in a new term, without a Proposal",
            started().vote(1, 1, 1).stands(1).timeout(1).request_votes(1, 1).end(),
            "s1 requested votes in term 1 without a Proposal for that term.",
            &["s1#3 requests votes"])
        .pass("a term that never reached the disk",
            with_real_disks().term(1, 1).stands(1).timeout(1).proposal(1, 1).restart(1, INITIAL_STATE).campaign(1, 1).end(), 8)
        .pass("a candidacy after pre-votes",
            started().timeout(1).pre_vote(1, 2, 1).campaign_after(1, 2, 1).end(), 5)
        .unknown("a gap", started().skip(s(2), 1).heartbeat(1, 2, 0).end(),
            "the trace is incomplete (1 record of s2 before s2#3)")
        .unknown("no end", started(), "3 obligations were met up to that point")
}

/// s2 is in term 1 when a term 3 message arrives from s1, and is in term `own_term` afterwards.
fn receives_term_3(kind: Kind, own_term: u64) -> Script {
    let mut script = Script::started(3);
    script.term(2, 1);
    if kind == Kind::VoteRequest {
        script.campaign(1, 3);
    }
    script.send(1, kind, 2, 3).term(2, own_term).recv(2, 1).clone()
}

#[rustfmt::skip]
fn adopts_higher_terms() -> Cases {
    let with_ignored_term = || receives_term_3(Kind::VoteRequest, 1);
    let with_live_leader = || {
        Script::started(3).term(1, 1).heartbeat(1, 2, 1).campaign(3, 2).send(3, Kind::VoteRequest, 2, 2).recv(2, 3)
            .refuse(2, 3, 2, Some(RejectReason::LiveLeader)).timeout(2).end()
    };
    Cases::of("E8")
        .fail("a reply with a higher term", receives_term_3(Kind::AppendReply, 1).end(),
            "s2 received an AppendEntries reply with the higher term 3 from s1, but stayed in term \
             1.",
            &["s2#2 s2 receives term 3 and stays in term 1"])
        .fail("a vote request ignored without a live leader", with_ignored_term().timeout(2).end(),
            "s2 received a RequestVote RPC with the higher term 3 from s1, but stayed in term 1.",
            &["s2#2 s2 receives term 3 and stays in term 1"])
        .fail("a vote request ignored in the last step", with_ignored_term().end(),
            "s2 received a RequestVote RPC with the higher term 3 from s1, but stayed in term 1.",
            &["s2#2 s2 receives term 3 and stays in term 1"])
        .fail("a leader that does not step down",
            Script::started(3).election(1, 2, 1).send(3, Kind::AppendReply, 1, 4).term(1, 4).recv(1, 3).end(),
            "s1, the leader of term 1, received the higher term 4 from s3, but remained leader in \
             that term.",
            &["s1#10 receives term 4"])
        .pass("the higher term is adopted", receives_term_3(Kind::AppendReply, 3).end(), 1)
        .pass("ignored because of a live leader", with_live_leader(), 2)
        .vacuous("stopped before the refusal", with_ignored_term().stopped())
        .vacuous("crashed before the refusal", with_ignored_term().crash(2).end())
        .vacuous("a pre-vote", receives_term_3(Kind::PreVoteRequest, 1).end())
        .unknown("no state", receives_term_3(Kind::AppendReply, 3).strip_state(Action::Recv).end(),
            "s2#2 (Recv) has no state")
        .unknown("the refusal is missing", with_ignored_term().skip(s(2), 1).timeout(2).end(), "may include a refusal")
}

/// s1 is in term 5 when a message from s2 arrives. It resets timers and changes its state.
fn receive_message(kind: Kind, term: u64, armed: &[Timer], change: fn(&mut State)) -> Script {
    let mut script = Script::started(3);
    script
        .term(1, 5)
        .timeout(1)
        .send(2, kind, 1, term)
        .set(1, change)
        .recv_resetting_timers(1, 2, armed)
        .clone()
}

/// s2, in term 3, refuses a request that s1 sent in term `request_term`. s1, now in term 5,
/// abandons its candidacy.
fn refused(request_term: u64) -> Script {
    Script::started(3)
        .scripted(2)
        .vote(1, 5, 1)
        .set(1, |state| state.role = Role::Candidate)
        .timeout(1)
        .send(1, Kind::VoteRequest, 2, request_term)
        .recv(2, 1)
        .send(2, Kind::VoteReply, 1, 3)
        .set(1, |state| state.role = Role::Follower)
        .recv(1, 2)
        .end()
}

#[rustfmt::skip]
fn stale_message_cases() -> Cases {
    let unchanged: fn(&mut State) = |_| {};
    let with_own_write = || {
        Script::started(3).set(1, |state| (state.term, state.role, state.last_index) = (5, Role::Leader, 3)).timeout(1)
            .send(2, Kind::AppendReply, 1, 4).sync(1).set(1, |state| state.commit_index = 3).recv(1, 2).end()
    };
    let without_state = || {
        let mut script = Script::started(3);
        script.records[0].state = None;
        script.send(2, Kind::AppendRequest, 1, 2).term(1, 5).recv(1, 2).end()
    };
    let as_leader = |change: fn(&mut State)| {
        Script::started(3)
            .set(1, |state| (state.term, state.role, state.last_index, state.last_term) = (5, Role::Leader, 3, 5))
            .timeout(1).send(2, Kind::AppendRequest, 1, 4).set(1, change).recv(1, 2).end()
    };
    Cases::of("E9")
        .fail("resets a timer", receive_message(Kind::AppendRequest, 2, &[Timer::Election], unchanged).end(),
            "s1 received an AppendEntries RPC with stale term 2 while it was in term 5, and reset \
             its election timer.",
            &["s1#2 s1 is in term 5", "s1#3 a message with term 2"])
        .fail("changes the leader, the vote and the commit index",
            receive_message(Kind::InstallRequest, 4, &[], |state| {
                (state.voted_for, state.leader_id, state.commit_index) = (Some(s(3)), Some(s(2)), 3);
            }).end(),
            "s1 received an InstallSnapshot RPC with stale term 4 while it was in term 5, and \
             changed its vote from none to s3, changed its leader from none to s2 and moved its \
             commit index from 0 to 3.",
            &["s1#2 s1 is in term 5", "s1#3 a message with term 4"])
        .fail("counts an old vote",
            receive_message(Kind::VoteReply, 4, &[Timer::Quorum, Timer::Heartbeat], |state| {
                (state.role, state.leader_id) = (Role::Leader, Some(s(1)));
            }).end(),
            "s1 received a RequestVote reply with stale term 4 while it was in term 5, and changed \
             its role from follower to leader and reset its quorum timer.",
            &["s1#2 s1 is in term 5", "s1#3 a message with term 4"])
        .fail("resets a timer because of an old pre-vote",
            receive_message(Kind::PreVoteRequest, 4, &[Timer::Election], unchanged).end(),
            "s1 received a PreVote request with stale term 4 while it was in term 5, and reset its \
             election timer.",
            &["s1#2 s1 is in term 5", "s1#3 a message with term 4"])
        .fail("gives up because an old request was refused", refused(4),
            "s1 received a RequestVote reply with stale term 4 while it was in term 5, and changed \
             its role from candidate to follower.",
            &["s1#2 s1 is in term 5", "s1#4 a message with term 4"])
        .vacuous("gives up because the current request was refused", refused(5))
        .fail("a leader accepts an old entry", as_leader(|state| (state.last_index, state.last_term) = (4, 4)),
            "s1 received an AppendEntries RPC with stale term 4 while it was in term 5, and \
             changed its last log index from 3 to 4.",
            &["s1#2 s1 is in term 5", "s1#3 a message with term 4"])
        .fail("a leader loses an entry", as_leader(|state| state.last_index = 2),
            "s1 received an AppendEntries RPC with stale term 4 while it was in term 5, and \
             changed its last log index from 3 to 2.",
            &["s1#2 s1 is in term 5", "s1#3 a message with term 4"])
        .fail("a leader commits without a write", as_leader(|state| state.commit_index = 3),
            "s1 received an AppendEntries RPC with stale term 4 while it was in term 5, and moved \
             its commit index from 0 to 3.",
            &["s1#2 s1 is in term 5", "s1#3 a message with term 4"])
        .fail("accepts an old heartbeat",
            receive_message(Kind::AppendRequest, 4, &[], unchanged).agree(1, 2, 4, 0).end(),
            "s1 accepted an AppendEntries RPC with stale term 4 from s2 while it was in term 5.",
            &["s1#4 accepts a request of term 4"])
        .fail("grants an old vote request",
            Script::started(3).term(1, 5).timeout(1).campaign(2, 4).recv_vote(2, 1, 4)
                .confirm(1, 2, 4).end(),
            "s1 accepted a RequestVote RPC with stale term 4 from s2 while it was in term 5.",
            &["s1#4 accepts a request of term 4"])
        .pass("a leader appends its own entry in the same step", as_leader(|state| state.last_index = 4), 1)
        .pass("changes nothing", receive_message(Kind::AppendReply, 2, &[], unchanged).end(), 1)
        .pass("a commit after the leader's own write", with_own_write(), 1)
        .vacuous("the server's own term", receive_message(Kind::AppendRequest, 5, &[Timer::Election], unchanged).end())
        .vacuous("a granted pre-vote", receive_message(Kind::PreVoteReply, 4, &[], unchanged).end())
        .unknown("no state", receive_message(Kind::AppendRequest, 2, &[], unchanged).strip_state(Action::Recv).end(),
            "s1#3 (Recv) has no state")
        .unknown("no previous state", without_state(), "no record before s1#2 shows the state of s1")
}
