//! The happened-before order of records, computed with vector clocks (Lamport 1978; Mattern 1989).
//!
//! A node's records, across all its incarnations, form a chain. Each record happened after its
//! predecessor in the chain and after its cause. Timestamps and the interleaving of different
//! nodes' lines do not matter.
//!
//! Positions in a chain also count missing records. A clock is stored only when it changes, which
//! happens when a cause adds information about another node.

use raftlab_types::sorted::{SortedMap, sort_short};
use std::ops::RangeInclusive;
use tracecheck_schema::{Node, Server, Stamp};

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use crate::deprecated::Oddity;

/// An error in a record's stamp. Rule T1 reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StampError {
    /// Records are missing after sequence number `after`, or at the start of the incarnation if
    /// `after` is 0.
    Gap {
        /// The last sequence number before the gap.
        after: u64,
    },
    /// Incarnations are missing after incarnation `after`, or at the start if `after` is 0.
    MissingIncarnation {
        /// The last incarnation before the gap.
        after: u32,
    },
    /// The stamp is a duplicate, or is lower than an earlier stamp.
    Repeated,
}

/// The position of a new record in the order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admission {
    /// Its position in its node's chain, starting at 1.
    pub position: u64,
    /// Whether it is the first record of its incarnation.
    pub opens: bool,
    /// The error in its stamp, if any.
    pub oddity: Option<StampError>,
    /// Its cause, if the cause has not been admitted yet.
    pub missing: Option<Stamp>,
}

/// The causal order of the records admitted so far.
#[derive(Clone, Debug, Default)]
pub struct Order {
    slots: Slots,
    chains: Vec<Chain>,
    /// Whether the incarnations that servers skip are known to have recorded nothing.
    pub(crate) has_empty_starts: bool,
}

/// Assigns a slot to each node: its index in `chains` and in clocks.
#[derive(Clone, Debug, Default)]
struct Slots {
    run: Option<usize>,
    net: Option<usize>,
    servers: Vec<Option<usize>>,
    clients: SortedMap<u32, usize>,
}

impl Slots {
    fn get(&self, node: Node) -> Option<usize> {
        match node {
            Node::Run => self.run,
            Node::Net => self.net,
            Node::Server(Server(number)) => {
                self.servers.get(usize::from(number)).copied().flatten()
            }
            Node::Client(number) => self.clients.get(&number).copied(),
        }
    }

    fn set(&mut self, node: Node, slot: usize) {
        match node {
            Node::Run => self.run = Some(slot),
            Node::Net => self.net = Some(slot),
            Node::Server(Server(number)) => {
                let number = usize::from(number);
                if self.servers.len() <= number {
                    self.servers.resize(number + 1, None);
                }
                self.servers[number] = Some(slot);
            }
            Node::Client(number) => {
                self.clients.insert(number, slot);
            }
        }
    }
}

/// One incarnation in its node's chain.
#[derive(Clone, Copy, Debug)]
struct Incarnation {
    number: u32,
    /// The number of positions in the chain before this incarnation.
    base: u64,
    /// The highest sequence number seen in this incarnation.
    last: u64,
}

/// All records of one node.
#[derive(Clone, Debug)]
struct Chain {
    node: Node,
    /// Sorted by incarnation number. The last one is the current incarnation.
    incarnations: Vec<Incarnation>,
    /// In the order of their stamps.
    gaps: Vec<Gap>,
    /// The current clock, by slot. The node's own entry is always the position and is not stored.
    clock: Vec<u64>,
    changes: Vec<ClockChange>,
    /// The clock after each change, one after the other.
    past_clocks: Vec<u64>,
}

/// What a record's stamp shows about its place in the chain.
struct StampCheck {
    begins_incarnation: bool,
    error: Option<StampError>,
}

/// Consecutive records that are missing from an incarnation.
#[derive(Clone, Debug)]
struct Gap {
    inc: u32,
    seqs: RangeInclusive<u64>,
}

/// A record whose cause advanced its node's clock.
#[derive(Clone, Copy, Debug)]
struct ClockChange {
    position: u64,
    /// The start of the new clock in [`Chain::past_clocks`].
    offset: usize,
}

impl Chain {
    fn new(node: Node) -> Chain {
        Chain {
            node,
            incarnations: Vec::new(),
            gaps: Vec::new(),
            clock: Vec::new(),
            changes: Vec::new(),
            past_clocks: Vec::new(),
        }
    }

