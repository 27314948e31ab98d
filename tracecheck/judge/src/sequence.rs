//! Sorts the records of a file so that every cause precedes its effects.
//!
//! In a file, an effect can precede its cause, because several processes write to the file and
//! flush their buffers at different times. Each node's records are in order. If a cause is missing,
//! the effect and all later records from its node are held back until the cause arrives. No other
//! records are buffered. Records whose causes never arrive are released at the end.

use raftlab_types::sorted::SortedMap;
use std::collections::VecDeque;
use tracecheck_schema::{Node, Record, Stamp};

/// Sorts records by their causes. Each record has a tag of type `T`, such as its line number.
#[derive(Debug)]
pub struct Sequencer<T> {
    nodes: SortedMap<Node, Stream<T>>,
    /// The nodes that are waiting for each missing cause.
    waiting: SortedMap<Stamp, Vec<Node>>,
}

/// One node's records.
#[derive(Debug)]
struct Stream<T> {
    /// The sequence number of the last record released for each incarnation.
    released: SortedMap<u32, u64>,
    /// The sequence number of the last record received for each incarnation.
    received: SortedMap<u32, u64>,
    /// The records that are held back, oldest first.
    held: VecDeque<(T, Record)>,
}

impl<T> Default for Sequencer<T> {
    fn default() -> Self {
        Sequencer { nodes: SortedMap::default(), waiting: SortedMap::default() }
    }
}

impl<T> Sequencer<T> {
    /// Creates an empty sequencer.
    pub fn new() -> Self {
        Sequencer::default()
    }

    /// Adds the next record from the file. Calls `release` for every record whose cause has now
    /// arrived.
    pub fn push(&mut self, tag: T, record: Record, mut release: impl FnMut(T, Record)) {
        let at = record.at;
        let awaited_cause = self.awaited_cause(&record);

        let stream = self.stream(at.node);
        let is_new_incarnation =
            !stream.received.contains_key(&at.inc) && !stream.received.is_empty();
        let last = stream.received.get_or_insert_with(at.inc, || 0);
        *last = at.seq.max(*last);

        if !stream.held.is_empty() {
            // A node's records stay in order, so this one waits behind those already held.
            stream.held.push_back((tag, record));
        } else if let Some(cause) = awaited_cause {
            stream.held.push_back((tag, record));
            self.waiting.get_or_default(cause).push(at.node);
        } else {
            release(tag, record);
            let mut ready = self.mark_released(at);
            self.release_ready(&mut ready, &mut release);
        }

        if is_new_incarnation {
            self.release_orphaned(at, &mut release);
        }
    }

    /// Releases the records that are still held back because their causes are missing or form a
    /// cycle.
    pub fn finish(&mut self, mut release: impl FnMut(T, Record)) {
        while let Some(node) = self.next_to_force() {
            let mut ready = vec![node];
            self.force_release(node, &mut ready, &mut release);
            self.release_ready(&mut ready, &mut release);
        }
    }

    /// Returns the number of records that are held back.
    pub fn held(&self) -> usize {
        self.nodes.values().map(|stream| stream.held.len()).sum()
    }

    /// Picks a node whose next record will be released without its cause. Prefers a record whose
    /// cause is not itself held back, so that causal order is preserved wherever possible.
    fn next_to_force(&self) -> Option<Node> {
        let mut fallback = None;
        for (node, stream) in self.nodes.iter() {
            let Some((_, record)) = stream.held.front() else { continue };
            if !record.cause.is_some_and(|cause| self.is_held(cause)) {
                return Some(*node);
            }
            fallback.get_or_insert(*node);
        }
        fallback
    }

    fn stream(&mut self, node: Node) -> &mut Stream<T> {
        let new_stream = || Stream {
            released: SortedMap::default(),
            received: SortedMap::default(),
            held: VecDeque::new(),
        };
        self.nodes.get_or_insert_with(node, new_stream)
    }

    fn is_released(&self, at: Stamp) -> bool {
        let last = self.nodes.get(&at.node).and_then(|stream| stream.released.get(&at.inc));
        last.is_some_and(|last| at.seq <= *last)
    }

    /// Whether a record was received but not released. A record that is missing from the file
    /// counts as received once a later one of its incarnation has been.
    fn is_held(&self, at: Stamp) -> bool {
        let arrived = self.nodes.get(&at.node).and_then(|stream| stream.received.get(&at.inc));
        arrived.is_some_and(|last| at.seq <= *last) && !self.is_released(at)
    }

    /// Returns the record's cause, if that has not been released yet.
    fn awaited_cause(&self, record: &Record) -> Option<Stamp> {
        record.cause.filter(|cause| !self.is_released(*cause))
    }

    /// Marks a record as released. Returns the nodes that were waiting for it.
    fn mark_released(&mut self, at: Stamp) -> Vec<Node> {
        let last = self.stream(at.node).released.get_or_insert_with(at.inc, || 0);
        *last = at.seq.max(*last);
        if self.waiting.is_empty() {
            return Vec::new();
        }

        // Also wake the nodes that wait for an earlier record of this incarnation. It is missing
        // from the file, and can no longer arrive.
        let causes: Vec<Stamp> =
            self.waiting.range(Stamp { seq: 0, ..at }..=at).map(|(cause, _)| *cause).collect();
        let mut ready = Vec::new();
        for cause in causes {
            ready.extend(self.waiting.remove(&cause).unwrap_or_default());
        }
        ready
    }

    /// Releases the next record of a node, with or without its cause.
    fn force_release(
        &mut self,
        node: Node,
        ready: &mut Vec<Node>,
        release: &mut impl FnMut(T, Record),
    ) {
        if let Some((tag, record)) = self.stream(node).held.pop_front() {
            let at = record.at;
            release(tag, record);
            ready.extend(self.mark_released(at));
        }
    }

    /// Releases every record from these nodes whose cause has been released, and any records that
    /// this unblocks.
    fn release_ready(&mut self, ready: &mut Vec<Node>, release: &mut impl FnMut(T, Record)) {
        while let Some(node) = ready.pop() {
            while let Some((_, first)) =
                self.nodes.get(&node).and_then(|stream| stream.held.front())
            {
                if let Some(cause) = self.awaited_cause(first) {
                    self.waiting.get_or_default(cause).push(node);
                    break;
                }
                self.force_release(node, ready, release);
            }
        }
    }

    /// Releases the records that are waiting for missing records from older incarnations, which can
    /// no longer arrive once a new incarnation has begun with the record `new_start`.
    fn release_orphaned(&mut self, new_start: Stamp, release: &mut impl FnMut(T, Record)) {
        let node = new_start.node;
        let range = Stamp { inc: 0, seq: 0, node }..Stamp { inc: new_start.inc, seq: 0, node };
        let awaited_causes: Vec<Stamp> =
            self.waiting.range(range).map(|(cause, _)| *cause).collect();

        for cause in awaited_causes {
            if self.is_held(cause) {
                continue;
            }
            for waiter in self.waiting.remove(&cause).unwrap_or_default() {
                let mut ready = vec![waiter];
                self.force_release(waiter, &mut ready, release);
                self.release_ready(&mut ready, release);
            }
        }
    }
}
