//! Test cases for L5 to L8.

use super::Cases;
use crate::script::{Entry, INITIAL_STATE, Script, s};
use tracecheck::schema::{Action, Kind, State};
use tracecheck_schema::Event;

pub(super) fn cases() -> Vec<Cases> {
    vec![log_matching_cases(), leader_completeness(), state_machine_safety(), apply_order_cases()]
}

/// s1 and s2 start with these logs.
fn logs(first: &[Entry], second: &[Entry]) -> Script {
    Script::of(2).start_with(1, 3, first).start_with(2, 3, second).end()
}

/// s1 is the leader and has three entries. It sends s2 these entries after `prev`, at consecutive
/// indexes.
fn send_entries(prev: (u64, u64), entries: &[Entry]) -> Script {
    let indexed_entries: Vec<Entry> =
        entries.iter().zip(prev.0 + 1..).map(|(entry, index)| (index, entry.1, entry.2)).collect();
    let own_entries = [(1, 1, 11), (2, 1, 12), (3, 1, 13)];
    Script::with_leader()
        .write(1, &own_entries)
        .append_record(1, 2, 1, prev, &indexed_entries)
        .end()
}

#[rustfmt::skip]
fn log_matching_cases() -> Cases {
    Cases::of("L5")
        .fail("a different operation", logs(&[(1, 1, 11), (2, 1, 12)], &[(1, 1, 11), (2, 1, 99)]),
            "Entry 2 of term 1 has one operation on s1 and a different one on s2.",
            &["s1#2 the first record of the entry", "s2#2 a different entry 2 of term 1"])
        .fail("a different operation on the same server",
            Script::of(2).start_with(1, 3, &[(1, 1, 11)]).write(1, &[(1, 1, 99)]).end(),
            "s1 changed the operation in its entry 1 of term 1.",
            &["s1#2 the first record of the entry", "s1#3 a different entry 1 of term 1"])
        .fail("a different previous entry", logs(&[(1, 1, 11), (2, 3, 32)], &[(1, 2, 21), (2, 3, 32)]),
            "Entry 2 of term 3 follows an entry of term 1 on s1, but an entry of term 2 on s2.",
            &["s1#2 follows an entry of term 1", "s2#2 a different entry 2 of term 3"])
        .fail("a leader sends its entry with the wrong index", send_entries((1, 1), &[(1, 1, 11)]),
            "s1 sent s2 its entry 1 as entry 2.", &["s1#11 the message"])
        .fail("a leader sends its entries one index early", send_entries((0, 0), &[(2, 1, 12), (3, 1, 13)]),
            "s1 sent s2 its entries 2 to 3 as entries 1 to 2.", &["s1#11 the message"])
        .fail("a leader sends the wrong prevLogTerm", send_entries((1, 7), &[(2, 1, 12)]),
            "s1 sent s2 prevLogIndex 1 and prevLogTerm 7, but its entry 1 has term 1.", &["s1#11 the message"])
        .fail("a leader sends a prevLogTerm before the first entry", send_entries((0, 1), &[(1, 1, 11)]),
            "s1 sent s2 prevLogIndex 0 and prevLogTerm 1, but there is no entry before entry 1.",
            &["s1#11 the message"])
        .pass("the same entries",
            Script::committed(&[(1, 1, 0), (2, 1, 12)]).replicate(1, 3, 1, (0, 0), &[(1, 1, 0)]).end(), 5)
        .pass("different terms at the same index", logs(&[(1, 1, 11), (2, 1, 12)], &[(1, 1, 11), (2, 2, 22)]), 2)
        .unknown("a write is missing",
            Script::of(2).start_with(1, 3, &[(1, 1, 11), (2, 2, 22)]).skip(s(2), 1).start(2).end(),
            "1 record of s2 before s2#2")
}

const TWO_ENTRIES: [Entry; 2] = [(1, 1, 0), (2, 1, 12)];