    /// Adds a record. See [`Order::has_empty_starts`].
    fn add(&mut self, at: Stamp, has_empty_starts: bool) -> StampCheck {
        let previous = self.incarnations.last().copied();

        // The record belongs to an incarnation that has already begun.
        if let Some(current) = self.incarnations.last_mut()
            && current.number >= at.inc
        {
            if current.number > at.inc || at.seq <= current.last {
                return StampCheck { begins_incarnation: false, error: Some(StampError::Repeated) };
            }
            let last_seq = std::mem::replace(&mut current.last, at.seq);
            return StampCheck { begins_incarnation: false, error: self.note_gap(at, last_seq) };
        }

        // It begins a new one, whose positions follow those of the previous one.
        let base = previous.map_or(0, |previous| previous.base.saturating_add(previous.last));
        self.incarnations.push(Incarnation { number: at.inc, base, last: at.seq });
        let gap = self.note_gap(at, 0);
        let after = previous.map_or(0, |previous| previous.number);
        let is_next = at.inc == after.saturating_add(1)
            || (has_empty_starts && at.inc > after && at.node.server().is_some());
        let error = if is_next { gap } else { Some(StampError::MissingIncarnation { after }) };
        StampCheck { begins_incarnation: true, error }
    }

    /// Notes the records that are missing between sequence number `after` and the record `at`.
    fn note_gap(&mut self, at: Stamp, after: u64) -> Option<StampError> {
        if at.seq == after.saturating_add(1) {
            return None;
        }
        if at.seq == 0 {
            return Some(StampError::Repeated);
        }
        self.gaps.push(Gap { inc: at.inc, seqs: after + 1..=at.seq - 1 });
        Some(StampError::Gap { after })
    }

    /// Returns a record's position, or `None` if it is missing or has not been added yet.
    fn position(&self, at: Stamp) -> Option<u64> {
        let incarnation = match self.incarnations.last() {
            Some(last) if last.number == at.inc => *last,
            _ => {
                let index = self
                    .incarnations
                    .binary_search_by_key(&at.inc, |incarnation| incarnation.number)
                    .ok()?;
                self.incarnations[index]
            }
        };

        if at.seq == 0 || at.seq > incarnation.last || (!self.gaps.is_empty() && self.is_in_gap(at))
        {
            return None;
        }
        Some(incarnation.base.saturating_add(at.seq))
    }

    #[cold]
    fn is_in_gap(&self, at: Stamp) -> bool {
        let index = self.gaps.partition_point(|gap| (gap.inc, *gap.seqs.end()) < (at.inc, at.seq));
        self.gaps.get(index).is_some_and(|gap| gap.inc == at.inc && gap.seqs.contains(&at.seq))
    }

    /// Returns the clock at a position, by slot, without the node's own entry.
    fn clock_at(&self, position: u64) -> &[u64] {
        let count = partition_point_near_end(self.changes.len(), |index| {
            self.changes[index].position <= position
        });
        if count == 0 { &[] } else { self.clock_after(count - 1) }
    }

    /// Returns the clock after the change with this index.
    fn clock_after(&self, index: usize) -> &[u64] {
        let end = self.changes.get(index + 1).map_or(self.past_clocks.len(), |next| next.offset);
        &self.past_clocks[self.changes[index].offset..end]
    }

