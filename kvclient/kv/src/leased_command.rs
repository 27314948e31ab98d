//! Runs a command while a lease is held.
//!
//! If the lease cannot be renewed for half of its TTL, the command receives SIGTERM, followed by
//! SIGKILL at most a quarter of the TTL later. The last quarter is a safety margin for busy
//! machines, so that the command exits before the next holder starts.

use crate::Failure;
use crate::guard::RunningCommand;
use crate::signals::StopSignal;
use kv_cluster::lease::HeldLease;
use std::sync::Arc;
use std::time::Duration;

/// Maximum time between SIGTERM and SIGKILL when another client may be about to acquire the leased
/// resource.
const MAX_GRACE_PERIOD: Duration = Duration::from_secs(2);

pub(crate) fn stop_signal() -> Result<Arc<StopSignal>, Failure> {
    StopSignal::listen().map_err(|error| Failure::Usage(format!("cannot handle signals: {error}")))
}

/// Runs a command and returns its exit code once all its processes have exited. Without a command,
/// waits for a stop signal. Dropping the future terminates the command.
pub(crate) async fn run(
    lease: &HeldLease,
    stop: &StopSignal,
    command: &[String],
    environment: &[(&str, String)],
) -> Result<Option<i32>, Failure> {
    if command.is_empty() {
        stop.requested().await;
        return Ok(None);
    }
    stop.delegate_ctrl_c();
    let running = RunningCommand::start(command, environment, MAX_GRACE_PERIOD.min(lease.ttl / 4))
        .map_err(|error| {
            Failure::Usage(format!("cannot run `{}`: {error}", command[0].escape_debug()))
        })?;
    let mut is_ending = false;
    loop {
        running.extend_deadline(lease.time_left());
        tokio::select! {
            code = running.wait_for_exit() => return Ok(Some(code)),
            () = lease.renewed() => {}
            () = stop.requested(), if !is_ending => {
                is_ending = true;
                running.end();
            }
        }
    }
}
