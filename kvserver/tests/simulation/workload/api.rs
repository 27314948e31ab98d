//! The same requests through the server's own client and through etcd's protocol.

use super::cluster::{Cluster, PASSWORD};
use crate::world::Machine;
use bytes::Bytes;
use kv_cluster::StoreClient;
use kv_cluster::protocol::Consistency;
use kv_cluster::tls::ANY_SERVER;
use kv_fixture::etcd::{Client, DEFAULT_WINDOW_BYTES};
use kv_node::etcd::messages as etcd;
use kv_store::{Command, Keys, LeaseId, Pair, Read, ReadResult, Revision};
use kv_workload::{Error, REQUEST_TIMEOUT, execute};
use labrpc::context;
use prost::Message;
use std::fmt::Debug;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const NOT_FOUND: u16 = 5;
const PERMISSION_DENIED: u16 = 7;
const OUT_OF_RANGE: u16 = 11;

/// A client's connection.
#[allow(clippy::large_enum_variant, reason = "each client has only one or two")]
pub(super) enum Api {
    Native(StoreClient),
    Etcd(Etcd),
}

pub(super) struct Etcd {
    pub(super) client: Client,
    token: String,
}

pub(super) fn bytes(text: &str) -> Bytes {
    text.to_owned().into()
}

pub(super) fn revision(header: &Option<etcd::ResponseHeader>) -> Revision {
    header.as_ref().map_or(0, |header| header.revision)
}

/// Returns the fields `key` and `range_end` of a request.
pub(super) fn key_range(keys: &Keys) -> (Bytes, Bytes) {
    let end: &[u8] = match keys {
        Keys::One(_) => &[],
        Keys::Range(_, end) => end,
        Keys::From(_) => &[0],
    };
    (Bytes::copy_from_slice(keys.first()), Bytes::copy_from_slice(end))
}

pub(super) fn to_pair(pair: etcd::KeyValue) -> Pair {
    Pair {
        key: (&pair.key).into(),
        value: (&pair.value).into(),
        created: pair.create_revision,
        modified: pair.mod_revision,
        version: pair.version,
        lease: pair.lease,
    }
}

impl Etcd {
    /// Connects to a random member, and logs in.
    pub(super) async fn connect(cluster: &Cluster, user: &str) -> Option<Etcd> {
        let machine = cluster.world.dice.pick(&cluster.member_machines());
        Etcd::connect_to(cluster, &machine, user, DEFAULT_WINDOW_BYTES).await
    }

    /// Connects to this member, which can then send only `window_bytes` of unread responses.
    pub(super) async fn connect_to(
        cluster: &Cluster,
        machine: &Machine,
        user: &str,
        window_bytes: u32,
    ) -> Option<Etcd> {
        let address = machine.settings.borrow().etcd.clone()?;
        let options = cluster.options(user);
        let (socket, _) =
            timeout(REQUEST_TIMEOUT, labrpc::system::connect(&address)).await.ok()?.ok()?;
        let stream = match &options.tls {
            Some(tls) => Box::new(
                timeout(REQUEST_TIMEOUT, tls.connect(socket, ANY_SERVER)).await.ok()?.ok()?,
            ),
            None => socket,
        };
        let client = Client::with_window(stream, window_bytes).await.ok()?;
        let mut connection = Etcd { client, token: String::new() };
        if options.credentials.is_some() {
            let login =
                etcd::AuthenticateRequest { name: user.to_owned(), password: PASSWORD.to_owned() };
            let response: etcd::AuthenticateResponse =
                connection.call("etcdserverpb.Auth/Authenticate", login).await.ok()?;
            connection.token = response.token;
        }
        Some(connection)
    }

    pub(super) fn metadata(&self) -> Vec<(&str, &str)> {
        let token = (!self.token.is_empty()).then_some(("token", &*self.token));
        token.into_iter().chain([("grpc-timeout", "3S")]).collect()
    }