#[rustfmt::skip]
fn leader_completeness() -> Cases {
    let with_commit = || Script::committed(&TWO_ENTRIES);
    let replicated = || Script::with_leader().write(1, &TWO_ENTRIES).replicate(1, 2, 1, (0, 0), &TWO_ENTRIES).clone();
    let with_late_commit = || replicated().election(2, 3, 2).commit(1, 1, &TWO_ENTRIES).clone();
    let without_vote = State { term: 1, ..INITIAL_STATE };
    let valid_script = || {
        with_commit().election(2, 3, 2).write(2, &[(3, 2, 0)]).replicate(2, 3, 2, (0, 0), &[TWO_ENTRIES[0], TWO_ENTRIES[1], (3, 2, 0)])
            .commit(2, 2, &[TWO_ENTRIES[0], TWO_ENTRIES[1], (3, 2, 0)]).election(3, 1, 3).end()
    };
    let with_later_write = |entry: Entry| {
        replicated().restart(2, without_vote).election(3, 2, 2).write(3, &[entry]).commit(1, 1, &TWO_ENTRIES[..1]).end()
    };
    Cases::of("L6")
        .fail("elected without a committed entry", with_commit().restart(2, without_vote).election(3, 2, 2).end(),
            "s3 was elected leader of term 2 without entry 1 of term 1, which s1 committed in term \
             1: its log has no entry 1.",
            &["s1#14 commits entry 1 of term 1", "s3#9 elected without it"])
        .fail("committed after the election",
            replicated().restart(2, without_vote).election(3, 2, 2).commit(1, 1, &TWO_ENTRIES[..1]).end(),
            "s3 was elected leader of term 2 without entry 1 of term 1, which s1 committed in term \
             1: its log has no entry 1.",
            &["s3#9 elected without it", "s1#14 commits entry 1 of term 1"])
        .fail("committed after the election, when the leader has obtained the entry",
            with_later_write((1, 1, 0)),
            "s3 was elected leader of term 2 without entry 1 of term 1, which s1 committed in term \
             1: its log had no entry 1 at that time.",
            &["s3#9 elected without it", "s1#14 commits entry 1 of term 1"])
        .fail("committed after the election, when the leader has appended its own entry",
            with_later_write((1, 2, 0)),
            "s3 was elected leader of term 2 without entry 1 of term 1, which s1 committed in term \
             1: its entry 1 has term 2.",
            &["s3#9 elected without it", "s1#14 commits entry 1 of term 1"])
        .pass("elected with all committed entries", valid_script(), 2)
        .pass("committed after the election, when the leader had it", with_late_commit().end(), 2)
        .pass("elected late, without an entry of a later term",
            Script::started(3).campaign(3, 1).grant(3, 2, 1).election(1, 2, 2)
                .write(1, &[(1, 2, 0)])
                .replicate(1, 2, 2, (0, 0), &[(1, 2, 0)]).commit(1, 2, &[(1, 2, 0)])
                .recv(3, 2).wins(3, 1).election(1, 2, 3).end(), 2)
        .vacuous("committed after the election, when the leader has written the entry again",
            replicated().election(2, 3, 2).write(2, &TWO_ENTRIES)
                .send(2, Kind::PreVoteReply, 1, 1).recv(1, 2).commit(1, 1, &TWO_ENTRIES).end())
        .pass("elected again", with_late_commit().election(1, 3, 3).end(), 3)
        .unknown("the restored log is not known",
            with_commit().restart_without_disk_record(2, State { last_index: 2, last_term: 1, ..without_vote })
                .election(2, 3, 2).end(),
            "does not show what s2 had at index 1")
}

#[rustfmt::skip]
fn state_machine_safety() -> Cases {
    let with_commit = || Script::committed(&[(1, 1, 11)]);
    Cases::of("L7")
        .fail("two servers apply different operations",
            with_commit().apply(1, 1, 11).heartbeat(1, 2, 1).learn_commit(2, 1, &[(1, 1, 11)]).apply(2, 1, 99).end(),
            "s2 applied one operation at index 1, but s1 had committed a different one there.",
            &["s1#14 committed first", "s2#11 applied: a different operation"])
        .fail("a different operation than the committed one", with_commit().apply(1, 1, 99).end(),
            "s1 applied one operation at index 1, but it had committed a different one there.",
            &["s1#14 committed first", "s1#15 applied: a different operation"])
        .pass("one operation for each index",
            Script::committed(&TWO_ENTRIES).apply(1, 2, 12).heartbeat(1, 2, 1).learn_commit(2, 1, &TWO_ENTRIES)
                .apply(2, 2, 12).end(), 6)
        .unknown("a gap", with_commit().skip(s(1), 1).apply(1, 1, 11).end(), "1 record of s1 before s1#16")
}

const FOUR_ENTRIES: [Entry; 4] = [(1, 1, 0), (2, 1, 12), (3, 1, 13), (4, 1, 14)];

/// s1 has committed four entries, the first of which is a no-op, and applies the entries at these
/// indexes.
fn apply_entries(indexes: &[u64]) -> Script {
    Script::committed(&FOUR_ENTRIES)
        .each(indexes, |script, index| script.apply(1, *index, 10 + index))
        .clone()
}

