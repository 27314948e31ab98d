//! The same requests through the server's own client and through etcd's protocol.

use super::cluster::{Cluster, PASSWORD};
use bytes::Bytes;
use kv_cluster::StoreClient;
use kv_cluster::protocol::Consistency;
use kv_cluster::tls::ANY_SERVER;
use kv_node::etcd::messages as etcd;
use kv_store::{Command, LeaseId, Revision};
use kv_testing::etcd::Client;
use kv_workload::{Change, Error, REQUEST_TIMEOUT, execute};
use labrpc::context;
use prost::Message;
use std::fmt::Debug;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const NOT_FOUND: u16 = 5;
const PERMISSION_DENIED: u16 = 7;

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

impl Etcd {
    /// Connects to a random member, and logs in.
    pub(super) async fn connect(cluster: &Cluster, user: &str) -> Option<Etcd> {
        let address =
            cluster.world.dice.pick(&cluster.member_machines()).settings.borrow().etcd.clone()?;
        let options = cluster.options(user);
        let (socket, _) =
            timeout(REQUEST_TIMEOUT, labrpc::system::connect(&address)).await.ok()?.ok()?;
        let stream = match &options.tls {
            Some(tls) => Box::new(
                timeout(REQUEST_TIMEOUT, tls.connect(socket, ANY_SERVER)).await.ok()?.ok()?,
            ),
            None => socket,
        };
        let mut connection =
            Etcd { client: Client::over(stream).await.ok()?, token: String::new() };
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

    pub(super) async fn revoke(&self, lease: LeaseId) -> Result<(), Error> {
        match self {
            Api::Native(client) => execute(client, Command::Revoke(lease)).await.map(drop),
            Api::Etcd(client) => {
                let request = etcd::LeaseRevokeRequest { ID: lease };
                client
                    .call::<etcd::LeaseRevokeResponse>("etcdserverpb.Lease/LeaseRevoke", request)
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

    async fn get(
        &self,
        key: &str,
        consistency: Consistency,
    ) -> Result<(Revision, Option<Change>), Error> {
        match self {
            Api::Native(client) => client.get(key, consistency).await,
            Api::Etcd(client) => {
                let request = etcd::RangeRequest {
                    key: bytes(key),
                    serializable: consistency == Consistency::Stale,
                    ..Default::default()
                };
                let response: etcd::RangeResponse =
                    client.call("etcdserverpb.KV/Range", request).await?;
                Ok((
                    revision(&response.header),
                    response
                        .kvs
                        .first()
                        .map(|pair| Change::put(pair.mod_revision, key, &pair.value)),
                ))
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
