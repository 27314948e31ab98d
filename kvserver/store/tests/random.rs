//! Random commands over a small key space, so that they often touch the same key.

use fastrand::Rng;
use kv_store::*;

/// Some keys are prefixes of others, and some contain the byte 0xff.
pub(crate) const KEYS: [&[u8]; 7] = [b"a", b"a\0", b"ab", b"b", b"ba", b"\xff", b"\xff\xff"];
pub(crate) const LEASES: i64 = 4;

fn key(chance: &mut Rng) -> Bytes {
    // Occasionally returns the empty key, which is invalid.
    if chance.u8(..60) == 0 { Bytes::default() } else { KEYS[chance.usize(..KEYS.len())].into() }
}

pub(crate) fn keys(chance: &mut Rng) -> Keys {
    match chance.u8(..6) {
        0..3 => Keys::One(key(chance)),
        3 => Keys::Range(key(chance), key(chance)),
        4 => Keys::From(key(chance)),
        _ => Keys::with_prefix(&key(chance)),
    }
}

fn maybe<T>(chance: &mut Rng, one_in: u8, make: impl FnOnce(&mut Rng) -> T) -> Option<T> {
    (chance.u8(..one_in) == 0).then(|| make(chance))
}

pub(crate) fn read(chance: &mut Rng, last: Revision) -> Read {
    let revision = |chance: &mut Rng| chance.i64(0..=last + 1);
    let field = |chance: &mut Rng| {
        let fields = [Field::Key, Field::Version, Field::Created, Field::Modified, Field::Value];
        (fields[chance.usize(..5)], chance.bool())
    };
    Read {
        keys: keys(chance),
        revision: maybe(chance, 3, revision),
        limit: maybe(chance, 3, |chance| chance.u64(1..5)),
        order: maybe(chance, 3, field),
        modified: (maybe(chance, 6, revision), maybe(chance, 6, revision)),
        created: (maybe(chance, 6, revision), maybe(chance, 6, revision)),
        without_values: chance.u8(..5) == 0,
        only_count: chance.u8(..8) == 0,
    }
}

fn compare(chance: &mut Rng, last: Revision) -> Compare {
    let relations = [Relation::Equal, Relation::Greater, Relation::Less, Relation::NotEqual];
    Compare {
        keys: keys(chance),
        is: relations[chance.usize(..4)],
        to: match chance.u8(..5) {
            0 => Operand::Version(chance.i64(0..4)),
            1 => Operand::Created(chance.i64(0..=last)),
            2 => Operand::Modified(chance.i64(0..=last)),
            3 => Operand::Value(value(chance)),
            _ => Operand::Lease(chance.i64(0..=LEASES)),
        },
    }
}

fn value(chance: &mut Rng) -> Bytes {
    (&[b'0' + chance.u8(..5)][..chance.usize(..2)]).into()
}

fn operation(chance: &mut Rng, last: Revision, depth: u8) -> Operation {
    let list =
        |chance: &mut Rng| (0..chance.usize(..4)).map(|_| operation(chance, last, depth + 1)).collect();
    match chance.u8(..if depth < 3 { 10 } else { 7 }) {
        0 => Operation::Read(read(chance, last)),
        1..5 => Operation::Put(Put {
            key: key(chance),
            value: (chance.u8(..8) != 0).then(|| value(chance)),
            lease: (chance.u8(..8) != 0).then(|| if chance.bool() { 0 } else { lease(chance) }),
            previous: chance.bool(),
        }),
        5..7 => Operation::Delete(Delete { keys: keys(chance), previous: chance.bool() }),
        _ => Operation::Txn(Txn {
            compare: (0..chance.usize(..3)).map(|_| compare(chance, last)).collect(),
            success: list(chance),
            failure: list(chance),
        }),
    }
}

/// Returns a random lease ID; one of them is negative.
fn lease(chance: &mut Rng) -> LeaseId {
    Some(chance.i64(0..=LEASES)).filter(|lease| *lease != 0).unwrap_or(-1)
}

pub(crate) fn command(chance: &mut Rng, last: Revision) -> Command {
    match chance.u8(..40) {
        0 => Command::Compact(chance.i64(0..=last + 1)),
        1..6 => Command::grant(lease(chance), chance.i64(1..100)),
        6..9 => Command::Revoke(lease(chance)),
        _ => Command::Do(operation(chance, last, 0)),
    }
}
