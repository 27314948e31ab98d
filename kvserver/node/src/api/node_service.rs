//! The server's implementation of [`NodeRpc`], the requests outside the key/value protocol.
//!
//! Most methods only pass the call on to a component. A read gives the router two closures: one
//! that reads this server's state machine, and one that asks the leader. `begin_get` and
//! `finish_get` record the read if the server writes a trace, and otherwise do nothing.

use crate::api::health::Health;
use crate::certificates::issuer::Issuer;
use crate::membership::bootstrap::create_without;
use crate::membership::members::Members;
use crate::membership::migration::Migration;
use crate::peers::admission::Admission;
use crate::peers::connections::Peer;
use crate::requests::router::Router;
use crate::requests::store_server::{finish_get, read_outcome, value_outcome};
use crate::settings::Settings;
use crate::storage::data_view::{DataView, page, pairs, pairs_at};
use crate::storage::disk_copy::DiskState;
use crate::storage::disk_machine::DiskMachine;
use kv_cluster::auth::{AuthRequest, AuthResponse};
use kv_cluster::join::JoinToken;
use kv_cluster::protocol::{
    BackupPart, Check, ClientIdLease, Consistency, Events, NodeError, NodeRpc, NodeStatus,
    OperationResult, Page, Pairs, ReadInfo, ReadValue, StoreResult,
};
use kv_cluster::tls::rotation::{RotationRequest, RotationStatus};
use kv_store::auth::Caller;
use kv_store::{Answer, Bytes, Command, Keys, LeaseId, Operation, Read, Revision, Store};
use kvclient::protocol::{KvCall, KvOutcome, Refusal, Response};
use labrpc::context;
use raft::core::{Index, Server};
use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;
use tarpc::context::Context;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The timeout for a requested snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

/// The components to which calls are passed on.
pub(crate) struct Components {
    pub(crate) settings: Rc<Settings>,
    pub(crate) admission: Rc<Admission>,
    pub(crate) router: Rc<Router>,
    pub(crate) members: Rc<Members>,
    pub(crate) migration: Rc<Migration>,
    pub(crate) issuer: Rc<Issuer>,
    pub(crate) health: Rc<Health>,
    pub(crate) snapshot_requested: watch::Sender<bool>,
}

/// Implements [`NodeRpc`] without checking permissions. Clients get a session instead.
#[derive(Clone)]
pub(crate) struct NodeService(pub(crate) Rc<Components>);

impl Deref for NodeService {
    type Target = Components;

    fn deref(&self) -> &Components {
        &self.0
    }
}

impl NodeRpc for NodeService {
    async fn operate(self, _: Context, call: KvCall) -> Result<OperationResult, NodeError> {
        self.router.operate_as(&Caller::Server, call).await
    }

    async fn read(
        self,
        _: Context,
        key: String,
        consistency: Consistency,
    ) -> Result<ReadValue, NodeError> {
        let read_local = |machine: &dyn DataView, read_info| ReadValue {
            value: machine.value(&key),
            how: read_info,
        };
        let read_remote =
            async |peer: &Peer| peer.node.read(context(), key.clone(), consistency).await;

        let traced = self.router.begin_get(key.as_bytes(), consistency).await?;
        let read = self.router.route_read(consistency, read_local, read_remote).await?;
        finish_get(traced, || KvOutcome::Value { value: read.value.clone() });
        Ok(read)
    }

    async fn list(
        self,
        _: Context,
        prefix: String,
        after: Option<String>,
        limit: u32,
        consistency: Consistency,
    ) -> Result<Page, NodeError> {
        let read_local = |machine: &dyn DataView, read_info| {
            page(machine, &prefix, after.as_deref(), limit, read_info)
        };
        let read_remote = async |peer: &Peer| {
            peer.node.list(context(), prefix.clone(), after.clone(), limit, consistency).await
        };

        let traced = self.router.begin_get(prefix.as_bytes(), consistency).await?;
        let page = self.router.route_read(consistency, read_local, read_remote).await?;
        finish_get(traced, || KvOutcome::Done {});
        Ok(page)
    }

