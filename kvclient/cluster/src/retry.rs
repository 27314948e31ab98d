//! The deadline of a request, and the loop that tries the servers until then.
//!
//! Decision: only the deadline ends an attempt. A server that seems slow loses its turn, but may
//! still respond. Rejected: a timeout per attempt, which is either too short for a distant or slow
//! server, or too long for a silent one.

use crate::cluster::{Cluster, ClusterError};
use crate::protocol::NodeError;
use crate::refusal::AttemptError;
use crate::store_client::{MAX_TIMEOUT, RETRY_DELAY};
use futures::StreamExt;
use portable_tokio::time::{Instant, timeout_at};
use std::collections::BTreeMap;
use std::time::Duration;

/// Why a request has no result.
pub(crate) enum RequestError<'a> {
    /// A server refused it, and the others would too.
    Refused(NodeError),
    /// No server has executed it.
    Failed(Failures<'a>),
}

/// The last error of each server.
pub(crate) struct Failures<'a> {
    cluster: &'a Cluster,
    by_index: BTreeMap<usize, AttemptError>,
}

impl<'a> Failures<'a> {
    pub(crate) fn new(cluster: &'a Cluster) -> Failures<'a> {
        Failures { cluster, by_index: BTreeMap::new() }
    }

    pub(crate) fn record(&mut self, index: usize, error: AttemptError) {
        // A timeout says less than an earlier error.
        if !matches!(error, AttemptError::TimedOut) {
            self.by_index.insert(index, error);
        }
    }

    /// Whether every server has failed.
    pub(crate) fn are_complete(&self) -> bool {
        self.by_index.len() == self.cluster.nodes().len()
    }

    pub(crate) fn are_permanent(&self) -> bool {
        self.are_complete() && self.by_index.values().all(AttemptError::is_permanent)
    }

    /// Returns the refusal of a server that has understood the request.
    pub(crate) fn refusal(&self) -> Option<NodeError> {
        self.by_index.values().rev().find_map(|error| match error {
            AttemptError::Refused(error) => Some(error.clone()),
            _ => None,
        })
    }

    /// Returns each server's address and error.
    fn reasons(&self) -> Vec<(String, String)> {
        let mut reasons = Vec::new();
        for (index, (address, _)) in self.cluster.nodes().iter().enumerate() {
            let error = self.by_index.get(&index).unwrap_or(&AttemptError::TimedOut);
            reasons.push((address.clone(), error.to_string()));
        }
        reasons
    }

    pub(crate) fn message(&self) -> String {
        let reasons: Vec<_> =
            self.reasons().iter().map(|(address, reason)| format!("{address}: {reason}")).collect();
        format!("no server could execute the request: {}", reasons.join("; "))
    }
}

/// Returns when a request that has a usable response stops waiting for the other servers. This
/// leaves at least half of the time for its next steps.
pub(crate) fn cutoff(deadline: Instant, max_wait: Duration) -> Instant {
    let now = Instant::now();
    now + max_wait.min(deadline.saturating_duration_since(now) / 2)
}

impl Cluster {
    /// Makes all later requests end by this time, because they are steps of one command.
    #[doc(hidden)]
    pub fn set_shared_deadline(&self, deadline: Option<std::time::Instant>) {
        self.shared_deadline.set(deadline.map(Instant::from_std));
    }

    /// Returns the time until the shared deadline, if there is one.
    #[doc(hidden)]
    pub fn time_left(&self) -> Option<Duration> {
        Some(self.shared_deadline.get()?.saturating_duration_since(Instant::now()))
    }

    /// Returns the deadline of a request that starts now.
    pub(crate) fn deadline_after(&self, timeout: Duration) -> Instant {
        let own = Instant::now() + timeout.min(MAX_TIMEOUT);
        self.shared_deadline.get().map_or(own, |shared| shared.min(own))
    }

    /// Repeats an idempotent attempt, which receives a server's index, until it succeeds or the
    /// deadline passes. `give_up` is asked after each failure.
    pub(crate) async fn retry<T>(
        &self,
        deadline: Instant,
        attempt: impl AsyncFn(usize) -> Result<T, AttemptError>,
        give_up: impl Fn(&Failures<'_>) -> bool,
    ) -> Result<T, RequestError<'_>> {
        let mut failures = Failures::new(self);
        let mut results = self.rotation.attempts(&attempt, Some(RETRY_DELAY));
        while let Ok(Some((index, result))) = timeout_at(deadline, results.next()).await {
            // A server that refuses is still a better first choice than a silent one.
            if let Err(AttemptError::Refused(_)) = result {
                self.rotation.set_failed(index, false);
            }
            match result {
                Ok(answer) => return Ok(answer),
                Err(AttemptError::Refused(error)) if error.ends_request() => {
                    return Err(RequestError::Refused(error));
                }
                Err(error) => failures.record(index, error),
            }
            if give_up(&failures) {
                break;
            }
        }
        Err(RequestError::Failed(failures))
    }

    /// Converts the error of a request to the public type.
    pub(crate) fn error(&self, error: RequestError<'_>) -> ClusterError {
        let Some(&index) = self.rotation.order().first() else { return ClusterError::NoAddress };
        let (address, _) = &self.nodes()[index];
        ClusterError::NoAnswer(match error {
            RequestError::Refused(error) => vec![(address.clone(), error.to_string())],
            RequestError::Failed(failures) => failures.reasons(),
        })
    }
}
