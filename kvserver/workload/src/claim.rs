//! What responses say about the store, and whether the model agrees.

use crate::model::{Change, Model};
use kv_store::{Event, Pair, ReadResult, Revision};

/// What a response says about the history.
#[derive(Debug)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Claim {
    /// A revision consists of exactly these changes, and no other change has one of their values.
    Written(Vec<Change>),
    /// This value is written at most this many times.
    AtMost(String, usize),
    /// Both values are written in the same revision, or neither is written.
    Together([String; 2]),
    /// At this revision, the key had this pair, or did not exist.
    State { key: String, revision: Revision, pair: Option<Pair> },
    /// At this revision, a list of the prefix with this limit has this result.
    Listed { prefix: String, revision: Revision, limit: Option<u64>, result: ReadResult },
    /// At this revision, the key was or was not last modified at `modified`.
    Compared { key: String, revision: Revision, modified: Revision, is_equal: bool },
    /// These are all events under the prefix, from one revision up to and including another. The
    /// store had been compacted at most to `compacted`.
    Watched {
        prefix: String,
        from: Revision,
        to: Revision,
        events: Vec<Event>,
        compacted: Revision,
    },
    /// At some time, this key was the oldest under the prefix.
    Locked { prefix: String, key: String },
}

/// How a claim compares with the changes so far.
pub(crate) enum Verdict {
    Holds,
    /// Later changes decide.
    Open,
    Contradicted(String),
}

impl Claim {
    /// Compares the claim with a model that has all changes up to revision `last`.
    pub(crate) fn judge(&self, model: &Model, last: Revision) -> Verdict {
        if self.revision().is_some_and(|revision| revision > last) {
            return Verdict::Open;
        }
        match self {
            Claim::Written(changes) => judge_write(model, changes),
            Claim::AtMost(value, limit) => {
                let count = model.writes_of(value).len();
                if count <= *limit {
                    return Verdict::Open;
                }
                Verdict::Contradicted(format!(
                    "The value {value} was written {count} times, but its response allows {limit}."
                ))
            }
            Claim::Together([first, second]) => {
                if model.writes_of(first) == model.writes_of(second) {
                    return Verdict::Open;
                }
                Verdict::Contradicted(format!(
                    "A transaction was applied in part: {first} was written in the revisions {:?}, \
                     but {second} in {:?}.",
                    model.writes_of(first),
                    model.writes_of(second)
                ))
            }
            Claim::State { key, revision, pair } => {
                let actual = model.get(key, *revision);
                if actual == *pair {
                    return Verdict::Holds;
                }
                Verdict::Contradicted(format!(
                    "For {key} at revision {revision}, a response had {pair:?} instead of {actual:?}."
                ))
            }
            Claim::Listed { prefix, revision, limit, result } => {
                let actual = first_page(model.list(prefix, *revision), *limit);
                if actual == *result {
                    return Verdict::Holds;
                }
                Verdict::Contradicted(format!(
                    "A list at revision {revision} returned {result:?} instead of {actual:?}."
                ))
            }
            Claim::Compared { key, revision, modified, is_equal } => {
                let actual = model.get(key, *revision).map_or(0, |pair| pair.modified);
                if (actual == *modified) == *is_equal {
                    return Verdict::Holds;
                }
                Verdict::Contradicted(format!(
                    "At revision {revision}, {key} had been modified at {actual}, but comparing \
                     that with {modified} gave {is_equal}."
                ))
            }
            Claim::Watched { prefix, from, to, events, compacted } => {
                let actual: Vec<Event> = model.events(prefix, *from, *to).cloned().collect();
                judge_events(events, actual, *compacted)
            }
            Claim::Locked { prefix, key } => judge_lock(model.events(prefix, 0, last), key),
        }
    }

    /// Returns the last revision that the claim is about, if it names one.
    fn revision(&self) -> Option<Revision> {
        match self {
            Claim::Written(changes) => Some(changes[0].revision),
            Claim::State { revision, .. }
            | Claim::Listed { revision, .. }
            | Claim::Compared { revision, .. }
            | Claim::Watched { to: revision, .. } => Some(*revision),
            Claim::AtMost(..) | Claim::Together(_) | Claim::Locked { .. } => None,
        }
    }
}

fn first_page(mut pairs: Vec<Pair>, limit: Option<u64>) -> ReadResult {
    let count = pairs.len() as u64;
    let limit = limit.unwrap_or(count);
    pairs.truncate(limit as usize);
    ReadResult { pairs, more: count > limit, count }
}

fn judge_write(model: &Model, changes: &[Change]) -> Verdict {
    let revision = changes[0].revision;
    let actual: Vec<Change> = model.events("", revision, revision).map(Change::from).collect();
    let mut values = changes.iter().filter_map(|change| change.value.as_ref());
    if actual == changes && values.all(|value| model.writes_of(value).len() == 1) {
        return Verdict::Holds;
    }
    Verdict::Contradicted(format!(
        "A confirmed write is not in the history exactly once: {changes:?}. Its revision has \
         {actual:?}."
    ))
}

fn judge_events(seen: &[Event], actual: Vec<Event>, compacted: Revision) -> Verdict {
    let seen_revisions: Vec<Revision> = seen.iter().map(Event::revision).collect();
    let revisions: Vec<Revision> = actual.iter().map(Event::revision).collect();
    if seen_revisions != revisions {
        return Verdict::Contradicted(format!(
            "A watch returned the revisions {seen_revisions:?} instead of {revisions:?}."
        ));
    }

    for (seen, mut actual) in seen.iter().zip(actual) {
        // As in etcd, the events of the oldest revision in the store have no previous pairs.
        let may_be_oldest = seen.revision() == revisions[0] && seen.revision() <= compacted;
        if may_be_oldest && matches!(seen, Event::Put(_, None) | Event::Delete(_, _, None)) {
            let (Event::Put(_, previous) | Event::Delete(_, _, previous)) = &mut actual;
            *previous = None;
        }
        if *seen != actual {
            return Verdict::Contradicted(format!(
                "A watch returned {seen:?} instead of {actual:?}."
            ));
        }
    }
    Verdict::Holds
}

fn judge_lock<'a>(events: impl Iterator<Item = &'a Event>, key: &str) -> Verdict {
    let mut queue: Vec<&[u8]> = Vec::new();
    let mut has_left = false;
    for event in events {
        match event {
            Event::Put(pair, None) => queue.push(&pair.key),
            Event::Put(_, Some(_)) => {}
            Event::Delete(deleted, ..) => {
                queue.retain(|waiter| *waiter != &deleted[..]);
                has_left |= &deleted[..] == key.as_bytes();
            }
        }
        if queue.first() == Some(&key.as_bytes()) {
            return Verdict::Holds;
        }
    }
    if !has_left {
        return Verdict::Open;
    }
    Verdict::Contradicted(format!(
        "A client entered the critical section, although its key {key} was never first in the queue."
    ))
}
