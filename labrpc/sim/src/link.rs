//! Links: what can happen to a message in one direction between two nodes.

use labrpc::schema::Node;
use raftlab_types::sorted::SortedMap;
use std::cell::RefCell;
use std::ops::RangeInclusive;

/// Milliseconds of virtual time.
pub type Ms = u64;

pub(crate) const MS: u64 = 1_000_000;

/// One direction of a link. Its settings apply to both requests and replies in this direction,
/// unless a field's name says otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// Delay of a message in nanoseconds, chosen at random for each message.
    pub delay_ns: RangeInclusive<u64>,
    /// Bandwidth in bytes per second; messages queue up. `None` means unlimited.
    pub bytes_per_s: Option<u64>,
    /// Number of requests lost per 1,000.
    pub lose_requests: u16,
    /// Number of replies lost per 1,000.
    pub lose_replies: u16,
    /// Number of requests duplicated per 1,000.
    pub duplicate_requests: u16,
    /// Number of replies per 1,000 that get an extra delay, and the range of that delay in
    /// nanoseconds. This reorders replies.
    pub late_replies: (u16, RangeInclusive<u64>),
    /// Time in nanoseconds before a caller learns that its call failed.
    pub failure_ns: RangeInclusive<u64>,
    /// Whether the link is cut, so that no messages get through.
    pub cut: bool,
}

impl Link {
    /// Returns a lossless link with 1–2 ms of delay each way. Callers learn of a failed call after
    /// 0–100 ms.
    pub fn reliable() -> Self {
        Link {
            delay_ns: MS..=2 * MS,
            bytes_per_s: None,
            lose_requests: 0,
            lose_replies: 0,
            duplicate_requests: 0,
            late_replies: (0, 0..=0),
            failure_ns: 0..=100 * MS,
            cut: false,
        }
    }

    /// Returns a link with 0–26 ms of delay each way that loses 10% of requests and 10% of replies.
    pub fn unreliable() -> Self {
        Link { delay_ns: 0..=26 * MS, lose_requests: 100, lose_replies: 100, ..Link::reliable() }
    }

    /// Returns a reliable link that delays two thirds of the replies by 200–2,200 ms.
    pub fn reordering() -> Self {
        Link { late_replies: (667, 200 * MS..=2200 * MS), ..Link::reliable() }
    }

    /// Returns the same link with a delay of exactly `ms` for every message.
    pub fn with_fixed_delay(self, ms: Ms) -> Self {
        Link { delay_ns: ms * MS..=ms * MS, ..self }
    }

    /// Returns the same link with a bandwidth of `rate` megabits per second.
    pub fn megabits(self, rate: u64) -> Self {
        Link { bytes_per_s: Some(rate * 1_000_000 / 8), ..self }
    }

    /// Returns the same link, except that callers can take up to 7 s to learn of a failed call.
    pub fn long_delays(self) -> Self {
        Link { failure_ns: 0..=7000 * MS, ..self }
    }

    /// Returns the same link, except that it duplicates `per_mille` out of every 1,000 requests.
    pub fn duplicating(self, per_mille: u16) -> Self {
        Link { duplicate_requests: per_mille, ..self }
    }
}

impl Default for Link {
    fn default() -> Self {
        Link::reliable()
    }
}

/// The links between all nodes.
#[derive(Default)]
pub(crate) struct Links {
    /// Links with custom settings; all others use `default`.
    overrides: RefCell<SortedMap<(Node, Node), Link>>,
    default: RefCell<Link>,
    /// When each direction will finish sending its queued messages; used only if `bytes_per_s` is
    /// set.
    busy_until: RefCell<SortedMap<(Node, Node), u64>>,
}

impl Links {
    /// Changes the link from one node to another, in this direction only.
    pub(crate) fn change(&self, from: Node, to: Node, change: impl FnOnce(&mut Link)) {
        let mut links = self.overrides.borrow_mut();
        change(links.get_or_insert_with((from, to), || self.default.borrow().clone()));
    }

    /// Applies these settings to every link. Links that are cut stay cut.
    pub(crate) fn change_all(&self, link: &Link) {
        *self.default.borrow_mut() = link.clone();
        for old in self.overrides.borrow_mut().values_mut() {
            *old = Link { cut: old.cut, ..link.clone() };
        }
    }

    /// Makes every link reliable and idle.
    pub(crate) fn reset(&self) {
        self.overrides.take();
        self.default.take();
        self.busy_until.take();
    }

    /// Reads the link in one direction between two nodes.
    pub(crate) fn read<T>(&self, from: Node, to: Node, read: impl FnOnce(&Link) -> T) -> T {
        match self.overrides.borrow().get(&(from, to)) {
            Some(link) => read(link),
            None => read(&self.default.borrow()),
        }
    }

    /// Queues a message on the link, behind all earlier messages. Returns the number of nanoseconds
    /// until its last byte is sent.
    pub(crate) fn enqueue(&self, from: Node, to: Node, bytes: usize, now: u64) -> u64 {
        let Some(rate) = self.read(from, to, |link| link.bytes_per_s) else { return 0 };
        let mut busy_until = self.busy_until.borrow_mut();
        let until = busy_until.get_or_default((from, to));
        let transmission_ns = bytes as u64 * 1_000_000_000 / rate.max(1);
        *until = now.max(*until) + transmission_ns;
        *until - now
    }

    pub(crate) fn is_cut(&self, from: Node, to: Node) -> bool {
        self.read(from, to, |link| link.cut)
    }
}
