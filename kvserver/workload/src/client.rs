//! The requests that clients make, and how the server's own protocol sends them.

use kv_cluster::StoreClient;
use kv_cluster::protocol::{Consistency, NodeError};
use kv_store::{
    Answer, Command, CommandError, Compare, Delete, Done, Keys, LeaseId, Operand, Operation, Pair,
    Put, Read, ReadResult, Relation, Revision, Txn,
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
    /// The revision has been compacted.
    Compacted,
    /// The revision does not exist yet.
    Future,
    /// The request was refused, and has no effect.
    NotApplied,
    /// The request may have taken effect, or still may.
    Unknown,
}

impl From<CommandError> for Error {
    fn from(error: CommandError) -> Error {
        match error {
            CommandError::NoLease => Error::NoLease,
            CommandError::Compacted(_) => Error::Compacted,
            CommandError::Future(_) => Error::Future,
            _ => Error::NotApplied,
        }
    }
}

/// A connection with any protocol. Each request returns the revision of its response.
pub trait Client {
    /// Writes a key. Lease 0 means none.
    async fn put(&self, key: &str, value: &str, lease: LeaseId) -> Result<Revision, Error>;

    /// Deletes a key. Also returns whether it existed.
    async fn delete(&self, key: &str) -> Result<(Revision, bool), Error>;

    /// Writes keys in one transaction. Also returns their previous pairs.
    async fn put_all(
        &self,
        keys: &[String],
        values: &[String],
        lease: LeaseId,
    ) -> Result<(Revision, Vec<Pair>), Error>;

    /// Deletes the keys under a prefix. Also returns their pairs.
    async fn delete_all(&self, prefix: &str) -> Result<(Revision, Vec<Pair>), Error>;

    /// Reads keys. Of the read's options, only the revision and the limit may be set.
    async fn read(
        &self,
        read: &Read,
        consistency: Consistency,
    ) -> Result<(Revision, ReadResult), Error>;

    /// Reads a key.
    async fn get(
        &self,
        key: &str,
        consistency: Consistency,
    ) -> Result<(Revision, Option<Pair>), Error> {
        let (revision, mut result) =
            self.read(&Read::of(Keys::One(key.into())), consistency).await?;
        Ok((revision, result.pairs.pop()))
    }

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

    async fn put_all(
        &self,
        keys: &[String],
        values: &[String],
        lease: LeaseId,
    ) -> Result<(Revision, Vec<Pair>), Error> {
        let mut txn = Txn::default();
        for (key, value) in keys.iter().zip(values) {
            let put = Put {
                key: key.into(),
                value: Some(value.into()),
                lease: Some(lease),
                previous: true,
            };
            txn.success.push(Operation::Put(put));
        }
        let Answer { revision, done } = execute(self, Command::Do(Operation::Txn(txn))).await?;
        let Done::Txn(_, answers) = done else { return Err(Error::Unknown) };
        let previous = answers.into_iter().filter_map(|answer| match answer.done {
            Done::Put(previous) => previous,
            _ => None,
        });
        Ok((revision, previous.collect()))
    }

    async fn delete_all(&self, prefix: &str) -> Result<(Revision, Vec<Pair>), Error> {
        let delete = Delete { keys: Keys::with_prefix(prefix.as_bytes()), previous: true };
        let Answer { revision, done } =
            execute(self, Command::Do(Operation::Delete(delete))).await?;
        let Done::Delete(_, previous) = done else { return Err(Error::Unknown) };
        Ok((revision, previous))
    }

    async fn read(
        &self,
        read: &Read,
        consistency: Consistency,
    ) -> Result<(Revision, ReadResult), Error> {
        let response = self.ask(async |node| node.find(context(), read.clone(), consistency).await);
        let Answer { revision, done } = response.await.map_err(|_| Error::Unknown)??;
        let Done::Read(result) = done else { return Err(Error::Unknown) };
        Ok((revision, result))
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
        Ok(Err(error)) => Err(error.into()),
        Err(NodeError::Unknown) => Err(Error::Unknown),
        Err(_) => Err(Error::NotApplied),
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
