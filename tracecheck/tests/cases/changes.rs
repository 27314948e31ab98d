//! Test cases for decisions during a membership change: elections (E4, E10), commits (L3, M2),
//! promotions (M4) and the answer (M5).

use super::Cases;
use crate::script::{Entry, Script, s};
use tracecheck::schema::{Event, Kind, RejectReason};

pub(super) fn cases() -> Vec<Cases> {
    vec![wins(), refusals(), commits(), first_commits(), promotions(), answers()]
}

pub(super) const FIRST: Entry = (1, 1, 0);
pub(super) const SECOND: Entry = (2, 1, 0);
const THIRD: Entry = (3, 1, 0);

/// s1 is the leader of term 1, and has committed its first entry with s2. The first `voters`
/// servers are the voters.
pub(super) fn leader(servers: u8, voters: usize) -> Script {
    let mut script = Script::started(servers).with_voters(voters);
    script.election(1, 2, 1).write(1, &[FIRST]).replicate(1, 2, 1, (0, 0), &[FIRST]);
    script.commit(1, 1, &[FIRST]).clone()
}

/// s1 has appended the joint configuration that makes it the only voter.
fn shrinking() -> Script {
    leader(3, 3).configure(1, SECOND, &[1], &[1, 2, 3], &[]).clone()
}

/// In one step, s1 appends the final configuration, and commits it along with the joint one.
fn finish_alone(script: &mut Script) -> &mut Script {
    script
        .step(1, |script| script.configure(1, THIRD, &[1], &[], &[]).commit(1, 1, &[SECOND, THIRD]))
}

#[rustfmt::skip]
fn wins() -> Cases {
    let alone = || shrinking().replicate_configuration(1, 2, (1, 1), &[SECOND])
        .commit(1, 1, &[SECOND]).campaign(1, 2)
        .step(1, |script| script.leads(1).configure(1, (3, 2, 0), &[1], &[], &[]).wins(1, 2)).end();
    let removed = || leader(3, 3).configure(1, SECOND, &[2, 3], &[], &[])
        .campaign(1, 2).grant(1, 2, 2).recv(1, 2).clone();
    Cases::of("E4")
        .fail("a configuration that the winner appends in the same step", alone(),
            "s1 declared itself the winner of term 2 with 1 vote among the old voters s1, s2 and \
             s3 (its own), but needed 2.",
            &["s1#24 vote 1 for itself", "s1#29 declares itself the winner"])
        .fail("the vote of a removed candidate", removed().wins(1, 2).end(),
            "s1 declared itself the winner of term 2 with 1 of 2 votes (s2), but needed 2.",
            &["s1#20 not a voter, so this vote does not count", "s2#10 vote 1 for s1",
              "s1#24 declares itself the winner"])
        .pass("a removed candidate with the votes of the others",
            removed().grant(1, 3, 2).recv(1, 3).wins(1, 2).end(), 2)
}

#[rustfmt::skip]
fn refusals() -> Cases {
    let not_voter = Some(RejectReason::NotVoter);
    // s4 has not received the entry that makes it a voter.
    let promoted = || leader(4, 3).replicate(1, 4, 1, (0, 0), &[FIRST])
        .configure(1, SECOND, &[1, 2, 3, 4], &[], &[]).clone();
    let refuse_pre_vote = |mut script: Script, voter, reason| {
        let (server_id, candidate_server_id) = (s(voter), s(1));
        script.send(1, Kind::PreVoteRequest, voter, 2).recv(voter, 1)
            .record(voter, Event::PreVoteReject { server_id, candidate_server_id, term: 2, reason })
            .end()
    };
    Cases::of("E10")
        .fail("a voter in the candidate's configuration",
            promoted().campaign(1, 2).recv_vote(1, 4, 2).refuse(4, 1, 2, not_voter).end(),
            "s4 refused to vote for s1 in term 2. It is not a voter in its own configuration, but \
             it is one in s1's.",
            &["s4#7 the refusal"])
        .fail("a pre-vote of a voter in the candidate's configuration",
            refuse_pre_vote(promoted(), 4, not_voter),
            "s4 refused a pre-vote for s1 in term 2. It is not a voter in its own configuration, \
             but it is one in s1's.",
            &["s4#7 the refusal"])
        .vacuous("a pre-vote, without a reason", refuse_pre_vote(Script::started(3), 2, None))
}

