//! Leases.

#![allow(non_snake_case, reason = "field names follow the protocol")]

use crate::etcd::context::ServerContext;
use crate::etcd::exchange::{RequestStream, ResponseStream};
use crate::etcd::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use crate::etcd::status::{Code, Status};
use crate::secrets::random_bytes;
use bytes::Bytes;
use futures::FutureExt;
use kv_cluster::protocol::{NodeError, NodeRpc};
use kv_store::auth::Access;
use kv_store::{Command, CommandError, LeaseId, Requirement};
use labrpc::context;

/// The minimum time to live, matching etcd's default.
const MIN_TTL_SECONDS: i64 = 2;
/// The maximum time to live.
const MAX_TTL_SECONDS: i64 = 9_000_000_000;
/// The maximum number of pending renewals that are confirmed together.
const MAX_RENEWAL_BATCH: usize = 1_000;

impl ServerContext {
    /// Grants a lease, choosing an ID if none is given. Returns the ID and the time to live in
    /// seconds.
    pub(crate) async fn create_lease(
        &self,
        lease: LeaseId,
        seconds: i64,
    ) -> Result<(LeaseId, i64), Status> {
        let seconds = seconds.max(MIN_TTL_SECONDS);
        loop {
            let id = if lease == 0 {
                (i64::from_le_bytes(random_bytes()) & i64::MAX).max(1)
            } else {
                lease
            };
            let result =
                self.session.clone().execute(context(), Command::grant(id, seconds)).await?;
            match result {
                Err(CommandError::LeaseExists) if lease == 0 => {}
                result => return Ok(result.map(|_| (id, seconds))?),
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

    pub(crate) async fn time_to_live(
        &self,
        request: &LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, Status> {
        let remaining = self.session.clone().remaining(context(), request.ID).await?;
        let (TTL, grantedTTL) = remaining.unwrap_or((-1, 0));

        let keys = if request.keys && remaining.is_some() {
            // This server may lag behind the leader.
            self.catch_up().await?;
            self.authorize(Requirement::Leases(Access::Read, &[request.ID])).await?;
            let attached_keys = |store: &kv_store::Store| {
                let keys = store.keys_of(request.ID).into_iter().flatten();
                keys.map(|key| Bytes::from_owner(key.clone())).collect()
            };
            self.with_store(attached_keys)?
        } else {
            Vec::new()
        };

        Ok(LeaseTimeToLiveResponse {
            header: self.current_header(),
            ID: request.ID,
            TTL,
            grantedTTL,
            keys,
        })
    }

    pub(crate) async fn leases(
        &self,
        _: &LeaseLeasesRequest,
    ) -> Result<LeaseLeasesResponse, Status> {
        let leases = self.session.clone().leases(context()).await?;
        let leases = leases.into_iter().map(|(ID, _)| LeaseStatus { ID }).collect();
        Ok(LeaseLeasesResponse { header: self.current_header(), leases })
    }
}

/// Renews leases until the caller closes the stream.
pub(crate) async fn keep_alive(
    ctx: &ServerContext,
    mut requests: impl RequestStream,
    responses: &mut impl ResponseStream,
) -> Result<(), Status> {
    while let Some(LeaseKeepAliveRequest { ID }) = requests.next().await? {
        let mut leases = vec![ID];
        let mut error = None;
        while leases.len() < MAX_RENEWAL_BATCH && error.is_none() {
            match requests.next().now_or_never() {
                Some(Ok(Some(LeaseKeepAliveRequest { ID }))) => leases.push(ID),
                Some(Err(status)) => error = Some(status),
                Some(Ok(None)) | None => break,
            }
        }

        // Read the header before the renewal: the lease still exists at this revision, so it can
        // only expire at a later one.
        let header = ctx.current_header();
        let seconds = ctx.session.clone().renew(context(), leases.clone()).await;
        let seconds = seconds.map_err(|error| match error {
            NodeError::NoLeader => Status::no_leader(),
            error => error.into(),
        })?;

        let to_response = |(ID, TTL)| LeaseKeepAliveResponse { header: header.clone(), ID, TTL };
        responses.send_all(leases.into_iter().zip(seconds).map(to_response).collect()).await?;
        // The renewals before an unreadable message still count.
        error.map_or(Ok(()), Err)?;
    }
    Ok(())
}
