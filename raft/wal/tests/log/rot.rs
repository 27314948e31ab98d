//! Tests bit rot and missing files, which must be either detected or harmless.

use super::server::{TestServer, open_log, options};
use raft::core::Saved;
use raft_wal::Folder;
use raft_wal::memory::MemoryDisk;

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
