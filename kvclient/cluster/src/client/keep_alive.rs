//! Keeps an existing lease alive.

use super::{Cause, Error};
use crate::lease::HeldLease;
use crate::refusal::RequestError;
use crate::store_client::{Failure, StoreClient};
use kv_store::{CommandError, LeaseId};
use portable_tokio::time::{Instant, timeout_at};
use std::time::Duration;

/// Implements [`Client::keep_alive`](crate::client::Client::keep_alive). It is public so that it
/// can run in a simulation.
#[doc(hidden)]
pub async fn keep_alive(client: &StoreClient, lease: LeaseId) -> Error {
    let deadline = client.cluster.expiries.renewal_deadline(lease);
    let held = loop {
        let sent_at = Instant::now();
        match timeout_at(deadline, client.try_renew(lease)).await {
            Ok(Ok(Ok(seconds))) => {
                break HeldLease::new(lease, Duration::from_secs(seconds.unsigned_abs()), sent_at);
            }
            Ok(Ok(Err(error))) => return Error::refused(error),
            Ok(Err(RequestError::Failed(_))) if Instant::now() < deadline => {}
            Ok(Err(error)) => return error.into(),
            Err(_) => {
                let reason = "the lease could not be renewed in time, and may expire";
                return Cause::Unavailable(reason.to_owned()).into();
            }
        }
    };
    match held.keep_alive(client, "contact with the cluster").await {
        Failure::No(_) => Error::refused(CommandError::NoLease),
        failure => Error::from_read(failure),
    }
}