    async fn pairs(
        self,
        _: Context,
        prefix: Bytes,
        after: Option<Bytes>,
        limit: u32,
        consistency: Consistency,
    ) -> Result<Pairs, NodeError> {
        let read_local = |machine: &dyn DataView, read_info| {
            pairs(machine, &prefix, after.as_deref(), limit, read_info)
        };

        // With the lab service, the leader serves the read. That service stores only text, and its
        // leader may be running an earlier version.
        let read_remote = async |peer: &Peer| {
            let to_text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
            let page = peer.node.list(
                context(),
                to_text(&prefix),
                after.as_ref().map(to_text),
                limit,
                consistency,
            );
            Ok(page.await?.map(Pairs::from))
        };

        let traced = self.router.begin_get(&prefix, consistency).await?;
        let page = self.router.route_read(consistency, read_local, read_remote).await?;
        finish_get(traced, || {
            // Clients read a single key as the first one with that prefix.
            if limit == 1 && after.is_none() {
                value_outcome(page.pairs.first().filter(|pair| pair.key == prefix))
            } else {
                KvOutcome::Done {}
            }
        });
        Ok(page)
    }

    async fn pairs_at(
        self,
        _: Context,
        prefix: Bytes,
        after: Option<Bytes>,
        revision: Revision,
    ) -> StoreResult<Pairs> {
        let store = self.router.store()?;
        // The revision's data never changes, so only a server that does not have it yet needs the
        // leader.
        if store.with_store(Store::revision) < revision {
            self.router.caught_up_store().await?;
        }

        let read_info = ReadInfo {
            consistency: Consistency::Strong,
            index: self.router.engine.applied_index(),
            age_ms: Some(0),
        };
        Ok(store
            .with_store(|store| pairs_at(store, &prefix, after.as_deref(), revision, read_info)))
    }

    async fn status(self, _: Context) -> NodeStatus {
        self.health.status()
    }

    async fn lease(self, _: Context) -> ClientIdLease {
        self.router.client_ids.lease()
    }

    async fn give_back(self, _: Context, lease: ClientIdLease) {
        self.router.client_ids.reclaim(lease);
    }

    async fn transfer(self, _: Context, to: Option<Server>) -> Result<Server, NodeError> {
        self.members.hand_over(to).await
    }

    async fn join(
        self,
        _: Context,
        server: Server,
        address: Option<String>,
        replaces: Option<Server>,
    ) -> Result<(), NodeError> {
        self.members.add_member(server, address, replaces).await
    }

    async fn leave(self, _: Context, server: Server) -> Result<(), NodeError> {
        self.members.remove_member(server).await
    }

    async fn checks(self, _: Context) -> Vec<Check> {
        self.health.checks()
    }

    async fn may_stop(self, _: Context, server: Server) -> Result<Option<String>, NodeError> {
        self.members.permit_stop(server).await
    }

    async fn bootstrap(self, _: Context, excluded: Vec<Server>) -> Result<(), NodeError> {
        create_without(&self.admission.address_book, excluded.into_iter().collect()).await
    }

    async fn leases(self, _: Context) -> Result<Vec<(LeaseId, i64)>, NodeError> {
        let store = self.router.caught_up_store().await?;
        Ok(store.with_store(|store| store.leases().collect()))
    }

    async fn finalize_upgrade(self, _: Context) -> Result<bool, NodeError> {
        self.migration.finalize().await
    }

