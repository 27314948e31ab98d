//! Keeps a lease alive while a command runs or until Ctrl-C, and revokes it afterwards.

use crate::Failure;
use crate::guard::Running;
use crate::requester::Requester;
use crate::signals::StopSignal;
use crate::store::{grant, renew, revoke};
use kv_store::LeaseId;
use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum time between SIGTERM and SIGKILL when another client may be about to acquire the leased resource.
const MAX_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// A lease that is renewed six times per TTL period.
///
/// If the lease cannot be renewed for half of its TTL, the command receives SIGTERM, followed by SIGKILL at most a
/// quarter of the TTL later. The last quarter is a safety margin for busy machines, so that the command exits before
/// the next holder starts.
pub(crate) struct HeldLease<'a> {
    asking: &'a Requester,
    /// What is attached to the lease, for example a lock.
    what: &'a str,
    pub(crate) lease: LeaseId,
    lasts: Duration,
    /// When the last successful renewal request was sent.
    renewed: Cell<Instant>,
    command: OnceCell<Running>,
    pub(crate) stop: Arc<StopSignal>,
}

impl HeldLease<'_> {
    fn grace(&self) -> Duration {
        MAX_GRACE_PERIOD.min(self.lasts / 4)
    }

    /// When the command must be terminated unless the lease is renewed.
    fn deadline(&self) -> Instant {
        self.renewed.get() + self.lasts / 2
    }

    fn extend_command_deadline(&self) {
        if let Some(command) = self.command.get() {
            command.renewed(self.deadline().saturating_duration_since(Instant::now()));
        }
    }

    /// Renews the lease periodically until it is lost, then returns the reason.
    async fn keep_alive(&self) -> Failure {
        loop {
            tokio::time::sleep(self.lasts / 6).await;
            let (asked, end) = (Instant::now(), self.deadline());
            match tokio::time::timeout_at(end, renew(self.asking, self.lease)).await {
                Ok(Ok(_)) => {
                    self.renewed.set(asked);
                    self.extend_command_deadline();
                }
                Ok(Err(Failure::No(_))) => {
                    return Failure::No(format!("{} was lost: the lease has expired", self.what));
                }
                Ok(Err(_)) if Instant::now() < end => {}
                _ => {
                    return Failure::Cluster(format!(
                        "{} was lost: the lease could not be renewed in time",
                        self.what
                    ));
                }
            }
        }
    }

    /// Runs a command and returns its exit code once all its processes have exited. Without a command, waits for a stop
    /// signal.
    pub(crate) async fn run(
        &self,
        command: &[String],
        environment: &[(&str, String)],
    ) -> Result<Option<i32>, Failure> {
        if command.is_empty() {
            self.stop.requested().await;
            return Ok(None);
        }
        self.stop.delegate_ctrl_c();
        let running = Running::start(command, environment, self.grace())
            .map_err(|why| Failure::Usage(format!("cannot run `{}`: {why}", command[0].escape_debug())))?;
        let running = self.command.get_or_init(|| running);
        self.extend_command_deadline();
        tokio::select! {
            code = running.ended() => return Ok(Some(code)),
            () = self.stop.requested() => running.end(),
        }
        Ok(Some(running.ended().await))
    }
}

/// Runs `work` with a lease that is kept alive until it finishes. `what` describes what is attached to the lease, for
/// example a lock.
pub(crate) async fn with_lease<T>(
    asking: &Requester,
    what: &str,
    seconds: u32,
    work: impl AsyncFnOnce(&HeldLease<'_>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let stop = StopSignal::listen().map_err(|why| Failure::Usage(format!("cannot handle signals: {why}")))?;
    let (lasts, asked) = (Duration::from_secs(seconds.into()), Instant::now());
    let lease = grant(asking, seconds).await?;
    let kept =
        HeldLease { asking, what, lease, lasts, renewed: Cell::new(asked), command: OnceCell::new(), stop };
    let done = tokio::select! {
        // Check this first: a command that was terminated because the lease was lost must not count as successful.
        biased;
        why = kept.keep_alive() => return Err(why),
        done = work(&kept) => done,
    };
    // The next holder must not start before the command has ended.
    drop(kept);
    // Without this, other clients would have to wait until the lease expires.
    let _ = revoke(asking, lease).await;
    done
}
