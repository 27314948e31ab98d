//! Tests the file-backed disk: synced records survive, a prefix of the unsynced ones may survive,
//! and damage is reported.

use labrpc::Disk;
use labrpc::real::{FileDisk, OpenError, run};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::fs::{self, OpenOptions};
use std::path::Path;
use std::task::{Context, Waker};
use tempfile::{TempDir, tempdir};

/// Size of a journal's header, and of a frame without its record. This pins the format.
const HEADER_BYTES: u64 = 24;
const FRAME_HEADER_BYTES: u64 = 28;

fn temp_dir() -> TempDir {
    tempdir().expect("a temporary directory can be created")
}

fn open(dir: &Path) -> FileDisk {
    FileDisk::open(dir).unwrap_or_else(|error| panic!("{error}"))
}

fn sync(disk: &FileDisk) {
    run(disk.sync()).expect("the runtime starts").expect("the disk works");
}

fn read(disk: &FileDisk) -> Vec<(u64, Vec<u8>)> {
    disk.read().expect("the disk works")
}

fn records(range: std::ops::RangeInclusive<u64>) -> Vec<(u64, Vec<u8>)> {
    range.map(|number| (number, record(number))).collect()
}

/// Returns the record with this number. Its length varies, and can be 0.
fn record(number: u64) -> Vec<u8> {
    vec![number as u8; (number * 7 % 20) as usize]
}

fn total_size(range: std::ops::RangeInclusive<u64>) -> u64 {
    range.map(|number| record(number).len() as u64).sum()
}

/// Writes records 1 to `count`, with a sync after each of them if `sync_each` is set.
fn write_records(dir: &Path, count: u64, sync_each: bool) {
    let disk = open(dir);
    for number in 1..=count {
        assert_eq!(disk.write(&record(number)), number);
        if sync_each || number == count {
            sync(&disk);
        }
    }
}

fn expect_open_error(dir: &Path, file: &str) -> OpenError {
    let error = FileDisk::open(dir).expect_err("the file is damaged");
    let text = error.to_string();
    assert!(text.contains(file) && text.contains("Replace the server with a new one"), "{text}");
    error
}

#[test]
fn records_survive_a_restart() {
    let folder = temp_dir();
    let nested = folder.path().join("not").join("made yet");
    for incarnation in 1..=4 {
        let disk = open(&nested);
        assert_eq!(disk.incarnation(), incarnation);
        let up_to = u64::from(incarnation - 1) * 3;
        assert_eq!(read(&disk), records(1..=up_to));
        for number in up_to + 1..=up_to + 3 {
            assert_eq!(disk.write(&record(number)), number);
        }
        assert_eq!(read(&disk), records(1..=up_to + 3));
        assert_eq!(disk.size(), total_size(1..=up_to + 3));
        sync(&disk);
    }
}

#[test]
fn a_torn_tail_is_truncated_at_any_byte() {
    let folder = temp_dir();
    write_records(folder.path(), 4, true);
    let journal = folder.path().join("journal");
    let original = fs::read(&journal).expect("the file exists");
    for length in HEADER_BYTES as usize..original.len() {
        for filler in [&[][..], &[0; 50], &[0xff; 50]] {
            fs::write(&journal, [&original[..length], filler].concat())
                .expect("the file can be written");
            let disk = open(folder.path());
            let mut kept_count = 0;
            let mut end = HEADER_BYTES;
            while end + FRAME_HEADER_BYTES + record(kept_count + 1).len() as u64 <= length as u64 {
                kept_count += 1;
                end += FRAME_HEADER_BYTES + record(kept_count).len() as u64;
            }
            assert_eq!(read(&disk), records(1..=kept_count), "cut at {length}");
            assert_eq!(disk.write(&record(kept_count + 1)), kept_count + 1);
            sync(&disk);
            drop(disk);
            assert_eq!(read(&open(folder.path())), records(1..=kept_count + 1), "cut at {length}");
        }
    }
}

