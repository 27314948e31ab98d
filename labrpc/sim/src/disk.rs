//! The simulated disk. A crash preserves only a prefix of the records that were not synced.

use crate::clock::Clock;
use crate::incarnation::Incarnation;
use crate::link::MS;
use crate::random::Stream;
use labrpc::schema::Node;
use labrpc::{Disk, LocalBoxFuture};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::ops::RangeInclusive;
use std::rc::Rc;

/// Duration of a sync, in nanoseconds.
const SYNC_NS: RangeInclusive<u64> = MS / 2..=2 * MS;

/// A request to drop old records, which waits until the later ones are durable.
#[derive(Clone, Copy)]
struct Truncation {
    /// The records with lower numbers are dropped.
    first_kept: u64,
    /// The last record that must be durable first.
    after_durable: u64,
}

/// A node's records, across all its incarnations.
///
/// Every write and every completed sync is a *crash point*, numbered from 1. A test can crash the
/// node right after any of them.
pub(crate) struct SimDisk {
    clock: Rc<Clock>,
    rng: RefCell<Stream>,
    /// The records with their sequence numbers, oldest first.
    records: RefCell<VecDeque<(u64, Vec<u8>)>>,
    /// Sequence number of the last written record.
    last_written: Cell<u64>,
    /// Sequence number of the last durable record.
    last_durable: Cell<u64>,
    pending_truncation: Cell<Option<Truncation>>,
    /// The number of crash points passed so far, and the one at which a test wants a crash.
    crash_points: Cell<u64>,
    crash_at: Cell<Option<u64>>,
    crash_node: Box<dyn Fn()>,
}

impl SimDisk {
    /// Creates an empty disk. It calls `crash_node` at the crash point chosen by a test.
    pub(crate) fn new(
        clock: Rc<Clock>,
        seed: u64,
        node: Node,
        crash_node: Box<dyn Fn()>,
    ) -> Rc<Self> {
        Rc::new(SimDisk {
            clock,
            rng: RefCell::new(Stream::new(seed, &format!("disk of {node}"))),
            records: RefCell::default(),
            last_written: Cell::new(0),
            last_durable: Cell::new(0),
            pending_truncation: Cell::new(None),
            crash_points: Cell::new(0),
            crash_at: Cell::new(None),
            crash_node,
        })
    }

    /// Returns the number of crash points that the disk has passed.
    pub(crate) fn crash_points(&self) -> u64 {
        self.crash_points.get()
    }

    pub(crate) fn last_written(&self) -> u64 {
        self.last_written.get()
    }

    /// Returns whether a test has chosen a crash point.
    pub(crate) fn will_crash(&self) -> bool {
        self.crash_at.get().is_some()
    }

    /// Crashes the node right after crash point `point`; the next one is `crash_points() + 1`.
    pub(crate) fn crash_at(&self, point: u64) {
        self.crash_at.set(Some(point));
    }

    /// Discards the unsynced records, except for the first `records_to_keep`, or else a random
    /// prefix. A partially written record counts as lost, because no reader would accept it.
    pub(crate) fn crash(&self, records_to_keep: Option<u64>) {
        let unsynced = self.last_written.get() - self.last_durable.get();
        let kept_count = match records_to_keep {
            Some(records) => records.min(unsynced),
            None => self.rng.borrow_mut().draw(0..=unsynced),
        };

        let last_kept = self.last_durable.get() + kept_count;
        self.records.borrow_mut().retain(|(number, _)| *number <= last_kept);
        self.last_written.set(last_kept);
        self.last_durable.set(last_kept);
        self.pending_truncation.set(None);
        self.crash_at.set(None);
    }

    fn pass_crash_point(&self) {
        self.crash_points.set(self.crash_points.get() + 1);
        if self.crash_at.get() == Some(self.crash_points.get()) {
            (self.crash_node)();
        }
    }

    /// Completes a sync that began when `last_written` was the last record.
    fn mark_synced(&self, last_written: u64) {
        self.last_durable.set(self.last_durable.get().max(last_written));
        if let Some(Truncation { first_kept, after_durable }) = self.pending_truncation.get()
            && self.last_durable.get() >= after_durable
        {
            self.records.borrow_mut().retain(|(number, _)| *number >= first_kept);
            self.pending_truncation.set(None);
        }
        self.pass_crash_point();
    }
}

/// The disk as seen by one incarnation. Once the incarnation has ended, the handle has no effect.
pub(crate) struct DiskHandle {
    pub(crate) disk: Rc<SimDisk>,
    pub(crate) incarnation: Incarnation,
}

impl Disk for DiskHandle {
    fn write(&self, record: &[u8]) -> u64 {
        let disk = &self.disk;
        if !self.incarnation.is_alive() {
            return disk.last_written.get();
        }
        let number = disk.last_written.get() + 1;
        disk.last_written.set(number);
        disk.records.borrow_mut().push_back((number, record.to_vec()));
        disk.pass_crash_point();
        number
    }

    fn sync(&self) -> LocalBoxFuture<'static, io::Result<()>> {
        if !self.incarnation.is_alive() {
            return Box::pin(std::future::pending());
        }
        let disk = self.disk.clone();
        let last_written = disk.last_written.get();
        let duration = disk.rng.borrow_mut().draw(SYNC_NS);
        let incarnation = self.incarnation.clone();
        let sleep = disk.clock.sleep_until(disk.clock.now() + duration);
        Box::pin(async move {
            sleep.await;
            // The waiting task can outlive the crash: until it yields, or if it is the test's.
            if !incarnation.is_alive() {
                return std::future::pending().await;
            }
            disk.mark_synced(last_written);
            Ok(())
        })
    }

    fn read(&self) -> io::Result<Vec<(u64, Vec<u8>)>> {
        Ok(self.disk.records.borrow().iter().cloned().collect())
    }

    fn forget_before(&self, number: u64) {
        if self.incarnation.is_alive() {
            let after_durable = self.disk.last_written.get();
            self.disk
                .pending_truncation
                .set(Some(Truncation { first_kept: number, after_durable }));
        }
    }

    fn size(&self) -> u64 {
        self.disk.records.borrow().iter().map(|(_, record)| record.len() as u64).sum()
    }
}