    /// Returns the first position at which the clock's entry for another node reaches `count`.
    fn first_position_reaching(&self, slot: usize, count: u64) -> Option<u64> {
        let mut low = 0;
        let mut high = self.changes.len();
        // The entries of a clock never decrease, so a binary search works.
        while low < high {
            let middle = low + (high - low) / 2;
            if self.clock_after(middle).get(slot).is_some_and(|seen| *seen >= count) {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        self.changes.get(low).map(|change| change.position)
    }
}

/// Returns how many of the indexes below `len` satisfy `is_before`, which must hold for a prefix of
/// them. Most lookups are for recent records, so the search starts at the end.
#[doc(hidden)]
pub fn partition_point_near_end(len: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let mut low = 0;
    let mut high = len;
    let mut step = 1;
    while low < high {
        let probe = high.saturating_sub(step).max(low + (high - low) / 2);
        if is_before(probe) {
            low = probe + 1;
        } else {
            high = probe;
            step *= 2;
        }
    }
    low
}

/// Raises one entry of a clock to `count`. Returns `false` if it was already that high.
fn raise(clock: &mut Vec<u64>, slot: usize, count: u64) -> bool {
    if clock.len() <= slot {
        clock.resize(slot + 1, 0);
    }
    let has_increased = clock[slot] < count;
    if has_increased {
        clock[slot] = count;
    }
    has_increased
}

impl Order {
    /// Creates an empty order.
    pub fn new() -> Order {
        Order::default()
    }

    /// Adds the next record. Each node's records must arrive in order, and causes must arrive
    /// before their effects. A cause that has not arrived is reported as missing and does not
    /// affect the order.
    pub fn admit(&mut self, at: Stamp, cause: Option<Stamp>) -> Admission {
        let missing = cause.filter(|cause| !self.contains(*cause));
        let to = match self.slots.get(at.node) {
            Some(slot) => slot,
            None => {
                let slot = self.chains.len();
                self.slots.set(at.node, slot);
                self.chains.push(Chain::new(at.node));
                slot
            }
        };

        let StampCheck { begins_incarnation, error } =
            self.chains[to].add(at, self.has_empty_starts);
        let position = self.chains[to].position(at).unwrap_or(at.seq);
        let admission = Admission { position, opens: begins_incarnation, oddity: error, missing };

        if let Some(cause) = cause
            && missing.is_none()
            && error != Some(StampError::Repeated)
        {
            self.merge(to, position, cause);
        }
        admission
    }

    /// Merges the clock of `cause` into the clock of chain `to` at this position.
    fn merge(&mut self, to: usize, position: u64, cause: Stamp) {
        let Some(from) = self.slots.get(cause.node).filter(|from| *from != to) else { return };
        let Some(seen) = self.chains[from].position(cause) else { return };

        let mut clock = std::mem::take(&mut self.chains[to].clock);
        // If this chain has already seen the cause, it has also seen all that preceded it.
        let is_news = raise(&mut clock, from, seen);
        if is_news {
            for (slot, &count) in self.chains[from].clock_at(seen).iter().enumerate() {
                if slot != to && slot != from {
                    raise(&mut clock, slot, count);
                }
            }
            let chain = &mut self.chains[to];
            chain.changes.push(ClockChange { position, offset: chain.past_clocks.len() });
            chain.past_clocks.extend_from_slice(&clock);
        }
        self.chains[to].clock = clock;
    }

    /// Whether the record was admitted.
    pub fn contains(&self, at: Stamp) -> bool {
        self.position(at).is_some()
    }

    /// Returns a record's position in its node's chain, starting at 1, or `None` if it was not
    /// admitted.
    pub fn position(&self, at: Stamp) -> Option<u64> {
        self.chains.get(self.slots.get(at.node)?)?.position(at)
    }

    /// Returns the stamp of the node's last record, or `None` before its first record.
    pub fn last(&self, node: Node) -> Option<Stamp> {
        let current = self.chains.get(self.slots.get(node)?)?.incarnations.last()?;
        Some(Stamp { node, inc: current.number, seq: current.last })
    }

    /// Returns how many incarnations of the node were seen.
    pub fn incarnations(&self, node: Node) -> usize {
        self.slots
            .get(node)
            .and_then(|slot| self.chains.get(slot))
            .map_or(0, |chain| chain.incarnations.len())
    }

    /// Whether no earlier incarnation than that of the node's latest record `at` did anything.
    pub(crate) fn is_first_incarnation(&self, at: Stamp) -> bool {
        at.inc == 1 || (self.has_empty_starts && self.incarnations(at.node) == 1)
    }

    /// Returns all nodes that were seen, sorted.
    pub fn nodes(&self) -> Vec<Node> {
        let mut nodes: Vec<Node> = self.chains.iter().map(|chain| chain.node).collect();
        sort_short(&mut nodes);
        nodes
    }

    /// Whether `a` happened before `b`. Returns `false` if they are the same record or if `b` was
    /// not admitted.
    pub fn happens_before(&self, a: Stamp, b: Stamp) -> bool {
        let (Some(first), Some(second)) = (self.position(a), self.position(b)) else {
            return false;
        };
        if a.node == b.node {
            return first < second;
        }
        let (Some(from), Some(to)) = (self.slots.get(a.node), self.slots.get(b.node)) else {
            return false;
        };
        self.chains[to].clock_at(second).get(from).is_some_and(|seen| *seen >= first)
    }

    /// Returns how many records of `node` happened before the record `at`, including `at` itself.
    pub fn seen(&self, at: Stamp, node: Node) -> u64 {
        let (Some(position), Some(slot)) = (self.position(at), self.slots.get(at.node)) else {
            return 0;
        };
        if at.node == node {
            return position;
        }
        let clock = self.chains[slot].clock_at(position);
        self.slots.get(node).and_then(|other| clock.get(other)).copied().unwrap_or(0)
    }

    /// Returns the position of the first record of `node` that is `at` or happened after it, or
    /// `None` if there is none yet.
    pub fn first_after(&self, at: Stamp, node: Node) -> Option<u64> {
        let position = self.position(at)?;
        if at.node == node {
            return Some(position);
        }
        let from = self.slots.get(at.node)?;
        self.chains.get(self.slots.get(node)?)?.first_position_reaching(from, position)
    }

    /// Returns a record's vector clock, or `None` if the record was not admitted. For each node,
    /// the clock counts the records that happened before this record, including this record itself.
    /// Sorted by node; zero entries are omitted.
    pub fn clock(&self, at: Stamp) -> Option<Vec<(Node, u64)>> {
        let slot = self.slots.get(at.node)?;
        let position = self.chains[slot].position(at)?;
        let others = self.chains[slot].clock_at(position).iter().enumerate();
        let mut clock: Vec<(Node, u64)> = others
            .filter(|(other, count)| *other != slot && **count > 0)
            .map(|(other, count)| (self.chains[other].node, *count))
            .collect();
        clock.push((at.node, position));
        clock.sort_unstable();
        Some(clock)
    }
}