    async fn find(self, _: Context, read: Read, consistency: Consistency) -> StoreResult<Answer> {
        let store = self.router.store()?;

        // A stale read on a server that has had no leader since its start is served from disk,
        // which has committed entries that Raft has not delivered yet.
        let on_disk = self.router.disk_fallback(consistency).await?;
        let disk_store = match on_disk.as_deref() {
            Some(DiskState { machine: DiskMachine::Store(log), .. }) => Some(&log.machine.store),
            _ => None,
        };
        let traced = self.router.begin_get(read.keys.first(), consistency).await?;
        // `Leader` is treated like `Strong`: the results could differ only until a deposed leader
        // steps down.
        if consistency != Consistency::Stale {
            self.router.caught_up_store().await?;
        }

        // Read a single key at once, and a range in steps. An empty key is invalid, and `read`
        // returns the error.
        let is_one_key = matches!(read.keys, Keys::One(_));
        let answer = if is_one_key || read.keys.first().is_empty() {
            store.with_store(|store| disk_store.unwrap_or(store).read(&read))
        } else {
            Box::pin(store.scan(Operation::Read(read), disk_store)).await?
        };
        finish_get(traced, || read_outcome(&answer, is_one_key));
        Ok(answer)
    }

    async fn execute(self, _: Context, command: Command) -> StoreResult<Answer> {
        self.router.execute_as(&Caller::Server, command).await
    }

    async fn events(
        self,
        _: Context,
        keys: Keys,
        from: Option<Revision>,
        within_ms: u64,
    ) -> StoreResult<Events> {
        self.router.events_as(Caller::Server, keys, from, within_ms).await
    }

    async fn renew(self, _: Context, leases: Vec<LeaseId>) -> Result<Vec<i64>, NodeError> {
        let store = self.router.store()?;
        let renewal = store.leases.renew(leases, self.router.deadline()).await;
        let seconds = renewal.map_err(|_| NodeError::NoLeader)?;
        let renewed_count = seconds.iter().filter(|seconds| **seconds > 0).count();
        self.router.engine.meter.metrics.etcd.leases_renewed.inc_by(renewed_count as u64);
        Ok(seconds)
    }

    async fn backup(
        self,
        _: Context,
        next: Option<(u64, u64)>,
    ) -> Result<Option<BackupPart>, NodeError> {
        let store = self.router.store()?;

        // Continue a backup, or start one under a random ID.
        let (backup_id, parts_received) = match next {
            Some(next) => next,
            None => {
                self.router.caught_up_store().await?;
                let backup_id = self.router.host.draw(1..=u64::MAX);
                self.router.backups.begin(store, backup_id)?;
                (backup_id, 0)
            }
        };
        self.router.backups.next(store, backup_id, parts_received)
    }

    async fn remaining(self, _: Context, lease: LeaseId) -> Result<Option<(i64, i64)>, NodeError> {
        let store = self.router.store()?;
        store.leases.remaining(lease, self.router.deadline()).await.map_err(|_| NodeError::NoLeader)
    }

    async fn auth(self, _: Context, _: AuthRequest) -> Result<AuthResponse, NodeError> {
        Err(NodeError::Invalid("users are managed through a client's session".to_owned()))
    }

    async fn join_token(self, _: Context, seconds: u64) -> Result<JoinToken, NodeError> {
        self.issuer.create_join_token(seconds).await
    }

    async fn rotation(
        self,
        _: Context,
        request: RotationRequest,
    ) -> Result<RotationStatus, NodeError> {
        self.issuer.rotate(request).await
    }

    async fn operate_reserved(self, _: Context, _: KvCall) -> Response {
        // Only a client's session can have a reservation.
        Response::Refused { why: Refusal::Busy, taken: false }
    }

    async fn known_commands(self, _: Context) -> u32 {
        Command::KINDS
    }

    async fn etcd_address(self, _: Context) -> Option<String> {
        self.settings.etcd.clone()
    }

    async fn snapshot(self, _: Context) -> Result<Index, NodeError> {
        let engine = &self.router.engine;
        let commit_index = engine.raft().state().commit_index;

        // Keep asking the snapshot task until a snapshot covers the current commit index.
        let snapshot_taken = async {
            while engine.raft().snapshot_index() < commit_index {
                self.snapshot_requested.send_replace(true);
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(SNAPSHOT_TIMEOUT, snapshot_taken).await.map_err(|_| NodeError::Unknown)?;
        Ok(engine.raft().snapshot_index())
    }
}
