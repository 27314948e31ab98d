//! Test cases for L3 and L4.

use super::Cases;
use crate::script::{Entry, INITIAL_STATE, Script};
use tracecheck::schema::{Action, Event, Kind, Role, State};

pub(super) fn cases() -> Vec<Cases> {
    vec![leader_commits(), follower_commits()]
}

/// Figure 8 (c): s1 is the leader again, in term 4. Its entry 2, from term 2, is on s1, s2 and s3;
/// only s1 has entry 3.
fn figure_8() -> Script {
    let old = [(1, 1, 11), (2, 2, 22)];
    let mut script = Script::of(5);
    script.start_with(1, 3, &old).start_with(2, 3, &old).start_with(3, 3, &old[..1]).start(4);
    script.start_with(5, 3, &old[..1]);
    script.campaign(1, 4).grant(1, 2, 4).recv(1, 2).grant(1, 3, 4).leads(1).recv(1, 3).wins(1, 4);
    script.write(1, &[(3, 4, 43)]).replicate(1, 3, 4, (1, 1), &[(2, 2, 22)]).clone()
}

const FIRST: Entry = (1, 1, 0);

/// With real disks, s1 commits an entry that is on s2's disk and, if `sync_leader` is set, also on
/// its own disk.
fn commit_with_real_disks(sync_leader: bool) -> Script {
    let mut script = Script::started(3).with_real_disks();
    script.election(1, 2, 1).write(1, &[FIRST]).replicate(1, 2, 1, (0, 0), &[FIRST]);
    if sync_leader {
        script.sync(1);
    }
    script.commit(1, 1, &[FIRST]).end()
}

/// s1 is the leader of term 2 and sends an entry from term 1 to s2, which is simulated by the test.
/// s2 acknowledges the entry, and s1 commits it.
fn old_entry_on_simulated_server() -> Script {
    let old = [(1, 1, 11)];
    let mut script = Script::of(3).scripted(2);
    script.start_with(1, 1, &old).start(2).start(3).election(1, 2, 2).write(1, &[(2, 2, 0)]);
    script.append(1, 2, 2, (0, 0), &old).appended(1, 2, 2).reply(2, 1, 2, 1).recv(1, 2);
    script.commit(1, 2, &old).end()
}

#[rustfmt::skip]
fn leader_commits() -> Cases {
    let with_first_entry = || Script::with_leader().write(1, &[FIRST]).clone();
    let with_scripted_server = || {
        Script::started(3).scripted(2).election(1, 2, 1).write(1, &[FIRST]).append(1, 2, 1, (0, 0), &[FIRST])
            .reply(2, 1, 1, 1).recv(1, 2).commit(1, 1, &[FIRST]).end()
    };
    let with_missing_record = || {
        with_first_entry().append(1, 2, 1, (0, 0), &[FIRST]).log(2, 1, 1).appended(1, 2, 1).write(2, &[FIRST])
            .reply(2, 1, 1, 1).recv(1, 2).commit(1, 1, &[FIRST]).lose(Action::LogWrite).end()
    };
    Cases::of("L3")
        .fail("only the leader has the entry", with_first_entry().commit(1, 1, &[FIRST]).end(),
            "s1 committed entry 1 in term 1 when 1 of 3 servers had it (s1); a quorum is 2.",
            &["s1#10 copy 1: entry 1 of term 1", "s1#11 committed"])
        .fail("Figure 8: an entry of an earlier term is committed by counting",
            figure_8().commit(1, 4, &[(1, 1, 11)]).end(),
            "s1 committed entry 1 from the earlier term 1 when 1 of 5 servers had a later entry \
             from its current term 4 (s1); a quorum is 3.",
            &["s1#13 copy 1: entry 3 of term 4", "s1#17 committed"])
        .fail("an acknowledgement that has not arrived",
            with_first_entry().copy(1, 2, 1, (0, 0), &[FIRST]).commit(1, 1, &[FIRST]).end(),
            "s1 committed entry 1 in term 1 when 1 of 3 servers had it (s1); a quorum is 2.",
            &["s1#10 copy 1: entry 1 of term 1", "s2#6 entry 1, which s1 could not have known about", "s1#13 committed"])
        .fail("the leader's own copy is not on disk", commit_with_real_disks(false),
            "s1 committed entry 1 in term 1 when 1 of 3 servers had it (s2); a quorum is 2.",
            &["s2#9 copy 1: entry 1 of term 1", "s1#15 committed"])
        .pass("two of three servers",
            Script::committed(&[FIRST, (2, 1, 12), (3, 1, 13)]).replicate(1, 3, 1, (0, 0), &[FIRST]).end(), 3)
        .pass("an acknowledgement that was overtaken",
            with_first_entry().copy(1, 2, 1, (0, 0), &[FIRST]).reply(2, 1, 1, 0).recv(1, 2)
                .commit(1, 1, &[FIRST]).end(), 1)
        .pass("a quorum without the leader's own copy",
            Script::started(3).with_real_disks().election(1, 2, 1).write(1, &[FIRST])
                .each([2, 3], |script, to| script.replicate(1, to, 1, (0, 0), &[FIRST]))
                .commit(1, 1, &[FIRST]).end(), 1)
        .pass("the leader's own copy is on disk", commit_with_real_disks(true), 1)
        .pass("entries of earlier terms with one of the current term",
            figure_8().replicate(1, 3, 4, (2, 2), &[(3, 4, 43)]).replicate(1, 2, 4, (2, 2), &[(3, 4, 43)])
                .commit(1, 4, &[(1, 1, 11), (2, 2, 22), (3, 4, 43)]).end(), 3)
        .fail("an entry of an earlier term, acknowledged by a server simulated by the test", old_entry_on_simulated_server(),
            "s1 committed entry 1 from the earlier term 1 when 1 of 3 servers had a later entry \
             from its current term 2 (s1); a quorum is 2.",
            &["s1#11 copy 1: entry 2 of term 2", "s1#15 committed"])
        .pass("a copy on a server simulated by the test", with_scripted_server(), 1)
        .unknown("a write is missing", with_missing_record(), "may include replicas of entry 1")
}

