//! Test cases for L10 and L12.

use super::Cases;
use crate::script::{Entry, INITIAL_STATE, Script, s};
use tracecheck::schema::{Action, Kind, State};

const ENTRIES: [Entry; 4] = [(1, 1, 0), (2, 1, 12), (3, 1, 13), (4, 1, 14)];

pub(super) fn cases() -> Vec<Cases> {
    vec![valid_snapshots(), unchanged_snapshots()]
}

/// s1 is the leader and has replicated its four entries to s2.
fn replicated() -> Script {
    Script::with_leader().write(1, &ENTRIES).replicate(1, 2, 1, (0, 0), &ENTRIES).clone()
}

/// s1 sends s2 a snapshot up to `index`. Afterwards, s2's log ends at `last`.
fn installs(script: &mut Script, index: u64, last: u64) -> Script {
    script.send(1, Kind::InstallRequest, 2, 1).set(2, |state| {
        (state.last_index, state.commit_index) = (last, index.max(state.commit_index));
    });
    script.appended(1, 2, 1).snapshot(2, index, 1, 7).installed(2, index, 1, 7).end()
}

/// s2 has entries that conflict with the snapshot, so all of them are removed.
fn over_conflicting_log() -> Script {
    let own_entries = [(1, 3, 31), (2, 3, 32)];
    let mut script = Script::of(3);
    script.start(1).start_with(2, 2, &[(1, 2, 21), (2, 2, 22), (3, 2, 23), (4, 2, 24)]).start(3);
    script
        .election(1, 3, 3)
        .write(1, &own_entries)
        .replicate(1, 3, 3, (0, 0), &own_entries)
        .commit(1, 3, &own_entries);
    script.send(1, Kind::InstallRequest, 2, 3);
    script
        .set(2, |state| (state.term, state.voted_for, state.commit_index) = (3, None, 2))
        .log(2, 2, 3);
    script.appended(1, 2, 3).snapshot(2, 2, 3, 7).installed(2, 2, 3, 7).end()
}

/// An entry from a new leader replaces three entries, and in the same step the service takes a
/// snapshot of the preceding entries.
fn while_entries_are_replaced() -> Script {
    let first = (1, 1, 11);
    let new = (2, 3, 32);
    let mut script = Script::of(3);
    script.start_with(1, 2, &[first]).start_with(
        2,
        2,
        &[first, (2, 2, 22), (3, 2, 23), (4, 2, 24)],
    );
    script.start_with(3, 2, &[first]).election(1, 3, 3).write(1, &[new]).replicate(
        1,
        3,
        3,
        (1, 1),
        &[new],
    );
    script.commit(1, 3, &[first, new]).append(1, 2, 3, (1, 1), &[new]);
    script
        .set(2, |state| (state.term, state.voted_for, state.commit_index) = (3, None, 2))
        .log(2, 2, 3);
    script.appended(1, 2, 3).write(2, &[new]).take_snapshot(2, 1, 1, 7).snapshot(2, 1, 1, 7).end()
}

/// s2 clears its log, and then installs a snapshot that matched the log.
fn cleared_first() -> Script {
    let mut script = replicated();
    script.commit(1, 1, &ENTRIES[..1]).send(1, Kind::InstallRequest, 2, 1);
    script.set(2, |state| (state.last_index, state.commit_index) = (1, 1)).appended(1, 2, 1);
    script.write_from(2, 1, &[]).snapshot(2, 1, 1, 7).end()
}

#[rustfmt::skip]
fn valid_snapshots() -> Cases {
    let committed = || Script::committed(&ENTRIES);
    let install = |committed: usize, index, last| installs(replicated().commit(1, 1, &ENTRIES[..committed]), index, last);
    let with_snapshot = || committed().take_snapshot(1, 3, 1, 7).snapshot(1, 3, 1, 7).compact(1, 3).clone();
    let after = State { term: 1, commit_index: 3, last_index: 4, last_term: 1, ..INITIAL_STATE };
    let after_apply = || {
        committed().heartbeat(1, 2, 1).learn_commit(2, 1, &ENTRIES)
            .each(2..=4, |script, index| script.apply(2, index, 10 + index))
            .clone()
    };
    Cases::of("L10")
        .fail("a matching suffix is removed", install(2, 2, 2),
            "s2 installed a snapshot up to entry 2, which matches its own entry 2, but removed its \
             entries 3 to 4.",
            &["s2#10 the last index changes from 4 to 2"])
        .fail("the whole log is cleared first", cleared_first(),
            "s2 installed a snapshot up to entry 1, which matches its own entry 1, but removed its \
             entries 2 to 4.",
            &["s2#11 the last index changes from 4 to 1"])
        .fail("beyond the commit index", Script::committed(&ENTRIES[..2]).take_snapshot(1, 3, 1, 7).end(),
            "s1 took a snapshot up to entry 3, even though its commit index was only 2.",
            &["s1#16 taken"])
        .fail("of an entry that was never committed", install(2, 3, 4),
            "s2 has a snapshot up to entry 3, but no leader had committed entry 3.",
            &["s2#10 a snapshot up to entry 3"])
        .fail("older than the applied state", installs(&mut after_apply(), 3, 4),
            "s2 installed a snapshot up to entry 3, even though it had already applied entries up \
             to 4.",
            &["s2#16 applied up to 4", "s2#19 back to entry 3"])
        .fail("the log is compacted before the snapshot is written",
            committed().take_snapshot(1, 3, 1, 7).compact(1, 3).snapshot(1, 3, 1, 7).end(),
            "s1 compacted its log up to entry 3, but it had not written a snapshot.",
            &["s1#19 removes the entries up to 3"])
        .pass("taken, written, compacted", with_snapshot().end(), 3)
        .pass("restored after a restart",
            with_snapshot().restart(1, after).restored(1, (1, None), (3, 1), &ENTRIES[3..]).installed(1, 3, 1, 7)
                .end(), 4)
        .pass("installed, and the matching suffix is kept", install(2, 2, 4), 2)
        .pass("installed over a different log", over_conflicting_log(), 2)
        .pass("taken when a longer log was replaced", while_entries_are_replaced(), 2)
        .pass("from a leader simulated by the test", installs(&mut Script::started(3).scripted(1), 2, 2), 2)
        .unknown("no state", with_snapshot().strip_state(Action::SnapshotTaken).end(), "(SnapshotTaken) has no state")
}

