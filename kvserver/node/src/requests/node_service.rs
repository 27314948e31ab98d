//! The server's implementation of [`NodeRpc`], the requests outside the key/value protocol.

use crate::access::logins::Logins;
use crate::lifecycle::bootstrap::create_without;
use crate::lifecycle::permits::Permits;
use crate::lifecycle::service_choice::Service;
use crate::membership::address_book::AddressBook;
use crate::membership::admission::Admission;
use crate::membership::changes::Changes;
use crate::membership::disks::Disks;
use crate::network::peers::{Peer, Refusals};
use crate::requests::data_view::{DataView, page, pairs, pairs_at};
use crate::requests::engine::{Backend, Engine};
use crate::requests::operations::ClientIds;
use crate::requests::store_server::StoreServer;
use crate::settings::Settings;
use crate::storage::backups::Backups;
use crate::storage::disk_copy::DiskCopy;
use crate::storage::disk_machine::DiskMachine;
use kv_cluster::Tls;
use kv_cluster::auth::{AuthRequest, AuthResponse};
use kv_cluster::join::JoinToken;
use kv_cluster::protocol::{
    BackupPart, Check, Consistency, Disk, Events, Lease, Member, NodeError, NodeRpc, NodeStatus,
    OperationResult, Page, Pairs, ReadInfo, ReadValue, StoreResult,
};
use kv_cluster::tls::rotation::{RotationRequest, RotationStatus};
use kv_store::auth::Caller;
use kv_store::{Answer, Bytes, Command, Keys, LeaseId, Read, Revision};
use kvclient::protocol::{KvCall, Refusal, Response};
use kvclient::remote::{Handlers, until};
use labrpc::{Host, context, incoming};
use raft::core::{Index, Role, Server, Term};
use raft_wal::Wal;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tarpc::context::Context;
use tokio::sync::watch;

/// How long a read waits for a leader confirmed by a majority.
pub(crate) const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for a requested snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

/// The server components that request handlers need.
pub(crate) struct Components {
    pub(crate) settings: Rc<Settings>,
    pub(crate) host: Rc<dyn Host>,
    pub(crate) server: Engine,
    pub(crate) service: Service,
    /// The log index of the migration entry; 0 if there is none.
    pub(crate) migration_index: Rc<Cell<Index>>,
    pub(crate) peers: Rc<BTreeMap<Server, Peer>>,
    pub(crate) refusals: Refusals,
    pub(crate) tls: Option<Tls>,
    pub(crate) book: Rc<AddressBook>,
    pub(crate) changes: Changes,
    pub(crate) disks: Rc<Disks>,
    pub(crate) admission: Rc<Admission>,
    pub(crate) permits: Permits,
    pub(crate) disk_copy: DiskCopy,
    pub(crate) backups: Backups,
    pub(crate) wal: Wal,
    pub(crate) client_ids: ClientIds,
    pub(crate) logins: Logins,
    pub(crate) wanted: watch::Sender<bool>,
    /// The last known etcd client addresses of the other servers.
    pub(crate) etcd_addresses: RefCell<BTreeMap<Server, Option<String>>>,
    pub(crate) known_commands: RefCell<BTreeMap<Server, u32>>,
    /// The last term in which a majority confirmed this server as the leader.
    pub(crate) confirmed_term: Cell<Term>,
    /// The start time on the host's clock.
    pub(crate) started: Duration,
}

/// Implements [`NodeRpc`] without checking permissions. Clients get a [`Session`](crate::access::session::Session).
#[derive(Clone)]
pub(crate) struct NodeService(pub(crate) Rc<Components>);

impl NodeService {
    pub(crate) fn applied(&self) -> Index {
        self.0.server.applied()
    }

    /// Whether this server has been removed from the cluster.
    pub(crate) fn is_removed(&self) -> bool {
        *self.0.book.removed.borrow()
    }

    /// Returns the milliseconds since a server was last heard from.
    pub(crate) fn last_contact_ms(&self, server: Server) -> Option<u64> {
        let heard = self.0.server.raft().heard().get(&server).copied()?;
        Some(self.0.host.now().saturating_sub(heard.at).as_millis() as u64)
    }

