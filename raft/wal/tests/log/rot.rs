//! Tests bit rot and missing files, which must be either detected or harmless.

use super::server::{TestServer, open_log, options};
use raft::core::Saved;
use raft_wal::memory::MemoryDisk;
use raft_wal::{Descriptor, Folder, Options};
use std::collections::BTreeMap;

/// Returns a disk with several segments and two snapshots after a clean shutdown, and its contents.
fn closed_disk(seed: u64) -> (MemoryDisk, Saved) {
    let disk = MemoryDisk::new(seed);
    let mut server = TestServer::start(&disk, seed).expect("an empty disk opens");
    while server.wal.kept().older.is_none() || server.current.log.entries().len() < 10 {
        server.step().expect("the disk works");
    }
    server.sync().expect("the disk works");
    server.wal.maintain().expect("the disk works");
    server.wal.write_marker().expect("the disk works");
    let saved = open_log(&disk.copy(seed), &options()).expect("the disk opens").1;
    (disk, saved)
}

/// Returns whether a server that starts from `actual` has all the data in `expected`. It may start
/// from an older snapshot with a longer log.
fn is_equivalent(mut actual: Saved, expected: &Saved) -> bool {
    if actual.snap != expected.snap {
        let snap = expected.snap.as_ref().expect("there is a snapshot");
        actual.log.compact((snap.index, snap.term));
    }
    actual.hard == expected.hard && actual.log == expected.log
}

#[test]
fn a_flipped_bit_is_detected_or_harmless() {
    let mut detected = 0;
    let mut harmless = 0;
    for seed in 0..20 {
        let (disk, expected) = closed_disk(seed);
        for name in disk.names().expect("the file names can be read") {
            let length = disk.bytes(&name).len();
            for offset in (seed as usize % 7..length).step_by(7) {
                let copy = disk.copy(seed);
                copy.flip(&name, offset, (offset % 8) as u8);
                match open_log(&copy, &options()) {
                    Err(_) => detected += 1,
                    Ok((_, saved)) => {
                        assert!(
                            is_equivalent(saved, &expected),
                            "seed {seed}: the damage to byte {offset} of {name} was not detected"
                        );
                        assert_ne!(name, "identity", "byte {offset} has no effect");
                        harmless += 1;
                    }
                }
            }
        }
    }
    assert!(
        detected > 1000 && harmless > 1000,
        "{detected} errors detected, {harmless} without effect"
    );
}

#[test]
fn a_missing_file_is_detected_or_harmless() {
    for seed in 0..100 {
        let (disk, expected) = closed_disk(seed);
        for name in disk.names().expect("the file names can be read") {
            let copy = disk.copy(seed);
            copy.remove(&name).expect("it exists");
            if let Ok((_, saved)) = open_log(&copy, &options()) {
                assert!(
                    is_equivalent(saved, &expected),
                    "seed {seed}: the loss of {name} was not detected"
                );
            }
        }
    }
}

fn files(disk: &MemoryDisk) -> BTreeMap<String, Vec<u8>> {
    let names = disk.names().expect("the file names can be read");
    names.iter().map(|name| (name.clone(), disk.bytes(name))).collect()
}

/// Returns a copy of the disk in which one file has other contents.
fn with_file(disk: &MemoryDisk, name: &str, bytes: &[u8]) -> MemoryDisk {
    let copy = disk.copy(0);
    copy.create(name).and_then(|file| file.write_at(0, bytes)).expect("the disk has space");
    copy
}

fn assert_rejected_or_harmless(disk: &MemoryDisk, expected: &Saved, case: &str) {
    let before = files(disk);
    match open_log(disk, &options()) {
        Ok((_, saved)) => assert!(is_equivalent(saved, expected), "{case} was not detected"),
        Err(_) => assert!(files(disk) == before, "{case}: the directory has changed"),
    }
}

/// Returns a disk with a few entries in its first segment and a prepared second one, and its
/// contents.
fn young_disk() -> (MemoryDisk, Saved) {
    let disk = MemoryDisk::new(1);
    let mut server = TestServer::start(&disk, 1).expect("an empty disk opens");
    for _ in 0..3 {
        server.write_entries(2);
        server.sync().expect("the disk works");
    }
    server.wal.maintain().expect("the disk works");
    (disk, server.current)
}

