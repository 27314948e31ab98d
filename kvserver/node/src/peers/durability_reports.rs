//! Reports this server's committed and durable log index to its peers, so that they can detect a
//! disk rollback. Without `fsync` there is no telling what is on disk, so the server then reports
//! nothing.

use crate::peers::connections::{Peers, RESPONSE_TIMEOUT};
use crate::peers::disk_history::DiskIdentity;
use futures::future::join_all;
use futures::stream::{self, StreamExt};
use labrpc::context;
use raft_wal::Wal;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The interval between reports. A disk rollback is detected only if it goes back further than
/// this, or, just after a partition, further than the second that it takes to replace a stalled
/// connection.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// How long a server waits for its final report during shutdown.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_millis(300);

impl Peers {
    async fn report_to_all(&self, wal: &Wal) {
        let disks = &self.admission.disks;
        // Earlier versions would close the connection.
        let reports =
            self.members().filter(|(server, _)| disks.reports_history(*server)).map(|(_, peer)| {
                let identity = DiskIdentity::from(&disks.identity);
                timeout(
                    RESPONSE_TIMEOUT,
                    peer.control.confirmed(context(), self.me, identity, wal.durably_committed()),
                )
            });
        // If one fails, the next report follows soon.
        join_all(reports).await;
    }

    /// Sends reports at a fixed interval. They repeat and overlap, so that neither a lost report
    /// nor a peer that does not respond leaves the others with an old index.
    pub(crate) async fn report_progress(self: Rc<Self>, wal: Wal) {
        let ticks = stream::repeat(REPORT_INTERVAL).then(sleep);
        let report = async || {
            // The snapshot task does this too, but not while it writes a snapshot.
            wal.committed(self.raft.state().commit_index);
            self.report_to_all(&wal).await;
        };
        ticks.for_each_concurrent(None, |()| report()).await;
    }

    /// Sends a final report before this server stops, so that peers can detect any rollback of its
    /// disk.
    pub(crate) async fn send_final_report(&self, wal: &Wal) {
        let commit_index = self.raft.state().commit_index;
        wal.committed(commit_index);
        let report = async {
            // Give the log thread time to catch up.
            while wal.durably_committed() < commit_index {
                sleep(Duration::from_millis(1)).await;
            }
            self.report_to_all(wal).await;
        };
        // Do not wait for servers that are down.
        let _ = timeout(LAST_REPORT_TIMEOUT, report).await;
    }
}
