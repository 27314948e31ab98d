//! Tests how the log handles disk failures, full disks and lost snapshots.

use super::server::{TestServer, open_log, options, state_at};
use raft::core::{Change, Entry, Hard, Server, Write};
use raft_wal::Folder;
use raft_wal::memory::MemoryDisk;
use raft_wal::{Descriptor, Options};
use std::io;

#[test]
fn data_readable_after_a_failed_sync_is_rewritten_before_use() {
    let mut extra_survivors = 0;
    for seed in 0..200 {
        let disk = MemoryDisk::new(seed);
        let mut server = TestServer::start(&disk, seed).expect("an empty disk opens");
        for _ in 0..40 {
            server.step().expect("the disk works");
        }
        server.sync().expect("the disk works");
        let confirmed = server.current.clone();
        server.write_entries(3);
        disk.state().fail_sync = true;
        server.sync().expect_err("the disk fails");
        // Only the process crashes, so the page cache still returns data that is not on disk.
        let restarted =
            TestServer::start_after(&disk, seed, Some(&server)).expect("the disk works again");
        extra_survivors += u32::from(restarted.current.log != confirmed.log);
        // Now the power fails.
        disk.restart();
        let last =
            TestServer::start_after(&disk, seed, Some(&restarted)).expect("the disk works again");
        assert_eq!(last.current, restarted.current);
    }
    assert!(
        extra_survivors > 100,
        "data was readable after a failed sync in only {extra_survivors} runs"
    );
}

#[test]
fn every_sync_fails_after_a_failed_one() {
    let open_failing_log = || {
        let disk = MemoryDisk::new(1);
        let (log, _) = open_log(&disk, &options()).expect("an empty disk opens");
        disk.state().fail_sync = true;
        (disk, log)
    };
    let (disk, log) = open_failing_log();
    let results = log.sync_each_and_close(&[entry(1, 10), entry(2, 10), entry(3, 10)]);
    let errors: Vec<_> = results
        .into_iter()
        .map(|result| result.expect_err("the disk failed").to_string())
        .collect();
    assert_eq!(errors, ["input/output error"; 3]);
    let (before_failure, mut log) = open_failing_log();
    log.write(&entry(1, 10));
    log.sync().expect_err("the disk fails");
    assert_eq!(
        disk.state().changes,
        before_failure.state().changes,
        "the log wrote after the failure"
    );
}

#[test]
fn rejecting_writes_at_low_space_prevents_a_full_disk() {
    let disk = MemoryDisk::new(1);
    disk.state().capacity = 100_000;
    let options = Options { reserve_bytes: Some(30_000), ..options() };
    let (mut wal, _) = open_log(&disk, &options).expect("an empty disk opens");
    let mut index = 0;
    let mut rejected_count = 0;
    let mut snap = 0;
    for _ in 0..2000 {
        wal.maintain().expect("the disk has space for the required files");
        if wal.space().low {
            rejected_count += 1;
            // The service takes snapshots, which free disk space.
            if index > snap {
                snap = index;
                let state = state_at(1);
                let written = wal.snapshots.write(index, 1, |out| out.write_all(&state));
                let descriptor = written.expect("the reserve has space for a snapshot");
                wal.write(&Write::Snapshot(descriptor.to_snap()));
                wal.write(&Write::Compact { upto: index });
            }
            // Raft itself continues to write.
            index += 1;
            wal.write(&entry(index, 10));
        } else {
            index += 1;
            wal.write(&entry(index, 500));
        }
        wal.sync().expect("the disk has space");
        wal.rotate().expect("the disk has space");
    }
    assert!((10..1000).contains(&rejected_count), "writes were rejected {rejected_count} times");
}