const ENTRIES: [Entry; 2] = [FIRST, (2, 1, 12)];

/// s1 has committed entry 2 from term 1. At that index, s3 has a leftover entry from term 2 with
/// the same operation.
fn leftover_entry() -> Script {
    let own_entries = [(1, 1, 11), (2, 1, 12), (3, 3, 0)];
    let mut script = Script::of(3);
    script.start(1).start(2).start_with(3, 2, &[(1, 1, 11), (2, 2, 12)]).term(1, 2).term(2, 2);
    script
        .election(1, 2, 3)
        .write(1, &own_entries)
        .replicate(1, 2, 3, (0, 0), &own_entries)
        .commit(1, 3, &own_entries);
    script.heartbeat(1, 3, 3).learn_commit(3, 3, &[(1, 1, 11), (2, 2, 12)]).end()
}

/// s1, which is simulated by the test, sends entry 1 with this leaderCommit. s2 has a leftover
/// entry at index 2, and treats `entries` as committed.
fn received_commit(commit: u64, entries: &[Entry]) -> Script {
    let mut script = Script::of(3).scripted(1);
    script.start_with(2, 1, &[(1, 1, 11), (2, 1, 12)]);
    script.set(1, |state| (state.term, state.role, state.commit_index) = (2, Role::Leader, commit));
    script
        .append(1, 2, 2, (0, 0), &[(1, 1, 11)])
        .set(2, |state| state.commit_index = entries.len() as u64);
    script.appended(1, 2, 2).agree(2, 1, 2, 1);
    script
        .each(entries, |script, &(index, entry_term, operation)| {
            script.record(2, Event::ServerCommit { term: 2, index, entry_term, operation })
        })
        .end()
}

