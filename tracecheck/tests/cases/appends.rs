//! Test cases for L1, L2 and L11.

use super::Cases;
use crate::script::{Entry, Script};
use tracecheck::schema::{Action, Kind, Role};
use tracecheck::{Verdict, judge_text};

pub(super) fn cases() -> Vec<Cases> {
    vec![append_only(), confirmation_cases(), conflict_cases()]
}

/// s1 has two entries from term 1.
fn two_entries() -> Script {
    Script::of(3).start_with(1, 2, &[(1, 1, 11), (2, 1, 12)]).start(2).start(3).clone()
}

#[rustfmt::skip]
fn append_only() -> Cases {
    let with_leader = || two_entries().election(1, 2, 3).clone();
    let after_election = || {
        two_entries().campaign(1, 3).grant(1, 2, 3).set(1, |state| state.role = Role::Leader).log(1, 2, 3).recv(1, 2)
            .write(1, &[(2, 3, 0)]).end()
    };
    Cases::of("L1")
        .fail("an entry is replaced", with_leader().write(1, &[(2, 3, 32)]).end(),
            "s1, the leader of term 3, replaced entry 2 of its own log.",
            &["s1#11 replaced entry 2"])
        .fail("an entry is removed", with_leader().log(1, 1, 1).write_from(1, 2, &[]).end(),
            "s1, the leader of term 3, removed entry 2 of its own log.",
            &["s1#11 removed entry 2"])
        .fail("a new leader replaces its last entry", after_election(),
            "s1, the leader of term 3, replaced entry 2 of its own log.",
            &["s1#9 replaced entry 2"])
        .pass("appends", with_leader().write(1, &[(3, 3, 0)]).write(1, &[(4, 3, 34), (5, 3, 35)]).end(), 2)
        .pass("the same entries are written again", with_leader().write(1, &[(2, 1, 12), (3, 3, 33)]).end(), 1)
        .unknown("the write has no state", with_leader().write(1, &[(2, 3, 32)]).strip_state(Action::LogWrite).end(),
            "s1#11 (LogWrite) has no state")
}

/// Three entries from term 1, which s2 holds while s1 is the leader of term 3.
const OLD_ENTRIES: [Entry; 3] = [(1, 1, 11), (2, 1, 12), (3, 1, 13)];

/// s1 is the leader of term 3, and sends `entries` after `prev` to s2, which has the old entries.
fn sent_to_stale_follower(prev: (u64, u64), entries: &[Entry]) -> Script {
    let mut script = Script::of(3);
    script.start(1).start_with(2, 1, &OLD_ENTRIES).start(3);
    script.election(1, 3, 3).log(1, 5, 3).append(1, 2, 3, prev, entries).clone()
}

/// s1 sends `entries` after `prev`. s2 writes nothing and acknowledges entries up to `matched`.
fn acknowledged(prev: (u64, u64), entries: &[Entry], matched: u64) -> Script {
    sent_to_stale_follower(prev, entries).appended(1, 2, 3).agree(2, 1, 3, matched).clone()
}

/// New entries, the same message again, and a message without entries.
fn acknowledged_again() -> Script {
    let entries = [(1, 1, 0), (2, 1, 12)];
    let mut script = Script::with_leader();
    script.write(1, &entries).replicate(1, 2, 1, (0, 0), &entries);
    script.append(1, 2, 1, (0, 0), &entries).appended(1, 2, 1).agree(2, 1, 1, 2);
    script.replicate(1, 2, 1, (2, 1), &[]).end()
}

/// The second message arrives before the first one.
fn reordered() -> Script {
    let entries = [(1, 1, 0), (2, 1, 12)];
    let mut script = Script::with_leader();
    script.write(1, &entries).append(1, 2, 1, (0, 0), &entries[..1]).append(
        1,
        2,
        1,
        (0, 0),
        &entries,
    );
    script.log(2, 2, 1).appended(1, 2, 1).write(2, &entries).agree(2, 1, 1, 2);
    script.recv_earlier(2, 1, 1, &[tracecheck::schema::Timer::Election]).agree(2, 1, 1, 1).end()
}

/// s2 has a snapshot up to entry 5, and acknowledges an entry covered by that snapshot.
fn covered_by_snapshot() -> Script {
    let mut script = Script::of(3);
    script.start(1).term(2, 3).log(2, 5, 3).start(2).restored(2, (3, None), (5, 3), &[]);
    script.start(3).election(1, 3, 3).log(1, 5, 3);
    script.append(1, 2, 3, (3, 1), &[(4, 3, 34)]).appended(1, 2, 3).agree(2, 1, 3, 4).end()
}

