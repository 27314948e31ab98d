//! Reports this server's committed and durable log index to its peers, so that they can detect a disk rollback.

use crate::membership::disk_history::DiskIdentity;
use crate::network::peers::Peer;
use crate::requests::node_service::{Components, NodeService};
use futures::future::join_all;
use kvclient::remote::until;
use labrpc::context;
use raft::core::Server;
use std::time::Duration;

/// The timeout for a response from another server.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between reports. A disk rollback is detected only if it goes back further than this.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// How long a server waits for its final report during shutdown.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_millis(300);

impl NodeService {
    async fn report_to_all(&self) {
        let members = self.0.server.raft().members().all();
        let others = members.into_iter().filter_map(|other| Some((other, self.0.peers.get(&other)?)));
        join_all(others.map(|(other, peer)| self.report_to(other, peer))).await;
    }

    /// Reports this server's committed and durable log index to a peer.
    async fn report_to(&self, server: Server, peer: &Peer) {
        let Components { disks, wal, host, settings, .. } = &*self.0;
        // Earlier versions would close the connection, and without `fsync` there is no telling what is on disk.
        if settings.fsync && disks.reports_history(server) {
            let own = DiskIdentity::from(&disks.own);
            let told = peer.control.confirmed(context(), settings.me, own, wal.durably_committed());
            // If this fails, the next report follows soon.
            let _ = until(&**host, host.now() + RESPONSE_TIMEOUT, told).await;
        }
    }

    /// Sends a report whenever the log advances.
    pub(crate) async fn report_progress(self) {
        let Components { host, wal, .. } = &*self.0;
        let mut told = 0;
        loop {
            host.sleep_until(host.now() + REPORT_INTERVAL).await;
            let confirmed = wal.durably_committed();
            if confirmed > told {
                self.report_to_all().await;
                told = confirmed;
            }
        }
    }

    /// Sends a final report before this server stops, so that peers can detect any rollback of its disk.
    pub(crate) async fn send_final_report(&self) {
        let Components { host, wal, server, .. } = &*self.0;
        let committed = server.raft().state().commit_index;
        wal.committed(committed);
        let told = async {
            // Give the log thread time to catch up.
            while wal.durably_committed() < committed {
                host.sleep_until(host.now() + Duration::from_millis(1)).await;
            }
            self.report_to_all().await;
        };
        // Do not wait for servers that are down.
        until(&**host, host.now() + LAST_REPORT_TIMEOUT, told).await;
    }
}
