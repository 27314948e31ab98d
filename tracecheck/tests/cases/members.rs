//! Test cases for M1 to M4.

use super::Cases;
use crate::script::{Entry, Script, s};
use tracecheck::schema::{Action, Event, Kind, Role, State};

pub(super) fn cases() -> Vec<Cases> {
    vec![
        safe_transitions(),
        one_change_at_a_time(),
        uses_latest_configuration(),
        learners_catch_up(),
    ]
}

const FIRST: Entry = (1, 1, 11);
const SECOND: Entry = (2, 1, 0);
const THIRD: Entry = (3, 1, 0);

/// s1 is the leader and has committed an entry from its own term.
fn leader() -> Script {
    Script::committed(&[FIRST])
}

/// s1 has committed a joint configuration as entry 2.
fn joint() -> Script {
    let mut script = leader();
    script.configure(1, SECOND, &[1], &[1, 2, 3], &[]).replicate(
        1,
        2,
        1,
        FIRST.index_and_term(),
        &[SECOND],
    );
    script.record(
        2,
        Event::ConfigChange {
            voters: vec![s(1)],
            voters_outgoing: vec![s(1), s(2), s(3)],
            learners: vec![],
        },
    );
    script.commit(1, 1, &[SECOND]).clone()
}

/// s1 begins a step in which it stops being the leader of term 1.
fn resign(script: &mut Script) {
    script.set(1, |state| (state.role, state.leader_id) = (Role::Follower, None));
    script.record(1, Event::CoordStepDown { server_id: s(1), term: 1 });
}

/// s1 begins a step in which it learns of term 2.
fn depose(script: &mut Script) {
    script.set(1, |state| (state.term, state.voted_for) = (2, None));
    resign(script);
}

/// Returns an entry's index and term, which is how scripts refer to the previous entry.
trait IndexAndTerm {
    fn index_and_term(self) -> (u64, u64);
}

impl IndexAndTerm for Entry {
    fn index_and_term(self) -> (u64, u64) {
        (self.0, self.1)
    }
}

/// s1 has been the only voter since entry 3. It promotes s2 with a write that rewrites its whole
/// log.
fn rewritten() -> Script {
    let mut script = joint().configure(1, THIRD, &[1], &[], &[]).commit(1, 1, &[THIRD]).clone();
    let log = [FIRST, SECOND, THIRD, (4, 1, 0)];
    script.replicate_configuration(1, 2, SECOND.index_and_term(), &[THIRD]).log(1, 4, 1);
    for (index, voters, outgoing) in
        [(2, vec![1], vec![1, 2, 3]), (3, vec![1], vec![]), (4, vec![1, 2], vec![])]
    {
        let [voters, voters_outgoing] =
            [voters, outgoing].map(|numbers| numbers.into_iter().map(s).collect());
        script.record(
            1,
            Event::ConfigEntry { index, entry_term: 1, voters, voters_outgoing, learners: vec![] },
        );
    }
    script.write(1, &log).end()
}

/// s1 is deposed by a snapshot that ends with an entry of its term, which it has not written yet.
fn deposed_by_snapshot() -> Script {
    let mut script = leader();
    script.election(2, 3, 2).send(2, Kind::InstallRequest, 1, 2).set(1, |state| {
        (state.term, state.role, state.voted_for, state.leader_id) =
            (2, Role::Follower, None, None);
    });
    let (voters, voters_outgoing, learners) = (vec![s(2)], vec![], vec![]);
    let event = Event::ConfigEntry { index: 3, entry_term: 1, voters, voters_outgoing, learners };
    script.recv(1, 2).record(1, event).end()
}

