//! The deadline of a request, and the loop that tries the servers until then.
//!
//! Decision: only the deadline ends an attempt. A server that seems slow loses its turn, but may
//! still respond. Rejected: a timeout per attempt, which is either too short for a distant or slow
//! server, or too long for a silent one.

use crate::cluster::{Cluster, ClusterError};
use crate::refusal::{AttemptError, Failures, RequestError};
use crate::timeouts::{MAX_TIMEOUT, RETRY_DELAY};
use futures::StreamExt;
use portable_tokio::time::{Instant, timeout_at};
use std::time::Duration;

impl Cluster {
    /// Makes all later requests end by this time, because they are steps of one command.
    #[doc(hidden)]
    pub fn set_shared_deadline(&self, deadline: Option<std::time::Instant>) {
        self.shared_deadline.set(deadline.map(Instant::from_std));
    }

    /// Removes the shared deadline as soon as the cluster has executed a request of a
    /// [`StoreClient`](crate::StoreClient). Logging in and discovering the members do not count,
    /// because a server without a quorum can do that too.
    #[doc(hidden)]
    pub fn limit_deadline_to_connecting(&self) {
        self.is_deadline_for_connecting.set(true);
    }

    /// Records that the cluster has executed a request.
    #[doc(hidden)]
    pub fn mark_connected(&self) {
        if self.is_deadline_for_connecting.take() {
            self.shared_deadline.set(None);
        }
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
        let mut failures = Failures::new(self.nodes());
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