#[rustfmt::skip]
fn commits() -> Cases {
    let command = (2, 1, 12);
    // s1 and s2 are the voters. In one step, s1 removes s2 and commits everything.
    let remove_s2 = |script: &mut Script| script.step(1, |script|
        script.configure(1, THIRD, &[1], &[], &[]).commit(1, 1, &[command, THIRD])).end();
    // s1 is the only voter, and s2 has its first entry.
    let only_voter = || leader(2, 1).write(1, &[command]).clone();
    let add_s2 = |committed: &[Entry]| only_voter()
        .step(1, |script| script.configure(1, THIRD, &[1, 2], &[1], &[]).commit(1, 1, committed))
        .end();
    let one_write = || {
        let mut script = shrinking();
        let (voters, voters_outgoing, learners) = (vec![s(1)], vec![], vec![]);
        let entry =
            Event::ConfigEntry { index: 3, entry_term: 1, voters, voters_outgoing, learners };
        script.step(1, |script| script.record(1, entry).write(1, &[SECOND, THIRD])
            .commit(1, 1, &[SECOND, THIRD])).end()
    };
    Cases::of("L3")
        .fail("a joint configuration, with the one that follows it",
            finish_alone(&mut shrinking()).end(),
            "s1 committed entry 2 in term 1 when 1 server among the old voters s1, s2 and s3 had \
             it (s1); a quorum is 2.",
            &["s1#16 copy 1: entry 2 of term 1", "s1#21 committed"])
        .fail("a joint configuration and the next one, in the step that appends both",
            leader(3, 3).step(1, |script|
                finish_alone(script.configure(1, SECOND, &[1], &[1, 2, 3], &[]))).end(),
            "s1 committed entry 2 in term 1 when 1 server among the old voters s1, s2 and s3 had \
             it (s1); a quorum is 2.",
            &["s1#16 copy 1: entry 2 of term 1", "s1#21 committed"])
        .fail("a joint configuration that is written again with the next one", one_write(),
            "s1 committed entry 2 in term 1 when 1 server among the old voters s1, s2 and s3 had \
             it (s1); a quorum is 2.",
            &["s1#16 copy 1: entry 2 of term 1", "s1#20 committed"])
        .fail("a joint configuration, with the one before it", add_s2(&[command, THIRD]),
            "s1 committed entry 3 in term 1 when 1 server among the new voters s1 and s2 had it \
             (s1); a quorum is 2.",
            &["s1#17 copy 1: entry 3 of term 1", "s1#20 committed"])
        .pass("an entry, before the step appends a configuration", add_s2(&[command]), 2)
        .pass("an entry, after the step appends a configuration",
            remove_s2(leader(2, 2).write(1, &[command])), 3)
        .pass("a joint configuration, and then the next one alone",
            finish_alone(shrinking().replicate_configuration(1, 2, (1, 1), &[SECOND])).end(), 3)
}

#[rustfmt::skip]
fn first_commits() -> Cases {
    let elected = || Script::started(2).election(1, 2, 1).write(1, &[FIRST]).clone();
    let remove_s2 = |script: &mut Script| script.step(1, |script|
        script.configure(1, SECOND, &[1], &[], &[]).commit(1, 1, &[FIRST, SECOND])).end();
    Cases::of("M2")
        .fail("the leader's first entry is committed by the change", remove_s2(&mut elected()),
            "s1 changed the configuration before it had committed an entry from its current term \
             1.",
            &["s1#14 committed only with the configuration of entry 2"])
        .pass("the leader's first entry is committed in the step of the change",
            remove_s2(elected().replicate(1, 2, 1, (0, 0), &[FIRST])), 1)
        .pass("the leader's first entry is committed by the change, with real disks",
            Script::started(2).with_real_disks().election(1, 2, 1).write(1, &[FIRST]).sync(1)
                .step(1, |script| script.configure(1, SECOND, &[1], &[], &[])
                    .commit(1, 1, &[FIRST])).end(), 1)
}