#[rustfmt::skip]
fn safe_transitions() -> Cases {
    let wrong_outgoing = leader().configure(1, SECOND, &[1, 2], &[1, 2], &[]).end();
    let lost = joint().then(|script| { script.skip(s(1), 1); }).configure(1, THIRD, &[2], &[], &[]).end();
    Cases::of("M1")
        .fail("from three voters to one in a single step", leader().configure(1, SECOND, &[1], &[], &[]).end(),
            "s1 replaced the voters s1, s2 and s3 with s1 in a single step.",
            &["s1#15 entry 2: the voters are s1"])
        .fail("a joint configuration that omits an old voter", wrong_outgoing,
            "s1 appended a joint configuration with the old voters s1 and s2, but the voters were \
             s1, s2 and s3.",
            &["s1#15 entry 2: the voters are s1 and s2"])
        .fail("a joint configuration followed by a third set of voters",
            joint().configure(1, THIRD, &[1, 2], &[], &[]).end(),
            "s1 replaced the voters s1 with s1 and s2 in a single step.", &["s1#22 entry 3: the voters are s1 and s2"])
        .fail("in the step in which the leader resigns", leader().then(resign).configure(1, SECOND, &[2], &[], &[]).end(),
            "s1 replaced the voters s1, s2 and s3 with s2 in a single step.", &["s1#16 entry 2: the voters are s2"])
        .fail("in the step in which the leader is deposed", leader().then(depose).configure(1, SECOND, &[2], &[], &[]).end(),
            "s1 replaced the voters s1, s2 and s3 with s2 in a single step.", &["s1#16 entry 2: the voters are s2"])
        .pass("from three voters to one with a joint configuration",
            joint().configure(1, THIRD, &[1], &[], &[]).end(), 2)
        .pass("a change is rolled back", joint().configure(1, THIRD, &[1, 2, 3], &[], &[]).end(), 2)
        .pass("the leader rewrites its whole log, including configurations", rewritten(), 3)
        .vacuous("the configuration of a snapshot that deposes the leader", deposed_by_snapshot())
        .pass("one voter at a time", leader().configure(1, SECOND, &[1, 2], &[], &[]).end(), 1)
        .unknown("a record of the leader is missing", lost, "a configuration")
}

#[rustfmt::skip]
fn one_change_at_a_time() -> Cases {
    let with_pending_change = || leader().configure(1, SECOND, &[1, 2], &[], &[]).clone();
    let with_duplicate_change = || with_pending_change().configure(1, SECOND, &[1], &[], &[]).end();
    let with_new_leader = || {
        let mut script = Script::of(3);
        script.start_with(1, 1, &[FIRST]).start_with(2, 1, &[FIRST]).start(3).election(1, 2, 2);
        script.write(1, &[(2, 2, 0)]).configure(1, (3, 2, 0), &[1, 2], &[], &[]).end()
    };
    let lost = with_pending_change().skip(s(1), 1).configure(1, THIRD, &[1], &[], &[]).end();

    Cases::of("M2")
        .fail("the previous change is not committed", with_pending_change().configure(1, THIRD, &[1], &[], &[]).end(),
            "s1 changed the configuration before the previous change, entry 2, was committed.",
            &["s1#18 entry 3 changes the configuration; the commit index is 1"])
        .fail("no entry of the leader's term is committed", with_new_leader(),
            "s1 changed the configuration before it had committed an entry from its current term \
             2.",
            &["s1#12 entry 3 changes the configuration; the commit index is 0"])
        .fail("the previous change is overwritten", with_duplicate_change(),
            "s1 changed the configuration before the previous change, entry 2, was committed.",
            &["s1#18 entry 2 changes the configuration; the commit index is 1"])
        .fail("in the step in which the leader resigns",
            with_pending_change().then(resign).configure(1, THIRD, &[2], &[], &[]).end(),
            "s1 changed the configuration before the previous change, entry 2, was committed.",
            &["s1#19 entry 3 changes the configuration; the commit index is 1"])
        .fail("in the step in which the leader is deposed",
            with_pending_change().then(depose).configure(1, THIRD, &[2], &[], &[]).end(),
            "s1 changed the configuration before the previous change, entry 2, was committed.",
            &["s1#19 entry 3 changes the configuration; the commit index is 1"])
        .pass("one change after the other", joint().configure(1, THIRD, &[1], &[], &[]).end(), 2)
        .pass("the leader resigns with the last change", joint().then(resign).configure(1, THIRD, &[1], &[], &[]).end(), 2)
        .pass("a deposed leader writes a change that it accepted earlier",
            leader().then(depose).configure(1, SECOND, &[1, 2], &[], &[]).end(), 1)
        .vacuous("a deposed leader copies two changes",
            leader().then(depose).configure(1, (2, 2, 0), &[1, 2], &[], &[]).configure(1, (3, 2, 0), &[2], &[], &[]).end())
        .unknown("a record of the leader is missing", lost, "a configuration")
}

