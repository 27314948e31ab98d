//! The phase of a run, which is the same for all clients.

use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// What the clients should do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Wait for the servers.
    Wait,
    Work,
    /// Finish the current operations, and then read every server's data.
    End,
    /// Finish the current operations and stop, because no server would answer.
    Abandon,
}

/// Waits for `pause`, and then returns whether the client should continue.
pub(crate) async fn should_continue(phase: &mut watch::Receiver<Phase>, pause: Duration) -> bool {
    // An error means that the run was aborted.
    if phase.wait_for(|phase| *phase != Phase::Wait).await.is_ok() {
        sleep(pause).await;
    }
    phase.has_changed().is_ok() && *phase.borrow() == Phase::Work
}
