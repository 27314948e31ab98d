//! The store's history, and the responses that must agree with it.
//!
//! Every response names its revision, so the history is linearizable if each response matches the
//! state at its revision, and no revision is older than one that had been confirmed before the
//! request began.

use crate::claim::{Claim, Verdict};
use crate::model::{Change, Model};
use kv_cluster::protocol::Events;
use kv_store::{Pair, Revision};
use labrpc::schema::Stamp;
use std::cell::{Cell, RefCell};

/// A response that a correct store cannot give.
#[derive(Debug)]
pub struct Violation {
    /// What happened, as one sentence.
    pub message: String,
    /// What should have happened, as one sentence.
    pub expected: &'static str,
    /// The clients' notes that show it.
    pub witnesses: Vec<Stamp>,
    /// Whether confirmed data was lost or changed.
    pub loses_data: bool,
}

pub(crate) fn failure(
    message: String,
    expected: &'static str,
    witnesses: impl IntoIterator<Item = Stamp>,
) -> Violation {
    Violation { message, expected, witnesses: witnesses.into_iter().collect(), loses_data: false }
}

/// What is known about the oldest revision that the store still has.
#[derive(Clone, Copy, Debug, Default)]
pub struct Compacted {
    /// The highest compaction that has been confirmed.
    pub at_least: Revision,
    /// The highest compaction that may have happened.
    pub at_most: Revision,
}

/// How much the claims cover.
#[derive(Debug, Default)]
pub struct Counts {
    /// Confirmed changes of a key.
    pub writes: usize,
    /// Events that watchers have received.
    pub watched_events: usize,
    /// Acquisitions of a lock.
    pub locks: usize,
}

/// The highest revision that a client has seen, and the response that showed it.
#[derive(Clone, Copy, Debug, Default)]
pub struct RevisionFloor {
    /// The revision.
    pub revision: Revision,
    witness: Option<Stamp>,
}

/// The changes of a store, and the claims that have not been checked against them yet.
#[derive(Debug, Default)]
pub struct History {
    prefix: String,
    last: Cell<Revision>,
    model: RefCell<Model>,
    compacted: Cell<Compacted>,
    floor: Cell<RevisionFloor>,
    claims: RefCell<Vec<(Claim, Stamp)>>,
}

impl History {
    /// Creates the history of the keys under a prefix, none of which exists at this revision.
    pub fn new(prefix: &str, revision: Revision) -> History {
        History { prefix: prefix.to_owned(), last: Cell::new(revision), ..History::default() }
    }

    /// Returns the last revision that is known.
    pub fn last(&self) -> Revision {
        self.last.get()
    }

    /// Adds the next events of a watch on all keys.
    pub fn extend(&self, events: &Events) -> Result<(), Violation> {
        self.add(events.events.iter().map(Change::from))
    }

    fn add(&self, changes: impl IntoIterator<Item = Change>) -> Result<(), Violation> {
        let first = self.last() + 1;
        for change in changes {
            if !(self.last().max(first)..=self.last() + 1).contains(&change.revision) {
                let message = format!(
                    "A watch on all keys returned revision {} after {}.",
                    change.revision,
                    self.last()
                );
                return Err(failure(
                    message,
                    "It should return every revision once and in order.",
                    [],
                ));
            }

            self.last.set(change.revision);
            if change.key.starts_with(&self.prefix) {
                self.model.borrow_mut().apply(change);
            }
        }
        Ok(())
    }

    /// Returns the highest revision that a client has seen so far.
    pub fn floor(&self) -> RevisionFloor {
        self.floor.get()
    }

    /// Checks the revision of a linearizable response. `floor` is from before the request.
    pub fn observe(
        &self,
        floor: RevisionFloor,
        revision: Revision,
        is_write: bool,
        at: Stamp,
    ) -> Result<(), Violation> {
        if revision < floor.revision + Revision::from(is_write) {
            let message = format!(
                "A request got revision {revision}, although revision {} had been confirmed before \
                 it began.",
                floor.revision
            );
            let witnesses = floor.witness.into_iter().chain([at]);
            return Err(failure(
                message,
                "It should see everything that was confirmed before.",
                witnesses,
            ));
        }
        if revision > self.floor.get().revision {
            self.floor.set(RevisionFloor { revision, witness: Some(at) });
        }
        Ok(())
    }

    /// Records a claim, with the note of the client that makes it.
    pub fn claim(&self, claim: Claim, at: Stamp) {
        self.claims.borrow_mut().push((claim, at));
    }

    /// Counts the claims that have not been checked yet.
    pub fn count_claims(&self) -> Counts {
        let mut counts = Counts::default();
        for (claim, _) in self.claims.borrow().iter() {
            match claim {
                Claim::Written(changes) => counts.writes += changes.len(),
                Claim::Watched { events, .. } => counts.watched_events += events.len(),
                Claim::Locked { .. } => counts.locks += 1,
                _ => {}
            }
        }
        counts
    }

    /// Returns the pairs under a prefix at this revision, in key order.
    pub fn state(&self, prefix: &str, revision: Revision) -> Vec<Pair> {
        self.model.borrow().list(prefix, revision)
    }

    /// Returns how far the store has been compacted by now.
    pub fn compacted(&self) -> Compacted {
        self.compacted.get()
    }

    /// Records that the store may be compacted up to this revision from now on.
    pub fn allow_compaction(&self, revision: Revision) {
        let known = self.compacted();
        self.compacted.set(Compacted { at_most: known.at_most.max(revision), ..known });
    }

