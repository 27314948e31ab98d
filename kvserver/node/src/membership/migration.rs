//! Migrates a cluster created by an earlier version to the store.
//!
//! The *lab service* is the key/value service of lab 3, which earlier versions ran. The *store* is
//! the versioned store that replaces it.
//!
//! A downgrade is possible as long as the servers run the lab service, regardless of their version.
//! To complete the upgrade, an operator finalizes it: the leader asks all members whether they can
//! migrate, and appends a migration entry to the log. Once a server knows that this entry is
//! committed, it restarts from disk running the store, which converts the lab service's data.
//!
//! Invariants
//! - Only servers that run the store receive store entries: their Raft connections declare a
//!   different purpose in the handshake, which earlier versions do not support.
//! - A server runs the store only once the migration entry is committed: either it has seen the
//!   commit itself, or a known member is already running the store. Its data is always converted at
//!   exactly the migration entry in its own log.
//!
//! Decision: an operator starts the migration. Rejected: having the leader start it as soon as all
//! servers run the new version; upgrading the last server would then rule out a downgrade before
//! the new version has proven itself.

use crate::lineage::Lineage;
use crate::peers::address_book::{NextStart, Stage};
use crate::peers::admission::Admission;
use crate::peers::connections::{Peers, RESPONSE_TIMEOUT};
use crate::replication::{Entry, StoreMachine, migration_entry};
use crate::settings::{Service, Settings};
use crate::storage::disk_machine::FIRST_REVISION;
use futures::future::join_all;
use kv_cluster::describe_rpc_error;
use kv_cluster::protocol::NodeError;
use kv_store::Revision;
use kvclient::protocol::{KvCall, Op};
use kvserver::Machine;
use labrpc::context;
use raft::ProposeError;
use raft::core::{Index, Server};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// After this delay, a connection's backoff has ended.
const RECONNECT_DELAY: Duration =
    labrpc::tcp::MAX_BACKOFF.saturating_add(Duration::from_millis(50));
/// The interval at which a server without a leader checks whether the others run the store.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a server keeps running after it learns that the migration entry is committed, so that
/// the other servers find out too and clients get their responses.
const GRACE_PERIOD: Duration = Duration::from_millis(200);

/// Returns the reason, if any, why this server cannot migrate to the store.
pub(crate) fn migration_blocker(settings: &Settings) -> Option<String> {
    if settings.service == Some(Service::Lab) {
        return Some("it is configured with `--service lab`; remove that setting".to_owned());
    }

    if !has_released_format() {
        let reason = "its state machine differs from that of released versions, so the store \
                      cannot convert its data. Run `kv export`, then `kv import` the data into a \
                      new cluster";
        return Some(reason.to_owned());
    }
    None
}

/// Whether the store can read snapshots of the lab service, which is student code. Finds out by
/// migrating a machine with one key and one session.
fn has_released_format() -> bool {
    let op = Op { client_id: 1, op_id: 1 };
    let mut machine = Machine::default();
    machine.execute(op, &KvCall::Put { key: "key".to_owned(), value: "value".to_owned() });
    let Ok(mut store) = StoreMachine::migrate(&kvserver::save(&machine), FIRST_REVISION) else {
        return false;
    };

    // If the session has survived, another write with the same ID has no effect.
    let append = KvCall::Append { key: "key".to_owned(), value: "key".to_owned() };
    store.execute_entry(1, Entry::Numbered(op, append));
    store.text("key") == "value"
}

/// The migration, as one server sees it.
pub(crate) struct Migration {
    pub(crate) settings: Rc<Settings>,
    pub(crate) peers: Rc<Peers>,
    /// The log index of the migration entry, if there is one.
    pub(crate) index: Rc<Cell<Option<Index>>>,
}

