//! Decides when a call that requires a leader fails.
//!
//! etcd's client gives up its watches after the error "no leader", and kube-apiserver then drops all
//! of its watchers. An election or a restart must not cause that. etcd notices a failed leader only
//! after its clients have reconnected, and accepts no client until it has joined its cluster. This
//! server does both at once, so new calls get the same grace period as open streams.

use crate::etcd::context::ServerContext;
use crate::etcd::status::{Code, Status};
use crate::storage::meter::Meter;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// As in etcd, the grace period is this many election timeouts.
const GRACE_TIMEOUTS: u32 = 3;
/// etcd's default, which applies if this server's election timeout is shorter.
const ETCD_ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
/// The grace period grows while a sync is slow, so it is computed again at this interval.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl ServerContext {
    fn meter(&self) -> &Meter {
        &self.session.node.router.engine.meter
    }

    /// Waits until this server knows a leader. Fails if it has known none for the grace period.
    pub(super) async fn wait_for_leader(&self) -> Result<(), Status> {
        let Meter { syncs, leader_gap, .. } = self.meter();
        let election_timeout =
            self.session.node.settings.election_timeout.max(ETCD_ELECTION_TIMEOUT);
        let mut gaps = leader_gap.subscribe();
        loop {
            self.replica()?;
            let Some(gap) = *gaps.borrow() else { return Ok(()) };

            // A stalled or starting server cannot tell whether the others have a leader. With any
            // other text, etcd's client retries, on its next server.
            if let Some(problem) = syncs.problem() {
                return Err(Status::new(Code::Unavailable, problem));
            }

            // The server could not look for a leader while it waited for its disk.
            let since = syncs.recovered_at().map_or(gap.since, |time| time.max(gap.since));
            let is_over = since.elapsed() >= GRACE_TIMEOUTS * election_timeout + syncs.allowance();
            if is_over && gap.is_first {
                let text =
                    "this server has not found a leader since it started. Retry, or use another";
                return Err(Status::new(Code::Unavailable, text));
            }
            if is_over {
                return Err(Status::no_leader());
            }

            let _ = timeout(CHECK_INTERVAL, gaps.wait_for(Option::is_none)).await;
        }
    }

    /// Completes when a stream must end because this server has no leader. One that requires none
    /// ends only if the cause is this server's disk.
    pub(super) async fn leader_lost(&self, needs_leader: bool) -> Status {
        let mut gaps = self.meter().leader_gap.subscribe();
        loop {
            // Cannot fail, because the meter owns the sender.
            let _ = gaps.wait_for(Option::is_some).await;
            match self.wait_for_leader().await {
                Err(error) if needs_leader || self.meter().has_dropped_out() => return error,
                Err(_) => sleep(CHECK_INTERVAL).await,
                Ok(()) => {}
            }
        }
    }
}
