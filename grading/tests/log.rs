//! Checks the log in `raft::core` against a simple list of terms, for every small log, snapshot and
//! change. Every lab uses this log, but students do not write it. This is not a scenario, because a
//! failure would then be blamed on a student.

use raft::core::{
    AppendArgs, Change, Config, Core, Effect, Entry, Input, Log, Rep, Req, Saved, Snap,
};
use tracecheck_schema::{Durability, Server};

/// The maximum log length and the maximum term.
const MAX_ENTRIES: usize = 4;
const MAX_TERM: u64 = 3;

/// Returns all non-decreasing lists of up to `max_len` terms, starting at `min_term`.
fn term_sequences(max_len: usize, min_term: u64) -> Vec<Vec<u64>> {
    let longer_sequences = (min_term..=MAX_TERM).filter(|_| max_len > 0).flat_map(|first| {
        term_sequences(max_len - 1, first).into_iter().map(move |rest| [vec![first], rest].concat())
    });
    std::iter::once(vec![]).chain(longer_sequences).collect()
}

fn entries(terms: &[u64]) -> Vec<Entry> {
    terms.iter().map(|&term| Entry { term, command: None }).collect()
}

/// Returns a log with these terms, with the first `covered` entries compacted into a snapshot.
fn log(terms: &[u64], covered: usize) -> Log {
    let base = covered.checked_sub(1).map_or((0, 0), |last| (covered as u64, terms[last]));
    Log::after(base, entries(&terms[covered..]))
}

/// Calls `action` for every log, with its terms and the number of entries that a snapshot covers.
fn for_every_log(action: impl Fn(&[u64], usize)) {
    for terms in term_sequences(MAX_ENTRIES, 1) {
        for covered in 0..=terms.len() {
            action(&terms, covered);
        }
    }
}

#[test]
fn replacing_entries_changes_only_the_suffix() {
    for_every_log(|terms, covered| {
        for prefix_len in covered..=terms.len() {
            for new_terms in term_sequences(2, terms[..prefix_len].last().copied().unwrap_or(1)) {
                let expected = log(&[&terms[..prefix_len], &new_terms].concat(), covered);
                let change = Change { from: prefix_len as u64 + 1, entries: entries(&new_terms) };
                let mut replaced = log(terms, covered);
                let mut rewritten = log(terms, covered);
                replaced.replace_from(change.from, change.entries.clone());
                rewritten.rewrite(&change);
                let case =
                    format!("{terms:?} after {covered}, with {new_terms:?} after {prefix_len}");
                assert_eq!(rewritten, expected, "{case}");
                // The log also records what changed.
                assert_eq!(
                    (replaced.base(), replaced.entries()),
                    (expected.base(), expected.entries()),
                    "{case}"
                );
            }
        }
    });
}

#[test]
fn entries_covered_by_a_snapshot_are_skipped() {
    for_every_log(|terms, covered| {
        for from in 0..=covered as u64 {
            let mut log = log(terms, covered);
            log.rewrite(&Change { from, entries: entries(&[MAX_TERM]) });
            assert_eq!(
                log.entries(),
                entries(&[MAX_TERM]),
                "{terms:?} after {covered}, from {from}"
            );
        }
    });
}

#[test]
fn a_snapshot_keeps_matching_entries() {
    for_every_log(|terms, covered| {
        for end in covered + 1..=MAX_ENTRIES + 1 {
            for term in 1..=MAX_TERM {
                let mut compacted = log(terms, covered);
                compacted.compact((end as u64, term));
                let term_matches = terms.get(end - 1) == Some(&term);
                let rest = if term_matches { &terms[end..] } else { &[] };
                let case = format!("{terms:?} after {covered}, up to {end} of term {term}");
                assert_eq!(compacted, Log::after((end as u64, term), entries(rest)), "{case}");
            }
        }
    });
}

#[test]
fn term_lookups_are_correct() {
    for_every_log(|terms, covered| {
        let log = log(terms, covered);
        let case = format!("{terms:?} after {covered}");
        let last = terms.len() as u64;
        assert_eq!(
            (log.last_index(), log.last_term()),
            (last, terms.last().copied().unwrap_or(0)),
            "{case}"
        );
        for index in covered as u64 + 1..=last {
            let term = terms[index as usize - 1];
            assert_eq!(log.term_at(index), Some(term), "{case}, {index}");
            let first = (covered..terms.len())
                .find(|&index| terms[index] == term)
                .map(|index| index as u64 + 1);
            assert_eq!(Some(log.first_of_term_at(index)), first, "{case}, {index}");
        }
        for term in 1..=MAX_TERM {
            let indexes = covered.max(1)..=terms.len();
            let last_index = indexes.rev().find(|&index| terms.get(index - 1) == Some(&term));
            assert_eq!(
                log.last_of_term(term),
                last_index.map(|index| index as u64),
                "{case}, term {term}"
            );
        }
    });
}

/// Stale and duplicate messages can refer to entries that have since been compacted. If they were
/// rejected, the leader would resend them forever.
#[test]
fn messages_covered_by_a_snapshot_are_accepted() {
    let terms = [1, 1, 2, 2, 2, 2];
    let config = Config {
        voters: (1..=3).map(Server).collect(),
        election_timeout: 150..=300,
        heartbeat: 50,
        quorum_check: 300,
        durability: Durability::Real,
        replicate: true,
        members: false,
        unsafe_mode: None,
        max_entries: 64,
        max_chunk: 1024,
    };
    for (covered, prev) in
        (1..=terms.len()).flat_map(|covered| (1..=terms.len()).map(move |prev| (covered, prev)))
    {
        for end in prev..=terms.len() {
            let snap = Snap { index: covered as u64, term: terms[covered - 1], data: vec![] };
            let saved = Saved { log: log(&terms, covered), snap: Some(snap), ..Saved::default() };
            let (mut follower, _) = Core::restore(Server(1), config.clone(), saved);
            let args = AppendArgs {
                term: 2,
                leader: Server(2),
                prev_index: prev as u64,
                prev_term: terms[prev - 1],
                entries: entries(&terms[prev..end]),
                commit: 0,
                round: 0,
            };
            let mut effects = vec![];
            follower.step(
                Input::Request { from: Server(2), call: 1, req: Req::Append(args) },
                &mut effects,
            );
            let is_accepted = |effect: &Effect| matches!(effect, Effect::Reply { rep: Rep::Append(rep), .. } if rep.success);
            assert!(
                effects.iter().any(is_accepted),
                "{prev} to {end}, after {covered}: {effects:?}"
            );
            assert_eq!(
                follower.log().entries(),
                log(&terms, covered).entries(),
                "{prev} to {end}, after {covered}"
            );
        }
    }
}