#[rustfmt::skip]
fn follower_commits() -> Cases {
    let with_commit = || Script::committed(&ENTRIES).heartbeat(1, 2, 1).learn_commit(2, 1, &ENTRIES).clone();
    let with_scripted_server = || {
        Script::started(3).scripted(1).send(1, Kind::AppendRequest, 2, 1).log(2, 1, 1).appended(1, 2, 1)
            .write(2, &[FIRST]).learn_commit(2, 1, &[FIRST]).end()
    };
    // s2 has the committed entries from term 1, but the leader of term 2 has not verified them.
    let unverified = |kind| {
        let mut script = Script::committed(&ENTRIES);
        script.election(1, 3, 2).send(1, kind, 2, 2).set(2, |state| state.commit_index = 1);
        script.appended(1, 2, 2).learn_commit(2, 2, &[FIRST]).end()
    };
    let beyond_log = || Script::committed(&ENTRIES).append(1, 3, 1, (0, 0), &[])
        .set(3, |state| state.commit_index = 2).appended(1, 3, 1).agree(3, 1, 1, 0).end();
    let with_own_term = || Script::committed(&ENTRIES)
        .restart(2, State { term: 1, ..INITIAL_STATE })
        .restored(2, (1, None), (0, 0), &ENTRIES).log(2, 2, 1).heartbeat(1, 2, 1)
        .learn_commit(2, 1, &ENTRIES).clone();
    Cases::of("L4")
        .fail("never committed",
            Script::with_leader().write(1, &ENTRIES).replicate(1, 2, 1, (0, 0), &ENTRIES).learn_commit(2, 1, &[FIRST])
                .end(),
            "s2 treated entry 1 of term 1 as committed in term 1, but no leader had committed it.",
            &["s2#9 treats entry 1 as committed"])
        .fail("before the follower could know", Script::committed(&[FIRST]).learn_commit(2, 1, &[FIRST]).end(),
            "s2 treated entry 1 as committed in term 1, before it could know that s1 had committed \
             it.",
            &["s1#14 s2 could not have known about this commit", "s2#9 treats entry 1 as committed"])
        .fail("a leftover entry of another leader", leftover_entry(),
            "s3 treated its entry 2 of term 2 as committed, but s1 had committed a different entry \
             2, of term 1.",
            &["s1#15 entry 2 of term 1", "s3#5 treats entry 2 as committed"])
        .fail("beyond the last new entry of a simulated leader", received_commit(2, &[(1, 1, 11), (2, 1, 12)]),
            "s2 treated entry 2 as committed, but had verified its log against s1's only up to \
             entry 1.",
            &["s1#1 entries up to 1, leaderCommit 2", "s2#6 treats entry 2 as committed"])
        .fail("beyond the leaderCommit of a simulated leader", received_commit(0, &[(1, 1, 11)]),
            "s2 treated entry 1 as committed, but the highest leaderCommit that it had received \
             from s1 was 0.",
            &["s1#1 entries up to 1, leaderCommit 0", "s2#5 treats entry 1 as committed"])
        .fail("the right entry, but not verified", unverified(Kind::AppendRequest),
            "s2 treated entry 1 as committed, but had not verified its log against s1's up to that \
             entry.",
            &["s2#10 treats entry 1 as committed"])
        .fail("beyond the end of the log", beyond_log(),
            "s3 advanced its commit index to 2, but its last log index was 0.",
            &["s3#3 commit index 2"])
        .pass("verified by a snapshot", unverified(Kind::InstallRequest), 1)
        .pass("not verified, but the log ends in the leader's term", with_own_term().end(), 2)
        .pass("only a later commit is recorded",
            Script::with_leader().write(1, &ENTRIES).replicate(1, 2, 1, (0, 0), &ENTRIES)
                .commit(1, 1, &ENTRIES[1..]).heartbeat(1, 2, 1).learn_commit(2, 1, &[FIRST])
                .end(), 1)
        .vacuous("committed before the trace began",
            Script::of(3).set(1, |state| state.commit_index = 1).start_with(1, 1, &[FIRST])
                .start_with(2, 1, &[FIRST]).heartbeat(1, 2, 1).learn_commit(2, 1, &[FIRST]).end())
        .pass("up to the leaderCommit of a simulated leader", received_commit(2, &[(1, 1, 11)]), 1)
        .pass("after the leader", with_commit().end(), 2)
        // A later leader, which has not committed anything yet, sends s3 a commit index from an
        // earlier term.
        .pass("from a later leader",
            with_commit().election(2, 3, 2).replicate(2, 3, 2, (0, 0), &ENTRIES).heartbeat(2, 3, 2)
                .learn_commit(3, 2, &[FIRST]).end(), 3)
        .vacuous("from a leader simulated by the test", with_scripted_server())
        .unknown("the commit is missing", with_commit().lose(Action::CoordCommit).lose(Action::CoordCommit).end(),
            "may include the commit of entry 1")
}