#[test]
fn damage_to_durable_records_is_detected_at_any_byte() {
    let folder = temp_dir();
    write_records(folder.path(), 4, true);
    let journal = folder.path().join("journal");
    let original = fs::read(&journal).expect("the file exists");
    // The last record is excluded, because no later record proves that it was durable.
    let last_offset = original.len() - (FRAME_HEADER_BYTES as usize + record(4).len());
    for offset in 0..last_offset {
        let mut damaged = original.clone();
        damaged[offset] ^= 0x10;
        fs::write(&journal, &damaged).expect("the file can be written");
        expect_open_error(folder.path(), "journal");
        assert_eq!(fs::read(&journal).expect("the file exists"), damaged, "nothing is truncated");
    }
    let mut damaged = original.clone();
    damaged[HEADER_BYTES as usize] ^= 1;
    fs::write(&journal, &damaged).expect("the file can be written");
    let text = expect_open_error(folder.path(), "journal").to_string();
    assert!(
        text.contains("byte 24: record 1 is damaged, even though it was durable when record 2"),
        "{text}"
    );
}

#[test]
fn records_of_one_sync_may_reach_the_disk_in_any_order() {
    let folder = temp_dir();
    write_records(folder.path(), 2, true);
    let journal = folder.path().join("journal");
    let before = fs::metadata(&journal).expect("the file exists").len();
    let disk = open(folder.path());
    for number in 3..=6 {
        assert_eq!(disk.write(&record(number)), number);
    }
    drop(disk);
    let mut torn = fs::read(&journal).expect("the file exists");
    torn[before as usize + FRAME_HEADER_BYTES as usize] ^= 1;
    fs::write(&journal, torn).expect("the file can be written");
    let disk = open(folder.path());
    assert_eq!(read(&disk), records(1..=2));
    assert_eq!(disk.write(&record(3)), 3);
}

#[test]
fn old_records_are_dropped_after_the_next_sync() {
    let folder = temp_dir();
    write_records(folder.path(), 9, false);
    let journal = folder.path().join("journal");
    let journal_len = || fs::metadata(&journal).expect("the file exists").len();
    let disk = open(folder.path());
    let before = journal_len();
    disk.write(&record(10));
    disk.forget_before(8);
    assert_eq!(read(&disk), records(1..=10), "not before the sync");
    sync(&disk);
    assert_eq!(read(&disk), records(8..=10));
    assert!(journal_len() < before);
    assert_eq!(disk.size(), total_size(8..=10));
    assert_eq!(disk.write(&record(11)), 11);
    sync(&disk);
    drop(disk);
    let disk = open(folder.path());
    assert_eq!(read(&disk), records(8..=11));
    // Dropping records before they are synced has no effect if a crash comes first.
    disk.forget_before(11);
    drop(disk);
    let disk = open(folder.path());
    assert_eq!(read(&disk), records(8..=11));
    disk.forget_before(1000);
    sync(&disk);
    drop(disk);
    let disk = open(folder.path());
    assert_eq!((read(&disk), disk.size(), journal_len()), (vec![], 0, HEADER_BYTES));
    assert_eq!(disk.write(&record(12)), 12, "numbers continue");
}

#[test]
fn a_sync_in_flight_drops_records_only_if_nothing_has_failed() {
    for other_sync_fails in [false, true] {
        let folder = temp_dir();
        let dir = folder.path();
        write_records(dir, 4, false);
        let read_journal = || fs::read(dir.join("journal")).expect("the file exists");
        let before = read_journal();
        let disk = open(dir);

        let result = run(async {
            // Start a sync. Try again if it finishes at once.
            let mut context = Context::from_waker(Waker::noop());
            let mut in_flight = disk.sync();
            while in_flight.as_mut().poll(&mut context).is_ready() {
                in_flight = disk.sync();
            }

            // Another sync fails, because a directory has the new journal's temporary name.
            if other_sync_fails {
                let obstacle = dir.join("journal.part");
                fs::create_dir(&obstacle).expect("the directory can be created");
                disk.forget_before(2);
                disk.sync().await.expect_err("the new journal cannot be created");
                fs::remove_dir(&obstacle).expect("the directory exists");
            }
            disk.forget_before(3);
            in_flight.await
        });

        assert_eq!(result.expect("the runtime starts").is_err(), other_sync_fails);
        assert_eq!(read_journal() == before, other_sync_fails);
    }
}

#[test]
fn a_directory_can_be_opened_only_once() {
    let folder = temp_dir();
    let disk = open(folder.path());
    let error = FileDisk::open(folder.path()).expect_err("the directory is in use");
    assert!(matches!(error, OpenError::Locked(_)));
    assert!(error.to_string().contains("is in use by another process"), "{error}");
    drop(disk);
    assert_eq!(open(folder.path()).incarnation(), 2, "the rejected attempt is not counted");
}

