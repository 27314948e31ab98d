//! Random requests over a small set of keys, so that they often hit the same key. Some requests are invalid.

use bytes::Bytes;
use fastrand::Rng;
use kv_node::etcd::messages::*;

/// Some keys are prefixes of others, and some contain the byte 0xff.
const KEYS: [&[u8]; 7] = [b"a", b"a\0", b"ab", b"b", b"ba", b"\xff", b"\xff\xff"];
/// The highest lease ID.
const MAX_LEASE_ID: i64 = 4;

/// Returns a random lease ID. One of the possible IDs is negative.
pub(crate) fn lease(chance: &mut Rng) -> i64 {
    Some(chance.i64(0..=MAX_LEASE_ID)).filter(|lease| *lease != 0).unwrap_or(-1)
}

/// Occasionally returns the empty key, which is invalid.
fn key(chance: &mut Rng) -> Bytes {
    if chance.u8(..60) == 0 { Bytes::new() } else { Bytes::from_static(KEYS[chance.usize(..KEYS.len())]) }
}

fn end(chance: &mut Rng) -> Bytes {
    match chance.u8(..6) {
        0..4 => Bytes::new(),
        4 => Bytes::from_static(&[0]),
        _ => key(chance),
    }
}

fn value(chance: &mut Rng) -> Bytes {
    Bytes::copy_from_slice(&[b'0' + chance.u8(..5)][..chance.usize(..2)])
}

/// Usually returns 0, which for most fields means "not set".
fn optional_number(chance: &mut Rng, most: i64) -> i64 {
    if chance.u8(..4) == 0 { chance.i64(-1..=most) } else { 0 }
}

fn flag(chance: &mut Rng, one_in: u8) -> bool {
    chance.u8(..one_in) == 0
}

pub(crate) fn range(chance: &mut Rng, last: i64) -> RangeRequest {
    let sort_order = chance.i32(0..3);
    RangeRequest {
        key: key(chance),
        range_end: end(chance),
        limit: optional_number(chance, 5),
        // In transactions, etcd treats a negative revision as a compacted one.
        revision: optional_number(chance, last + 1).max(0),
        sort_order,
        // Without a sort order, etcd applies the limit before sorting.
        sort_target: if sort_order != 0 && flag(chance, 2) { chance.i32(0..5) } else { 0 },
        serializable: flag(chance, 2),
        keys_only: flag(chance, 5),
        count_only: flag(chance, 8),
        min_mod_revision: optional_number(chance, last),
        max_mod_revision: optional_number(chance, last),
        min_create_revision: optional_number(chance, last),
        max_create_revision: optional_number(chance, last),
    }
}

pub(crate) fn put(chance: &mut Rng) -> PutRequest {
    let (ignore_value, ignore_lease) = (flag(chance, 8), flag(chance, 8));
    PutRequest {
        key: key(chance),
        value: if ignore_value && !flag(chance, 8) { Bytes::new() } else { value(chance) },
        lease: if ignore_lease && !flag(chance, 8) {
            0
        } else {
            if chance.bool() { 0 } else { lease(chance) }
        },
        prev_kv: chance.bool(),
        ignore_value,
        ignore_lease,
    }
}

pub(crate) fn delete(chance: &mut Rng) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key(chance), range_end: end(chance), prev_kv: chance.bool() }
}

fn compare(chance: &mut Rng, last: i64) -> Compare {
    let mut compare = Compare {
        result: chance.i32(0..4),
        target: chance.i32(0..5),
        key: key(chance),
        range_end: end(chance),
        ..Compare::default()
    };
    // Only the field that corresponds to the target may be set.
    match compare.target {
        0 => compare.version = chance.i64(0..4),
        1 => compare.create_revision = chance.i64(0..=last),
        2 => compare.mod_revision = chance.i64(0..=last),
        3 => compare.value = value(chance),
        _ => compare.lease = if flag(chance, 4) { 0 } else { lease(chance) },
    }
    compare
}

pub(crate) fn txn(chance: &mut Rng, last: i64, depth: u8) -> TxnRequest {
    let operation = |chance: &mut Rng| {
        let mut one = RequestOp::default();
        match chance.u8(..if depth < 2 { 12 } else { 10 }) {
            0..3 => one.request_range = Some(range(chance, last)),
            3..7 => one.request_put = Some(put(chance)),
            7..10 => one.request_delete_range = Some(delete(chance)),
            _ => one.request_txn = Some(txn(chance, last, depth + 1)),
        }
        one
    };
    let branch = |chance: &mut Rng| (0..chance.usize(..4)).map(|_| operation(chance)).collect();
    TxnRequest {
        compare: (0..chance.usize(..3)).map(|_| compare(chance, last)).collect(),
        success: branch(chance),
        failure: branch(chance),
    }
}

/// Returns a permission whose first key determines its end. With several that start at the same key, etcd may keep an
/// old one next to its replacement.
pub(crate) fn permission(chance: &mut Rng) -> Permission {
    const ENDS: [&[u8]; KEYS.len()] = [b"", b"ab", b"b", b"\xff", b"a", b"\0", b""];
    let which = chance.usize(..KEYS.len());
    Permission { permType: chance.i32(0..5).min(2), key: KEYS[which].into(), range_end: ENDS[which].into() }
}