    /// Records that the store has confirmed a compaction.
    pub fn confirm_compaction(&self, revision: Revision) {
        let known = self.compacted();
        self.compacted.set(Compacted { at_least: known.at_least.max(revision), ..known });
    }

    /// Checks the claims, and keeps those that later changes can still contradict.
    pub fn check_claims(&self) -> Result<(), Violation> {
        for (claim, at) in self.claims.take() {
            match claim.judge(&self.model.borrow(), self.last()) {
                Verdict::Holds => {}
                Verdict::Open => self.claim(claim, at),
                Verdict::Contradicted(message) => {
                    let violation =
                        failure(message, "All responses should agree with one history.", [at]);
                    return Err(Violation { loses_data: true, ..violation });
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kv_store::{Event, ReadResult};
    use labrpc::schema::Node;

    const AT: Stamp = Stamp { node: Node::Run, inc: 1, seq: 1 };

    fn put(revision: Revision, key: &str, value: &str) -> Change {
        Change::put(revision, key, value)
    }

    /// The pairs that the first changes under `k/` write.
    fn pairs() -> [Pair; 3] {
        let pair = |key: &str, value: &str, modified, version| Pair {
            key: key.into(),
            value: value.into(),
            created: 2,
            modified,
            version,
            lease: 0,
        };
        [pair("k/a", "x1", 2, 1), pair("k/b", "x2", 2, 1), pair("k/a", "y1", 4, 2)]
    }

    /// A transaction, another key's write, and two clients in a lock's queue.
    fn changes() -> Vec<Change> {
        vec![
            put(2, "k/a", "x1"),
            put(2, "k/b", "x2"),
            put(3, "other", "z"),
            put(4, "k/a", "y1"),
            put(5, "k/lock/1", ""),
            put(6, "k/lock/2", ""),
            Change::delete(7, "k/lock/2"),
        ]
    }

    fn check(claim: Claim) -> Option<String> {
        let history = History::new("k/", 1);
        history.add(changes()).expect("no revision is missing");
        history.claim(claim, AT);
        history.check_claims().err().map(|violation| violation.message)
    }

    #[test]
    fn lost_duplicate_and_partial_events_are_found() {
        let [a, b, new_a] = pairs();
        let all = [Event::Put(a.clone(), None), Event::Put(b, None), Event::Put(new_a, Some(a))];
        let watched = |indexes: &[usize]| {
            let events = indexes.iter().map(|index| all[*index].clone()).collect();
            Claim::Watched { prefix: "k/".to_owned(), from: 2, to: 4, events, compacted: 0 }
        };
        assert_eq!(check(watched(&[0, 1, 2])), None);
        for wrong in [&[0, 1][..], &[0, 1, 2, 2], &[0, 2], &[2, 0, 1], &[1, 0, 2]] {
            assert!(check(watched(wrong)).is_some_and(|text| text.starts_with("A watch returned")));
        }
    }

    #[test]
    fn only_a_compaction_excuses_a_missing_previous_pair() {
        let [_, b, new_a] = pairs();
        for (previous, compacted, is_valid) in
            [(None, 4, true), (None, 3, false), (Some(b), 4, false)]
        {
            let events = vec![Event::Put(new_a.clone(), previous)];
            let claim =
                Claim::Watched { prefix: "k/".to_owned(), from: 4, to: 4, events, compacted };
            assert_eq!(check(claim).is_none(), is_valid);
        }
    }

    #[test]
    fn a_list_must_match_its_revision_and_limit() {
        let [a, ..] = pairs();
        for (revision, limit, is_valid) in
            [(3, Some(1), true), (4, Some(1), false), (3, None, false)]
        {
            let result = ReadResult { pairs: vec![a.clone()], more: true, count: 2 };
            let claim = Claim::Listed { prefix: "k/".to_owned(), revision, limit, result };
            assert_eq!(check(claim).is_none(), is_valid);
        }
    }

    #[test]
    fn writes_and_locks_must_agree_with_the_history() {
        let together = |values: [&str; 2]| Claim::Together(values.map(str::to_owned));
        let locked =
            |key: &str| Claim::Locked { prefix: "k/lock/".to_owned(), key: key.to_owned() };
        for claim in [
            Claim::Written(vec![put(4, "k/a", "y1")]),
            together(["x1", "x2"]),
            together(["w1", "w2"]),
            locked("k/lock/1"),
        ] {
            assert_eq!(check(claim), None);
        }
        for (claim, expected) in [
            (Claim::Written(vec![put(2, "k/a", "x1")]), "Its revision has"),
            (Claim::Written(vec![put(2, "k/a", "y1")]), "not in the history exactly once"),
            (Claim::AtMost("y1".to_owned(), 0), "was written 1 times"),
            (together(["y1", "y2"]), "applied in part"),
            (together(["x1", "y1"]), "applied in part"),
            (locked("k/lock/2"), "never first in the queue"),
        ] {
            assert!(check(claim).is_some_and(|message| message.contains(expected)), "{expected}");
        }
    }

    #[test]
    fn revisions_never_go_back_or_skip() {
        let history = History::new("", 1);
        history.observe(history.floor(), 5, true, AT).expect("it is the first response");
        history.observe(history.floor(), 5, false, AT).expect("a read adds no revision");
        history.observe(history.floor(), 5, true, AT).expect_err("two writes have one revision");
        history.add([put(3, "k", "v")]).expect_err("revision 2 is missing");
    }
}
