//! Random commands over a small key space, so that they often touch the same key.

use fastrand::Rng;
use kv_store::*;

/// Some keys are prefixes of others, and some contain the byte 0xff.
pub(crate) const KEYS: [&[u8]; 7] = [b"a", b"a\0", b"ab", b"b", b"ba", b"\xff", b"\xff\xff"];
pub(crate) const MAX_LEASE_ID: i64 = 4;

fn key(rng: &mut Rng) -> Bytes {
    // Occasionally returns the empty key, which is invalid.
    if rng.u8(..60) == 0 { Bytes::default() } else { KEYS[rng.usize(..KEYS.len())].into() }
}

pub(crate) fn keys(rng: &mut Rng) -> Keys {
    match rng.u8(..6) {
        0..3 => Keys::One(key(rng)),
        3 => Keys::Range(key(rng), key(rng)),
        4 => Keys::From(key(rng)),
        _ => Keys::with_prefix(&key(rng)),
    }
}

fn maybe_generate<T>(rng: &mut Rng, one_in: u8, generate: impl FnOnce(&mut Rng) -> T) -> Option<T> {
    (rng.u8(..one_in) == 0).then(|| generate(rng))
}

pub(crate) fn read(rng: &mut Rng, last: Revision) -> Read {
    let random_revision = |rng: &mut Rng| rng.i64(0..=last + 1);
    let random_field = |rng: &mut Rng| {
        let fields = [Field::Key, Field::Version, Field::Created, Field::Modified, Field::Value];
        (fields[rng.usize(..5)], rng.bool())
    };
    Read {
        keys: keys(rng),
        revision: maybe_generate(rng, 3, random_revision),
        limit: maybe_generate(rng, 3, |rng| rng.u64(1..5)),
        order: maybe_generate(rng, 3, random_field),
        modified: (
            maybe_generate(rng, 6, random_revision),
            maybe_generate(rng, 6, random_revision),
        ),
        created: (maybe_generate(rng, 6, random_revision), maybe_generate(rng, 6, random_revision)),
        without_values: rng.u8(..5) == 0,
        only_count: rng.u8(..8) == 0,
    }
}

fn compare(rng: &mut Rng, last: Revision) -> Compare {
    let relations = [Relation::Equal, Relation::Greater, Relation::Less, Relation::NotEqual];
    Compare {
        keys: keys(rng),
        is: relations[rng.usize(..4)],
        to: match rng.u8(..5) {
            0 => Operand::Version(rng.i64(0..4)),
            1 => Operand::Created(rng.i64(0..=last)),
            2 => Operand::Modified(rng.i64(0..=last)),
            3 => Operand::Value(value(rng)),
            _ => Operand::Lease(rng.i64(0..=MAX_LEASE_ID)),
        },
    }
}

fn value(rng: &mut Rng) -> Bytes {
    (&[b'0' + rng.u8(..5)][..rng.usize(..2)]).into()
}

fn operation(rng: &mut Rng, last: Revision, depth: u8) -> Operation {
    let random_operations =
        |rng: &mut Rng| (0..rng.usize(..4)).map(|_| operation(rng, last, depth + 1)).collect();
    match rng.u8(..if depth < 3 { 10 } else { 7 }) {
        0 => Operation::Read(read(rng, last)),
        1..5 => Operation::Put(Put {
            key: key(rng),
            value: (rng.u8(..8) != 0).then(|| value(rng)),
            lease: (rng.u8(..8) != 0).then(|| if rng.bool() { 0 } else { lease(rng) }),
            previous: rng.bool(),
        }),
        5..7 => Operation::Delete(Delete { keys: keys(rng), previous: rng.bool() }),
        _ => Operation::Txn(Txn {
            compare: (0..rng.usize(..3)).map(|_| compare(rng, last)).collect(),
            success: random_operations(rng),
            failure: random_operations(rng),
        }),
    }
}

/// Returns a random lease ID; one of them is negative.
fn lease(rng: &mut Rng) -> LeaseId {
    Some(rng.i64(0..=MAX_LEASE_ID)).filter(|lease| *lease != 0).unwrap_or(-1)
}

pub(crate) fn command(rng: &mut Rng, last: Revision) -> Command {
    match rng.u8(..40) {
        0 => Command::Compact(rng.i64(0..=last + 1)),
        1..6 => Command::grant(lease(rng), rng.i64(1..100)),
        6..9 => Command::Revoke(lease(rng)),
        _ => Command::Do(operation(rng, last, 0)),
    }
}