/// s1 has committed three entries, the second of which contains this operation. It compacts all of
/// them, and applies the last one.
fn compacted_with(second: u64) -> Script {
    let mut script = Script::committed(&[(1, 1, 0), (2, 1, second), (3, 1, 13)]);
    let written = Event::SnapshotWrite { index: 3, term: 1, digest: 7 };
    script.record(1, written).record(1, Event::LogCompact { upto: 3 }).apply(1, 3, 13).clone()
}

/// Adds `count` heartbeats from s1 to s2, `gap_ms` apart.
fn add_heartbeats(script: &mut Script, count: u64, gap_ms: u64) -> &mut Script {
    let start_ns = script.last().t_ns;
    for number in 1..=count {
        script.append_record(1, 2, 1, (0, 0), &[]).last().t_ns =
            start_ns + number * gap_ms * 1_000_000;
    }
    script
}

/// s2 never applies an entry that one message both appends and commits.
fn appended_and_committed() -> Script {
    let mut script = Script::committed(&FOUR_ENTRIES[..1]);
    script.set(2, |state| state.commit_index = 2).heartbeat(1, 2, 1).write(2, &FOUR_ENTRIES[1..2]);
    for seconds in 1..=30 {
        script.later(seconds, |script| {
            script.heartbeat(1, 2, 1);
        });
    }
    script.end()
}

#[rustfmt::skip]
fn apply_order_cases() -> Cases {
    let state_at = |commit_index| State { term: 1, commit_index, last_index: 4, last_term: 1, ..INITIAL_STATE };
    let after_restart = || {
        apply_entries(&[2, 3]).restart(1, State { term: 1, ..INITIAL_STATE })
            .restored(1, (1, None), (0, 0), &FOUR_ENTRIES)
            .set(1, |state| *state = state_at(4))
            .each(2..=4, |script, index| script.apply(1, index, 10 + index)).end()
    };
    Cases::of("L8")
        .fail("an entry is skipped", apply_entries(&[2, 4]).end(),
            "s1 applied entry 4, but skipped entry 3.",
            &["s1#18 applied up to 2", "s1#19 applies entry 4"])
        .fail("an entry is applied twice", apply_entries(&[2, 3, 3]).end(),
            "s1 applied entry 3 again, even though it had already applied all entries up to 3.",
            &["s1#19 applied up to 3", "s1#20 applies entry 3"])
        .fail("an entry is applied before it is committed",
            Script::committed(&FOUR_ENTRIES[..2]).write(1, &FOUR_ENTRIES[2..]).apply(1, 2, 12).apply(1, 3, 13).end(),
            "s1 applied entry 3, even though its commit index was only 2.",
            &["s1#17 applied up to 2", "s1#18 applies entry 3"])
        .fail("the commit index decreases",
            Script::committed(&FOUR_ENTRIES).set(1, |state| state.commit_index = 3).timeout(1).end(),
            "s1 moved its commit index back from 4 to 3.",
            &["s1#17 s1's commit index is 4", "s1#18 s1's commit index goes back to 3"])
        .fail("the last committed entry is never applied", add_heartbeats(&mut apply_entries(&[2, 3]), 30, 25).end(),
            "s1 has known for 30 heartbeats that entry 4 is committed, but has not applied it.",
            &["s1#17 s1's commit index is 4", "s1#49 entry 4 has not been applied yet"])
        .pass("the last committed entry is applied late", add_heartbeats(&mut apply_entries(&[2, 3]), 29, 25).apply(1, 4, 14).end(), 3)
        .pass("applied after a burst of messages", add_heartbeats(&mut apply_entries(&[2, 3]), 30, 24).apply(1, 4, 14).end(), 3)
        .fail("an entry that one message appends and commits is never applied", appended_and_committed(),
            "s2 has known for 30 heartbeats that entry 2 is committed, but has not applied it.",
            &["s2#9 s2's commit index is 2", "s2#40 entry 2 has not been applied yet"])
        .pass("in order, without the no-op", apply_entries(&[2, 3, 4]).end(), 3)
        .pass("past a configuration that a snapshot compacts in the same step", compacted_with(0).end(), 1)
        .fail("past an operation that a snapshot compacts in the same step", compacted_with(12).end(),
            "s1 applied entry 3, but had not passed the snapshot up to 3 to its service.", &["s1#19 applies entry 3"])
        .pass("again after a restart", after_restart(), 5)
        .pass("after a snapshot", apply_entries(&[2]).installed(1, 3, 1, 7).apply(1, 4, 14).end(), 2)
        .unknown("no state", apply_entries(&[2]).strip_state(Action::Apply).end(), "s1#18 (Apply) has no state")
        .unknown("the previous entries are not known",
            Script::committed(&FOUR_ENTRIES).restart_without_disk_record(1, state_at(4)).apply(1, 2, 12).end(),
            "does not show which entries s1 had before index 2")
}
