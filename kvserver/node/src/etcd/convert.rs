//! Converts etcd requests to store operations, and store responses to etcd messages.
//!
//! Requests that etcd rejects before accessing its store are rejected here too, using the same
//! validation order.

use crate::etcd::messages::{
    Compare, DeleteRangeRequest, Event, KeyValue, Permission, PutRequest, RangeRequest, RequestOp,
    TxnRequest,
};
use crate::etcd::status::Status;
use bytes::Bytes;
use kv_store::auth::{self, Access};
use kv_store::{
    CommandError, Delete, Field, Keys, MAX_OPERATIONS, Operand, Operation, Pair, Put, Read,
    Relation, Revision, Txn,
};

// The values of etcd's enumerations. `messages.rs` has their names.
const EVENT_PUT: i32 = 0;
pub(crate) const EVENT_DELETE: i32 = 1;
const SORT_DESCEND: i32 = 2;

/// Returns the keys in a range. An empty `end` selects a single key, and `\0` selects all keys from
/// `key` onwards.
pub(crate) fn keys(key: &[u8], end: &[u8]) -> Keys {
    match end {
        [] => Keys::One(key.into()),
        [0] => Keys::From(key.into()),
        end => Keys::Range(key.into(), end.into()),
    }
}

/// The kinds of access, in the order of their numbers.
const ACCESS_TYPES: [Access; 3] = [Access::Read, Access::Write, Access::ReadWrite];

/// Converts a permission from etcd's format. Returns `None` for an unknown kind of access.
pub(crate) fn permission(permission: &Permission) -> Option<auth::Permission> {
    let access = *ACCESS_TYPES.get(usize::try_from(permission.permType).ok()?)?;
    Some(auth::Permission { access, keys: keys(&permission.key, &permission.range_end) })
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
    if key.is_empty() { Err(CommandError::NoKey.into()) } else { Ok(keys(key, end)) }
}

/// Converts a request to a store operation.
pub(crate) trait ToOperation {
    fn operation(&self) -> Result<Operation, Status>;
}

impl ToOperation for RangeRequest {
    fn operation(&self) -> Result<Operation, Status> {
        read(self).map(Operation::Read)
    }
}

/// Converts a range request to a store read.
pub(crate) fn read(range: &RangeRequest) -> Result<Read, Status> {
    let non_zero = |revision: Revision| (revision != 0).then_some(revision);
    // The numbers are the positions in `SortTarget`.
    let field = match range.sort_target {
        1 => Field::Version,
        2 => Field::Created,
        3 => Field::Modified,
        4 => Field::Value,
        _ => Field::Key,
    };
    let is_descending = range.sort_order == SORT_DESCEND;
    // The store returns pairs in ascending key order anyway.
    let needs_sorting = field != Field::Key || is_descending;

    Ok(Read {
        keys: required_keys(&range.key, &range.range_end)?,
        revision: Some(range.revision).filter(|revision| *revision > 0),
        limit: u64::try_from(range.limit).ok().filter(|limit| *limit > 0),
        order: if needs_sorting { Some((field, is_descending)) } else { None },
        modified: (non_zero(range.min_mod_revision), non_zero(range.max_mod_revision)),
        created: (non_zero(range.min_create_revision), non_zero(range.max_create_revision)),
        without_values: range.keys_only,
        only_count: range.count_only,
    })
}

impl ToOperation for PutRequest {
    fn operation(&self) -> Result<Operation, Status> {
        if self.key.is_empty() {
            return Err(CommandError::NoKey.into());
        }
        if self.ignore_value && !self.value.is_empty() {
            return Err(Status::invalid("etcdserver: value is provided"));
        }
        if self.ignore_lease && self.lease != 0 {
            return Err(Status::invalid("etcdserver: lease is provided"));
        }

        Ok(Operation::Put(Put {
            key: (&self.key).into(),
            value: if self.ignore_value { None } else { Some((&self.value).into()) },
            lease: if self.ignore_lease { None } else { Some(self.lease) },
            previous: self.prev_kv,
        }))
    }
}

impl ToOperation for DeleteRangeRequest {
    fn operation(&self) -> Result<Operation, Status> {
        let keys = required_keys(&self.key, &self.range_end)?;
        Ok(Operation::Delete(Delete { keys, previous: self.prev_kv }))
    }
}

impl ToOperation for TxnRequest {
    fn operation(&self) -> Result<Operation, Status> {
        transaction(self, MAX_OPERATIONS).map(Operation::Txn)
    }
}

/// Converts a transaction. Nested ones may have only as many operations as it leaves of the limit.
fn transaction(txn: &TxnRequest, max_operations: usize) -> Result<Txn, Status> {
    let count = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    let remaining = max_operations.checked_sub(count).ok_or(CommandError::TooManyOperations)?;
    let compare = txn.compare.iter().map(condition).collect::<Result<_, _>>()?;
    let convert_branch = |requests: &[RequestOp]| {
        requests.iter().map(|request| operation(request, remaining)).collect::<Result<_, _>>()
    };
    Ok(Txn {
        compare,
        success: convert_branch(&txn.success)?,
        failure: convert_branch(&txn.failure)?,
    })
}

fn operation(request: &RequestOp, remaining: usize) -> Result<Operation, Status> {
    match request {
        RequestOp { request_range: Some(range), .. } => range.operation(),
        RequestOp { request_put: Some(put), .. } => put.operation(),
        RequestOp { request_delete_range: Some(delete), .. } => delete.operation(),
        RequestOp { request_txn: Some(txn), .. } => transaction(txn, remaining).map(Operation::Txn),
        // etcd answers an empty operation with "key not found", which is this error's text.
        _ => Err(CommandError::NothingToKeep.into()),
    }
}

/// Converts a comparison. The numbers are the positions in `CompareResult` and `CompareTarget`.
fn condition(compare: &Compare) -> Result<kv_store::Compare, Status> {
    Ok(kv_store::Compare {
        keys: required_keys(&compare.key, &compare.range_end)?,
        is: match compare.result {
            1 => Relation::Greater,
            2 => Relation::Less,
            3 => Relation::NotEqual,
            _ => Relation::Equal,
        },
        to: match compare.target {
            1 => Operand::Created(compare.create_revision),
            2 => Operand::Modified(compare.mod_revision),
            3 => Operand::Value((&compare.value).into()),
            4 => Operand::Lease(compare.lease),
            _ => Operand::Version(compare.version),
        },
    })
}

/// Converts a pair to an etcd message.
pub(crate) fn pair(pair: Pair) -> KeyValue {
    KeyValue {
        key: Bytes::from_owner(pair.key),
        create_revision: pair.created,
        mod_revision: pair.modified,
        version: pair.version,
        value: Bytes::from_owner(pair.value),
        lease: pair.lease,
    }
}

/// Converts an event to an etcd message, including the previous pair if requested.
pub(crate) fn event(event: kv_store::Event, with_previous: bool) -> Event {
    let to_previous = |old: Option<Pair>| if with_previous { old.map(pair) } else { None };
    match event {
        kv_store::Event::Put(new, old) => {
            Event { r#type: EVENT_PUT, kv: Some(pair(new)), prev_kv: to_previous(old) }
        }
        kv_store::Event::Delete(key, mod_revision, old) => {
            let kv = KeyValue { key: Bytes::from_owner(key), mod_revision, ..KeyValue::default() };
            Event { r#type: EVENT_DELETE, kv: Some(kv), prev_kv: to_previous(old) }
        }
    }
}
