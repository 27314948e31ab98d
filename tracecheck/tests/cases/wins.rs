//! Test cases for E4 to E6.

use super::Cases;
use crate::script::{INITIAL_STATE, Script, s};
use tracecheck::schema::{Event, Kind, Role, State};

pub(super) fn cases() -> Vec<Cases> {
    vec![quorum_cases(), becomes_leader(), one_leader()]
}

/// s1 requests votes in term 1, and receives a vote from `voter`.
fn voted(servers: u8, voter: u8) -> Script {
    Script::started(servers).campaign(1, 1).grant(1, voter, 1).recv(1, voter).clone()
}

#[rustfmt::skip]
fn quorum_cases() -> Cases {
    let with_learner = || {
        let mut script = Script::started(4);
        script.header.voters.truncate(3);
        script.campaign(1, 1).grant(1, 4, 1).recv(1, 4).wins(1, 1).end()
    };
    let with_lost_tail = || {
        voted(3, 2).wins(1, 1).restart(2, INITIAL_STATE).then(|script| {
            script.records.retain(|record| record.at.node != s(2).into() || record.at.inc > 1 || record.at.seq < 3);
        }).end()
    };
    Cases::of("E4")
        .fail("only the candidate's own vote", Script::started(3).campaign(1, 3).wins(1, 3).end(),
            "s1 declared itself the winner of term 3 with 1 of 3 votes (its own), but needed 2.",
            &["s1#4 vote 1 for itself", "s1#6 declares itself the winner"])
        .fail("half of the votes", voted(4, 2).wins(1, 1).end(),
            "s1 declared itself the winner of term 1 with 2 of 4 votes (its own and s2), but \
             needed 3.",
            &["s1#4 vote 1 for itself", "s2#3 vote 2 for s1", "s1#8 declares itself the winner"])
        .fail("a retry counts once",
            voted(5, 2).grant(1, 2, 1).recv(1, 2).grant(1, 2, 1).recv(1, 2).wins(1, 1).end(),
            "s1 declared itself the winner of term 1 with 2 of 5 votes (its own and s2), but \
             needed 3.",
            &["s1#4 vote 1 for itself", "s2#3 vote 2 for s1", "s1#12 declares itself the winner"])
        .fail("a vote that has not arrived", Script::started(3).campaign(1, 1).grant(1, 2, 1).wins(1, 1).end(),
            "s1 declared itself the winner of term 1 with 1 of 3 votes (its own), but needed 2.",
            &["s1#4 vote 1 for itself", "s2#3 a vote that s1 had not received", "s1#7 declares itself the winner"])
        .fail("a learner's vote", with_learner(),
            "s1 declared itself the winner of term 1 with 1 of 3 votes (its own), but needed 2.",
            &["s1#4 vote 1 for itself", "s4#3 not a voter, so this vote does not count",
              "s1#8 declares itself the winner"])
        .fail("a late vote of an earlier term",
            Script::started(3).campaign(1, 1).grant(1, 2, 1).campaign(1, 2).recv(1, 2).wins(1, 2).end(),
            "s1 declared itself the winner of term 2 with 1 of 3 votes (its own), but needed 2.",
            &["s1#9 vote 1 for itself", "s1#12 declares itself the winner"])
        .fail("a reply without a vote",
            Script::started(3).campaign(1, 1).term(2, 1).send(2, Kind::VoteReply, 1, 1).leads(1).recv(1, 2).wins(1, 1).end(),
            "s1 declared itself the winner of term 1 with 1 of 3 votes (its own), but needed 2.",
            &["s1#4 vote 1 for itself", "s1#6 not a vote for term 1", "s1#7 declares itself the winner"])
        .fail("a late pre-vote, followed by one of the recorder's own events",
            Script::started(3).campaign(1, 1).send(2, Kind::PreVoteReply, 1, 1).leads(1).recv(1, 2)
                .record(1, Event::Logged { name: "counted".to_owned(), fields: [].into(), span: None }).wins(1, 1).end(),
            "s1 declared itself the winner of term 1 with 1 of 3 votes (its own), but needed 2.",
            &["s1#4 vote 1 for itself", "s1#6 a reply to a pre-vote, not a vote", "s1#8 declares itself the winner"])
        .fail("a vote that was lost in a crash before it was sent",
            Script::started(3).with_real_disks().campaign(1, 1).recv_vote(1, 2, 1).vote(2, 1, 1)
                .confirm(2, 1, 1).restart(2, INITIAL_STATE).send(2, Kind::PreVoteRequest, 1, 1)
                .recv(1, 2).wins(1, 1).end(),
            "s1 declared itself the winner of term 1 with 1 of 3 votes (its own), but needed 2.",
            &["s1#4 vote 1 for itself", "s2#3 a vote that s1 had not received",
              "s1#9 declares itself the winner"])
        .pass("a vote whose reply was overtaken",
            Script::started(3).campaign(1, 1).grant(1, 2, 1).send(2, Kind::PreVoteRequest, 1, 2)
                .recv(1, 2).wins(1, 1).end(), 1)
        .pass("the only voter's vote is not on disk yet",
            Script::started(1).with_real_disks().vote(1, 1, 1).stands(1).timeout(1).proposal(1, 1)
                .confirm(1, 1, 1).wins(1, 1).end(), 1)
        .fail("elected without ProposalAccepted", Script::started(3).campaign(1, 1).elected(1, 1).end(),
            "s1 declared itself the winner of term 1 with 1 of 3 votes (its own), but needed 2.",
            &["s1#4 vote 1 for itself", "s1#6 declares itself the winner"])
        .pass("a quorum, without ProposalAccepted",
            Script::started(3).campaign(1, 1).grant(1, 2, 1).recv(1, 2).elected(1, 1).end(), 1)
        .pass("three of five",
            Script::started(5).campaign(1, 1).grant(1, 2, 1).grant(1, 3, 1).recv(1, 2).recv(1, 3).wins(1, 1).end(), 1)
        .pass("one of one", Script::started(1).campaign(1, 1).wins(1, 1).end(), 1)
        .pass("with the vote of a server simulated by the test",
            Script::started(3).scripted(2).election(1, 2, 1).end(), 1)
        .unknown("the vote was among the lost records of a killed server", with_lost_tail(), "may include votes for s1")
}

