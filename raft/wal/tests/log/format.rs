//! Tests the file formats: data round-trips, and no input makes a decoder panic.

use raft::core::{Hard, Membership, Server};
use raft_wal::record::{KeptSnapshots, Record, Records};
use raft_wal::recover::recover;
use raft_wal::recovery::Recovery;
use raft_wal::replay::Replay;
use raft_wal::segment::{BATCH_HEADER_BYTES, Batch, HEAD, Segment, SegmentHeader, seal};
use raft_wal::{Descriptor, Fault};
use rand::{Rng, RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;

fn random_number(random: &mut Pcg64Mcg) -> u64 {
    // Small and near-maximum values are the most likely to reveal bugs.
    [random.random_range(0..5), random.random(), u64::MAX - random.random_range(0..2)]
        [random.random_range(0..3)]
}

fn random_record<'a>(random: &mut Pcg64Mcg, command: &'a [u8]) -> Record<'a> {
    let index = random_number(random);
    let term = random_number(random);
    let members = (0..random.random_range(1..6)).map(Server);
    let members = random.random_bool(0.5).then(|| Membership::of(members).into());
    let length = random_number(random);
    let checksum = random.random();
    let descriptor = Descriptor { index, term, length, checksum, members };
    match random.random_range(0..8) {
        0 => Record::SegmentStart { index, term },
        1 => Record::Hard(Hard {
            term,
            vote: random.random_bool(0.5).then_some(Server(random.random())),
        }),
        2 => Record::Entry { index, term, command: Some(command) },
        3 => Record::Entry { index, term, command: None },
        4 => Record::Truncate { from: index },
        5 => Record::Snapshots(KeptSnapshots {
            newest: Some(descriptor.clone()),
            older: random.random_bool(0.5).then_some(descriptor),
        }),
        6 => Record::Reset { index, term },
        _ => Record::Continues,
    }
}

#[test]
fn records_round_trip() {
    let random = &mut Pcg64Mcg::seed_from_u64(1);
    for _ in 0..2000 {
        let command = vec![7; random.random_range(0..50)];
        let records: Vec<_> = (0..5).map(|_| random_record(random, &command)).collect();
        let mut bytes = Vec::new();
        for record in &records {
            record.encode(&mut bytes);
        }
        assert_eq!(Records(&bytes).collect::<Result<Vec<_>, _>>().as_ref(), Ok(&records));
        // A truncated batch produces an error or fewer records, but never a panic.
        let decoded_count =
            Records(&bytes[..random.random_range(0..bytes.len())]).flatten().count();
        assert!(decoded_count < records.len());
        // Records with a valid checksum may still be inconsistent.
        let mut replay = Replay::default();
        if records.into_iter().try_for_each(|record| replay.apply(record)).is_ok() {
            let _ = replay.finish(|_| Ok(()), |_| {});
        }
    }
}

#[test]
fn inconsistent_records_are_rejected() {
    let entry_at = |index| Record::Entry { index, term: 1, command: None };
    let start_at = |index| Record::SegmentStart { index, term: 1 };
    let first_rejected = |records: &[Record<'_>]| {
        let mut replay = Replay::default();
        records.iter().position(|record| replay.apply(record.clone()).is_err())
    };
    assert_eq!(
        first_rejected(&[
            start_at(5),
            entry_at(6),
            entry_at(7),
            entry_at(6),
            entry_at(3),
            entry_at(4),
            start_at(4)
        ]),
        None
    );
    assert_eq!(first_rejected(&[start_at(5), entry_at(6), entry_at(8)]), Some(2));
    assert_eq!(first_rejected(&[start_at(5), entry_at(6), Record::Truncate { from: 8 }]), Some(2));
    assert_eq!(first_rejected(&[start_at(5), entry_at(6), start_at(7)]), Some(2));
    assert_eq!(first_rejected(&[start_at(5), entry_at(0)]), Some(1));
}

#[test]
fn records_of_a_newer_version_are_reported_as_such() {
    assert_eq!(Records(&[9]).next(), Some(Err(Fault::Newer)));
    assert_eq!(Descriptor::decode(&[1, 2, 3]), Err(Fault::Newer));
}

#[test]
fn batch_numbers_that_would_overflow_are_damage() {
    for (number, durable) in [(u64::MAX, 0), (1, u64::MAX), (u64::MAX - 1, u64::MAX - 2)] {
        let mut batch = vec![0; BATCH_HEADER_BYTES];
        seal(&mut batch, 7, number, durable, 0);
        let segment = Segment { number: 1, salt: 7, bytes: [vec![0; HEAD], batch].concat() };
        let result = recover([segment].into_iter(), &mut Recovery::new(&mut |_, _| Ok(())));
        let fault = result.expect_err("the batch is rejected").what;
        assert_eq!(fault, "a batch number is out of range".into(), "{number}, {durable}");
    }
}

#[test]
fn random_bytes_are_rejected_without_a_panic() {
    let random = &mut Pcg64Mcg::seed_from_u64(2);
    let mut batches = 0;
    for _ in 0..2000 {
        let salt = random.random();
        let mut segment = Segment { number: 1, salt, bytes: vec![0; HEAD + 2000] };
        random.fill_bytes(&mut segment.bytes);
        let _ = SegmentHeader::decode(&segment.bytes);
        for offset in [0, 8, 160, 1992] {
            // Data that starts with the right salt must still pass all the other checks.
            segment.bytes[HEAD + offset..HEAD + offset + 8].copy_from_slice(&salt.to_le_bytes());
        }
        let length = [0, 100, u64::MAX][random.random_range(0..3)];
        segment.bytes[HEAD + 32..HEAD + 40].copy_from_slice(&u64::to_le_bytes(length));
        assert!(
            recover([segment.clone()].into_iter(), &mut Recovery::new(&mut |_, _| Ok(()))).is_err()
        );
        // Random records with a correct checksum are either rejected or valid.
        let mut batch = vec![0; BATCH_HEADER_BYTES + random.random_range(0..100)];
        random.fill_bytes(&mut batch);
        seal(&mut batch, salt, 1, 0, 0);
        segment.bytes[HEAD..HEAD + batch.len()].copy_from_slice(&batch);
        let mut replay = Replay::default();
        let mut on_batch = |_: &Segment, batch: &Batch<'_>| {
            batches += 1;
            Records(batch.records).try_for_each(|record| replay.apply(record?))
        };
        let mut log = Recovery::new(&mut on_batch);
        assert!(recover([segment].into_iter(), &mut log).is_err() || log.tail.next == 2);
    }
    assert_eq!(batches, 2000);
}