#[rustfmt::skip]
fn unchanged_snapshots() -> Cases {
    let committed = || Script::committed(&ENTRIES).heartbeat(1, 2, 1).learn_commit(2, 1, &ENTRIES).clone();
    let valid_script = || committed().take_snapshot(1, 3, 1, 7).snapshot(1, 3, 1, 7).take_snapshot(2, 3, 1, 7)
        .take_snapshot(2, 4, 1, 7).clone();
    let two_encodings = || committed().take_snapshot(1, 3, 1, 7).take_snapshot(2, 3, 1, 8).clone();
    let after = State { term: 1, commit_index: 3, last_index: 3, last_term: 1, ..INITIAL_STATE };
    let preloaded = Script::started(3).each(1..=2, |script, n| {
        script.restored(n as u8, (1, None), (3, 1), &[]).installed(n as u8, 3, 1, n)
    }).end();
    Cases::of("L12")
        .fail("an index that is one too low", committed().take_snapshot(1, 3, 1, 7).snapshot(1, 2, 1, 7).end(),
            "s1 has a snapshot with index 2, but its data is the state after entry 3.",
            &["s1#19 the state after entry 3", "s1#20 a snapshot with index 2 and term 1"])
        .fail("the same, but another server's snapshot is correct",
            committed().take_snapshot(2, 2, 1, 6).take_snapshot(1, 3, 1, 7).snapshot(1, 2, 1, 7).end(),
            "s1 has a snapshot with index 2, but its data is the state after entry 3.",
            &["s1#19 the state after entry 3", "s1#20 a snapshot with index 2 and term 1"])
        .fail("old data with a new index", committed().take_snapshot(1, 2, 1, 7).snapshot(1, 4, 1, 7).end(),
            "s1 has a snapshot with index 4, but its data is the state after entry 2.",
            &["s1#19 the state after entry 2", "s1#20 a snapshot with index 4 and term 1"])
        .fail("changed before it is written", committed().take_snapshot(1, 3, 1, 7).snapshot(1, 3, 1, 8).end(),
            "s1 has a snapshot up to entry 3 whose data differs from every earlier snapshot with \
             that index.",
            &["s1#19 other data", "s1#20 a snapshot with index 3 and term 1"])
        .fail("a mixture of two encodings", two_encodings().snapshot(1, 3, 1, 9).end(),
            "s1 has a snapshot up to entry 3 whose data differs from every earlier snapshot with \
             that index.",
            &["s1#19 other data", "s2#14 other data", "s1#20 a snapshot with index 3 and term 1"])
        .fail("changed on the disk",
            two_encodings().restart(2, after).restored(2, (1, None), (3, 1), &[]).installed(2, 3, 1, 9).end(),
            "s2 has a snapshot up to entry 3 whose data differs from every earlier snapshot with \
             that index.",
            &["s1#19 other data", "s2#14 other data", "s2.2#3 a snapshot with index 3 and term 1"])
        .fail("a different term than the committed entry", committed().take_snapshot(1, 3, 2, 7).end(),
            "s1 has a snapshot up to entry 3 with term 2, but entry 3 was committed with term 1.",
            &["s1#16 entry 3 of term 1", "s1#19 a snapshot with index 3 and term 2"])
        .fail("a different term than before", committed().take_snapshot(1, 3, 1, 7).snapshot(1, 3, 2, 7).end(),
            "s1 has a snapshot up to entry 3 with term 2, but the one on s1 has term 1.",
            &["s1#19 has term 1", "s1#20 a snapshot with index 3 and term 2"])
        .pass("the same snapshot on all servers", valid_script().end(), 4)
        .pass("two encodings, and a copy of the second", two_encodings().snapshot(1, 3, 1, 8).end(), 3)
        .pass("two encodings from before the trace", preloaded, 2)
        .unknown("the original is in a gap",
            committed().take_snapshot(1, 3, 1, 7).skip(s(2), 1).snapshot(2, 3, 1, 8).end(), "1 record of s2")
        .pass("from a leader simulated by the test", installs(&mut Script::started(3).scripted(1), 2, 2), 2)
        .unknown("a gap", valid_script().skip(s(2), 1).take_snapshot(2, 4, 1, 7).end(), "1 record of s2")
}
