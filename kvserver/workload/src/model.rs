//! What a store must contain at each revision, given its changes.
//!
//! The model is told only what clients ask for: keys, values and leases. It derives creation
//! revisions, versions and previous pairs itself, without the store's code, and forgets nothing.

use kv_store::{Event, LeaseId, Pair, Revision};
use std::collections::BTreeMap;

/// The change of one key. A deletion has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// When it was made.
    pub revision: Revision,
    /// The key.
    pub key: String,
    /// The new value.
    pub value: Option<String>,
    /// The key's new lease; 0 for none.
    pub lease: LeaseId,
}

impl Change {
    /// Returns a change that writes a value without a lease.
    pub fn put(revision: Revision, key: &str, value: &str) -> Change {
        Change { revision, key: key.to_owned(), value: Some(value.to_owned()), lease: 0 }
    }

    /// Returns a change that deletes a key.
    pub fn delete(revision: Revision, key: &str) -> Change {
        Change { revision, key: key.to_owned(), value: None, lease: 0 }
    }
}

impl From<&Event> for Change {
    fn from(event: &Event) -> Change {
        let (value, lease) = match event {
            Event::Put(pair, _) => (Some(text(&pair.value)), pair.lease),
            Event::Delete(..) => (None, 0),
        };
        Change { revision: event.revision(), key: text(event.key()), value, lease }
    }
}

/// Converts a key or a value.
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    /// Oldest first.
    events: Vec<Event>,
    /// The positions of each key's events.
    positions: BTreeMap<String, Vec<usize>>,
    /// The revisions in which each value was written.
    writes: BTreeMap<String, Vec<Revision>>,
}

impl Model {
    pub(crate) fn apply(&mut self, Change { revision, key, value, lease }: Change) {
        let previous = self.get(&key, revision);
        let event = match value {
            Some(value) => {
                let pair = Pair {
                    key: key.as_str().into(),
                    value: value.as_str().into(),
                    created: previous.as_ref().map_or(revision, |pair| pair.created),
                    modified: revision,
                    version: previous.as_ref().map_or(1, |pair| pair.version + 1),
                    lease,
                };
                self.writes.entry(value).or_default().push(revision);
                Event::Put(pair, previous)
            }
            None => Event::Delete(key.as_str().into(), revision, previous),
        };
        self.positions.entry(key).or_default().push(self.events.len());
        self.events.push(event);
    }

    pub(crate) fn get(&self, key: &str, revision: Revision) -> Option<Pair> {
        let positions = self.positions.get(key)?;
        let count = positions.partition_point(|at| self.events[*at].revision() <= revision);
        match &self.events[*positions[..count].last()?] {
            Event::Put(pair, _) => Some(pair.clone()),
            Event::Delete(..) => None,
        }
    }

    /// Returns the pairs under a prefix, in key order.
    pub(crate) fn list(&self, prefix: &str, revision: Revision) -> Vec<Pair> {
        let keys = self.positions.range(prefix.to_owned()..).map(|(key, _)| key);
        let keys = keys.take_while(|key| key.starts_with(prefix));
        keys.filter_map(|key| self.get(key, revision)).collect()
    }

    /// Returns the events under a prefix, from one revision up to and including another.
    pub(crate) fn events(
        &self,
        prefix: &str,
        from: Revision,
        to: Revision,
    ) -> impl Iterator<Item = &Event> {
        let later = &self.events[self.events.partition_point(|event| event.revision() < from)..];
        let between = &later[..later.partition_point(|event| event.revision() <= to)];
        between.iter().filter(move |event| event.key().starts_with(prefix.as_bytes()))
    }

    /// Returns the revisions in which a value was written.
    pub(crate) fn writes_of(&self, value: &str) -> &[Revision] {
        self.writes.get(value).map_or(&[], Vec::as_slice)
    }
}
