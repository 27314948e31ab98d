//! Removes a server from the cluster and adds it again, as an administrator would: by retrying
//! until it succeeds.

use crate::hosts::Host;
use kv_cluster::protocol::NodeError;
use kv_cluster::{Cluster, Options};
use labrpc::context;
use raftlab_types::Server;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Delay between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long the administrator keeps trying to add the server back. If that fails, the run reports
/// it.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The temporary removal of a server, carried out on a separate thread. Dropping this stops the
/// thread.
pub(crate) struct TemporaryRemoval {
    rejoin_requested: Arc<AtomicBool>,
    abandoned: Arc<AtomicBool>,
    removed: Arc<AtomicBool>,
    administrator: JoinHandle<()>,
}

impl TemporaryRemoval {
    /// Starts removing the server. Requests are sent from `host`.
    pub(crate) fn begin(
        cluster: &str,
        servers: &[SocketAddr],
        server: Server,
        host: Option<Host>,
    ) -> io::Result<TemporaryRemoval> {
        let rejoin_requested = Arc::<AtomicBool>::default();
        let abandoned = Arc::<AtomicBool>::default();
        let removed = Arc::<AtomicBool>::default();
        let removed_flag = removed.clone();
        let rejoin_flag = rejoin_requested.clone();
        let abandon_flag = abandoned.clone();
        let addresses: Vec<String> = servers.iter().map(SocketAddr::to_string).collect();
        let options = Options {
            cluster: Some(cluster.to_owned()),
            timeout: Duration::from_secs(5),
            ..Options::default()
        };
        let administrator =
            thread::Builder::new().name("administrator".to_owned()).spawn(move || {
                // If the thread cannot enter the network namespace, it cannot send requests, which
                // the run will report.
                if host.is_none_or(|host| host.enter().is_ok()) {
                    let _ = labrpc::real::run(remove_and_rejoin(
                        Cluster::new(addresses, options),
                        server,
                        &rejoin_flag,
                        &abandon_flag,
                        &removed_flag,
                    ));
                }
            })?;
        Ok(TemporaryRemoval { rejoin_requested, abandoned, removed, administrator })
    }

    /// Returns whether the thread has finished.
    pub(crate) fn is_finished(&self) -> bool {
        self.administrator.is_finished()
    }

    /// Returns whether the cluster has confirmed the removal.
    pub(crate) fn has_removed(&self) -> bool {
        self.removed.load(Ordering::Relaxed)
    }

    /// Requests that the server be added back.
    pub(crate) fn request_rejoin(&self) {
        self.rejoin_requested.store(true, Ordering::Relaxed);
    }
}

impl Drop for TemporaryRemoval {
    fn drop(&mut self) {
        self.abandoned.store(true, Ordering::Relaxed);
        self.request_rejoin();
    }
}

async fn remove_and_rejoin(
    cluster: Cluster,
    server: Server,
    rejoin_requested: &AtomicBool,
    abandoned: &AtomicBool,
    removed: &AtomicBool,
) {
    let succeeded = |response| matches!(response, Ok(Ok::<(), NodeError>(())));
    let should_rejoin = || rejoin_requested.load(Ordering::Relaxed);
    while !should_rejoin() {
        if !removed.load(Ordering::Relaxed) {
            let response = cluster.request(async |node| node.leave(context(), server).await).await;
            removed.store(succeeded(response), Ordering::Relaxed);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    let deadline = Instant::now() + REJOIN_TIMEOUT;
    while !abandoned.load(Ordering::Relaxed)
        && Instant::now() < deadline
        && !succeeded(
            cluster.request(async |node| node.join(context(), server, None, None).await).await,
        )
    {
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
