//! The store's requests and commands.
//!
//! Invariant: the encoding of [`Command`] never changes, because logs contain it. New variants are
//! added at the end.

use crate::auth::AuthChange;
use crate::{Bytes, Keys};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use std::cell::Cell;

/// The default limit for the conditions in a transaction, and for the operations in each of its
/// branches. A nested transaction can use only the remainder of its parent's allowance.
pub const MAX_OPERATIONS: usize = 128;

/// The revision of the store, which increases with every write. An empty store has revision 1. It
/// is signed because clients can send any number in a comparison.
pub type Revision = i64;

/// The ID of a lease; 0 means no lease.
pub type LeaseId = i64;

/// The lease ID of a key that is not attached to a lease.
pub(crate) const NO_LEASE: LeaseId = 0;

/// Reads pairs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Read {
    /// The keys to read.
    pub keys: Keys,
    /// The revision at which to read; `None` for the current one.
    pub revision: Option<Revision>,
    /// The maximum number of pairs; `None` for all.
    pub limit: Option<u64>,
    /// The field to sort by, and whether to sort in descending order; `None` sorts by key.
    pub order: Option<(Field, bool)>,
    /// The minimum and maximum modification revision; pairs outside this range are omitted.
    pub modified: (Option<Revision>, Option<Revision>),
    /// The minimum and maximum creation revision; pairs outside this range are omitted.
    pub created: (Option<Revision>, Option<Revision>),
    /// Omits the values.
    pub without_values: bool,
    /// Returns only the number of pairs.
    pub only_count: bool,
}

impl Read {
    /// Returns a read of the current pairs for these keys.
    pub fn of(keys: Keys) -> Read {
        Read {
            keys,
            revision: None,
            limit: None,
            order: None,
            modified: (None, None),
            created: (None, None),
            without_values: false,
            only_count: false,
        }
    }

    /// Returns the highest number of pairs that the result can have, whatever the store contains.
    pub(crate) fn max_pairs(&self) -> u64 {
        if self.only_count { 0 } else { max_keys(&self.keys).min(self.limit.unwrap_or(u64::MAX)) }
    }
}

fn max_keys(keys: &Keys) -> u64 {
    if let Keys::One(_) = keys { 1 } else { u64::MAX }
}

/// A field by which pairs can be sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Field {
    /// The key.
    Key,
    /// The number of writes since the key was created.
    Version,
    /// The revision at which the key was created.
    Created,
    /// The revision at which the key was last modified.
    Modified,
    /// The value.
    Value,
}

/// Writes a pair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    /// The key.
    pub key: Bytes,
    /// The new value; `None` preserves the current one.
    pub value: Option<Bytes>,
    /// The lease to attach the key to, 0 for none; `None` preserves the current one.
    pub lease: Option<LeaseId>,
    /// Whether to return the previous pair.
    pub previous: bool,
}

impl Put {
    /// Returns a put without a lease, which does not return the previous pair.
    pub fn new(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Put {
        let value = Some(Bytes::from(&value));
        Put { key: Bytes::from(&key), value, lease: Some(NO_LEASE), previous: false }
    }

    /// Whether it preserves the key's value or lease, so that the key must exist.
    pub(crate) fn requires_existing_key(&self) -> bool {
        self.value.is_none() || self.lease.is_none()
    }
}

/// Deletes pairs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delete {
    /// The keys to delete.
    pub keys: Keys,
    /// Whether to return the deleted pairs.
    pub previous: bool,
}

/// A condition. If it applies to a range, all keys in the range must meet it. For a missing key,
/// conditions on the value are false, and all other fields are 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    /// The keys to compare.
    pub keys: Keys,
    /// The expected relation between the field and the operand.
    pub is: Relation,
    /// The field and the operand.
    pub to: Operand,
}

/// The relation between two values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Relation {
    Equal,
    Greater,
    Less,
    NotEqual,
}

/// A field and the operand to compare it with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Operand {
    Version(i64),
    Created(Revision),
    Modified(Revision),
    Value(Bytes),
    Lease(LeaseId),
}

/// Executes the first list of operations if all conditions hold, and the second list otherwise. All
/// changes have the same revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Txn {
    /// The conditions, evaluated against the state before the transaction.
    pub compare: Vec<Compare>,
    /// The operations to execute if all conditions hold. Each operation sees the effects of the
    /// previous ones.
    #[serde(deserialize_with = "deserialize_branch")]
    pub success: Vec<Operation>,
    /// The operations to execute otherwise.
    #[serde(deserialize_with = "deserialize_branch")]
    pub failure: Vec<Operation>,
}

/// Decodes a branch of a transaction. Decoding is recursive and precedes validation, so without a
/// limit on the depth, one request could overflow the stack.
fn deserialize_branch<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Operation>, D::Error> {
    /// More than the default limit allows, so that validation reports the usual error.
    const MAX_DEPTH: usize = 2 * MAX_OPERATIONS;
    thread_local! {
        /// The number of branches being decoded. Serde cannot pass it as an argument.
        static DEPTH: Cell<usize> = const { Cell::new(0) };
    }

    let depth = DEPTH.get();
    if depth == MAX_DEPTH {
        return Err(D::Error::custom("the transaction is nested too deeply"));
    }
    DEPTH.set(depth + 1);
    let branch = Vec::deserialize(deserializer);
    DEPTH.set(depth);
    branch
}