#[test]
fn a_segment_grows_if_there_is_no_space_for_another() {
    let disk = MemoryDisk::new(1);
    let (mut wal, _) = open_log(&disk, &options()).expect("an empty disk opens");
    let extra_bytes = 2 * options().segment_bytes - 1;
    let used = u64::MAX - disk.free_bytes().expect("the free space is known");
    disk.state().capacity = used + extra_bytes / 2;
    for index in 1..=60 {
        wal.write(&entry(index, 50));
        wal.sync().expect("the disk has space for one more batch");
        wal.rotate().expect("the segment can grow");
    }
    let segments = disk.names().expect("the file names can be read");
    assert_eq!(segments.iter().filter(|name| name.ends_with(".segment")).count(), 1);
    assert_eq!(open_log(&disk, &options()).expect("the disk has space").1.log.last_index(), 60);
}

#[test]
fn an_exceeded_quota_is_handled_like_a_full_disk() {
    let disk = MemoryDisk::new(1);
    let (mut wal, _) = open_log(&disk, &options()).expect("an empty disk opens");
    let used = u64::MAX - disk.free_bytes().expect("the free space is known");
    // Enough space for half a segment.
    (disk.state().capacity, disk.state().quota) = (used + options().segment_bytes / 2, true);
    assert!(!wal.space().low);
    assert_eq!(wal.maintain().map_err(|error| error.kind()), Err(io::ErrorKind::QuotaExceeded));
    assert!(wal.space().low, "clients' writes must be rejected before the log needs the space");
    for index in 1..=30 {
        wal.write(&entry(index, 50));
        wal.sync().expect("the segment can grow");
        wal.rotate().expect("the log continues in the same segment");
    }
    assert_eq!(open_log(&disk, &options()).expect("the log opens").1.log.last_index(), 30);
}

#[test]
fn a_server_starts_on_a_full_disk() {
    let disk = MemoryDisk::new(1);
    let (mut wal, _) = open_log(&disk, &options()).expect("an empty disk opens");
    wal.write(&entry(1, 50));
    wal.sync().expect("the disk has space");
    wal.maintain().expect("the disk has space for the next segment");
    disk.state().capacity = u64::MAX - disk.free_bytes().expect("the free space is known");
    assert_eq!(disk.free_bytes().expect("the free space is known"), 0);
    let (mut wal, saved) = open_log(&disk, &options()).expect("the next segment frees space");
    assert_eq!(saved.log.last_index(), 1);
    wal.write(&entry(2, 50));
    wal.sync().expect("the disk has space again");
}

#[test]
fn a_server_starts_on_a_disk_that_its_unused_files_have_filled() {
    for name in ["1.new", "free.segment.new", "free.segment"] {
        let disk = MemoryDisk::new(1);
        open_log(&disk, &options()).expect("an empty disk opens");
        disk.create(name).and_then(|file| file.write_at(0, &[0; 8192])).expect("there is space");
        disk.set_free_space(Some(0));
        open_log(&disk, &options()).expect(name);
    }
}

#[test]
fn a_failed_write_to_a_snapshot_can_be_retried() {
    let state: Vec<u8> = (0..200_000_u32).map(|number| (number / 7) as u8).collect();
    for free_bytes in [0, 100_000] {
        let disk = MemoryDisk::new(1);
        let (wal, _) = open_log(&disk, &options()).expect("an empty disk opens");
        disk.set_free_space(Some(free_bytes));
        let written = wal.snapshots.write(9, 2, |out| {
            let mut rest = &state[..];
            while let Ok(length) = out.write(&rest[..10_000]) {
                rest = &rest[length..];
            }
            disk.set_free_space(None);
            out.write_all(rest)
        });
        let descriptor = written.expect("the disk has space again");
        assert!(wal.snapshots.read(&descriptor).expect("the snapshot is valid") == state);
    }
}

