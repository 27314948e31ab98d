//! Decides where a client's read is served: on this server, on the leader, or from disk.
//!
//! That depends on the read's consistency level. A `Strong` read is linearizable, so a majority
//! must confirm the leader first. A `Leader` read lets the leader skip that after its first
//! confirmation in a term. A `Stale` read uses whatever this server has, even without a leader.

use crate::peers::connections::{Peer, is_forwarded};
use crate::replication::TracedRequest;
use crate::requests::engine::Backend;
use crate::requests::router::{CONFIRMATION_TIMEOUT, Router};
use crate::storage::data_view::DataView;
use crate::storage::disk_copy::DiskState;
use crate::storage::disk_machine::DiskMachine;
use kv_cluster::protocol::{Consistency, NodeError, ReadInfo};
use raft::core::Server;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tarpc::client::RpcError;
use tokio::time::{sleep, timeout};

/// The delay between attempts to find a leader.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// How long after its start a server makes stale reads wait for a leader, before it loads a second
/// copy of its data from disk.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Where a read is served.
enum ReadTarget {
    Local(ReadInfo),
    Leader(Server),
}

impl Router {
    /// Returns an upper bound on the staleness of this leader's state, in milliseconds: the time
    /// since it last heard from a majority.
    fn leader_staleness_ms(&self) -> u64 {
        let Router { host, engine, .. } = self;
        let members = engine.raft().members();
        let now = host.now();
        let mut contacts: Vec<_> =
            engine.raft().heard().iter().map(|(server, progress)| (progress.at, *server)).collect();
        contacts.sort_unstable_by(|a, b| b.cmp(a));

        // Walk back from the most recent contact until those servers and this one form a majority.
        let mut quorum = BTreeSet::from([self.peers.me]);
        let mut quorum_time = now;
        let mut earlier_contacts = contacts.into_iter();
        while !members.is_quorum(&quorum) {
            let Some((time, server)) = earlier_contacts.next() else {
                return now.as_millis() as u64;
            };
            quorum_time = time;
            quorum.insert(server);
        }

        now.saturating_sub(quorum_time).as_millis() as u64
    }

    /// Records the arrival of a read in the trace; see `StoreServer::begin_get`. Weaker reads are
    /// not recorded, because the trace's rules expect every get to be linearizable.
    pub(crate) async fn begin_get(
        &self,
        key: &[u8],
        consistency: Consistency,
    ) -> Result<Option<Box<TracedRequest>>, NodeError> {
        match &self.engine.backend {
            Backend::Store(store) if consistency == Consistency::Strong && !self.is_removed() => {
                store.begin_get(key).await.map_err(|_| NodeError::NoLeader)
            }
            _ => Ok(None),
        }
    }

    /// Reads on this server or on the leader, and tries again if the leader changes.
    pub(crate) async fn route_read<T: PartialEq>(
        &self,
        consistency: Consistency,
        read_local: impl Fn(&dyn DataView, ReadInfo) -> T,
        read_remote: impl AsyncFn(&Peer) -> Result<Result<T, NodeError>, RpcError>,
    ) -> Result<T, NodeError> {
        if self.is_removed() {
            return Err(NodeError::Removed);
        }

        let Router { host, engine, .. } = self;
        if let Some(disk_state) = self.disk_fallback(consistency).await? {
            let read_info = ReadInfo { consistency, index: disk_state.applied, age_ms: None };
            return Ok(read_local(disk_state.machine.view(), read_info));
        }

        let deadline = host.now() + CONFIRMATION_TIMEOUT;
        // If another server forwarded the request, that server does the retrying.
        let was_forwarded = is_forwarded();
        loop {
            match self.read_target(consistency).await {
                Ok(ReadTarget::Local(read_info)) => {
                    return Ok(engine.with_data(|machine| read_local(machine, read_info)));
                }
                Ok(ReadTarget::Leader(leader)) if !was_forwarded => {
                    let leader_changed = async {
                        while engine.raft().state().leader_id == Some(leader) {
                            engine.raft().moved().await;
                        }
                    };
                    let request = Box::pin(read_remote(self.peers.get(leader)?));
                    let response = tokio::select! {
                        answer = request => answer.unwrap_or(Err(NodeError::NoLeader)),
                        () = leader_changed => Err(NodeError::NoLeader),
                    };
                    if response != Err(NodeError::NoLeader) {
                        return response;
                    }
                }
                _ => {}
            }

            if was_forwarded || host.now() >= deadline {
                return Err(NodeError::NoLeader);
            }
            let _ = timeout(RETRY_DELAY, engine.raft().moved()).await;
        }
    }