impl Migration {
    /// Starts the migration to the store. Returns whether it has already completed.
    pub(crate) async fn finalize(&self) -> Result<bool, NodeError> {
        let settings = &self.settings;
        let address_book = &self.peers.admission.address_book;
        if address_book.service == Service::Store {
            return Ok(true);
        }

        if let Some(leader) = self.peers.remote_leader()? {
            if let Some(reason) = self.peer_migration_blocker(leader.server).await {
                return Err(NodeError::Invalid(reason));
            }
            return leader.forward(async |node| node.finalize_upgrade(context()).await).await;
        }

        let members = self.peers.raft.members();
        if members.is_joint() || !members.learners().is_empty() {
            return Err(NodeError::UnderWay);
        }
        if self.index.get().is_some() {
            return Ok(false);
        }

        // Check that every member can migrate.
        let others = members.voters().iter().copied().filter(|member| *member != settings.me);
        let peer_blockers =
            join_all(others.map(|member| self.peer_migration_blocker(member))).await;
        let mut problems: Vec<String> = peer_blockers.into_iter().flatten().collect();
        if let Some(reason) = migration_blocker(settings) {
            problems.push(format!("{}: {reason}", settings.me));
        }
        if !problems.is_empty() {
            return Err(NodeError::Invalid(problems.join("; ")));
        }

        // A cluster created from another cluster's data must not reuse revisions that the original
        // may have used.
        let revision = if address_book.lineage == Lineage::Original {
            FIRST_REVISION
        } else {
            let since_epoch = labrpc::system::unix_time();
            Revision::try_from(since_epoch.as_micros()).unwrap_or(FIRST_REVISION)
        };
        match self.peers.raft.propose(migration_entry(revision)).await {
            Ok(_) => Ok(false),
            Err(ProposeError::NotLeader(_)) => Err(NodeError::NoLeader),
            Err(_) => Err(NodeError::Unknown),
        }
    }

    /// Returns the reason, if any, why a peer cannot migrate to the store.
    async fn peer_migration_blocker(&self, server: Server) -> Option<String> {
        let Ok(peer) = self.peers.get(server) else { return Some(format!("{server} is unknown")) };
        let query = || timeout(RESPONSE_TIMEOUT, peer.control.cannot_migrate(context()));
        let mut response = query().await;
        if let Ok(Err(_)) = response {
            // The peer may have just started: during its backoff, a connection repeats the error of
            // an earlier attempt.
            sleep(RECONNECT_DELAY).await;
            response = query().await;
        }

        match response {
            Ok(Ok(None)) => None,
            Ok(Ok(Some(reason))) => Some(format!("{server}: {reason}")),
            Ok(Err(error)) => Some(format!(
                "{server} is down or runs an earlier version; start it with this version ({})",
                describe_rpc_error(&error)
            )),
            Err(_elapsed) => Some(format!("{server} did not respond in time")),
        }
    }

    /// Restarts a server that runs the lab service when the cluster migrates to the store.
    pub(crate) async fn watch(self: Rc<Self>) {
        let address_book = &self.peers.admission.address_book;
        // Cannot fail, because this service holds the address book.
        let _ = address_book.watch().wait_for(|stage| *stage != Stage::New).await;

        loop {
            let moved = self.peers.raft.moved();
            let state = self.peers.raft.state();

            // Restart once the migration entry is committed.
            if self.index.get().is_some_and(|index| index <= state.commit_index) {
                sleep(GRACE_PERIOD).await;
                return address_book.restart.notify_one();
            }

            // A server that missed the commit gets no more entries from migrated servers, so it
            // has to ask them.
            if state.leader_id.is_none() && self.peers_run_store().await {
                return address_book.restart_as(NextStart::Service(Service::Store));
            }
            let _ = timeout(CHECK_INTERVAL, moved).await;
        }
    }

    /// Whether another member runs the store. Only members whose disk this server already knows are
    /// considered, because another cluster may have the same name.
    async fn peers_run_store(&self) -> bool {
        let Admission { address_book, disks, .. } = &*self.peers.admission;
        let requests = self.peers.members().map(async |(member, peer)| {
            let control = &peer.control;
            let request = async {
                let runs_store = control.service(context()).await.ok()? == Service::Store;
                if runs_store { control.view(context()).await.ok() } else { None }
            };

            let Ok(Some(view)) = timeout(RESPONSE_TIMEOUT, request).await else { return false };
            let Some(identity) = view.disks.get(&member) else { return false };
            view.created
                && view.cluster == address_book.cluster
                && disks.knows_disk(member, identity.disk)
        });
        join_all(requests).await.contains(&true)
    }
}
