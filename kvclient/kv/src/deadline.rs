//! The deadline that all steps of a command share: the login, the requests, and the search for the
//! cause of a failure.

use crate::requester::Requester;
use futures::future::{maybe_done, pending};
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long before its deadline a command starts to look for the reason why it has not finished.
const DIAGNOSIS_TIME: Duration = Duration::from_secs(2);

impl Requester {
    /// Sets the deadline. Without one, each request has the whole timeout.
    pub(crate) fn set_time_left(&self, time: Option<Duration>) {
        self.cluster.set_shared_deadline(time.map(|time| Instant::now().into_std() + time));
    }

    /// Returns when a step that may take `limit` must end.
    pub(crate) fn deadline_after(&self, limit: Duration) -> Instant {
        Instant::now() + self.cluster.time_left().map_or(limit, |left| left.min(limit))
    }

    /// Gives several steps one deadline, unless they already have the command's.
    pub(crate) async fn as_one_request<T>(&self, steps: impl Future<Output = T>) -> T {
        if self.cluster.time_left().is_some() {
            return steps.await;
        }
        self.set_time_left(Some(self.timeout));
        let result = steps.await;
        self.set_time_left(None);
        result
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
        diagnosis: impl Future<Output = D>,
    ) -> (T, Option<D>) {
        let mut diagnosis = pin!(maybe_done(diagnosis));
        let has_deadline = self.cluster.time_left().is_some();
        let start_early = async {
            let margin = DIAGNOSIS_TIME.min(self.timeout / 2);
            // Input postpones the deadline.
            while let Some(left) = self.cluster.time_left()
                && left > margin
            {
                sleep(left - margin).await;
            }
            diagnosis.as_mut().await;
            pending().await
        };
        let result = tokio::select! {
            biased;
            result = work => result,
            never = start_early, if has_deadline => never,
        };

        if !has_failed(&result) {
            return (result, None);
        }
        diagnosis.as_mut().await;
        (result, diagnosis.take_output())
    }
}
