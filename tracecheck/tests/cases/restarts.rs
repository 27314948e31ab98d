//! Test cases for L9.

use super::Cases;
use crate::script::{Entry, INITIAL_STATE, Script, s};
use tracecheck::schema::{Server, State};

/// A term and a vote.
type Vote = (u64, Option<Server>);

const ALL_ENTRIES: [Entry; 3] = [(1, 1, 11), (2, 1, 12), (3, 1, 13)];
const SECOND_TERM: Vote = (2, None);

/// s2 has synced term 1, a vote for s1 and two entries. It then writes a third entry and term 2,
/// and crashes before the next sync.
fn crashed() -> Script {
    let mut script = Script::started(3).with_real_disks();
    script
        .vote(2, 1, 1)
        .write_vote(2)
        .write(2, &ALL_ENTRIES[..2])
        .sync(2)
        .write(2, &ALL_ENTRIES[2..]);
    script.set(2, |state| (state.term, state.voted_for) = SECOND_TERM).write_vote(2).clone()
}

/// s2 restarts with these contents on disk, and restores them.
fn restarted(vote: Vote, entries: &[Entry]) -> Script {
    let (last_index, last_term, _) = entries.last().copied().unwrap_or_default();
    restarted_with_state(
        vote,
        entries,
        State { term: vote.0, voted_for: vote.1, last_index, last_term, ..INITIAL_STATE },
    )
}

fn restarted_with_state(vote: Vote, entries: &[Entry], state: State) -> Script {
    crashed()
        .restart_without_disk_record(2, state)
        .restored(2, vote, (0, 0), entries)
        .joining(2)
        .end()
}

/// s2 writes a snapshot up to entry 2, compacts its log and crashes. It restarts with these
/// contents.
fn with_snapshot(covered: (u64, u64), entries: &[Entry]) -> Script {
    let state =
        State { term: 2, commit_index: covered.0, last_index: 3, last_term: 1, ..INITIAL_STATE };
    // The leader that committed the entries is simulated by the test.
    let mut script = crashed().scripted(1);
    script
        .snapshot(2, 2, 1, 7)
        .compact(2, 2)
        .restart_without_disk_record(2, state)
        .restored(2, SECOND_TERM, covered, entries)
        .end()
}

/// An unsynced write replaced an entry and reached the disk anyway.
fn replaced() -> Script {
    let mut script = Script::started(3).with_real_disks();
    script.write(2, &ALL_ENTRIES[..2]).sync(2).election(1, 3, 2).log(1, 2, 2);
    script.append(1, 2, 2, (1, 1), &[(2, 2, 22)]).log(2, 2, 2).appended(1, 2, 2);
    script.write_vote(2).write(2, &[(2, 2, 22)]);
    script.restart_without_disk_record(
        2,
        State { term: 2, last_index: 2, last_term: 2, ..INITIAL_STATE },
    );
    script.restored(2, SECOND_TERM, (0, 0), &[(1, 1, 11), (2, 2, 22)]).end()
}

#[rustfmt::skip]
pub(super) fn cases() -> Vec<Cases> {
    let first_vote = (1, Some(s(1)));
    let with_unknown_disk = || {
        Script::of(3).with_real_disks().log(2, 2, 1).start(2).restart_without_disk_record(2, INITIAL_STATE)
            .restored(2, (0, None), (0, 0), &ALL_ENTRIES).end()
    };
    const LATER_WRITES: &[&str] = &[
        "s2#4 the last known state of its disk",
        "s2#5 a write that may have reached the disk",
        "s2#6 a write that may have reached the disk",
        "s2.2#2 the disk after the restart",
    ];
    let cases = Cases::of("L9")
        .fail("the log is restored, but not the vote",
            restarted_with_state(first_vote, &ALL_ENTRIES, State { term: 1, last_index: 3, last_term: 1, ..INITIAL_STATE }),
            "s2 restarted with term 1, votedFor none and a log up to entry 3 of term 1, but its \
             disk contained term 1, votedFor s1 and a log up to entry 3 of term 1.",
            &["s2.2#1 the state it started with", "s2.2#2 what its disk contained"])
        .fail("a durable entry is lost", restarted(first_vote, &ALL_ENTRIES[..1]),
            "s2 restarted with no entry 2 on its disk, but the disk had contained entry 2 of term 1.", LATER_WRITES)
        .fail("a later write without an earlier one", restarted(SECOND_TERM, &ALL_ENTRIES[..2]),
            "s2 restarted with term 2 and votedFor none on its disk, but the disk had contained \
             term 1 and votedFor s1.",
            LATER_WRITES)
        .pass("the synced state", restarted(first_vote, &ALL_ENTRIES[..2]), 1)
        .pass("the synced state and one later write", restarted(first_vote, &ALL_ENTRIES), 1)
        .pass("the synced state and both later writes", restarted(SECOND_TERM, &ALL_ENTRIES), 1)
        .pass("an entry replaced by an unsynced write", replaced(), 1)
        .pass("a snapshot and the entries after it", with_snapshot((2, 1), &ALL_ENTRIES[2..]), 1)
        .pass("the snapshot did not reach the disk", with_snapshot((0, 0), &ALL_ENTRIES), 1)
        .vacuous("assumed durability", Script::started(3).restart(2, INITIAL_STATE).end())
        .unknown("the previous contents are not known", with_unknown_disk(), "what s2 had on its disk before s2.2#1")
        .fail("the disk is empty", crashed().restart_without_disk_record(2, INITIAL_STATE).joining(2).end(),
            "s2 restarted with term 0 and votedFor none on its disk, but the disk had contained \
             term 1 and votedFor s1.",
            LATER_WRITES);
    vec![cases]
}