#[rustfmt::skip]
fn uses_latest_configuration() -> Cases {
    let with_missing_records = |missing: u64, voters: &[u8], learners: &[u8]| {
        let mut script = leader();
        let [voters, learners]: [Vec<_>; 2] = [voters, learners].map(|numbers| numbers.iter().copied().map(s)
            .collect());
        let config_change =
            Event::ConfigChange { voters: voters.clone(), voters_outgoing: vec![], learners: learners.clone() };
        let entry = Event::ConfigEntry { index: 2, entry_term: 1, voters, voters_outgoing: Vec::new(), learners };
        script.record(1, entry).write(1, &[SECOND]).skip(s(1), missing);
        script.copy(1, 2, 1, FIRST.index_and_term(), &[SECOND]).record(2, config_change).recv(1, 2).end()
    };
    let without_learners = |missing| with_missing_records(missing, &[1, 2], &[]);
    let after_restart = || {
        let mut script = leader();
        script.configure(1, SECOND, &[1, 2], &[], &[]).campaign(2, 2).grant(2, 3, 2).recv(2, 3).wins(2, 2);
        script.write(2, &[(2, 2, 0)]).copy(2, 1, 2, FIRST.index_and_term(), &[(2, 2, 0)]);
        script.record(1, Event::ConfigChange { voters: vec![s(1), s(2), s(3)], voters_outgoing: vec![], learners: vec![] });
        script.heartbeat(2, 1, 2).end()
    };
    Cases::of("M3")
        .fail("a follower waits for the commit", without_learners(0),
            "s1 uses a configuration with the voters s1, s2 and s3, but the latest one in its log \
             is entry 2, with the voters s1 and s2.",
            &["s1#19 the next step"])
        .fail("a follower ignores a learner", with_missing_records(0, &[1, 2, 3], &[4]),
            "s1 uses a configuration with the voters s1, s2 and s3 (learners: none), but the \
             latest one in its log is entry 2, with the voters s1, s2 and s3 (learners: s4).",
            &["s1#19 the next step"])
        .pass("used immediately, and until the entry is truncated", after_restart(), 2)
        .unknown("a record of the server is missing", without_learners(1), "a configuration")
}

/// The leader replicates these entries to s2 and commits them.
fn replicate_and_commit<'a>(
    script: &'a mut Script,
    leader: u8,
    entries: &[Entry],
) -> &'a mut Script {
    let State { last_index, last_term, .. } = script.state(2);
    script.write(leader, entries).replicate(leader, 2, 1, (last_index, last_term), entries);
    script.commit(leader, 1, entries)
}

/// Like `replicate_and_commit`, for a configuration.
fn commit_configuration<'a>(
    script: &'a mut Script,
    leader: u8,
    entry: Entry,
    voters: &[u8],
    learners: &[u8],
) -> &'a mut Script {
    let State { last_index, last_term, .. } = script.state(2);
    script.configure(leader, entry, voters, &[], learners);
    script.replicate(leader, 2, 1, (last_index, last_term), &[entry]);
    use_configuration(script, 2, voters, learners).commit(leader, 1, &[entry])
}