#[test]
fn a_server_restarts_after_its_disk_was_full() {
    for seed in 0..50 {
        let disk = MemoryDisk::new(seed);
        disk.state().capacity = 60_000 + seed * 1000;
        let mut server = TestServer::start(&disk, seed).expect("an empty disk opens");
        let error = loop {
            if let Err(error) = server.step() {
                break error;
            }
        };
        assert_eq!(error.kind(), io::ErrorKind::StorageFull, "{error}");
        disk.state().capacity = u64::MAX;
        if seed % 2 == 0 {
            disk.restart();
        }
        TestServer::start_after(&disk, seed, Some(&server)).expect("the disk has space again");
    }
}

fn entry(index: u64, bytes: usize) -> Write {
    let entries = vec![Entry { term: 1, command: Some(vec![0; bytes]) }];
    Write::Log(Change { from: index, entries })
}

/// Returns a disk with entries 1 to 90 and snapshots at indexes 30 and 60, and the snapshots' file
/// names.
fn two_snapshots() -> (MemoryDisk, Vec<String>) {
    let disk = MemoryDisk::new(1);
    let (mut wal, _) = open_log(&disk, &options()).expect("an empty disk opens");
    let mut names = Vec::new();
    for index in 1..=90 {
        wal.write(&entry(index, 200));
        if index == 30 || index == 60 {
            let written = wal.snapshots.write(index, 1, |out| out.write_all(&state_at(index)));
            let descriptor = written.expect("the disk works");
            names.push(descriptor.file_name());
            wal.write(&Write::Snapshot(descriptor.to_snap()));
            wal.write(&Write::Compact { upto: index });
        }
        wal.sync().expect("the disk works");
        wal.rotate().expect("the disk works");
        wal.maintain().expect("the disk works");
    }
    (disk, names)
}

#[test]
fn the_older_snapshot_and_the_log_replace_a_damaged_snapshot() {
    let (disk, names) = two_snapshots();
    disk.flip(&names[1], 5000, 3);
    for incarnation in 0..3 {
        let (mut wal, saved) = open_log(&disk, &options()).expect("the older snapshot is valid");
        assert_eq!(saved.log.base(), (30, 1));
        assert_eq!(saved.log.last_index(), 90 + incarnation);
        let snap = Descriptor::from_snap(&saved.snap.expect("there is a snapshot"))
            .expect("the descriptor is valid");
        assert_eq!(wal.snapshots.read(&snap).expect("the snapshot is valid"), state_at(30));
        wal.write(&entry(91 + incarnation, 200));
        wal.sync().expect("the disk works");
    }
    disk.flip(&names[0], 5000, 3);
    let error = open_log(&disk, &options()).err().expect("no snapshot is valid").to_string();
    assert!(error.contains(&names[0]), "{error}");
}

#[test]
fn a_nearly_full_disk_keeps_only_one_readable_snapshot() {
    for damaged in [false, true] {
        let (disk, names) = two_snapshots();
        let (mut wal, _) = open_log(&disk, &options()).expect("the log opens");
        wal.maintain().expect("the disk works");
        let list_files = |disk: &MemoryDisk| disk.names().expect("the file names can be read");
        let before = list_files(&disk).len();
        if damaged {
            disk.flip(&names[1], 5000, 3);
        }
        let used = u64::MAX - disk.free_bytes().expect("the free space is known");
        disk.state().capacity = used + options().segment_bytes;
        for _ in 0..3 {
            // The first call detects that the disk is nearly full.
            wal.maintain().expect("the disk works");
        }
        assert_eq!(list_files(&disk).contains(&names[0]), damaged, "{:?}", list_files(&disk));
        assert_eq!(list_files(&disk).len() == before, damaged, "{:?}", list_files(&disk));
        drop(wal);
        let (_, saved) = open_log(&disk, &options()).expect("one snapshot is valid");
        assert_eq!(
            (saved.log.base().0, saved.log.last_index()),
            (if damaged { 30 } else { 60 }, 90)
        );
    }
}