    /// Periodically checks whether the leader has disk space, so that requests do not have to wait for that check.
    pub(crate) async fn watch_space(self) {
        loop {
            let lacks = self.leader_lacks_space().await;
            self.0.server.meter.leader_disk_full.set(lacks);
            if lacks && self.0.server.raft().state().role == Role::Leader {
                self.hand_over_for_space().await;
            }
            if self.0.server.raft().has_joined() {
                self.0.disk_copy.clear();
            }
            self.0.backups.remove_abandoned();
            let members = self.0.server.raft().members();
            self.0.admission.applicants.borrow_mut().retain(|server, _| !members.is_voter(*server));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Whether the leader refuses writes because its disk is nearly full.
    pub(crate) async fn leader_lacks_space(&self) -> bool {
        let Components { settings, server, wal, .. } = &*self.0;
        match server.raft().state().leader_id {
            Some(leader) if leader == settings.me => wal.space().low,
            Some(leader) => match self.peer(leader) {
                Ok(peer) => peer.node.status(context()).await.is_ok_and(|status| status.disk.nearly_full),
                Err(_) => false,
            },
            None => false,
        }
    }

    /// Returns the store if this cluster runs it.
    pub(crate) fn store(&self) -> Result<&StoreServer, NodeError> {
        if self.is_removed() {
            return Err(NodeError::Removed);
        }
        match &self.0.server.backend {
            Backend::Store(store) => Ok(store),
            Backend::Lab(_) => Err(NodeError::Invalid(
                "this cluster runs the lab service, which has no revisions. To migrate to the store, run \
                 `kv cluster finalize-upgrade`"
                    .to_owned(),
            )),
        }
    }

    pub(crate) fn peer(&self, server: Server) -> Result<&Peer, NodeError> {
        self.0.peers.get(&server).ok_or(NodeError::NoLeader)
    }
}

impl NodeRpc for NodeService {
    async fn operate(self, _: Context, call: KvCall) -> Result<OperationResult, NodeError> {
        self.operate_as(&Caller::Server, call).await
    }

    async fn read(self, _: Context, key: String, consistency: Consistency) -> Result<ReadValue, NodeError> {
        let here = |machine: &dyn DataView, how| ReadValue { value: machine.value(&key), how };
        let there = async |peer: &Peer| peer.node.read(context(), key.clone(), consistency).await;
        self.route_read(consistency, here, there).await
    }

    async fn list(
        self,
        _: Context,
        prefix: String,
        after: Option<String>,
        most: u32,
        consistency: Consistency,
    ) -> Result<Page, NodeError> {
        let here = |machine: &dyn DataView, how| page(machine, &prefix, after.as_deref(), most, how);
        let there = async |peer: &Peer| {
            peer.node.list(context(), prefix.clone(), after.clone(), most, consistency).await
        };
        self.route_read(consistency, here, there).await
    }

    async fn pairs(
        self,
        _: Context,
        prefix: Bytes,
        after: Option<Bytes>,
        limit: u32,
        consistency: Consistency,
    ) -> Result<Pairs, NodeError> {
        let here = |machine: &dyn DataView, how| pairs(machine, &prefix, after.as_deref(), limit, how);
        // With the lab service, the leader serves the read. That service stores only text, and its leader may be
        // running an earlier version.
        let there = async |peer: &Peer| {
            let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
            let listed =
                peer.node.list(context(), text(&prefix), after.as_ref().map(text), limit, consistency);
            Ok(listed.await?.map(Pairs::from))
        };
        self.route_read(consistency, here, there).await
    }

    async fn pairs_at(
        self,
        _: Context,
        prefix: Bytes,
        after: Option<Bytes>,
        revision: Revision,
    ) -> StoreResult<Pairs> {
        let store = self.store()?;
        // The revision's data never changes, so only a server that does not have it yet needs the leader.
        if store.replica.with_machine(|machine| machine.store.store.revision()) < revision {
            let end = self.0.host.now() + CONFIRMATION_TIMEOUT;
            store.replica.catch_up(end).await.map_err(|_| NodeError::NoLeader)?;
        }
        let how = ReadInfo { consistency: Consistency::Strong, index: self.applied(), age_ms: Some(0) };
        Ok(store
            .replica
            .with_machine(|machine| pairs_at(&machine.store.store, &prefix, after.as_deref(), revision, how)))
    }

    async fn status(self, _: Context) -> NodeStatus {
        let Components { settings, host, server, wal, started, refusals, book, .. } = &*self.0;
        let raft = server.raft();
        let (state, heard, space) = (raft.state(), raft.heard(), wal.space());
        let leads = state.role == Role::Leader;
        let members = raft.members();
        let member = |server: Server| {
            let me = server == settings.me;
            let matched = if me { Some(state.last_index) } else { heard.get(&server).map(|it| it.matched) };
            let place = book.entry(server);
            Member {
                server,
                address: place.as_ref().map(|place| place.address.clone()).unwrap_or_default(),
                http: place.and_then(|place| place.http),
                votes: members.is_voter(server),
                heard_ms: if me { Some(0) } else { self.last_contact_ms(server) },
                matched: matched.filter(|_| leads || me),
                refused: refusals.borrow().get(&server).cloned(),
            }
        };
        let keys = server.with_data(|machine| machine.count());
        NodeStatus {
            cluster: book.cluster.clone(),
            server: settings.me,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            incarnation: wal.incarnation(),
            up_ms: (host.now() - *started).as_millis() as u64,
            role: state.role,
            term: state.term,
            leader: state.leader_id,
            ready: Handlers::status(server).ready(),
            last_index: state.last_index,
            commit_index: state.commit_index,
            // Committed entries are executed immediately, and a leader's internal entries need no execution.
            applied_index: state.commit_index,
            snapshot_index: raft.snapshot_index(),
            log_bytes: raft.live_bytes(),
            keys,
            disk: Disk { free_bytes: space.free_bytes, nearly_full: space.low },
            members: members.all().into_iter().map(member).collect(),
            changing: self.is_changing(&members),
            removed: self.is_removed(),
            founders: book.initial_members.clone(),
        }
    }

    async fn lease(self, _: Context) -> Lease {
        self.0.client_ids.lease()
    }

    async fn give_back(self, _: Context, lease: Lease) {
        self.0.client_ids.reclaim(lease);
    }

    async fn transfer(self, _: Context, to: Option<Server>) -> Result<Server, NodeError> {
        let Components { settings, server, .. } = &*self.0;
        let passed_on = incoming().is_some_and(|incoming| incoming.from.server().is_some());
        match server.raft().state().leader_id {
            Some(leader) if leader != settings.me && !passed_on => {
                let asked = self.peer(leader)?.node.transfer(context(), to).await;
                asked.unwrap_or(Err(NodeError::NoLeader))
            }
            _ => self.hand_over(to).await,
        }
    }

    async fn join(
        self,
        _: Context,
        server: Server,
        address: Option<String>,
        instead_of: Option<Server>,
    ) -> Result<(), NodeError> {
        self.add_member(server, address, instead_of).await
    }

    async fn leave(self, _: Context, server: Server) -> Result<(), NodeError> {
        self.remove_member(server).await
    }

    async fn checks(self, _: Context) -> Vec<Check> {
        self.list_checks()
    }

    async fn may_stop(self, _: Context, server: Server) -> Result<Option<String>, NodeError> {
        self.permit_stop(server).await
    }

    async fn bootstrap(self, _: Context, without: Vec<Server>) -> Result<(), NodeError> {
        create_without(&*self.0.host, &self.0.book, without.into_iter().collect()).await
    }

    async fn leases(self, _: Context) -> Result<Vec<(LeaseId, i64)>, NodeError> {
        let store = self.store()?;
        store
            .replica
            .catch_up(self.0.host.now() + CONFIRMATION_TIMEOUT)
            .await
            .map_err(|_| NodeError::NoLeader)?;
        Ok(store.replica.with_machine(|machine| machine.store.store.leases().collect()))
    }

    async fn finalize_upgrade(self, _: Context) -> Result<bool, NodeError> {
        self.finalize().await
    }

    async fn find(self, _: Context, read: Read, consistency: Consistency) -> StoreResult<Answer> {
        let store = self.store()?;
        if let Some(known) = self.disk_fallback(consistency).await?
            && let DiskMachine::Store(log) = &known.0
        {
            return Ok(log.machine.store.read(&read));
        }
        // `Leader` is treated like `Strong`: the results could differ only until a deposed leader steps down.
        if consistency != Consistency::Stale {
            store
                .replica
                .catch_up(self.0.host.now() + CONFIRMATION_TIMEOUT)
                .await
                .map_err(|_| NodeError::NoLeader)?;
        }
        Ok(store.replica.with_machine(|machine| machine.store.store.read(&read)))
    }

    async fn execute(self, _: Context, command: Command) -> StoreResult<Answer> {
        self.execute_as(&Caller::Server, command).await
    }

    async fn events(
        self,
        _: Context,
        keys: Keys,
        from: Option<Revision>,
        within_ms: u64,
    ) -> StoreResult<Events> {
        self.events_as(Caller::Server, keys, from, within_ms).await
    }

    async fn renew(self, _: Context, leases: Vec<LeaseId>) -> Result<Vec<i64>, NodeError> {
        let end = self.0.host.now() + CONFIRMATION_TIMEOUT;
        self.store()?.leases.renew(leases, end).await.map_err(|_| NodeError::NoLeader)
    }

    async fn backup(self, _: Context, next: Option<(u64, u64)>) -> Result<Option<BackupPart>, NodeError> {
        let store = self.store()?;
        let (number, had) = match next {
            Some(next) => next,
            None => {
                let end = self.0.host.now() + CONFIRMATION_TIMEOUT;
                store.replica.catch_up(end).await.map_err(|_| NodeError::NoLeader)?;
                let number = self.0.host.draw(1..=u64::MAX);
                self.0.backups.begin(store, number)?;
                (number, 0)
            }
        };
        self.0.backups.next(store, number, had)
    }

    async fn remaining(self, _: Context, lease: LeaseId) -> Result<Option<(i64, i64)>, NodeError> {
        let end = self.0.host.now() + CONFIRMATION_TIMEOUT;
        self.store()?.leases.remaining(lease, end).await.map_err(|_| NodeError::NoLeader)
    }

    async fn auth(self, _: Context, _: AuthRequest) -> Result<AuthResponse, NodeError> {
        Err(NodeError::Invalid("users are managed through a client's session".to_owned()))
    }

    async fn join_token(self, _: Context, seconds: u64) -> Result<JoinToken, NodeError> {
        self.create_join_token(seconds).await
    }

    async fn rotation(self, _: Context, request: RotationRequest) -> Result<RotationStatus, NodeError> {
        self.rotate(request).await
    }

    async fn operate_reserved(self, _: Context, _: KvCall) -> Response {
        // Only a client's session can have a reservation.
        Response::Refused { why: Refusal::Busy, taken: false }
    }

    async fn known_commands(self, _: Context) -> u32 {
        Command::KINDS
    }

    async fn etcd_address(self, _: Context) -> Option<String> {
        self.0.settings.etcd.clone()
    }

    async fn snapshot(self, _: Context) -> Result<Index, NodeError> {
        let Components { host, server, wanted, .. } = &*self.0;
        let upto = server.raft().state().commit_index;
        let taken = async {
            while server.raft().snapshot_index() < upto {
                wanted.send_replace(true);
                host.sleep_until(host.now() + Duration::from_millis(20)).await;
            }
        };
        match until(&**host, host.now() + SNAPSHOT_TIMEOUT, taken).await {
            Some(()) => Ok(server.raft().snapshot_index()),
            None => Err(NodeError::Busy),
        }
    }
}
