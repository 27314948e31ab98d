//! Converts etcd requests to store operations, and store responses to etcd messages.
//!
//! Requests that etcd rejects before accessing its store are rejected here too, using the same
//! validation order.

use crate::etcd::messages::{
    Compare, DeleteRangeRequest, KeyValue, Permission, PutRequest, RangeRequest, RequestOp,
    TxnRequest,
};
use crate::etcd::status::Status;
use bytes::Bytes;
use kv_store::auth::{self, Access};
use kv_store::{
    CommandError, Delete, Field, Keys, Operand, Operation, Pair, Put, Read, Relation, Revision, Txn,
};

// The values of etcd's enumerations. `messages.rs` has their names.
const SORT_DESCEND: i32 = 2;
const SORT_BY_VERSION: i32 = 1;
const SORT_BY_CREATE: i32 = 2;
const SORT_BY_MOD: i32 = 3;
const SORT_BY_VALUE: i32 = 4;
const COMPARE_GREATER: i32 = 1;
const COMPARE_LESS: i32 = 2;
const COMPARE_NOT_EQUAL: i32 = 3;
const TARGET_CREATE: i32 = 1;
const TARGET_MOD: i32 = 2;
const TARGET_VALUE: i32 = 3;
const TARGET_LEASE: i32 = 4;

/// Returns the keys in a range. An empty `end` selects a single key, and `\0` selects all keys from
/// `key` onwards.
pub(crate) fn parse_keys(key: &[u8], end: &[u8]) -> Keys {
    match end {
        [] => Keys::One(key.into()),
        [0] => Keys::From(key.into()),
        end => Keys::Range(key.into(), end.into()),
    }
}

/// The kinds of access, in the order of their numbers.
const ACCESS_TYPES: [Access; 3] = [Access::Read, Access::Write, Access::ReadWrite];

/// Converts a permission from etcd's format. Returns `None` for an unknown kind of access.
pub(crate) fn parse_permission(permission: &Permission) -> Option<auth::Permission> {
    let access = *ACCESS_TYPES.get(usize::try_from(permission.permType).ok()?)?;
    Some(auth::Permission { access, keys: parse_keys(&permission.key, &permission.range_end) })
}

/// Converts a permission to etcd's format.
pub(crate) fn permission_message(
    auth::Permission { access, keys }: &auth::Permission,
) -> Permission {
    let range_end = match keys {
        Keys::One(_) => Bytes::new(),
        Keys::Range(_, end) => Bytes::from_owner(end.clone()),
        Keys::From(_) => Bytes::from_static(&[0]),
    };
    let number = ACCESS_TYPES.iter().position(|kind| kind == access).unwrap_or_default() as i32;
    Permission { permType: number, key: Bytes::from_owner(keys.first().clone()), range_end }
}

fn required_keys(key: &[u8], end: &[u8]) -> Result<Keys, Status> {
    if key.is_empty() { Err(CommandError::NoKey.into()) } else { Ok(parse_keys(key, end)) }
}

/// Converts a range request to a store read.
pub(crate) fn parse_range(range: &RangeRequest) -> Result<Read, Status> {
    // Protobuf cannot tell a missing number from 0, so 0 means that there is no bound.
    let non_zero = |revision: Revision| if revision == 0 { None } else { Some(revision) };
    let field = match range.sort_target {
        SORT_BY_VERSION => Field::Version,
        SORT_BY_CREATE => Field::Created,
        SORT_BY_MOD => Field::Modified,
        SORT_BY_VALUE => Field::Value,
        _ => Field::Key,
    };
    let is_descending = range.sort_order == SORT_DESCEND;
    // The store returns pairs in ascending key order anyway.
    let needs_sorting = field != Field::Key || is_descending;

    Ok(Read {
        keys: required_keys(&range.key, &range.range_end)?,
        revision: if range.revision > 0 { Some(range.revision) } else { None },
        limit: if range.limit > 0 { Some(range.limit.unsigned_abs()) } else { None },
        order: if needs_sorting { Some((field, is_descending)) } else { None },
        modified: (non_zero(range.min_mod_revision), non_zero(range.max_mod_revision)),
        created: (non_zero(range.min_create_revision), non_zero(range.max_create_revision)),
        without_values: range.keys_only,
        only_count: range.count_only,
    })
}

pub(crate) fn parse_put(put: &PutRequest) -> Result<Operation, Status> {
    if put.key.is_empty() {
        return Err(CommandError::NoKey.into());
    }
    if put.ignore_value && !put.value.is_empty() {
        return Err(Status::invalid("etcdserver: value is provided"));
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(Status::invalid("etcdserver: lease is provided"));
    }

    Ok(Operation::Put(Put {
        key: (&put.key).into(),
        value: if put.ignore_value { None } else { Some((&put.value).into()) },
        lease: if put.ignore_lease { None } else { Some(put.lease) },
        previous: put.prev_kv,
    }))
}

pub(crate) fn parse_delete(delete: &DeleteRangeRequest) -> Result<Operation, Status> {
    let keys = required_keys(&delete.key, &delete.range_end)?;
    Ok(Operation::Delete(Delete { keys, previous: delete.prev_kv }))
}

/// Converts a transaction. Nested ones may have only as many operations as it leaves of the limit.
pub(crate) fn parse_txn(txn: &TxnRequest, max_operations: usize) -> Result<Txn, Status> {
    let count = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    let remaining = max_operations.checked_sub(count).ok_or(CommandError::TooManyOperations)?;
    let compare = txn.compare.iter().map(parse_compare).collect::<Result<_, _>>()?;
    let convert_branch = |requests: &[RequestOp]| {
        requests.iter().map(|request| parse_operation(request, remaining)).collect::<Result<_, _>>()
    };
    Ok(Txn {
        compare,
        success: convert_branch(&txn.success)?,
        failure: convert_branch(&txn.failure)?,
    })
}

fn parse_operation(request: &RequestOp, remaining: usize) -> Result<Operation, Status> {
    match request {
        RequestOp { request_range: Some(range), .. } => parse_range(range).map(Operation::Read),
        RequestOp { request_put: Some(put), .. } => parse_put(put),
        RequestOp { request_delete_range: Some(delete), .. } => parse_delete(delete),
        RequestOp { request_txn: Some(txn), .. } => parse_txn(txn, remaining).map(Operation::Txn),
        // etcd answers an empty operation with "key not found", which is this error's text.
        _ => Err(CommandError::NothingToKeep.into()),
    }
}

fn parse_compare(compare: &Compare) -> Result<kv_store::Compare, Status> {
    Ok(kv_store::Compare {
        keys: required_keys(&compare.key, &compare.range_end)?,
        is: match compare.result {
            COMPARE_GREATER => Relation::Greater,
            COMPARE_LESS => Relation::Less,
            COMPARE_NOT_EQUAL => Relation::NotEqual,
            _ => Relation::Equal,
        },
        to: match compare.target {
            TARGET_CREATE => Operand::Created(compare.create_revision),
            TARGET_MOD => Operand::Modified(compare.mod_revision),
            TARGET_VALUE => Operand::Value((&compare.value).into()),
            TARGET_LEASE => Operand::Lease(compare.lease),
            _ => Operand::Version(compare.version),
        },
    })
}

/// Converts a pair to an etcd message.
pub(crate) fn pair_message(pair: Pair) -> KeyValue {
    KeyValue {
        key: Bytes::from_owner(pair.key),
        create_revision: pair.created,
        mod_revision: pair.modified,
        version: pair.version,
        value: Bytes::from_owner(pair.value),
        lease: pair.lease,
    }
}
