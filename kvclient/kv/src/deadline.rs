//! The deadline that all steps of a command share: the login, the requests, and the search for the
//! cause of a failure.
//!
//! Invariant: every command starts with the deadline, and [`Requester::enforce_deadline`] ends it
//! there, whatever it is waiting for. An open-ended command is freed from the deadline only once
//! the cluster has executed its first request.

use crate::Failure;
use crate::requester::Requester;
use futures::future::{maybe_done, pending};
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long before its deadline a command starts to look for the reason why it has not finished.
const DIAGNOSIS_TIME: Duration = Duration::from_secs(2);
/// How long a command has after its deadline to fail with its own, more precise error.
const GRACE_PERIOD: Duration = Duration::from_millis(500);

impl Requester {
    /// Sets the deadline. Without one, each request has the whole timeout.
    pub(crate) fn set_time_left(&self, time: Option<Duration>) {
        self.cluster.set_shared_deadline(time.map(|time| Instant::now().into_std() + time));
    }

    /// Returns when a step that may take `limit` must end.
    pub(crate) fn deadline_after(&self, limit: Duration) -> Instant {
        Instant::now() + self.cluster.time_left().map_or(limit, |left| left.min(limit))
    }

    /// Runs a command, and ends it if it outlasts the deadline.
    pub(crate) async fn enforce_deadline(
        &self,
        command: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let overdue = async {
            loop {
                self.wait_until_left(Duration::ZERO).await;
                sleep(GRACE_PERIOD).await;
                if self.cluster.time_left() == Some(Duration::ZERO) {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            result = command => result,
            () = overdue => Err(Failure::Cluster(format!(
                "the command did not finish within {}, so its outcome is unknown. Check the \
                 servers with `kv status`",
                humantime::format_duration(self.timeout)
            ))),
        }
    }

    /// Waits until the deadline is only `margin` away; forever if there is none.
    async fn wait_until_left(&self, margin: Duration) {
        // Meanwhile, input may postpone the deadline, and connecting may remove it.
        loop {
            match self.cluster.time_left() {
                Some(left) if left > margin => sleep(left - margin).await,
                Some(_) => return,
                None => pending().await,
            }
        }
    }

    /// Waits for the user's input, which does not count towards the timeout.
    pub(crate) fn wait_for_input<T>(&self, read: impl FnOnce() -> T) -> T {
        let time_left = self.cluster.time_left();
        let input = read();
        self.set_time_left(time_left);
        input
    }

    /// Runs `work`, and also returns the result of `diagnosis` if it has failed. The diagnosis
    /// starts shortly before the deadline at the latest, because there is no time for it afterwards.
    pub(crate) async fn diagnose<T, D>(
        &self,
        work: impl Future<Output = T>,
        has_failed: impl FnOnce(&T) -> bool,
        diagnosis: impl AsyncFn() -> D,
    ) -> (T, Option<D>) {
        let mut early_diagnosis = pin!(maybe_done(diagnosis()));
        let start_early = async {
            self.wait_until_left(DIAGNOSIS_TIME.min(self.timeout / 2)).await;
            early_diagnosis.as_mut().await;
            pending().await
        };
        let result = tokio::select! {
            biased;
            result = work => result,
            never = start_early => never,
        };

        if !has_failed(&result) {
            return (result, None);
        }
        if self.cluster.time_left().is_none() {
            // What was found while connecting may be long out of date.
            return (result, Some(diagnosis().await));
        }
        early_diagnosis.as_mut().await;
        (result, early_diagnosis.take_output())
    }
}
