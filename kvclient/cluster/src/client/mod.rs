//! The client for Rust programs. `kvserver/manual/rust.md` has examples.

mod error;
mod keep_alive;
mod watch;
mod worker;

pub use crate::auth::Credentials;
pub use crate::cluster::Options;
pub use crate::tls::{Files, Tls};
pub use error::{Cause, Error};
#[doc(hidden)]
pub use keep_alive::keep_alive;
pub use kv_store::auth::{AuthError, Secret};
pub use kv_store::{
    Answer, Bytes, CommandError, Compare, Delete, Done, Event, Field, Keys, LeaseId, Operand,
    Operation, Pair, Put, Read, ReadResult, Relation, Revision, Txn,
};
pub use watch::Watch;

use crate::auth::keys_with_prefix;
use crate::cluster::ClusterError;
use crate::protocol::{Consistency, HIGHEST_REQUEST_LIMIT, NodeClient};
use crate::store_client::{Failure, StoreClient, random_lease_id};
use kv_store::Command;
use labrpc::context;
use portable_tokio::time::Instant;
use postcard::experimental::serialized_size;
use std::time::Duration;
use worker::{Worker, ask};

/// A client of the store that works in any task, on any runtime. Clones share its connections.
///
/// Reads are linearizable, and a write is applied at most once. Dropping the future of a write
/// leaves its outcome unknown.
#[derive(Clone, Debug)]
pub struct Client {
    worker: Worker,
}

/// The result of reading a range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RangeResponse {
    /// The store's current revision. Watch from the next one to miss no change.
    pub revision: Revision,
    /// The pairs.
    pub pairs: Vec<Pair>,
    /// Whether the limit has left out some pairs.
    pub more: bool,
    /// The number of keys in the range, regardless of filters and the limit.
    pub count: u64,
}

/// The result of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TxnResponse {
    /// The store's revision after the transaction.
    pub revision: Revision,
    /// Whether all conditions held.
    pub succeeded: bool,
    /// The result of each operation that was executed.
    pub results: Vec<Done>,
}

impl Client {
    /// Connects to the cluster with these servers (`host:port`), without TLS or a login.
    pub async fn connect(servers: impl IntoIterator<Item: ToString>) -> Result<Client, Error> {
        Client::connect_with(servers, Options::default()).await
    }

    /// Connects with these options. Their timeout applies to each request, including its retries.
    pub async fn connect_with(
        servers: impl IntoIterator<Item: ToString>,
        options: Options,
    ) -> Result<Client, Error> {
        let servers: Vec<String> = servers.into_iter().map(|server| server.to_string()).collect();
        if servers.is_empty() {
            return Err(Cause::Invalid(ClusterError::NoAddress.to_string()).into());
        }
        let worker = Worker::start(servers, options).await.map_err(|error| {
            Cause::Unavailable(format!("cannot start the client's thread: {error}"))
        })?;
        worker.read(async |store| check_connection(store).await.map_err(Error::from_read)).await?;
        Ok(Client { worker })
    }

