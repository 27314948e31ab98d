//! etcd's Lease service. A lease has a time to live (TTL). Unless a client renews it in time, it
//! expires, and the keys that are attached to it are deleted.

#![allow(non_snake_case, reason = "field names follow the protocol")]

use crate::etcd::context::ServerContext;
use crate::etcd::encoded::Output;
use crate::etcd::encoding::{Field, Item};
use crate::etcd::exchange::{RequestStream, ResponseStream, run_cancellable};
use crate::etcd::json::base64;
use crate::etcd::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use crate::etcd::status::{Code, Status};
use crate::replication::pacer::LARGE_RESULT;
use crate::secrets::random_bytes;
use futures::FutureExt;
use kv_cluster::protocol::{NodeError, NodeRpc};
use kv_http::metrics::{RequestKind, RequestOutcome};
use kv_store::auth::Access;
use kv_store::{Command, CommandError, LeaseId, Requirement};
use labrpc::context;
use prost::Message;
use serde::Serialize;
use std::pin::pin;

/// The minimum time to live, matching etcd's default.
const MIN_TTL_SECONDS: i64 = 2;
/// The maximum time to live.
const MAX_TTL_SECONDS: i64 = 9_000_000_000;
/// The maximum number of pending renewals that are confirmed together.
const MAX_RENEWAL_BATCH: usize = 1_000;
/// The lease ID in a request that names no lease.
pub(super) const NO_LEASE: LeaseId = 0;

impl ServerContext {
    /// Grants a lease, choosing an ID if `requested_id` is [`NO_LEASE`]. Returns the ID and the
    /// time to live in seconds.
    pub(crate) async fn create_lease(
        &self,
        requested_id: LeaseId,
        seconds: i64,
    ) -> Result<(LeaseId, i64), Status> {
        let seconds = seconds.max(MIN_TTL_SECONDS);
        loop {
            // Use the given ID, or draw a positive one. Draw again if that one is taken.
            let id = if requested_id == NO_LEASE {
                (i64::from_le_bytes(random_bytes()) & i64::MAX).max(1)
            } else {
                requested_id
            };
            let result =
                self.session.clone().execute(context(), Command::grant(id, seconds)).await?;
            match result {
                Err(CommandError::LeaseExists) if requested_id == NO_LEASE => {}
                Err(error) => return Err(error.into()),
                Ok(_) => return Ok((id, seconds)),
            }
        }
    }