#[rustfmt::skip]
fn promotions() -> Cases {
    let add_s4 = |script: &mut Script| script
        .step(1, |script| script.configure(1, SECOND, &[1, 2, 3, 4], &[], &[])).end();
    Cases::of("M4")
        .fail("a server that is not a learner has no entries", add_s4(&mut leader(4, 3)),
            "s1 promoted s4 to voter when s4 was known to have none of the leader's entries, even \
             though entry 1 had been committed.",
            &["s1#15 entry 2: s4 becomes a voter"])
        .pass("a server that is not a learner has all entries",
            add_s4(leader(4, 3).replicate(1, 4, 1, (0, 0), &[FIRST])), 1)
}

#[rustfmt::skip]
fn answers() -> Cases {
    let arrival = leader(3, 3).seq(1);
    let report_with = |script: &mut Script, voters: &[u8], learners: &[u8], arrival| {
        let [voters, learners]: [Vec<_>; 2] =
            [voters, learners].map(|numbers| numbers.iter().copied().map(s).collect());
        script.answers_request(1, Event::change_done(&voters, &learners), arrival).end()
    };
    let report = |script: &mut Script, voters: &[u8]| report_with(script, voters, &[], arrival);
    let appended = || leader(3, 3).configure(1, SECOND, &[1, 2], &[], &[]).clone();
    let committed = || appended().replicate_configuration(1, 2, (1, 1), &[SECOND])
        .commit(1, 1, &[SECOND]).clone();
    let superseded = || committed().configure(1, THIRD, &[1], &[], &[]).commit(1, 1, &[THIRD])
        .clone();
    // The next leader replaces the entry, and commits its own.
    let replaced = || {
        let (mut script, no_op) = (appended(), [(2, 2, 0)]);
        let (voters, voters_outgoing, learners) = (vec![s(1), s(2), s(3)], vec![], vec![]);
        script.election(2, 3, 2).write(2, &no_op).replicate(2, 1, 2, (1, 1), &no_op)
            .record(1, Event::ConfigChange { voters, voters_outgoing, learners })
            .commit(2, 2, &[FIRST, no_op[0]]).heartbeat(2, 1, 2).learn_commit(1, 2, &no_op).clone()
    };
    Cases::of("M5")
        .fail("the configuration is only appended", report(&mut appended(), &[1, 2]),
            "s1 reported the change to the voters s1 and s2 (learners: none) as done, but that \
             configuration is entry 2, and its commit index was 1.",
            &["s1#18 reports success"])
        .fail("only the joint configuration is committed",
            report(shrinking().replicate_configuration(1, 2, (1, 1), &[SECOND])
                .commit(1, 1, &[SECOND]), &[1]),
            "s1 reported the change to the voters s1 (learners: none) as done, but that was not \
             the configuration in its log.",
            &["s1#22 reports success"])
        .fail("a learner is missing", report_with(&mut committed(), &[1, 2], &[3], arrival),
            "s1 reported the change to the voters s1 and s2 (learners: s3) as done, but that was \
             not the configuration in its log.",
            &["s1#22 reports success"])
        .fail("another entry is committed in its place", report(&mut replaced(), &[1, 2]),
            "s1 reported the change to the voters s1 and s2 (learners: none) as done, but that was \
             not the configuration in its log.",
            &["s1#25 reports success"])
        .fail("the configuration was superseded before the request",
            report_with(&mut superseded(), &[1, 2], &[], superseded().seq(1)),
            "s1 reported the change to the voters s1 and s2 (learners: none) as done, but that was \
             not the configuration in its log.",
            &["s1#26 reports success"])
        .pass("the configuration is committed", report(&mut committed(), &[1, 2]), 1)
        .pass("nothing changes", report(&mut leader(3, 3), &[1, 2, 3]), 1)
        .pass("the configuration was superseded after the request",
            report(&mut superseded(), &[1, 2]), 1)
        .unknown("the request is missing", report_with(&mut committed(), &[1, 2], &[], 99),
            "the request that s1#22 answers is missing")
}