/// A server records that it uses this configuration.
fn use_configuration<'a>(
    script: &'a mut Script,
    server: u8,
    voters: &[u8],
    learners: &[u8],
) -> &'a mut Script {
    let [voters, learners] =
        [voters, learners].map(|numbers| numbers.iter().copied().map(s).collect());
    script.record(server, Event::ConfigChange { voters, voters_outgoing: vec![], learners })
}

#[rustfmt::skip]
fn learners_catch_up() -> Cases {
    let initial_script = || {
        let mut script = Script::started(4);
        script.header.voters.truncate(3);
        script.election(1, 2, 1).clone()
    };
    let with_learner = || {
        let mut script = initial_script();
        replicate_and_commit(&mut script, 1, &[FIRST]);
        commit_configuration(&mut script, 1, SECOND, &[1, 2, 3], &[4]).clone()
    };
    let caught_up = || {
        let mut script = with_learner();
        script.copy(1, 4, 1, (0, 0), &[FIRST, SECOND]);
        script.record(4, Event::ConfigChange { voters: vec![s(1), s(2), s(3)], voters_outgoing: vec![], learners: vec![s(4)] });
        script.recv(1, 4).clone()
    };
    let promote = |mut script: Script| script.configure(1, THIRD, &[1, 2, 3, 4], &[], &[]).end();
    // s4 receives nothing after the change that makes it a learner.
    let with_uncommitted_entries = |uncommitted: &[Entry]| {
        let mut script = initial_script();
        replicate_and_commit(&mut script, 1, &[FIRST]).replicate(1, 4, 1, (0, 0), &[FIRST]);
        for entry in uncommitted { script.write(1, &[*entry]); }
        let learner_index = uncommitted.len() as u64 + 2;
        script.configure(1, (learner_index, 1, 0), &[1, 2, 3], &[], &[4]);
        let entries: Vec<Entry> = uncommitted.iter().copied().chain([(learner_index, 1, 0)]).collect();
        script.replicate(1, 2, 1, (1, 1), &entries);
        use_configuration(&mut script, 2, &[1, 2, 3], &[4]).commit(1, 1, &entries);
        script.configure(1, (learner_index + 1, 1, 0), &[1, 2, 3, 4], &[], &[]).end()
    };
    let with_scripted_server = || {
        let mut script = with_learner().scripted(4);
        script.append(1, 4, 1, (0, 0), &[FIRST, SECOND]).appended(1, 4, 1).reply(4, 1, 1, 2).recv(1, 4).clone()
    };
    // s4 was a learner up to entry 2, was removed by entry 3, and became a learner again with
    // entry 5.
    let promote_twice = |resent: bool| {
        let mut script = caught_up();
        commit_configuration(&mut script, 1, THIRD, &[1, 2, 3], &[]);
        replicate_and_commit(&mut script, 1, &[(4, 1, 14)]);
        commit_configuration(&mut script, 1, (5, 1, 0), &[1, 2, 3], &[4]);
        if resent {
            script.replicate(1, 4, 1, SECOND.index_and_term(), &[THIRD, (4, 1, 14)]);
            use_configuration(&mut script, 4, &[1, 2, 3], &[]);
        }
        script.configure(1, (6, 1, 0), &[1, 2, 3, 4], &[], &[]).end()
    };
    // s1 promotes s4, but no other server receives the entry. s2, the next leader, still has s4 as
    // a learner.
    let with_next_leader = || {
        let mut script = caught_up().configure(1, THIRD, &[1, 2, 3, 4], &[], &[]).clone();
        let noop = (3, 2, 0);
        script.election(2, 3, 2).write(2, &[noop]).replicate(2, 4, 2, SECOND.index_and_term(), &[noop]);
        script.replicate(2, 3, 2, (0, 0), &[FIRST, SECOND, noop]);
        use_configuration(&mut script, 3, &[1, 2, 3], &[4]).commit(2, 2, &[FIRST, SECOND, noop]);
        let learner_entry = (4, 2, 0);
        script.configure(2, learner_entry, &[1, 2, 3], &[], &[4])
            .replicate(2, 3, 2, noop.index_and_term(), &[learner_entry]);
        script.commit(2, 2, &[learner_entry]).configure(2, (5, 2, 0), &[1, 2, 3, 4], &[], &[]).end()
    };
    // s4 has three entries from a leader that had no followers.
    let with_orphans = || {
        let mut script = Script::of(4);
        script.header.voters.truncate(3);
        script.start(1).start(2).start(3).start_with(4, 1, &[FIRST, (2, 1, 12), (3, 1, 13)]).election(1, 2, 2);
        let (noop, add_learner) = ((1, 2, 0), (2, 2, 0));
        script.write(1, &[noop]).replicate(1, 2, 2, (0, 0), &[noop]).commit(1, 2, &[noop]);
        script.configure(1, add_learner, &[1, 2, 3], &[], &[4])
            .replicate(1, 2, 2, noop.index_and_term(), &[add_learner]);
        use_configuration(&mut script, 2, &[1, 2, 3], &[4]).commit(1, 2, &[add_learner]);
        script.append(1, 4, 2, noop.index_and_term(), &[add_learner]).appended(1, 4, 2);
        script.record(4, Event::AppendReject { to: s(1), term: 2 }).send(4, Kind::AppendReply, 1, 2).recv(1, 4);
        script.configure(1, (3, 2, 0), &[1, 2, 3, 4], &[], &[]).end()
    };
    Cases::of("M4")
        .fail("the learner has no entries", promote(with_learner()),
            "s1 promoted s4 to voter when s4 was known to have none of the leader's entries, even \
             though entry 1 had been committed before it became a learner.",
            &["s1#22 entry 3: s4 becomes a voter"])
        .fail("in the step in which the leader resigns", promote(with_learner().then(resign).clone()),
            "s1 promoted s4 to voter when s4 was known to have none of the leader's entries, even \
             though entry 1 had been committed before it became a learner.",
            &["s1#23 entry 3: s4 becomes a voter"])
        .vacuous("a deposed leader writes a promotion late", promote(caught_up().then(depose).clone()))
        .fail("a learner for the second time, without the entries in between", promote_twice(false),
            "s1 promoted s4 to voter when s4 was known to have entries up to 2, even though entry \
             4 had been committed before it became a learner.",
            &["s4#4 has entries up to 2", "s1#44 entry 6: s4 becomes a voter"])
        .fail("the learner's entries are not the leader's", with_orphans(),
            "s1 promoted s4 to voter when s4 was known to have none of the leader's entries, even \
             though entry 1 had been committed before it became a learner.",
            &["s1#25 entry 3: s4 becomes a voter"])
        .vacuous("a voter's demotion is undone", {
            let mut script = initial_script();
            replicate_and_commit(&mut script, 1, &[FIRST]);
            script.configure(1, SECOND, &[1, 2], &[1, 2, 3], &[3]).replicate(1, 2, 1, (1, 1), &[SECOND]);
            script.record(2, Event::ConfigChange { voters: vec![s(1), s(2)], voters_outgoing: vec![s(1), s(2), s(3)], learners: vec![s(3)] });
            script.commit(1, 1, &[SECOND]).configure(1, THIRD, &[1, 2, 3], &[], &[]).end()
        })
        .pass("the learner has caught up", promote(caught_up()), 1)
        .pass("the learner has caught up for the second time", promote_twice(true), 1)
        .pass("the server had all entries before it became a learner", with_uncommitted_entries(&[]), 1)
        .pass("missing entries were not committed when it became a learner", with_uncommitted_entries(&[(2, 1, 12)]), 1)
        .pass("an earlier leader started to make it a voter", with_next_leader(), 2)
        .pass("the learner is simulated by the test", promote(with_scripted_server()), 1)
        .unknown("the learner's acknowledgement is missing",
            promote(caught_up().lose(Action::AppendConfirm).clone()), "may \
            include an acknowledgement from s4")
}