/// An operation, on its own or in a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Operation {
    Read(Read),
    Put(Put),
    Delete(Delete),
    Txn(Txn),
}

impl Operation {
    /// Whether the operation is read-only, regardless of its conditions.
    pub fn only_reads(&self) -> bool {
        match self {
            Operation::Read(_) => true,
            Operation::Put(_) | Operation::Delete(_) => false,
            Operation::Txn(txn) => {
                txn.success.iter().chain(&txn.failure).all(Operation::only_reads)
            }
        }
    }

    /// Returns the highest number of pairs that the result can have, whatever the store contains.
    pub fn max_pairs(&self) -> u64 {
        match self {
            Operation::Read(read) => read.max_pairs(),
            Operation::Put(put) if put.previous => 1,
            Operation::Delete(delete) if delete.previous => max_keys(&delete.keys),
            Operation::Put(_) | Operation::Delete(_) => 0,
            Operation::Txn(txn) => {
                let operations = txn.success.iter().chain(&txn.failure);
                operations.map(Operation::max_pairs).fold(0, u64::saturating_add)
            }
        }
    }

    /// Returns a read-only operation that finds about as many pairs as this one would return.
    pub fn dry_run(&self) -> Operation {
        match self {
            Operation::Read(_) => self.clone(),
            Operation::Delete(delete) if delete.previous => {
                Operation::Read(Read::of(delete.keys.clone()))
            }
            Operation::Put(put) if put.previous => {
                Operation::Read(Read::of(Keys::One(put.key.clone())))
            }
            Operation::Put(_) | Operation::Delete(_) => Operation::Txn(Txn::default()),
            Operation::Txn(txn) => Operation::Txn(Txn {
                compare: txn.compare.clone(),
                success: txn.success.iter().map(Operation::dry_run).collect(),
                failure: txn.failure.iter().map(Operation::dry_run).collect(),
            }),
        }
    }

    /// Whether the operation can only delete keys, regardless of its conditions.
    pub fn only_deletes(&self) -> bool {
        match self {
            Operation::Read(_) | Operation::Delete(_) => true,
            Operation::Put(_) => false,
            Operation::Txn(txn) => {
                txn.success.iter().chain(&txn.failure).all(Operation::only_deletes)
            }
        }
    }
}

/// A command, as stored in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Executes an operation.
    Do(Operation),
    /// Compacts the history before this revision.
    Compact(Revision),
    /// Grants a lease.
    Grant {
        /// Its ID, chosen at random by the proposer.
        lease: LeaseId,
        /// Its time to live in seconds.
        seconds: i64,
    },
    /// Revokes a lease and deletes its keys.
    Revoke(LeaseId),
    /// Grants a lease with a negative ID. This is a separate command because earlier versions
    /// refuse a [`Command::Grant`] with a negative ID, and their logs may contain such commands.
    GrantNegative {
        /// Its ID.
        lease: LeaseId,
        /// Its time to live in seconds.
        seconds: i64,
    },
    /// Executes a transaction that may both put and delete a key, in the cases in which etcd allows
    /// it. See [`Operation::check_like_etcd`].
    DoOverlapping(Operation),
    /// Sets or removes a metadata value if it is as expected. The result is that of a transaction
    /// without operations.
    SetMetadata {
        /// The name of the value.
        name: String,
        /// The expected value.
        from: Option<Bytes>,
        /// The new value.
        to: Option<Bytes>,
    },
    /// Changes users or roles.
    Auth(AuthChange),
}

impl Command {
    /// The number of command kinds in this version.
    pub const KINDS: u32 = 8;
    /// The number of command kinds in the first version that included this store.
    pub const KINDS_IN_FIRST_VERSION: u32 = 4;
    /// The number of command kinds up to and including [`Command::SetMetadata`].
    pub(crate) const KINDS_WITH_METADATA: u32 = 7;
    /// The number of command kinds up to and including [`Command::Auth`].
    pub(crate) const KINDS_WITH_AUTH: u32 = 8;

    /// Returns the command that grants a lease with this ID.
    pub fn grant(lease: LeaseId, seconds: i64) -> Command {
        if lease < 0 {
            Command::GrantNegative { lease, seconds }
        } else {
            Command::Grant { lease, seconds }
        }
    }

    /// Returns the operation that the command executes, if it has one.
    pub fn operation(&self) -> Option<&Operation> {
        match self {
            Command::Do(operation) | Command::DoOverlapping(operation) => Some(operation),
            _ => None,
        }
    }

    /// Returns how many command kinds a server must support to decode this command.
    pub fn needs(&self) -> u32 {
        match self {
            Command::Do(_) | Command::Compact(_) | Command::Grant { .. } | Command::Revoke(_) => {
                Command::KINDS_IN_FIRST_VERSION
            }
            // A later kind needs all kinds up to its own position in the enum.
            Command::GrantNegative { .. } => 5,
            Command::DoOverlapping(_) => 6,
            Command::SetMetadata { .. } => Command::KINDS_WITH_METADATA,
            Command::Auth(_) => Command::KINDS_WITH_AUTH,
        }
    }
}