#[rustfmt::skip]
fn confirmation_cases() -> Cases {
    let with_scripted_server = || Script::started(3).scripted(1).send(1, Kind::AppendRequest, 2, 1).log(2, 7, 1)
        .appended(1, 2, 1).agree(2, 1, 1, 7).end();
    Cases::of("L2")
        .fail("more entries than in the request", acknowledged((2, 1), &[], 3).end(),
            "s2 acknowledged entries up to 3, but the request that it answered ended at entry 2.",
            &["s1#10 the request, with entries up to 2", "s2#4 acknowledges entries up to 3"])
        .fail("more entries than in the log", acknowledged((3, 1), &[(4, 3, 34), (5, 3, 35)], 5).end(),
            "s2 acknowledged entries up to 5, but its own log ended at entry 3.",
            &["s1#10 the request, with entries up to 5", "s2#4 acknowledges entries up to 5"])
        .fail("an entry of another leader", acknowledged((3, 2), &[], 3).end(),
            "s2 acknowledged entries up to 3, but its entry 3 has term 1, while s1's has term 2.",
            &["s1#10 the request, with entries up to 3", "s2#4 acknowledges entries up to 3"])
        .pass("new entries, the same entries again, and no entries", acknowledged_again(), 3)
        .pass("reordered messages", reordered(), 2)
        .pass("an entry covered by the snapshot", covered_by_snapshot(), 1)
        .vacuous("entries that are written after the acknowledgement, but before it is sent",
            Script::started(3).with_real_disks().election(1, 2, 1).write(1, &OLD_ENTRIES)
                .append(1, 2, 1, (0, 0), &OLD_ENTRIES).log(2, 3, 1).appended(1, 2, 1)
                .agree(2, 1, 1, 3).write(2, &OLD_ENTRIES).sync(2).reply(2, 1, 1, 3).end())
        .vacuous("a heartbeat without entries",
            Script::with_leader().append(1, 2, 1, (0, 0), &[]).appended(1, 2, 1).agree(2, 1, 1, 0).end())
        .vacuous("a leader simulated by the test", with_scripted_server())
        .unknown("the request is missing", acknowledged((3, 1), &[], 3).lose(Action::AppendEntry).end(),
            "the request that s2#4 answers is missing")
}

/// s1 sends `entries` after `prev`. s2 writes `written`, starting at index `from`.
fn overwritten(prev: (u64, u64), entries: &[Entry], from: u64, written: &[Entry]) -> Script {
    let end = written.last().map_or((from - 1, 1), |(index, term, _)| (*index, *term));
    sent_to_stale_follower(prev, entries)
        .log(2, end.0, end.1)
        .appended(1, 2, 3)
        .write_from(2, from, written)
        .end()
}

/// s1 is simulated by the test, so no record shows the contents of its message.
fn truncated_after_simulated_leader(written: Entry) -> Script {
    let mut script = Script::of(3).scripted(1);
    script
        .start_with(2, 1, &OLD_ENTRIES)
        .send(1, Kind::AppendRequest, 2, 3)
        .log(2, written.0, written.1);
    script.appended(1, 2, 3).write(2, &[written]).end()
}

#[rustfmt::skip]
fn conflict_cases() -> Cases {
    let with_old_entries = || Script::of(3).start_with(2, 1, &OLD_ENTRIES).clone();
    Cases::of("L11")
        .fail("an old message truncates the log", overwritten((1, 1), &[(2, 1, 12)], 2, &[(2, 1, 12)]),
            "s2 removed entry 3 even though the request it was handling does not cover entry 3.",
            &["s1#10 does not cover entry 3", "s2#4 removed entry 3"])
        .fail("truncated beyond the entries of the message", overwritten((1, 1), &[(2, 1, 12)], 3, &[]),
            "s2 removed entry 3 even though the request it was handling does not cover entry 3.",
            &["s1#10 does not cover entry 3", "s2#4 removed entry 3"])
        .fail("truncated without a message",
            with_old_entries().log(2, 1, 1).timeout(2).write_from(2, 2, &[]).proposal(2, 2).end(),
            "s2 removed entries 2 to 3 without a request from a leader.",
            &["s2#4 removed entries 2 to 3"])
        .fail("truncated after a message of a simulated leader", truncated_after_simulated_leader((2, 1, 12)),
            "s2 removed entry 3 without a new entry from the leader at that index.",
            &["s2#4 removed entry 3"])
        .pass("a conflict", overwritten((1, 1), &[(2, 3, 32)], 2, &[(2, 3, 32)]), 1)
        .pass("a conflict after matching entries", overwritten((1, 1), &[(2, 1, 12), (3, 3, 33)], 3, &[(3, 3, 33)]), 1)
        .pass("all entries of the message are written again",
            overwritten((1, 1), &[(2, 1, 12), (3, 3, 33)], 2, &[(2, 1, 12), (3, 3, 33)]), 1)
        .pass("truncated first, appended later", overwritten((1, 1), &[(2, 3, 32)], 2, &[]), 1)
        .pass("a conflict at the previous entry", overwritten((3, 2), &[], 3, &[]), 1)
        .pass("a conflict with a simulated leader", truncated_after_simulated_leader((3, 3, 33)), 1)
        .vacuous("no truncation", overwritten((3, 1), &[(4, 3, 34)], 4, &[(4, 3, 34)]))
        .unknown("the request is missing",
            with_old_entries().send(1, Kind::AppendRequest, 2, 3).log(2, 1, 1).appended(1, 2, 3).write_from(2, 2, &[])
                .end(),
            "the request that s2 handled at s2#4 is missing")
}

#[test]
fn a_storm_of_requests_is_explained() {
    let verdict_after = |later: usize| {
        let entries = [(1, 1, 0)];
        let mut script = Script::with_leader();
        script.write(1, &entries).each(0..=later, |run, _| run.append(1, 2, 1, (0, 0), &entries));
        script.log(2, 1, 1).recv_earlier(2, 1, later, &[]).write(2, &entries).agree(2, 1, 1, 1);
        let (_, verdicts) = judge_text(&script.end().text()).expect("the script is a valid trace");
        verdicts.get("L2").cloned()
    };
    assert_eq!(verdict_after(32_767), Some(Verdict::Pass(1)));
    let Some(Verdict::Unknown(reason)) = verdict_after(32_768) else { panic!("L2 is decided") };
    let start = "s1 sent at least 32768 more AppendEntries to s2 while the one that s2#7 answers";
    assert!(reason.starts_with(start) && reason.contains("answers every reply"), "{reason}");
}