    /// Returns a key's value and metadata, or `None` if it does not exist.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Pair>, Error> {
        Ok(self.range(Read::of(Keys::One(Bytes::from(&key)))).await?.pairs.pop())
    }

    /// Returns all pairs whose keys start with `prefix`, sorted by key.
    pub async fn get_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<RangeResponse, Error> {
        self.range(Read::of(keys_with_prefix(prefix.as_ref()))).await
    }

    /// Reads a range of keys, optionally with a limit, an order or an earlier revision.
    pub async fn range(&self, read: Read) -> Result<RangeResponse, Error> {
        let find = async move |node: &NodeClient| {
            node.find(context(), read.clone(), Consistency::Strong).await
        };
        let answer = self.worker.read(async move |store| ask(store, find).await).await?;
        let Done::Read(ReadResult { pairs, more, count }) = answer.done else {
            unreachable!("a read returns pairs")
        };
        Ok(RangeResponse { revision: answer.revision, pairs, more, count })
    }

    /// Sets a key, and returns the revision of the change.
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Revision, Error> {
        Ok(self.write(Command::Do(Operation::Put(Put::new(key, value)))).await?.revision)
    }

    /// Sets a key that is deleted when the lease ends.
    pub async fn put_with_lease(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        lease: LeaseId,
    ) -> Result<Revision, Error> {
        let put = Put { lease: Some(lease), ..Put::new(key, value) };
        Ok(self.write(Command::Do(Operation::Put(put))).await?.revision)
    }

    /// Deletes a key, and returns whether it existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        Ok(self.delete_range(Keys::One(Bytes::from(&key))).await? > 0)
    }

    /// Deletes a range of keys, and returns their number.
    pub async fn delete_range(&self, keys: Keys) -> Result<u64, Error> {
        let delete = Operation::Delete(Delete { keys, previous: false });
        let answer = self.write(Command::Do(delete)).await?;
        let Done::Delete(count, _) = answer.done else {
            unreachable!("a deletion returns a count")
        };
        Ok(count)
    }

    /// Executes a transaction atomically.
    pub async fn txn(&self, txn: Txn) -> Result<TxnResponse, Error> {
        let answer = self.write(Command::Do(Operation::Txn(txn))).await?;
        let Done::Txn(succeeded, answers) = answer.done else {
            unreachable!("a transaction returns its results")
        };
        let results = answers.into_iter().map(|answer| answer.done).collect();
        Ok(TxnResponse { revision: answer.revision, succeeded, results })
    }

    /// Watches these keys from a revision, or else from now on.
    pub async fn watch(&self, keys: Keys, from: Option<Revision>) -> Result<Watch, Error> {
        Watch::start(&self.worker, keys, from).await
    }

    /// Creates a lease that ends unless it is renewed within this many seconds.
    pub async fn grant(&self, seconds: u32) -> Result<LeaseId, Error> {
        let lease = random_lease_id().map_err(Error::from_read)?;
        let sent_at = Instant::now();
        self.write(Command::grant(lease, seconds.into())).await?;
        let record = async move |store: &StoreClient| {
            store.cluster.expiries.record(lease, sent_at, seconds.into());
        };
        // Without the record, `keep_alive` only gives up sooner.
        let _ = self.worker.spawn(record).await;
        Ok(lease)
    }

    /// Renews a lease once. Returns its time to live, counted from the start of the call.
    pub async fn renew(&self, lease: LeaseId) -> Result<Duration, Error> {
        self.worker.read(async move |store| renew(store, lease).await).await
    }

    /// Renews a lease until the future is dropped. Returns only if the lease has ended, or could
    /// not be renewed for half of its time to live; stop the work that depends on it then.
    ///
    /// The first renewal may take half of the time that is left since this client granted or
    /// renewed the lease. If it has done neither within the time to live, the lease may have expired
    /// already, and the limit is 0.9 s. Call [`renew`](Client::renew) before you rely on such a lease.
    pub async fn keep_alive(&self, lease: LeaseId) -> Error {
        let task = async move |store: &StoreClient| keep_alive(store, lease).await;
        self.worker.spawn(task).await.unwrap_or_else(|_| worker::task_failed())
    }

    /// Ends a lease, and deletes its keys.
    pub async fn revoke(&self, lease: LeaseId) -> Result<(), Error> {
        let _ = self.worker.spawn(async move |store| store.cluster.expiries.forget(lease)).await;
        self.write(Command::Revoke(lease)).await.map(drop)
    }

    async fn write(&self, command: Command) -> Result<Answer, Error> {
        // No server would get to refuse a request that is too large even to send.
        if serialized_size(&command).is_ok_and(|bytes| bytes > HIGHEST_REQUEST_LIMIT) {
            let reason = format!("the request exceeds {HIGHEST_REQUEST_LIMIT} bytes; split it");
            return Err(Cause::Invalid(reason).into());
        }

        let response = self.worker.spawn(async move |store| {
            let execute = async |node: &NodeClient| node.execute(context(), command.clone()).await;
            store.cluster.try_send_once(store.deadline(), execute).await
        });
        let Ok(response) = response.await else { return Err(Error::OutcomeUnknown) };
        response.map_err(Cause::Unavailable)?.map_err(Error::from_write)?.map_err(Error::refused)
    }
}

/// Reports a wrong address, certificate or password before the first request.
async fn check_connection(store: &StoreClient) -> Result<(), Failure> {
    // The client has no other requests yet, and is dropped if this fails.
    store.cluster.shared_deadline.set(Some(store.deadline()));
    if store.options.credentials.is_some() {
        store.check_login().await?;
    }
    store.ask(async |node| node.status(context()).await.map(Ok)).await?;
    store.cluster.shared_deadline.set(None);
    Ok(())
}

async fn renew(store: &StoreClient, lease: LeaseId) -> Result<Duration, Error> {
    let seconds = store.try_renew(lease).await?.map_err(Error::refused)?;
    Ok(Duration::from_secs(seconds.unsigned_abs()))
}