    /// Returns the on-disk data for a stale read on a restarted server that has found no leader.
    /// Such a server may be the last survivor, and its disk has committed entries that it has not
    /// applied yet. Returns `None` if the read should use the state in memory.
    pub(crate) async fn disk_fallback(
        &self,
        consistency: Consistency,
    ) -> Result<Option<Rc<DiskState>>, NodeError> {
        let Router { host, engine, disk_copy, .. } = self;
        let raft = engine.raft();
        let is_behind_disk = || raft.state().commit_index < engine.wal.committed_at_open();
        if consistency != Consistency::Stale {
            return Ok(None);
        }

        // Just after the start, wait for a leader. With one, the state in memory will do.
        while is_behind_disk() && host.now() < self.started_at + JOIN_TIMEOUT {
            Box::pin(sleep(RETRY_DELAY)).await;
        }
        if !is_behind_disk() || raft.state().leader_id.is_some() || raft.has_joined() {
            return Ok(None);
        }

        if !engine.capacity.has_space_for_copy(engine.total_bytes()) {
            return Err(NodeError::Invalid(
                "cannot read without a leader: the data would have to be loaded twice, and is too \
                 large for that. Start the other servers, or raise the memory limit (and \
                 storage.memory-quota, if it is set)"
                    .to_owned(),
            ));
        }
        let disk_state = match Box::pin(disk_copy.get(&engine.wal)).await {
            // A leader has appeared meanwhile, and its entries may have changed the files.
            _ if raft.state().leader_id.is_some() => return Ok(None),
            Ok(disk_state) => disk_state,
            Err(error) => return Err(NodeError::Invalid(format!("cannot read the disk: {error}"))),
        };

        // The caller was authorized by the users and roles in memory. They are outdated if the
        // server has applied nothing at startup, because it keeps its whole log.
        if let DiskMachine::Store(log) = &disk_state.machine
            && let Backend::Store(store) = &engine.backend
            && store.with_store(|store| store.auth().version())
                != log.machine.store.auth().version()
        {
            return Err(NodeError::Invalid(
                "cannot read without a leader: changes to users or roles have not been applied \
                 yet. Start the other servers, or restart this one without storage.trace"
                    .to_owned(),
            ));
        }
        Ok(Some(disk_state))
    }

    /// Waits until a read with this consistency level is possible, and returns where to serve it.
    async fn read_target(&self, consistency: Consistency) -> Result<ReadTarget, NodeError> {
        let engine = &self.engine;
        let raft = engine.raft();
        let leader = raft.state().leader_id;
        let local_target = |age_ms| {
            ReadTarget::Local(ReadInfo { consistency, index: self.engine.applied_index(), age_ms })
        };

        if consistency == Consistency::Stale {
            let age = match leader {
                Some(leader) if leader == self.peers.me => Some(self.leader_staleness_ms()),
                _ => self.engine.meter.caught_up_at.get().map(|at| at.elapsed().as_millis() as u64),
            };
            return Ok(local_target(age));
        }

        match leader {
            Some(leader) if leader != self.peers.me => match &engine.backend {
                // The server fetches only the leader's read index, and serves the read itself.
                Backend::Store(_) => self.caught_up_store().await.map(|_| local_target(Some(0))),
                Backend::Lab(_) => Ok(ReadTarget::Leader(leader)),
            },
            // A new leader does not know what its predecessors committed until a majority has
            // confirmed its leadership for the first time.
            Some(_)
                if consistency == Consistency::Leader
                    && self.confirmed_term.get() == raft.state().term =>
            {
                Ok(local_target(Some(self.leader_staleness_ms())))
            }
            Some(_) => {
                let confirmation = Box::pin(engine.confirm_leadership());
                if timeout(CONFIRMATION_TIMEOUT, confirmation).await != Ok(true) {
                    return Err(NodeError::NoLeader);
                }
                self.confirmed_term.set(raft.state().term);
                Ok(local_target(Some(0)))
            }
            None => Err(NodeError::NoLeader),
        }
    }
}
