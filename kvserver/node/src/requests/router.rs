//! Passes requests from any protocol (native, HTTP or etcd's) to the service that this server runs.
//! The router's methods for reads are in `reads.rs`, and those for writes and watches in
//! `on_behalf.rs`.

use crate::peers::connections::Peers;
use crate::requests::backups::Backups;
use crate::requests::engine::{Backend, Engine};
use crate::requests::operations::ClientIds;
use crate::requests::store_server::StoreServer;
use crate::storage::disk_copy::DiskCopy;
use kv_cluster::protocol::NodeError;
use labrpc::Host;
use raft::core::{Server, Term};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// How long a read waits for a leader confirmed by a majority.
pub(crate) const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(3);

/// What a server needs to serve a request itself, or to pass it to the leader.
pub(crate) struct Router {
    pub(crate) host: Rc<dyn Host>,
    pub(crate) engine: Engine,
    pub(crate) client_ids: ClientIds,
    /// The data as it is on disk, loaded for stale reads while there is no leader.
    pub(crate) disk_copy: DiskCopy,
    pub(crate) backups: Backups,
    pub(super) peers: Rc<Peers>,
    /// When this server started, on the host's clock.
    pub(super) started_at: Duration,
    /// The last term in which a majority confirmed this server as the leader.
    pub(super) confirmed_term: Cell<Term>,
}

impl Router {
    pub(crate) fn new(host: Rc<dyn Host>, engine: Engine, peers: Rc<Peers>) -> Router {
        Router {
            client_ids: ClientIds::new(peers.me, &*host),
            started_at: host.now(),
            host,
            engine,
            disk_copy: DiskCopy::default(),
            backups: Backups::default(),
            peers,
            confirmed_term: Cell::new(0),
        }
    }

    /// Whether this server has been removed from the cluster.
    pub(crate) fn is_removed(&self) -> bool {
        *self.peers.admission.address_book.removed.borrow()
    }

    /// Returns the store if this cluster runs it.
    pub(crate) fn store(&self) -> Result<&StoreServer, NodeError> {
        match &self.engine.backend {
            _ if self.is_removed() => Err(NodeError::Removed),
            Backend::Store(store) => Ok(store),
            Backend::Lab(_) => Err(NodeError::Invalid(
                "this cluster runs the lab service, which has no revisions. To migrate to the \
                 store, run `kv cluster finalize-upgrade`"
                    .to_owned(),
            )),
        }
    }

    /// Returns the time on the host's clock at which a read that starts now gives up.
    pub(crate) fn deadline(&self) -> Duration {
        self.host.now() + CONFIRMATION_TIMEOUT
    }

    /// Returns the store once it has executed everything that was committed before this call.
    pub(crate) async fn caught_up_store(&self) -> Result<&StoreServer, NodeError> {
        let store = self.store()?;
        store.replica.catch_up(self.deadline()).await.map_err(|_| NodeError::NoLeader)?;
        Ok(store)
    }

    /// Returns the milliseconds since a server was last heard from.
    pub(crate) fn last_contact_ms(&self, server: Server) -> Option<u64> {
        let progress = self.engine.raft().heard().get(&server).copied()?;
        Some(self.host.now().saturating_sub(progress.at).as_millis() as u64)
    }

    /// Whether the leader refuses writes because its disk is nearly full.
    pub(crate) async fn is_leader_full(&self) -> bool {
        match self.engine.raft().state().leader_id {
            Some(leader) if leader == self.peers.me => self.engine.wal.space().low,
            Some(leader) => {
                self.peers.status(leader).await.is_some_and(|status| status.disk.nearly_full)
            }
            None => false,
        }
    }
}