#[test]
fn missing_or_edited_files_are_detected() {
    let folder = temp_dir();
    write_records(folder.path(), 2, true);
    let path_of = |name: &str| folder.path().join(name);
    let counter = fs::read(path_of("incarnation")).expect("the file exists");
    for text in ["", "0\n", "-1\n", "two\n", "4294967295\n"] {
        fs::write(path_of("incarnation"), text).expect("the file can be written");
        expect_open_error(folder.path(), "incarnation");
    }
    fs::remove_file(path_of("incarnation")).expect("the file exists");
    expect_open_error(folder.path(), "incarnation");
    fs::write(path_of("incarnation"), counter).expect("the file can be written");
    fs::remove_file(path_of("journal")).expect("the file exists");
    expect_open_error(folder.path(), "journal");
}

#[test]
fn an_interrupted_first_start_is_recovered() {
    let folder = temp_dir();
    drop(open(folder.path()));
    // The first start crashed between creating the two files, and the second while replacing a
    // file.
    fs::remove_file(folder.path().join("incarnation")).expect("the file exists");
    fs::write(folder.path().join("incarnation.new"), "").expect("the file can be written");
    for name in ["journal.new", "journal.part", "incarnation.part"] {
        fs::write(folder.path().join(name), "raft").expect("the file can be written");
    }
    let disk = open(folder.path());
    assert_eq!((disk.incarnation(), read(&disk)), (1, vec![]));
}

#[test]
fn a_foreign_file_is_rejected_and_unchanged() {
    let folder = temp_dir();
    let path = folder.path().join("journal");
    // The second has a valid checksum, but starts at the largest record number.
    let contents: [&[u8]; 2] =
        [b"a diary", b"raftlab1\xff\xff\xff\xff\xff\xff\xff\xff}(\xc0\x99\x987\xc6Q+"];
    for bytes in contents {
        fs::write(&path, bytes).expect("the file can be written");
        expect_open_error(folder.path(), "journal");
        assert_eq!(fs::read(&path).expect("the file exists"), bytes);
    }
}

/// Performs random writes, syncs, drops and crashes. After a crash, any part of the unsynced data
/// may remain, corrupted.
#[test]
fn random_crashes_keep_a_prefix_with_all_synced_records() {
    for seed in 0..100 {
        let folder = temp_dir();
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let journal = folder.path().join("journal");
        let mut first = 1;
        let mut last = 0;
        let mut durable = 0;
        let mut disk = open(folder.path());
        let mut synced_length = HEADER_BYTES;
        for _ in 0..60 {
            match rng.random_range(0..10) {
                0..5 => {
                    last += 1;
                    assert_eq!(disk.write(&record(last)), last);
                }
                5..7 => {
                    sync(&disk);
                    durable = last;
                    synced_length = fs::metadata(&journal).expect("the file exists").len();
                }
                7 => {
                    let cutoff = rng.random_range(first..=last + 1);
                    disk.forget_before(cutoff);
                    sync(&disk);
                    (first, durable) = (cutoff, last);
                    synced_length = fs::metadata(&journal).expect("the file exists").len();
                }
                _ => {
                    drop(disk);
                    garble(&journal, synced_length, &mut rng);
                    disk = open(folder.path());
                    let actual = read(&disk);
                    let last_kept = first - 1 + actual.len() as u64;
                    assert!(
                        (durable..=last).contains(&last_kept),
                        "seed {seed}: {durable} ≤ {last_kept} ≤ {last}"
                    );
                    assert_eq!(actual, records(first..=last_kept), "seed {seed}");
                    (last, durable) = (last_kept, last_kept);
                    synced_length = fs::metadata(&journal).expect("the file exists").len();
                }
            }
        }
    }
}

/// Corrupts everything after offset `synced_length`, as a crash might.
fn garble(journal: &Path, synced_length: u64, rng: &mut Pcg64Mcg) {
    let mut bytes = fs::read(journal).expect("the file exists");
    let length = rng.random_range(synced_length..=bytes.len() as u64) as usize;
    bytes.truncate(length);
    for _ in 0..rng.random_range(0..3) {
        if length as u64 > synced_length {
            bytes[rng.random_range(synced_length as usize..length)] = rng.random_range(0..=u8::MAX);
        }
    }
    if rng.random_range(0..3) == 0 {
        bytes.resize(length + rng.random_range(0..100), 0);
    }
    let file = OpenOptions::new().write(true).truncate(true).open(journal);
    std::io::Write::write_all(&mut file.expect("the file can be written"), &bytes)
        .expect("the file can be written");
}
