//! Random requests over a small set of keys, so that they often hit the same key. Some requests are
//! invalid.

use bytes::Bytes;
use fastrand::Rng;
use kv_node::etcd::messages::*;

/// Some keys are prefixes of others, and some contain the byte 0xff.
const KEYS: [&[u8]; 7] = [b"a", b"a\0", b"ab", b"b", b"ba", b"\xff", b"\xff\xff"];
/// The highest lease ID.
const MAX_LEASE_ID: i64 = 4;

/// Returns a random lease ID. One of the possible IDs is negative.
pub(crate) fn lease(rng: &mut Rng) -> i64 {
    Some(rng.i64(0..=MAX_LEASE_ID)).filter(|lease| *lease != 0).unwrap_or(-1)
}

/// Occasionally returns the empty key, which is invalid.
fn key(rng: &mut Rng) -> Bytes {
    if rng.u8(..60) == 0 { Bytes::new() } else { Bytes::from_static(KEYS[rng.usize(..KEYS.len())]) }
}

fn end(rng: &mut Rng) -> Bytes {
    match rng.u8(..6) {
        0..4 => Bytes::new(),
        4 => Bytes::from_static(&[0]),
        _ => key(rng),
    }
}

fn value(rng: &mut Rng) -> Bytes {
    Bytes::copy_from_slice(&[b'0' + rng.u8(..5)][..rng.usize(..2)])
}

/// Usually returns 0, which for most fields means "not set".
fn optional_number(rng: &mut Rng, max: i64) -> i64 {
    if rng.u8(..4) == 0 { rng.i64(-1..=max) } else { 0 }
}

fn flag(rng: &mut Rng, one_in: u8) -> bool {
    rng.u8(..one_in) == 0
}

pub(crate) fn range(rng: &mut Rng, last: i64) -> RangeRequest {
    let sort_order = rng.i32(0..3);
    RangeRequest {
        key: key(rng),
        range_end: end(rng),
        limit: optional_number(rng, 5),
        // In transactions, etcd treats a negative revision as a compacted one.
        revision: optional_number(rng, last + 1).max(0),
        sort_order,
        // Without a sort order, etcd applies the limit before sorting.
        sort_target: if sort_order != 0 && flag(rng, 2) { rng.i32(0..5) } else { 0 },
        serializable: flag(rng, 2),
        keys_only: flag(rng, 5),
        count_only: flag(rng, 8),
        min_mod_revision: optional_number(rng, last),
        max_mod_revision: optional_number(rng, last),
        min_create_revision: optional_number(rng, last),
        max_create_revision: optional_number(rng, last),
    }
}

pub(crate) fn put(rng: &mut Rng) -> PutRequest {
    let ignore_value = flag(rng, 8);
    let ignore_lease = flag(rng, 8);
    PutRequest {
        key: key(rng),
        value: if ignore_value && !flag(rng, 8) { Bytes::new() } else { value(rng) },
        lease: if ignore_lease && !flag(rng, 8) {
            0
        } else {
            if rng.bool() { 0 } else { lease(rng) }
        },
        prev_kv: rng.bool(),
        ignore_value,
        ignore_lease,
    }
}

pub(crate) fn delete(rng: &mut Rng) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key(rng), range_end: end(rng), prev_kv: rng.bool() }
}

fn compare(rng: &mut Rng, last: i64) -> Compare {
    let mut compare = Compare {
        result: rng.i32(0..4),
        target: rng.i32(0..5),
        key: key(rng),
        range_end: end(rng),
        ..Compare::default()
    };
    // Only the field that corresponds to the target may be set.
    match compare.target {
        0 => compare.version = rng.i64(0..4),
        1 => compare.create_revision = rng.i64(0..=last),
        2 => compare.mod_revision = rng.i64(0..=last),
        3 => compare.value = value(rng),
        _ => compare.lease = if flag(rng, 4) { 0 } else { lease(rng) },
    }
    compare
}

pub(crate) fn txn(rng: &mut Rng, last: i64, depth: u8) -> TxnRequest {
    let operation = |rng: &mut Rng| {
        let mut operation = RequestOp::default();
        match rng.u8(..if depth < 2 { 12 } else { 10 }) {
            0..3 => operation.request_range = Some(range(rng, last)),
            3..7 => operation.request_put = Some(put(rng)),
            7..10 => operation.request_delete_range = Some(delete(rng)),
            _ => operation.request_txn = Some(txn(rng, last, depth + 1)),
        }
        operation
    };
    let random_branch = |rng: &mut Rng| (0..rng.usize(..4)).map(|_| operation(rng)).collect();
    TxnRequest {
        compare: (0..rng.usize(..3)).map(|_| compare(rng, last)).collect(),
        success: random_branch(rng),
        failure: random_branch(rng),
    }
}

/// Returns a permission whose first key determines its end. With several that start at the same
/// key, etcd may keep an old one next to its replacement.
pub(crate) fn permission(rng: &mut Rng) -> Permission {
    const RANGE_ENDS: [&[u8]; KEYS.len()] = [b"", b"ab", b"b", b"\xff", b"a", b"\0", b""];
    let index = rng.usize(..KEYS.len());
    Permission {
        permType: rng.i32(0..5).min(2),
        key: KEYS[index].into(),
        range_end: RANGE_ENDS[index].into(),
    }
}