#[test]
fn a_write_that_breaks_an_invariant_is_never_stored() {
    let vote = |term, server| Write::Hard(Hard { term, vote: Some(Server(server)) });
    let older = Write::Log(Change { from: 91, entries: vec![Entry { term: 0, command: None }] });
    let writes = [vote(1, 1), vote(2, 2), entry(92, 1), entry(60, 1), older];
    for write in writes.map(Some).into_iter().chain([None]) {
        let (disk, _) = two_snapshots();
        let (mut wal, _) = open_log(&disk, &options()).expect("the log opens");
        wal.write(&vote(2, 1));
        wal.sync().expect("the disk works");
        match &write {
            Some(write) => _ = wal.write(write),
            None => wal.commit(91),
        }
        assert!(wal.sync().is_err(), "{write:?}");
        let (_, saved) = open_log(&disk, &options()).expect("the log is intact");
        assert_eq!((Write::Hard(saved.hard), saved.log.last_index()), (vote(2, 1), 90));
    }
}

#[test]
fn a_missing_snapshot_is_rejected() {
    let disk = MemoryDisk::new(1);
    let (mut wal, _) = open_log(&disk, &options()).expect("an empty disk opens");
    let descriptor = Descriptor { index: 5, term: 1, length: 10, checksum: 1, members: None };
    wal.write(&Write::Snapshot(descriptor.to_snap()));
    let error = wal.sync().expect_err("the snapshot was never written").to_string();
    assert!(error.contains("must be written or received"), "{error}");
    let (_, saved) = open_log(&disk, &options()).expect("the log does not refer to the snapshot");
    assert_eq!(saved.snap, None);
}

#[test]
fn an_interrupted_transfer_resumes() {
    let disk = MemoryDisk::new(1);
    let (wal, _) = open_log(&disk, &options()).expect("an empty disk opens");
    let state: Vec<u8> = (0..300_000_u32).map(|number| (number / 7) as u8).collect();
    let sent = wal.snapshots.write(9, 2, |out| out.write_all(&state)).expect("the disk works");
    let other = MemoryDisk::new(2);
    let (receiver, _) = open_log(&other, &options()).expect("an empty disk opens");
    for part in 1..=3 {
        // The connection breaks after every 100,000 bytes.
        let mut incoming_snapshot = receiver.snapshots.receive(&sent).expect("the disk works");
        assert!(
            incoming_snapshot.offset() >= (part - 1) * 65_536,
            "{}",
            incoming_snapshot.offset()
        );
        while incoming_snapshot.offset() < part * 100_000 {
            let chunk =
                wal.snapshots.chunk(&sent, incoming_snapshot.offset(), 10_000).expect("it exists");
            incoming_snapshot.append(&chunk).expect("the disk works");
        }
        if part == 3 {
            incoming_snapshot.finish().expect("the transfer is complete");
        }
    }
    assert_eq!(receiver.snapshots.read(&sent).expect("it exists"), state);
    assert!(
        other
            .names()
            .expect("the file names can be read")
            .iter()
            .all(|name| !name.ends_with(".part"))
    );

    // Data with a bad checksum is rejected, and the next transfer starts over.
    let corrupt = Descriptor { checksum: 1, ..sent.clone() };
    let mut incoming_snapshot = receiver.snapshots.receive(&corrupt).expect("the disk works");
    incoming_snapshot.append(&state).expect("the disk works");
    incoming_snapshot.finish().expect_err("the checksum differs");
    assert_eq!(receiver.snapshots.receive(&corrupt).expect("the disk works").offset(), 0);

    // The same applies to a file that could not be synced: it may be readable now but missing after
    // a power failure.
    let third_disk = MemoryDisk::new(3);
    let (receiver, _) = open_log(&third_disk, &options()).expect("an empty disk opens");
    let mut incoming_snapshot = receiver.snapshots.receive(&sent).expect("the disk works");
    incoming_snapshot.append(&state).expect("the disk works");
    third_disk.state().fail_sync = true;
    incoming_snapshot.finish().expect_err("the disk failed");
    assert_eq!(receiver.snapshots.receive(&sent).expect("the disk works").offset(), 0);
}
