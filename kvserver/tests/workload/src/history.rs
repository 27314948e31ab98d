//! The store's history, and the responses that must agree with it.
//!
//! Every response names its revision, so the history is linearizable if each response matches the
//! state at its revision, and no revision is older than one that had been confirmed before the
//! request began.

use kv_cluster::protocol::Events;
use kv_store::{Event, Revision};
use labrpc::schema::Stamp;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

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

fn failure(
    message: String,
    expected: &'static str,
    witnesses: impl IntoIterator<Item = Stamp>,
) -> Violation {
    Violation { message, expected, witnesses: witnesses.into_iter().collect(), loses_data: false }
}

/// The change of one key. A deletion has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// When it was made.
    pub revision: Revision,
    /// The key.
    pub key: String,
    /// The new value.
    pub value: Option<String>,
}

impl Change {
    /// Returns a change that writes a value.
    pub fn put(revision: Revision, key: &str, value: &[u8]) -> Change {
        Change { revision, key: key.to_owned(), value: Some(text(value)) }
    }
}

/// Converts a key or a value.
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

impl From<&Event> for Change {
    fn from(event: &Event) -> Change {
        let value = if let Event::Put(pair, _) = event { Some(text(&pair.value)) } else { None };
        Change { revision: event.revision(), key: text(event.key()), value }
    }
}

/// What a response says about the history.
#[derive(Debug)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Claim {
    /// This change was made, and no other one has its value.
    Written(Change),
    /// This value is written at most this many times.
    AtMost(String, usize),
    /// Both values are written in the same revision, or neither is written.
    Together([String; 2]),
    /// At this revision, the key's last change was this one, if it exists.
    State { key: String, revision: Revision, last: Option<Change> },
    /// At this revision, the key was or was not last modified at `modified`.
    Compared { key: String, revision: Revision, modified: Revision, is_equal: bool },
    /// These are all changes under the prefix, from one revision up to and including another.
    Watched { prefix: String, from: Revision, to: Revision, changes: Vec<Change> },
    /// At some time, this key was the oldest under the prefix.
    Locked { prefix: String, key: String },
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
    changes: RefCell<Vec<Change>>,
    /// The revisions in which each value was written.
    writes: RefCell<BTreeMap<String, Vec<Revision>>>,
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
                if let Some(value) = &change.value {
                    self.writes
                        .borrow_mut()
                        .entry(value.clone())
                        .or_default()
                        .push(change.revision);
                }
                self.changes.borrow_mut().push(change);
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
                Claim::Written(_) => counts.writes += 1,
                Claim::Watched { changes, .. } => counts.watched_events += changes.len(),
                Claim::Locked { .. } => counts.locks += 1,
                _ => {}
            }
        }
        counts
    }

    /// Returns the last change of every key that exists at this revision, oldest key first.
    pub fn state(&self, prefix: &str, revision: Revision) -> Vec<Change> {
        let mut state = Vec::new();
        let changes = self.changes.borrow();
        for change in changes
            .iter()
            .filter(|change| change.revision <= revision && change.key.starts_with(prefix))
        {
            apply(&mut state, change);
        }
        state.into_iter().cloned().collect()
    }

    fn last_change(&self, key: &str, revision: Revision) -> Option<Change> {
        let changes = self.changes.borrow();
        let earlier_changes =
            &changes[..changes.partition_point(|change| change.revision <= revision)];
        earlier_changes
            .iter()
            .rfind(|change| change.key == key)
            .filter(|change| change.value.is_some())
            .cloned()
    }

    /// Checks the claims about known revisions. A value that must not be written is checked again
    /// next time.
    pub fn check_claims(&self) -> Result<(), Violation> {
        for (claim, at) in self.claims.take() {
            match self.contradiction(&claim) {
                Some(Some(message)) => {
                    let violation =
                        failure(message, "All responses should agree with one history.", [at]);
                    return Err(Violation { loses_data: true, ..violation });
                }
                Some(None) if !matches!(claim, Claim::AtMost(..) | Claim::Together(_)) => {}
                _ => self.claim(claim, at),
            }
        }
        Ok(())
    }

    /// Returns `None` if the history does not reach far enough yet.
    fn contradiction(&self, claim: &Claim) -> Option<Option<String>> {
        let changes = self.changes.borrow();
        let require_known = |revision: Revision| (revision <= self.last()).then_some(());
        let writes = self.writes.borrow();
        let written_in = |value: &String| writes.get(value).map_or(&[][..], Vec::as_slice);
        let between = |from: Revision, to: Revision| {
            let later = &changes[changes.partition_point(|change| change.revision < from)..];
            &later[..later.partition_point(|change| change.revision <= to)]
        };
        Some(match claim {
            Claim::Written(change) => {
                require_known(change.revision)?;
                let is_present = between(change.revision, change.revision).contains(change) && change.value.as_ref().is_none_or(|value| written_in(value).len() == 1);
                (!is_present).then(|| {
                    format!("A confirmed write is not in the history exactly once: {change:?}.")
                })
            }
            Claim::AtMost(value, limit) => {
                let count = written_in(value).len();
                (count > *limit).then(|| {
                    format!(
                        "The value {value} was written {count} times, but its response allows \
                         {limit}."
                    )
                })
            }
            Claim::Together([first, second]) => (written_in(first) != written_in(second)).then(|| {
                format!("A transaction was applied in part: {first} was written in the revisions {:?}, but {second} in {:?}.", written_in(first), written_in(second))
            }),
            Claim::State { key, revision, last } => {
                let actual = require_known(*revision).map(|()| self.last_change(key, *revision))?;
                (actual != *last).then(|| {
                    format!(
                        "A read at revision {revision} returned {last:?} instead of {actual:?}."
                    )
                })
            }
            Claim::Compared { key, revision, modified, is_equal } => {
                let actual = require_known(*revision)
                    .map(|()| self.last_change(key, *revision))?
                    .map_or(0, |last| last.revision);
                ((actual == *modified) != *is_equal).then(|| {
                    format!(
                        "At revision {revision}, {key} had been modified at {actual}, but \
                         comparing that with {modified} gave {is_equal}."
                    )
                })
            }
            Claim::Watched { prefix, from, to, changes: seen } => {
                require_known(*to)?;
                let is_watched = |change: &&Change| change.key.starts_with(prefix);
let actual: Vec<&Change> = between(*from, *to).iter().filter(is_watched).collect();
                let revisions_of = |changes: Vec<&Change>| {
                    changes.iter().map(|change| change.revision).collect::<Vec<_>>()
                };
                (!seen.iter().eq(actual.iter().copied())).then(|| {
                    format!(
                        "A watch returned the revisions {:?} instead of {:?}.",
                        revisions_of(seen.iter().collect()),
                        revisions_of(actual)
                    )
                })
            }
            Claim::Locked { prefix, key } => {
                let mut queue = Vec::new();
                let mut was_first = false;
                for change in changes.iter().filter(|change| change.key.starts_with(prefix)) {
                    apply(&mut queue, change);
                    was_first = queue.first().is_some_and(|first| first.key == *key);
if was_first { break; }
                }
                if !was_first {
                    changes.iter().find(|change| change.key == *key && change.value.is_none())?;
                }
                (!was_first).then(|| {
                    format!(
                        "A client entered the critical section, although its key {key} was never \
                         first in the queue."
                    )
                })
            }
        })
    }
}