    pub(crate) async fn grant(
        &self,
        grant: &LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse, Status> {
        if grant.TTL > MAX_TTL_SECONDS {
            return Err(Status::new(Code::OutOfRange, "etcdserver: too large lease TTL"));
        }
        let (ID, TTL) = self.create_lease(grant.ID, grant.TTL).await?;
        Ok(LeaseGrantResponse { header: self.current_header(), ID, TTL, error: String::new() })
    }

    pub(crate) async fn revoke(
        &self,
        revoke: &LeaseRevokeRequest,
    ) -> Result<LeaseRevokeResponse, Status> {
        let answer = self.execute(Command::Revoke(revoke.ID)).await?;
        Ok(LeaseRevokeResponse { header: self.header(answer.revision) })
    }

    /// Sends a lease's remaining and granted TTL, and its keys if they are requested.
    pub(crate) async fn time_to_live(
        &self,
        request: &LeaseTimeToLiveRequest,
        responses: &mut impl ResponseStream,
    ) -> Result<(), Status> {
        let read = pin!(async {
            let remaining = self.session.clone().remaining(context(), request.ID).await?;
            let has_keys = request.keys && remaining.is_some();
            let keys = if has_keys { self.attached_keys(request.ID).await? } else { Vec::new() };
            Ok((remaining, keys))
        });
        let (remaining, keys) = run_cancellable(responses, read).await?;

        // etcd reports a lease that does not exist with a TTL of -1.
        let (TTL, grantedTTL) = remaining.unwrap_or((-1, 0));
        let header = self.current_header();
        let head =
            LeaseTimeToLiveResponse { header, ID: request.ID, TTL, grantedTTL, keys: Vec::new() };
        Output::new(self, responses).send_list(&head, Field::List(5, "keys"), keys).await
    }

    /// Returns the keys that are attached to a lease.
    async fn attached_keys(&self, lease: LeaseId) -> Result<Vec<AttachedKey>, Status> {
        // This server may lag behind the leader.
        self.catch_up().await?;

        // If there are many keys, wait until the server has memory for another large result.
        let server = self.session.node.router.store()?;
        let count = || server.with_store(|store| store.key_count_of(lease));
        let mut permit = None;
        server.replica.pacer.next_turn_to_collect(count() >= LARGE_RESULT, &mut permit).await;

        self.authorize(Requirement::Leases(Access::Read, &[lease])).await?;
        server.check_result_size(count() * size_of::<AttachedKey>())?;
        let mut keys = Vec::with_capacity(count());
        server.with_store(|store| {
            keys.extend(store.keys_of(lease).into_iter().flatten().cloned().map(AttachedKey));
        });
        Ok(keys)
    }

    pub(crate) async fn leases(
        &self,
        _: &LeaseLeasesRequest,
        responses: &mut impl ResponseStream,
    ) -> Result<(), Status> {
        let read = pin!(async { Ok(self.session.clone().leases(context()).await?) });
        let leases = run_cancellable(responses, read).await?;
        let leases = leases.into_iter().map(|(ID, _)| LeaseStatus { ID }).collect();
        let head = LeaseLeasesResponse { header: self.current_header(), leases: Vec::new() };
        Output::new(self, responses).send_list(&head, Field::List(2, "leases"), leases).await
    }
}

struct AttachedKey(kv_store::Bytes);

impl Item for AttachedKey {
    fn protobuf_length(&self) -> usize {
        self.0.len()
    }

    fn write_protobuf(&self, buffer: &mut Vec<u8>) {
        buffer.extend_from_slice(&self.0);
    }

    fn json(&self) -> impl Serialize {
        base64::encode(&self.0)
    }
}

impl Item for LeaseStatus {
    fn protobuf_length(&self) -> usize {
        self.encoded_len()
    }

    fn write_protobuf(&self, buffer: &mut Vec<u8>) {
        self.encode_raw(buffer);
    }

    fn json(&self) -> impl Serialize {
        self
    }
}

/// Renews leases until the caller closes the stream.
pub(crate) async fn keep_alive(
    ctx: &ServerContext,
    mut requests: impl RequestStream,
    responses: &mut impl ResponseStream,
) -> Result<(), Status> {
    while let Some(LeaseKeepAliveRequest { ID }) = requests.next().await? {
        // Add the renewals that have already arrived, so that one confirmation serves them all.
        let mut leases = vec![ID];
        let mut read_error = None;
        while leases.len() < MAX_RENEWAL_BATCH && read_error.is_none() {
            match requests.next().now_or_never() {
                Some(Ok(Some(LeaseKeepAliveRequest { ID }))) => leases.push(ID),
                Some(Err(status)) => read_error = Some(status),
                Some(Ok(None)) | None => break,
            }
        }

        // Read the header before the renewal: the lease still exists at this revision, so it can
        // only expire at a later one.
        let header = ctx.current_header();
        let tickets: Vec<_> =
            leases.iter().map(|_| ctx.session.begin_request(RequestKind::Lease)).collect();
        let renewal = ctx.session.clone().renew(context(), leases.clone()).await;
        for ticket in tickets {
            ticket.finish(RequestOutcome::of(&renewal));
        }
        let seconds = renewal.map_err(|error| match error {
            NodeError::NoLeader => Status::no_leader(),
            error => error.into(),
        })?;

        let to_response = |(ID, TTL)| LeaseKeepAliveResponse { header: header.clone(), ID, TTL };
        responses.send_all(leases.into_iter().zip(seconds).map(to_response).collect()).await?;
        // The renewals before an unreadable message still count.
        if let Some(error) = read_error {
            return Err(error);
        }
    }
    Ok(())
}