#[test]
fn an_emptied_or_foreign_file_is_detected_or_harmless() {
    for seed in 0..20 {
        let (disk, expected) = closed_disk(seed);
        let foreign_files = files(&closed_disk(seed + 1).0);
        for name in files(&disk).keys() {
            for bytes in foreign_files.values().chain([&Vec::new()]) {
                let case = format!("seed {seed}: the replacement of {name}");
                assert_rejected_or_harmless(&with_file(&disk, name, bytes), &expected, &case);
            }
        }
    }
}

#[test]
fn a_truncated_file_is_detected_or_harmless() {
    let (disk, expected) = young_disk();
    for (name, bytes) in files(&disk) {
        for length in (0..bytes.len()).step_by(4) {
            let case = format!("the end of {name} at byte {length}");
            assert_rejected_or_harmless(
                &with_file(&disk, &name, &bytes[..length]),
                &expected,
                &case,
            );
        }
    }
}

#[test]
fn a_crash_after_the_segment_size_has_changed_is_not_taken_for_truncation() {
    for seed in 0..100 {
        let disk = young_disk().0.copy(seed);
        for factor in [4, 1, 8] {
            let options = Options { segment_bytes: factor * options().segment_bytes, ..options() };
            let mut server = TestServer::start(&disk, seed).expect("no synced data is lost");
            (server.wal, _) = open_log(&disk, &options).expect("the log opens");
            server.wal.maintain().expect("the disk works");
            server.write_entries(100);
            let changes = disk.state().changes;
            disk.state().crash_at = changes + 1;
            server.sync().expect_err("the power fails");
            disk.restart();
        }
        TestServer::start(&disk, seed).expect("no synced data is lost");
    }
}

#[test]
fn the_identity_from_a_failed_first_start_does_not_erase_the_log() {
    let (one_segment, entries) = young_disk();
    one_segment.remove("0000000002.segment").expect("it exists");
    for (disk, expected) in [(one_segment, entries), young_disk(), closed_disk(1)] {
        // The first seed gives the disk's own ID.
        for seed in [1, 2] {
            let full = MemoryDisk::new(seed);
            full.set_free_space(Some(1000));
            assert!(open_log(&full, &options()).is_err());
            let copy = with_file(&disk, "identity", &full.bytes("identity"));
            assert_rejected_or_harmless(&copy, &expected, "the old identity");
        }
    }
}

#[test]
fn the_loss_of_the_only_used_segment_names_that_segment() {
    let (disk, _) = young_disk();
    disk.remove("0000000001.segment").expect("it exists");
    let error = open_log(&disk, &options()).err().expect("the log is lost").to_string();
    assert!(error.contains("0000000001.segment is missing"), "{error}");
}

#[test]
fn a_spare_file_of_the_wrong_length_does_not_become_a_segment() {
    for length in [0, 100_000] {
        let disk = with_file(&young_disk().0, "free.segment", &vec![0; length]);
        let (mut wal, _) = open_log(&disk, &options()).expect("the log opens");
        wal.maintain().expect("the disk works");
        assert_eq!(disk.bytes("0000000002.segment").len() as u64, options().segment_bytes);
    }
}

#[test]
fn a_renamed_segment_is_rejected() {
    let (disk, _) = closed_disk(1);
    let names = disk.names().expect("the file names can be read");
    let segments: Vec<_> =
        names.iter().filter(|name| raft_wal::segment_number(name).is_some()).collect();
    let (first, second) = (segments[0], segments[1]);
    for (from, to) in [(first.as_str(), "x"), (second, first), ("x", second)] {
        disk.rename(from, to).expect("it exists");
    }
    let error = open_log(&disk, &options()).err().expect("the segments are swapped").to_string();
    assert!(error.contains(&format!("{first}, byte 0: the file contains segment ")), "{error}");
}