fn apply<'a>(state: &mut Vec<&'a Change>, change: &'a Change) {
    match (state.iter().position(|last| last.key == change.key), &change.value) {
        (Some(index), Some(_)) => state[index] = change,
        (Some(index), None) => _ = state.remove(index),
        (None, _) => state.push(change),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labrpc::schema::Node;

    const AT: Stamp = Stamp { node: Node::Run, inc: 1, seq: 1 };

    fn put(revision: Revision, key: &str, value: &str) -> Change {
        Change::put(revision, key, value.as_bytes())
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
            Change { revision: 7, key: "k/lock/2".to_owned(), value: None },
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
        let watched = |indexes: &[usize]| {
            let changes = indexes.iter().map(|index| changes()[*index].clone()).collect();
            Claim::Watched { prefix: "k/".to_owned(), from: 2, to: 4, changes }
        };
        assert_eq!(check(watched(&[0, 1, 3])), None);
        for wrong in [&[0, 1][..], &[0, 1, 3, 3], &[0, 3], &[3, 0, 1]] {
            assert!(check(watched(wrong)).is_some_and(|text| text.starts_with("A watch returned")));
        }
    }

    #[test]
    fn writes_and_locks_must_agree_with_the_history() {
        let together = |values: [&str; 2]| Claim::Together(values.map(str::to_owned));
        let locked =
            |key: &str| Claim::Locked { prefix: "k/lock/".to_owned(), key: key.to_owned() };
        for claim in [
            Claim::Written(put(4, "k/a", "y1")),
            together(["x1", "x2"]),
            together(["w1", "w2"]),
            locked("k/lock/1"),
        ] {
            assert_eq!(check(claim), None);
        }
        for (claim, expected) in [
            (Claim::Written(put(2, "k/a", "y1")), "not in the history exactly once"),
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
