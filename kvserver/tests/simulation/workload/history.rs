//! The store's history, and the responses that must agree with it.
//!
//! Every response names its revision, so the history is linearizable if each response matches the
//! state at its revision, and no revision is older than one that had been confirmed before the
//! request began.

use super::cluster::failure;
use kv_cluster::protocol::Events;
use kv_store::{Event, Revision};
use labrpc::schema::Stamp;
use scenario::ScenarioResult;
use std::cell::{Cell, RefCell};

/// The change of one key. A deletion has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) revision: Revision,
    pub(super) key: String,
    pub(super) value: Option<String>,
}

pub(super) fn text(bytes: &[u8]) -> String {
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
pub(super) enum Claim {
    /// This change was made, and no other one has its value.
    Written(Change),
    /// This value is written at most so many times.
    AtMost(String, usize),
    /// At this revision, the key's last change was this one, if it exists.
    State { key: String, revision: Revision, last: Option<Change> },
    /// At this revision, the key was or was not last modified at `modified`.
    Compared { key: String, revision: Revision, modified: Revision, is_equal: bool },
    /// These are all changes under the prefix, from one revision up to and including another.
    Watched { prefix: String, from: Revision, to: Revision, changes: Vec<Change> },
    /// At some time, this key was the oldest under the prefix.
    Locked { prefix: String, key: String },
}

/// The highest revision that a client has seen, and the response that showed it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RevisionFloor {
    pub(super) revision: Revision,
    witness: Option<Stamp>,
}

#[derive(Default)]
pub(super) struct History {
    changes: RefCell<Vec<Change>>,
    floor: Cell<RevisionFloor>,
    claims: RefCell<Vec<(Claim, Stamp)>>,
}

impl History {
    /// Returns the last revision that is known.
    pub(super) fn last(&self) -> Revision {
        self.changes.borrow().last().map_or(1, |change| change.revision)
    }

    /// Adds the next events of a watch on all keys.
    pub(super) fn extend(&self, Events { events, .. }: Events) -> ScenarioResult {
        let first = self.last() + 1;
        for change in events.iter().map(Change::from) {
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
            self.changes.borrow_mut().push(change);
        }
        Ok(())
    }

    pub(super) fn floor(&self) -> RevisionFloor {
        self.floor.get()
    }

    /// Checks the revision of a linearizable response. `floor` is from before the request.
    pub(super) fn observe(
        &self,
        floor: RevisionFloor,
        revision: Revision,
        is_write: bool,
        at: Stamp,
    ) -> ScenarioResult {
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

    pub(super) fn claim(&self, claim: Claim, at: Stamp) {
        self.claims.borrow_mut().push((claim, at));
    }

    /// Returns the last change of every key that exists at this revision, oldest key first.
    pub(super) fn state(&self, prefix: &str, revision: Revision) -> Vec<Change> {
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
    pub(super) fn check_claims(&self) -> ScenarioResult {
        for (claim, at) in self.claims.take() {
            match self.contradiction(&claim) {
                Some(Some(message)) => {
                    return Err(failure(
                        message,
                        "All responses should agree with one history.",
                        [at],
                    )
                    .losing_data());
                }
                Some(None) if !matches!(claim, Claim::AtMost(..)) => {}
                _ => self.claim(claim, at),
            }
        }
        Ok(())
    }

    /// Returns `None` if the history does not reach far enough yet.
    fn contradiction(&self, claim: &Claim) -> Option<Option<String>> {
        let changes = self.changes.borrow();
        let require_known = |revision: Revision| (revision <= self.last()).then_some(());
        let count =
            |value: &Option<String>| changes.iter().filter(|change| change.value == *value).count();
        Some(match claim {
            Claim::Written(change) => {
                require_known(change.revision)?;
                let is_present = changes.contains(change)
                    && (change.value.is_none() || count(&change.value) == 1);
                (!is_present).then(|| {
                    format!("A confirmed write is not in the history exactly once: {change:?}.")
                })
            }
            Claim::AtMost(value, limit) => {
                let count = count(&Some(value.clone()));
                (count > *limit).then(|| {
                    format!(
                        "The value {value} was written {count} times, but its response allows \
                         {limit}."
                    )
                })
            }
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
                let is_watched = |change: &&Change| {
                    (*from..=*to).contains(&change.revision) && change.key.starts_with(prefix)
                };
                let actual: Vec<&Change> = changes.iter().filter(is_watched).collect();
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
                    was_first |= queue.first().is_some_and(|first| first.key == *key);
                }
                if !was_first {
                    changes.iter().find(|change| change.key == *key && change.value.is_none())?;
                }
                (!was_first).then(|| format!("A client entered the critical section, although its key {key} was never first in the queue."))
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
