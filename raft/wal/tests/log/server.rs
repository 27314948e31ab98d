//! A simulated server that performs random operations on its log, as Raft would, and tracks which
//! states are possible after a crash.

use raft::core::{Change, Entry, Hard, Index, Saved, Server, Term, Write};
use raft::storage::{apply, durable};
use raft_wal::memory::MemoryDisk;
use raft_wal::segment::{HEAD, Segment, SegmentHeader};
use raft_wal::{
    Folder, Identity, MIN_SEGMENT_BYTES, OpenError, Options, SteppedLog, segment_number,
};
use rand::{Rng, RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

pub(crate) fn identity() -> Identity {
    Identity { cluster: "test".to_owned(), server: Server(1) }
}

pub(crate) fn options() -> Options {
    Options { segment_bytes: MIN_SEGMENT_BYTES, ..Options::default() }
}

/// Normalizes a state for comparison by removing the entries that the snapshot covers.
fn normalize(mut saved: Saved) -> Saved {
    if let Some(snap) = &saved.snap {
        saved.log.compact((snap.index, snap.term));
    }
    saved
}

pub(crate) fn open_log(
    disk: &MemoryDisk,
    options: &Options,
) -> Result<(SteppedLog, Saved), OpenError> {
    SteppedLog::open(Arc::new(disk.clone()), &identity(), options)
}

/// A server with a log, and all the states that it could recover to after a crash.
pub(crate) struct TestServer {
    pub(crate) wal: SteppedLog,
    pub(crate) random: Pcg64Mcg,
    /// The state after all writes.
    pub(crate) current: Saved,
    /// The state at the last completed sync (or at startup, if syncs are disabled) and after each
    /// subsequent write.
    possible_states: Vec<Saved>,
    /// The committed entries, except those installed from a snapshot.
    committed: BTreeMap<Index, Entry>,
    commit: Index,
    term: Term,
}

impl TestServer {
    pub(crate) fn start(disk: &MemoryDisk, seed: u64) -> Result<TestServer, OpenError> {
        TestServer::start_after(disk, seed, None)
    }

    /// Restarts the crashed server `before` and checks the recovered state.
    pub(crate) fn start_after(
        disk: &MemoryDisk,
        seed: u64,
        before: Option<&TestServer>,
    ) -> Result<TestServer, OpenError> {
        TestServer::start_with(disk, seed, before, true)
    }

    /// Like [`start_after`](TestServer::start_after), but syncs can be disabled.
    pub(crate) fn start_with(
        disk: &MemoryDisk,
        seed: u64,
        before: Option<&TestServer>,
        fsync: bool,
    ) -> Result<TestServer, OpenError> {
        let (wal, saved) = open_log(disk, &Options { fsync, ..options() })?;
        let commit = wal.committed().max(saved.log.base().0);
        let mut committed = BTreeMap::new();
        if let Some(before) = before {
            let possible_states =
                before.possible_states.iter().cloned().map(normalize).collect::<Vec<_>>();
            assert!(
                possible_states.contains(&saved),
                "recovered\n{saved:?}\nbut expected one of\n{possible_states:#?}"
            );
            committed = before.committed.clone();
            committed.retain(|index, _| *index <= commit);
            for (index, entry) in committed.range(saved.log.base().0 + 1..) {
                assert_eq!(
                    saved.log.entry(*index),
                    Some(entry),
                    "the log contains a different entry {index} than the one committed"
                );
            }
        }
        assert_eq!(wal.durable(), durable(&saved));
        check_segments(disk);
        if let Some(snap) = &saved.snap {
            let state = wal
                .snapshots
                .read(&raft_wal::Descriptor::from_snap(snap).expect("the descriptor is valid"));
            assert_eq!(state.expect("the snapshot was checked"), state_at(snap.index));
        }
        let term = saved.hard.term.max(saved.log.last_term()).max(1);
        let now = saved.clone();
        let possible_states = vec![saved];
        let random = Pcg64Mcg::seed_from_u64(seed);
        Ok(TestServer { wal, random, current: now, possible_states, committed, commit, term })
    }

    fn write(&mut self, write: Write) {
        apply(&mut self.current, &write);
        let result = self.wal.write(&write);
        if !matches!(write, Write::Snapshot(_)) {
            assert_eq!(result, durable(&self.current), "after {write:?}");
        }
        self.possible_states.push(self.current.clone());
    }

    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.wal.sync()?;
        if self.wal.is_fsync_enabled() {
            self.possible_states = vec![self.current.clone()];
        }
        Ok(())
    }

    /// Performs a random operation that Raft might perform.
    pub(crate) fn step(&mut self) -> io::Result<()> {
        let last = self.current.log.last_index();
        match self.random.random_range(0..16) {
            0 => {
                self.term += 1;
                let vote = self.random.random_bool(0.5).then_some(Server(2));
                self.write(Write::Hard(Hard { term: self.term, vote }));
            }
            1..=5 => self.append(last + 1),
            6 => {
                self.term += 1;
                let from = self.random.random_range(self.commit.min(last)..=last) + 1;
                self.append(from);
            }
            7 => {
                let commit = self.random.random_range(self.commit.min(last)..=last);
                for index in self.commit + 1..=commit {
                    self.committed
                        .extend(self.current.log.entry(index).map(|entry| (index, entry.clone())));
                }
                self.commit = commit;
                self.wal.commit(commit);
            }
            8 => self.snapshot()?,
            9 => self.receive()?,
            10 => self.wal.maintain()?,
            11 => self.wal.write_marker()?,
            _ => {
                self.sync()?;
                self.wal.rotate()?;
            }
        }
        Ok(())
    }

    /// Appends `count` entries.
    pub(crate) fn write_entries(&mut self, count: usize) {
        let entries = vec![Entry { term: self.term, command: Some(vec![1; 100]) }; count];
        self.write(Write::Log(Change { from: self.current.log.last_index() + 1, entries }));
    }

    fn append(&mut self, from: Index) {
        let mut entries = Vec::new();
        for _ in 0..self.random.random_range(0..5) {
            let length =
                if self.random.random_bool(0.02) { 9000 } else { self.random.random_range(0..300) };
            let mut command = vec![0; length];
            self.random.fill_bytes(&mut command);
            let command = self.random.random_bool(0.9).then_some(command);
            entries.push(Entry { term: self.term, command });
        }
        self.write(Write::Log(Change { from, entries }));
    }

    /// Takes a snapshot of the server's own state.
    fn snapshot(&mut self) -> io::Result<()> {
        let base = self.current.log.base().0;
        if self.commit <= base {
            return Ok(());
        }
        let index = self.random.random_range(base..self.commit) + 1;
        let term = self.current.log.term_at(index).expect("the log contains the index");
        let state = state_at(index);
        let descriptor = self.wal.snapshots.write(index, term, |out| out.write_all(&state))?;
        self.write(Write::Snapshot(descriptor.to_snap()));
        self.write(Write::Compact { upto: index });
        Ok(())
    }

    /// Receives a snapshot from a leader that is ahead or has a different log.
    fn receive(&mut self) -> io::Result<()> {
        let index = self.commit + self.random.random_range(1..20);
        let state = state_at(index);
        let length = state.len() as u64;
        let checksum = crc32fast::hash(&state);
        let descriptor =
            raft_wal::Descriptor { index, term: self.term, length, checksum, members: None };
        let mut incoming_snapshot = self.wal.snapshots.receive(&descriptor)?;
        incoming_snapshot.append(&state[incoming_snapshot.offset() as usize..])?;
        incoming_snapshot.finish()?;
        self.commit = index;
        self.write(Write::Snapshot(descriptor.to_snap()));
        self.write(Write::Compact { upto: index });
        Ok(())
    }
}

/// Checks that no segment contains a batch that could later be mistaken for the continuation of the
/// log.
fn check_segments(disk: &MemoryDisk) {
    for (name, number) in
        disk.names().iter().flatten().filter_map(|name| Some((name, segment_number(name)?)))
    {
        let bytes = disk.bytes(name);
        let salt = SegmentHeader::decode(&bytes).expect("every segment has a head").salt;
        let segment = Segment { number, salt, bytes };
        let mut end = HEAD;
        while let Some(batch) = segment.batch_at(end) {
            end = batch.end;
        }
        assert_eq!(
            segment.batches_after(end).next(),
            None,
            "{name} contains batches after the end of the log"
        );
    }
}

/// Returns the service's state at an index.
pub(crate) fn state_at(index: Index) -> Vec<u8> {
    index.to_le_bytes().repeat(1 + index as usize * 37 % 400)
}