    pub(super) async fn call<T: Message + Default + Debug>(
        &self,
        method: &str,
        request: impl Message,
    ) -> Result<T, Error> {
        match timeout(REQUEST_TIMEOUT, self.client.call_with(method, &self.metadata(), &request))
            .await
        {
            Ok(Ok(response)) => Ok(response),
            Ok(Err((NOT_FOUND, _))) => Err(Error::NoLease),
            Ok(Err((PERMISSION_DENIED, _))) => Err(Error::NotApplied),
            Ok(Err((OUT_OF_RANGE, text))) if text.contains("compacted") => Err(Error::Compacted),
            Ok(Err((OUT_OF_RANGE, text))) if text.contains("future") => Err(Error::Future),
            _ => Err(Error::Unknown),
        }
    }
}

impl Api {
    /// Connects with either protocol.
    pub(super) async fn connect(cluster: &Cluster, user: &str) -> Api {
        loop {
            if cluster.world.dice.percent(50) {
                return Api::Native(StoreClient::new(cluster.addresses(), cluster.options(user)));
            }
            if let Some(connection) = Etcd::connect(cluster, user).await {
                return Api::Etcd(connection);
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    pub(super) async fn grant(&self, lease: LeaseId, seconds: i64) -> Result<(), Error> {
        match self {
            Api::Native(client) => execute(client, Command::grant(lease, seconds)).await.map(drop),
            Api::Etcd(client) => {
                let request = etcd::LeaseGrantRequest { ID: lease, TTL: seconds };
                client
                    .call::<etcd::LeaseGrantResponse>("etcdserverpb.Lease/LeaseGrant", request)
                    .await
                    .map(drop)
            }
        }
    }

    pub(super) async fn revoke(&self, lease: LeaseId) -> Result<Revision, Error> {
        match self {
            Api::Native(client) => Ok(execute(client, Command::Revoke(lease)).await?.revision),
            Api::Etcd(client) => {
                let request = etcd::LeaseRevokeRequest { ID: lease };
                let response: etcd::LeaseRevokeResponse =
                    client.call("etcdserverpb.Lease/LeaseRevoke", request).await?;
                Ok(revision(&response.header))
            }
        }
    }

    pub(super) async fn compact(&self, revision: Revision) -> Result<(), Error> {
        match self {
            Api::Native(client) => execute(client, Command::Compact(revision)).await.map(drop),
            Api::Etcd(client) => {
                let request = etcd::CompactionRequest { revision, physical: false };
                client
                    .call::<etcd::CompactionResponse>("etcdserverpb.KV/Compact", request)
                    .await
                    .map(drop)
            }
        }
    }

    /// Returns the new time to live in seconds, or 0 if the lease has ended.
    pub(super) async fn renew(&self, lease: LeaseId) -> Result<i64, Error> {
        match self {
            Api::Native(client) => {
                let response =
                    client.ask(async |node| node.renew(context(), vec![lease]).await).await;
                Ok(response.map_err(|_| Error::Unknown)?[0])
            }
            Api::Etcd(client) => {
                let request = etcd::LeaseKeepAliveRequest { ID: lease };
                let response: etcd::LeaseKeepAliveResponse =
                    client.call("etcdserverpb.Lease/LeaseKeepAlive", request).await?;
                Ok(response.TTL)
            }
        }
    }

    /// Returns whether a lease exists, without renewing it.
    pub(super) async fn has_lease(&self, lease: LeaseId) -> Result<bool, Error> {
        match self {
            Api::Native(client) => {
                let response =
                    client.ask(async |node| node.remaining(context(), lease).await).await;
                Ok(response.map_err(|_| Error::Unknown)?.is_some())
            }
            Api::Etcd(client) => {
                let request = etcd::LeaseTimeToLiveRequest { ID: lease, keys: true };
                let response: etcd::LeaseTimeToLiveResponse =
                    client.call("etcdserverpb.Lease/LeaseTimeToLive", request).await?;
                Ok(response.TTL >= 0)
            }
        }
    }
}

impl kv_workload::Client for Api {
    async fn put(&self, key: &str, value: &str, lease: LeaseId) -> Result<Revision, Error> {
        match self {
            Api::Native(client) => client.put(key, value, lease).await,
            Api::Etcd(client) => {
                let request = etcd::PutRequest {
                    key: bytes(key),
                    value: bytes(value),
                    lease,
                    ..Default::default()
                };
                Ok(revision(
                    &client.call::<etcd::PutResponse>("etcdserverpb.KV/Put", request).await?.header,
                ))
            }
        }
    }

    async fn delete(&self, key: &str) -> Result<(Revision, bool), Error> {
        match self {
            Api::Native(client) => client.delete(key).await,
            Api::Etcd(client) => {
                let request = etcd::DeleteRangeRequest { key: bytes(key), ..Default::default() };
                let response: etcd::DeleteRangeResponse =
                    client.call("etcdserverpb.KV/DeleteRange", request).await?;
                Ok((revision(&response.header), response.deleted == 1))
            }
        }
    }

    async fn put_all(
        &self,
        keys: &[String],
        values: &[String],
        lease: LeaseId,
    ) -> Result<(Revision, Vec<Pair>), Error> {
        match self {
            Api::Native(client) => client.put_all(keys, values, lease).await,
            Api::Etcd(client) => {
                let mut txn = etcd::TxnRequest::default();
                for (key, value) in keys.iter().zip(values) {
                    let request_put = Some(etcd::PutRequest {
                        key: bytes(key),
                        value: bytes(value),
                        lease,
                        prev_kv: true,
                        ..Default::default()
                    });
                    txn.success.push(etcd::RequestOp { request_put, ..Default::default() });
                }
                let etcd::TxnResponse { header, responses, .. } =
                    client.call("etcdserverpb.KV/Txn", txn).await?;
                let previous = responses.into_iter().filter_map(|put| put.response_put?.prev_kv);
                Ok((revision(&header), previous.map(to_pair).collect()))
            }
        }
    }

    async fn delete_all(&self, prefix: &str) -> Result<(Revision, Vec<Pair>), Error> {
        match self {
            Api::Native(client) => client.delete_all(prefix).await,
            Api::Etcd(client) => {
                let (key, range_end) = key_range(&Keys::with_prefix(prefix.as_bytes()));
                let request = etcd::DeleteRangeRequest { key, range_end, prev_kv: true };
                let etcd::DeleteRangeResponse { header, prev_kvs, .. } =
                    client.call("etcdserverpb.KV/DeleteRange", request).await?;
                Ok((revision(&header), prev_kvs.into_iter().map(to_pair).collect()))
            }
        }
    }

    async fn read(
        &self,
        read: &Read,
        consistency: Consistency,
    ) -> Result<(Revision, ReadResult), Error> {
        match self {
            Api::Native(client) => client.read(read, consistency).await,
            Api::Etcd(client) => {
                let (key, range_end) = key_range(&read.keys);
                let request = etcd::RangeRequest {
                    key,
                    range_end,
                    revision: read.revision.unwrap_or(0),
                    limit: read.limit.unwrap_or(0) as i64,
                    serializable: consistency == Consistency::Stale,
                    ..Default::default()
                };
                let etcd::RangeResponse { header, kvs, more, count } =
                    client.call("etcdserverpb.KV/Range", request).await?;
                let pairs = kvs.into_iter().map(to_pair).collect();
                Ok((revision(&header), ReadResult { pairs, more, count: count as u64 }))
            }
        }
    }

    /// With etcd's protocol, the comparison is in a nested transaction.
    async fn compare(
        &self,
        key: &str,
        modified: Revision,
        value: Option<&str>,
    ) -> Result<(Revision, bool), Error> {
        match self {
            Api::Native(client) => client.compare(key, modified, value).await,
            Api::Etcd(client) => {
                let compare = vec![etcd::Compare {
                    target: 2,
                    key: bytes(key),
                    mod_revision: modified,
                    ..Default::default()
                }];
                let put = value.map(|value| etcd::PutRequest {
                    key: bytes(key),
                    value: bytes(value),
                    ..Default::default()
                });
                let success =
                    put.map(|put| etcd::RequestOp { request_put: Some(put), ..Default::default() });
                let inner = etcd::TxnRequest {
                    compare,
                    success: success.into_iter().collect(),
                    failure: Vec::new(),
                };
                let success =
                    vec![etcd::RequestOp { request_txn: Some(inner), ..Default::default() }];
                let response: etcd::TxnResponse = client
                    .call("etcdserverpb.KV/Txn", etcd::TxnRequest { success, ..Default::default() })
                    .await?;
                let inner = response.responses[0].response_txn.as_ref();
                Ok((revision(&response.header), inner.is_some_and(|inner| inner.succeeded)))
            }
        }
    }
}