#[test]
fn a_segment_number_that_would_overflow_is_damage() {
    let disk = MemoryDisk::new(1);
    open_log(&disk, &options()).expect("an empty disk opens");
    let first = "0000000001.segment";
    let mut bytes = disk.bytes(first);
    disk.remove(first).expect("it exists");

    bytes[24..32].copy_from_slice(&u64::MAX.to_le_bytes());
    let checksum = crc32fast::hash(&bytes[..40]);
    bytes[40..44].copy_from_slice(&checksum.to_le_bytes());
    let disk = with_file(&disk, &format!("{}.segment", u64::MAX), &bytes);
    let error = open_log(&disk, &options()).err().expect("the segment is rejected").to_string();
    assert!(error.contains("the segment number is out of range"), "{error}");
}

#[test]
fn a_snapshot_offset_that_would_overflow_is_past_the_end_of_the_file() {
    let disk = MemoryDisk::new(1);
    let (wal, _) = open_log(&disk, &options()).expect("an empty disk opens");
    let descriptor = Descriptor { index: 9, term: 2, length: u64::MAX, checksum: 0, members: None };

    // The file consists of a valid header.
    let fields = descriptor.encode();
    let numbers = [1, wal.snapshots.disk(), fields.len() as u64].map(u64::to_le_bytes);
    let start = [b"raft-snp", numbers.as_flattened()].concat();
    let checksum = u64::from(crc32fast::hash(&[&start[..], &fields].concat()));
    let header = [&start[..], &checksum.to_le_bytes(), &fields].concat();
    let file = disk.create(&descriptor.file_name()).expect("the disk has space");
    file.write_at(0, &header).expect("the disk has space");

    let error = wal.snapshots.chunk(&descriptor, u64::MAX - 1, 1).expect_err("it has no data");
    assert!(error.to_string().contains("the file is truncated"), "{error}");
}

#[test]
fn a_damaged_snapshot_is_rejected() {
    let disk = MemoryDisk::new(1);
    let (wal, _) = open_log(&disk, &options()).expect("an empty disk opens");
    let state: Vec<u8> = (0..200_000_u32).map(|number| (number / 1000) as u8).collect();
    let write = |wal: &raft_wal::SteppedLog| wal.snapshots.write(9, 2, |out| out.write_all(&state));
    let descriptor = write(&wal).expect("the disk works");
    let file = disk.open(&descriptor.file_name()).expect("it exists");
    let chunk_len = 64 * 1024 + 4;
    let header_len = 4096;

    // Swap two chunks, each of which is valid on its own.
    let chunks = file.read_at(header_len, 2 * chunk_len).expect("it exists");
    let (first, second) = chunks.split_at(chunk_len as usize);
    file.write_at(header_len, &[second, first].concat()).expect("the disk has space");
    let error = wal.snapshots.read(&descriptor).expect_err("the chunks are swapped").to_string();
    assert!(error.contains("checksum mismatch in the snapshot data"), "{error}");
    file.write_at(header_len, &chunks).expect("the disk has space");
    assert_eq!(wal.snapshots.read(&descriptor).expect("the file is restored"), state);

    // The bytes between the header and the first chunk must be zero.
    disk.flip(&descriptor.file_name(), 2000, 0);
    let error = wal.snapshots.read(&descriptor).expect_err("a byte has changed").to_string();
    assert!(error.contains("the header is damaged"), "{error}");
    disk.flip(&descriptor.file_name(), 2000, 0);

    // Part of the snapshot can be read without verifying the rest.
    disk.flip(&descriptor.file_name(), (header_len + chunk_len + 5) as usize, 0);
    wal.snapshots.chunk(&descriptor, 0, 1000).expect("this part is undamaged");
    let error = wal
        .snapshots
        .chunk(&descriptor, 65_000, 1000)
        .expect_err("the range includes the damaged chunk");
    assert!(error.to_string().contains("the chunk at byte 69636 is damaged"), "{error}");

    // A file from another disk is rejected, whatever its name.
    let other = MemoryDisk::new(2);
    let (wal, _) = open_log(&other, &options()).expect("an empty disk opens");
    let copied = other.create(&descriptor.file_name()).expect("the disk has space");
    copied.write_at(0, &disk.bytes(&descriptor.file_name())).expect("the disk has space");
    let error =
        wal.snapshots.read(&descriptor).expect_err("the file belongs to another disk").to_string();
    assert!(error.contains("another disk"), "{error}");
}
