//! The requests that clients make, and how the server's own protocol sends them.

use crate::history::Change;
use kv_cluster::StoreClient;
use kv_cluster::protocol::{Consistency, NodeError};
use kv_store::{
    Answer, Command, CommandError, Compare, Delete, Done, Keys, LeaseId, Operand, Operation, Put,
    Read, Relation, Revision, Txn,
};
use labrpc::context;
use std::time::Duration;
use tokio::time::Instant;

/// How long a client waits for a response.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// Why a request has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// The lease does not exist.
    NoLease,
    /// The request was refused, and has no effect.
    NotApplied,
    /// The request may have taken effect, or still may.
    Unknown,
}

/// A connection with any protocol. Each request returns the revision of its response.
pub trait Client {
    /// Writes a key. Lease 0 means none.
    async fn put(&self, key: &str, value: &str, lease: LeaseId) -> Result<Revision, Error>;

    /// Deletes a key. Also returns whether it existed.
    async fn delete(&self, key: &str) -> Result<(Revision, bool), Error>;

    /// Reads a key. Also returns its last change.
    async fn get(
        &self,
        key: &str,
        consistency: Consistency,
    ) -> Result<(Revision, Option<Change>), Error>;

    /// Writes the value, if there is one and the key was last modified at this revision. Also
    /// returns whether the comparison held.
    async fn compare(
        &self,
        key: &str,
        modified: Revision,
        value: Option<&str>,
    ) -> Result<(Revision, bool), Error>;
}

impl Client for StoreClient {
    async fn put(&self, key: &str, value: &str, lease: LeaseId) -> Result<Revision, Error> {
        Ok(execute(self, Command::Do(put(key, value, lease))).await?.revision)
    }

    async fn delete(&self, key: &str) -> Result<(Revision, bool), Error> {
        let delete = Operation::Delete(Delete { keys: Keys::One(key.into()), previous: false });
        let Answer { revision, done } = execute(self, Command::Do(delete)).await?;
        Ok((revision, matches!(done, Done::Delete(1, _))))
    }

    async fn get(
        &self,
        key: &str,
        consistency: Consistency,
    ) -> Result<(Revision, Option<Change>), Error> {
        let answer = self.find(&Read::of(Keys::One(key.into())), consistency).await;
        let Ok(Answer { revision, done: Done::Read(result) }) = answer else {
            return Err(Error::Unknown);
        };
        Ok((
            revision,
            result.pairs.first().map(|pair| Change::put(pair.modified, key, &pair.value)),
        ))
    }

    async fn compare(
        &self,
        key: &str,
        modified: Revision,
        value: Option<&str>,
    ) -> Result<(Revision, bool), Error> {
        let compare = vec![Compare {
            keys: Keys::One(key.into()),
            is: Relation::Equal,
            to: Operand::Modified(modified),
        }];
        let success = value.map(|value| put(key, value, 0)).into_iter().collect();
        let txn = Txn { compare, success, failure: Vec::new() };
        let Answer { revision, done } = execute(self, Command::Do(Operation::Txn(txn))).await?;
        Ok((revision, matches!(done, Done::Txn(true, _))))
    }
}

/// Executes a command at most once.
pub async fn execute(client: &StoreClient, command: Command) -> Result<Answer, Error> {
    let request =
        async |node: &kv_cluster::NodeClient| node.execute(context(), command.clone()).await;
    match client.cluster.send_once(Instant::now() + REQUEST_TIMEOUT, request).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(CommandError::NoLease)) => Err(Error::NoLease),
        Err(NodeError::Unknown) => Err(Error::Unknown),
        Ok(Err(_)) | Err(_) => Err(Error::NotApplied),
    }
}

/// Returns the operation that writes a key.
pub fn put(key: &str, value: &str, lease: LeaseId) -> Operation {
    Operation::Put(Put {
        key: key.into(),
        value: Some(value.into()),
        lease: Some(lease),
        previous: false,
    })
}
