//! The store's responses, events and errors.

use crate::auth::AuthError;
use crate::{Bytes, LeaseId, Revision};
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// A key with its value and metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pair {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision at which it was created.
    pub created: Revision,
    /// The revision of its last change.
    pub modified: Revision,
    /// The number of writes since the key was created; 1 after the first write.
    pub version: i64,
    /// The lease to which the key is attached; 0 for none.
    pub lease: LeaseId,
}

impl Pair {
    /// Returns the key and the value if both are valid UTF-8.
    pub fn text(&self) -> Option<(&str, &str)> {
        Some((std::str::from_utf8(&self.key).ok()?, std::str::from_utf8(&self.value).ok()?))
    }
}

/// The response to a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The revision at which the changes were made, or the store's current revision if nothing
    /// changed.
    pub revision: Revision,
    /// The result.
    pub done: Done,
}

impl Answer {
    /// Returns the memory of the lists of pairs, which share their keys and values with the store.
    pub fn pair_bytes(&self) -> usize {
        match &self.done {
            Done::Read(ReadResult { pairs, .. }) | Done::Delete(_, pairs) => {
                size_of_val(&pairs[..])
            }
            Done::Txn(_, answers) => answers.iter().map(Answer::pair_bytes).sum(),
            Done::Put(_) | Done::Settled => 0,
        }
    }
}

/// The result of a command or an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// The pairs that were read.
    Read(ReadResult),
    /// A pair was written. Contains the previous pair if it was requested.
    Put(Option<Pair>),
    /// The number of deleted pairs, and the pairs themselves if they were requested.
    Delete(u64, Vec<Pair>),
    /// Whether all conditions held, and the response to each executed operation.
    Txn(bool, Vec<Answer>),
    /// Revisions were compacted, a lease was granted or revoked, or users or roles were changed. Also
    /// stands for results that were [omitted](crate::Store::execute_within).
    Settled,
}

/// The result of a read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadResult {
    /// The pairs.
    pub pairs: Vec<Pair>,
    /// Whether some pairs were omitted because of the limit.
    pub more: bool,
    /// The number of keys in the range, regardless of filters and the limit.
    pub count: u64,
}

/// A change to a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The key was written. Contains the new and the previous pair.
    Put(Pair, Option<Pair>),
    /// The key was deleted. Contains the key, the revision and the previous pair.
    Delete(Bytes, Revision, Option<Pair>),
}

impl Event {
    /// The key.
    pub fn key(&self) -> &Bytes {
        match self {
            Event::Put(pair, _) => &pair.key,
            Event::Delete(key, ..) => key,
        }
    }

    /// Returns the total size of the event's values in bytes, including the previous value.
    pub fn value_bytes(&self) -> usize {
        let (new_bytes, previous) = match self {
            Event::Put(pair, previous) => (pair.value.len(), previous),
            Event::Delete(_, _, previous) => (0, previous),
        };
        new_bytes + previous.as_ref().map_or(0, |previous| previous.value.len())
    }

    /// The revision of the change.
    pub fn revision(&self) -> Revision {
        match self {
            Event::Put(pair, _) => pair.modified,
            Event::Delete(_, revision, _) => *revision,
        }
    }
}

/// Why a command was refused. A refused command has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum CommandError {
    /// A key is empty.
    #[error("the key must not be empty")]
    NoKey,
    /// A put asked to preserve the value or lease of a key that does not exist.
    #[error("the key does not exist, so its value or lease cannot be preserved")]
    NothingToKeep,
    /// A transaction has too many conditions or operations.
    #[error(
        "the transaction has too many conditions or operations. Split it, or raise the servers' \
         limits.max-txn-ops, which is {} by default",
        crate::MAX_OPERATIONS
    )]
    TooManyOperations,
    /// A transaction would change a key twice.
    #[error("the transaction changes a key twice; remove one of the changes")]
    ChangedTwice,
    /// The revision has been compacted.
    #[error("the revision has been compacted; the oldest available revision is {0}")]
    Compacted(Revision),
    /// The revision does not exist yet.
    #[error("the revision is in the future; the current revision is {0}")]
    Future(Revision),
    /// The lease does not exist or has expired.
    #[error("the lease does not exist or has expired; grant a new one")]
    NoLease,
    /// A lease with this ID already exists.
    #[error("a lease with this ID already exists; omit the ID to have one generated")]
    LeaseExists,
    /// The caller lacks a permission, or a change to users or roles is invalid.
    #[error(transparent)]
    Auth(#[from] AuthError),
}