#[rustfmt::skip]
fn becomes_leader() -> Cases {
    let after_win = || voted(3, 2).accepted(1, 1).clone();
    Cases::of("E5")
        .fail("handles the next message instead", after_win().send(3, Kind::AppendReply, 1, 1).recv(1, 3).end(),
            "s1 won the election for term 1, but did not become the leader; instead, it handled an \
             AppendEntries reply from s3.",
            &["s1#8 wins the election", "s1#9 the next step"])
        .fail("has an election timeout instead", after_win().timeout(1).end(),
            "s1 won the election for term 1, but did not become the leader; instead, it had an \
             election timeout.",
            &["s1#8 wins the election", "s1#9 the next step"])
        .pass("becomes the leader immediately", after_win().elected(1, 1).end(), 1)
        .vacuous("crashes", after_win().restart(1, State { term: 1, voted_for: Some(s(1)), ..INITIAL_STATE }).end())
        .vacuous("the run ends", after_win().end())
        .unknown("the election is missing", after_win().skip(s(1), 1).timeout(1).end(), "may include the CoordElected")
}

#[rustfmt::skip]
fn one_leader() -> Cases {
    let after_election = || Script::started(3).election(1, 2, 3).clone();
    Cases::of("E6")
        .fail("two leaders",
            after_election().set(3, |state| (state.term, state.role) = (3, Role::Leader)).elected(3, 3).end(),
            "Term 3 has two leaders: s1 was elected first, then s3.",
            &["s1#9 elected first", "s3#2 elected second"])
        .fail("one leader twice", after_election().elected(1, 3).end(),
            "s1 was elected twice in term 3.",
            &["s1#9 elected first", "s1#10 elected second"])
        .fail("a leader's own election timer fires",
            after_election().set(1, |state| (state.role, state.leader_id) = (Role::PreCandidate, None)).timeout(1)
                .send(2, Kind::AppendReply, 1, 3).recv(1, 2)
                .append_record(1, 2, 3, (0, 0), &[]).end(),
            "s1's election timer fired while it was the leader of term 3. It gave up its \
             leadership, and then sent s2 an AppendEntries RPC.",
            &["s1#10 the leader's own timer", "s1#12 sent by a non-leader"])
        .fail("a former leader keeps sending",
            after_election().set(1, |state| (state.role, state.leader_id) = (Role::Follower, None)).timeout(1)
                .send(2, Kind::AppendReply, 1, 3).recv(1, 2)
                .append_record(1, 2, 3, (0, 0), &[]).end(),
            "s1 sent s2 an AppendEntries RPC in term 3, even though it was not the leader.",
            &["s1#12 sent by a non-leader"])
        .pass("a leader sends in the step in which it steps down",
            after_election().set(1, |state| state.role = Role::Follower)
                .append_record(1, 2, 3, (0, 0), &[]).end(), 1)
        .pass("two terms", after_election().election(3, 2, 4).end(), 2)
        .unknown("no end", after_election().election(3, 2, 4).clone(), "2 obligations were met up to that point")
}
