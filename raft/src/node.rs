//! A running server and its handle: the public interface of this crate.

use crate::core::{
    ChangeError, Config, ConfigError, Index, Log, Membership, NotLeader, Role, Saved, Server,
    State, Term, reserved,
};
use crate::driver::{Deliver, Driver, InitialState};
use crate::handlers::RaftService;
use crate::isolated_core::{CoreTransport, StartedCore, start_in_process, start_isolated};
use crate::rpc::RaftEnd;
use crate::shared::{Batching, InboxItem, PeerInfo, Shared};
use crate::storage::{Storage, StorageError, Store};
use labrpc::Host;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;
use tokio::sync::oneshot;

/// The maximum command length: three quarters of a connection's default message size limit.
pub const MAX_COMMAND_BYTES: usize = 12 << 20;

/// A handle for a running Raft server. Clones refer to the same server.
#[derive(Clone)]
pub struct Raft {
    shared: Rc<Shared>,
}

/// The reason a server failed to start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The data on the disk cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// The reason a proposal or read failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ProposeError {
    /// This server is not the leader.
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// The server has stopped. It is unknown whether it accepted the proposal.
    #[error("the server has stopped, and the outcome of the proposal is unknown")]
    Gone,
}

/// A server's storage, and the state that the server starts from.
struct OpenStore {
    saved: Saved,
    store: Box<dyn Store>,
}

/// Opens a server's storage on the host's disk. The initial state is `saved` if given, and is
/// otherwise read from disk.
fn open(host: &dyn Host, config: &Config, saved: Option<Saved>) -> Result<OpenStore, StartError> {
    config.check()?;
    let mut storage = Storage::open(host.disk())?;
    Ok(OpenStore { saved: saved.unwrap_or_else(|| storage.load()), store: Box::new(storage) })
}

impl Raft {
    /// Starts server `me` on `host` from the data on its disk. `peers` contains connections to all
    /// other servers.
    ///
    /// # Errors
    /// Returns an error if the configuration is invalid or the disk cannot be read.
    pub fn start(
        host: Rc<dyn Host>,
        me: Server,
        peers: impl IntoIterator<Item = (Server, RaftEnd)>,
        config: Config,
        deliver: Deliver,
    ) -> Result<Raft, StartError> {
        let disk = open(&*host, &config, None)?;
        Ok(Raft::start_with_core(host, me, peers, config, disk, deliver, start_in_process))
    }

    /// Starts a server as if its disk contained `saved`. Intended for servers that assume
    /// durability.
    ///
    /// # Errors
    /// Returns an error if the configuration is invalid or the disk cannot be read.
    pub fn start_with(
        host: Rc<dyn Host>,
        me: Server,
        peers: impl IntoIterator<Item = (Server, RaftEnd)>,
        config: Config,
        saved: Saved,
        deliver: Deliver,
    ) -> Result<Raft, StartError> {
        let disk = open(&*host, &config, Some(saved))?;
        Ok(Raft::start_with_core(host, me, peers, config, disk, deliver, start_in_process))
    }

    /// Starts a server whose core runs in a separate process, reached through `transport`. The
    /// initial state is `saved` if given, and is otherwise read from disk.
    ///
    /// # Errors
    /// Returns an error if the configuration is invalid or the disk cannot be read.
    pub fn start_isolated(
        host: Rc<dyn Host>,
        me: Server,
        peers: impl IntoIterator<Item = (Server, RaftEnd)>,
        config: Config,
        saved: Option<Saved>,
        deliver: Deliver,
        transport: CoreTransport,
    ) -> Result<Raft, StartError> {
        let whole_log = false;
        let start = |me, config, saved| start_isolated(me, &config, &saved, whole_log, transport);
        let disk = open(&*host, &config, saved)?;
        Ok(Raft::start_with_core(host, me, peers, config, disk, deliver, start))
    }

    /// Starts a server that uses `store` in place of its host's disk.
    ///
    /// # Errors
    /// Returns an error if the configuration is invalid.
    pub fn start_from(
        host: Rc<dyn Host>,
        me: Server,
        peers: impl IntoIterator<Item = (Server, RaftEnd)>,
        config: Config,
        mut store: Box<dyn Store>,
        deliver: Deliver,
    ) -> Result<Raft, StartError> {
        config.check()?;
        let saved = store.load();
        let live_bytes = store.live_bytes();
        let disk = OpenStore { saved, store };
        let raft = Raft::start_with_core(host, me, peers, config, disk, deliver, start_in_process);
        raft.shared.live_bytes.set(live_bytes);
        Ok(raft)
    }

    fn start_with_core(
        host: Rc<dyn Host>,
        me: Server,
        peers: impl IntoIterator<Item = (Server, RaftEnd)>,
        config: Config,
        OpenStore { saved, store }: OpenStore,
        deliver: Deliver,
        start_core: impl FnOnce(Server, Config, Saved) -> StartedCore,
    ) -> Raft {
        let durability = config.durability;
        let members = Membership::of(config.voters.iter().copied());

        // The log can be large. The core has its own copy, so keep this one only for tracing.
        let recorded = if host.recorder().is_enabled() {
            saved.clone()
        } else {
            Saved {
                hard: saved.hard,
                log: Log::after(saved.log.base(), Vec::new()),
                snap: saved.snap.clone(),
            }
        };

        let core = start_core(me, config, saved);
        let start = InitialState { durability, members, store, saved: recorded, core };
        Raft { shared: Driver::start(host, me, peers.into_iter().collect(), start, deliver) }
    }

    /// From now on, panics before a step that breaks an invariant of Raft takes effect. Intended
    /// for servers whose trace is not judged; the judge explains such a step better.
    pub fn check_invariants(&self) {
        self.shared.checks_invariants.set(true);
    }

    /// Returns the current term and whether this server believes that it is the leader.
    pub fn get_state(&self) -> (Term, bool) {
        let state = self.state();
        (state.term, state.role == Role::Leader)
    }

    /// Returns the server's current term, role, leader and log position.
    pub fn state(&self) -> State {
        self.shared.state.get()
    }

    /// Completes when the term, role or leader changes after this call. It misses earlier changes,
    /// so use [`leadership_ends`](Raft::leadership_ends) to wait for one particular leader.
    pub fn moved(&self) -> impl Future<Output = ()> + '_ {
        self.shared.state_changed.notified()
    }

    /// Completes once this server no longer knows a leader of `term`: it has stepped down, has lost
    /// contact with that leader, or has learned of a later term. Completes immediately if that has
    /// already happened.
    pub async fn leadership_ends(&self, term: Term) {
        while self.state().term == term && self.state().leader_id.is_some() {
            self.moved().await;
        }
    }

    /// Returns whether this server has caught up: since it started, it has either reached the
    /// commit index that a leader reported or become the leader.
    pub fn has_joined(&self) -> bool {
        self.shared.joined.get()
    }

    /// Returns what this server has learned about other servers from the messages received since it
    /// started.
    pub fn heard(&self) -> BTreeMap<Server, PeerInfo> {
        self.shared.peer_info.borrow().clone()
    }

    /// Returns the on-disk size in bytes of the log, term and vote, which a restart reads in
    /// addition to the snapshot. It is updated after each sync. Until the first one, it is 0 unless
    /// the server was started with [`start_from`](Raft::start_from).
    pub fn live_bytes(&self) -> u64 {
        self.shared.live_bytes.get()
    }

    /// Returns the last index that the durable snapshot covers, or 0 if there is no snapshot. The
    /// on-disk log starts after it.
    pub fn snapshot_index(&self) -> Index {
        self.shared.snapshot_index.get()
    }

    /// Returns the index of the service's last snapshot, if the core has ignored it.
    #[doc(hidden)]
    pub fn ignored_snapshot(&self) -> Option<Index> {
        self.shared.ignored_snapshot.get()
    }

    /// Returns the size in bytes of the latest snapshot's data, or 0 without a snapshot.
    pub fn snapshot_bytes(&self) -> u64 {
        self.shared.snapshot_bytes.get()
    }

    /// Proposes a command and immediately returns the index and term of its log entry.
    ///
    /// The command is known to be committed only once it is delivered at that index. A different
    /// command may be delivered there instead.
    ///
    /// # Errors
    /// Returns an error if this server is not the leader or has stopped.
    ///
    /// # Panics
    /// Panics if the command is longer than [`MAX_COMMAND_BYTES`]. The service must reject such a
    /// command, because no message could carry it and no later entry would ever be committed. Also
    /// panics if the command starts with the prefix reserved for Raft's internal entries, which
    /// cannot happen with text or `labrpc` messages.
    pub async fn propose(&self, command: Vec<u8>) -> Result<(Index, Term), ProposeError> {
        let result =
            self.submit(command, Batching::Immediate).await.map_err(|_| ProposeError::Gone)?;
        result.map_err(ProposeError::NotLeader)
    }

    /// Proposes several commands, which the leader replicates together. Returns the result of
    /// [`propose`](Raft::propose) for each one. Unlike `propose`, this may wait until the leader's
    /// earlier entries are committed (group commit).
    ///
    /// # Panics
    /// Panics in the same cases as `propose`.
    pub async fn propose_all(
        &self,
        commands: impl IntoIterator<Item = Vec<u8>>,
    ) -> Vec<Result<(Index, Term), ProposeError>> {
        let answers: Vec<_> = commands
            .into_iter()
            .map(|command| self.submit(command, Batching::GroupCommit))
            .collect();
        let mut results = Vec::with_capacity(answers.len());
        for answer in answers {
            results.push(match answer.await {
                Ok(result) => result.map_err(ProposeError::NotLeader),
                Err(_) => Err(ProposeError::Gone),
            });
        }
        results
    }

    /// Puts a proposal into the inbox.
    fn submit(
        &self,
        command: Vec<u8>,
        batching: Batching,
    ) -> oneshot::Receiver<Result<(Index, Term), NotLeader>> {
        let bytes = command.len();
        assert!(
            bytes <= MAX_COMMAND_BYTES,
            "the command is {bytes} bytes long; the maximum is {MAX_COMMAND_BYTES}"
        );
        assert!(
            !reserved::is_reserved(&command),
            "the command starts with the prefix reserved for Raft's internal entries"
        );

        let (proposer, answer) = oneshot::channel();
        self.shared.push(InboxItem::Propose { command, proposer, batching });
        answer
    }

    /// Confirms that this server is still the leader, without appending a log entry (thesis §6.4),
    /// and returns a read index.
    ///
    /// A service that has applied all entries up to this index can serve a linearizable read. The
    /// index leaves out trailing no-ops and configurations, which the service never receives. Waits
    /// until a quorum replies and the index has been delivered, or until this server steps down
    /// without such a quorum.
    ///
    /// # Errors
    /// Returns an error if this server is not the leader, loses its leadership, or has stopped.
    pub async fn read(&self) -> Result<Index, ProposeError> {
        let (reader, answer) = oneshot::channel();
        self.shared.push(InboxItem::Read { reader });
        let result = answer.await.map_err(|_| ProposeError::Gone)?;
        result.map_err(ProposeError::NotLeader)
    }

    /// Returns the configuration in force on this server. It might not be committed yet.
    pub fn members(&self) -> Membership {
        self.shared.members.borrow().clone()
    }

    /// Changes the cluster's membership. New servers catch up first; then they become voters
    /// through a joint configuration (§6). Completes when the new configuration is committed.
    ///
    /// All servers must be able to reach the new ones beforehand; see [`set_peer`](Raft::set_peer).
    ///
    /// # Errors
    /// Returns an error if the change failed. The membership is then unchanged, except that after
    /// [`ChangeError::NotLeader`] the next leader may complete the change.
    pub async fn change(&self, members: Membership) -> Result<(), ChangeError> {
        let (reply, outcome) = oneshot::channel();
        self.shared.push(InboxItem::Change { members, changer: reply });
        outcome.await.unwrap_or(Err(ChangeError::NotLeader(NotLeader { leader: None })))
    }

    /// Transfers leadership to another voter, by default to the one with the most complete log
    /// (thesis §3.10). Completes when this server is no longer the leader. Proposals wait during
    /// the transfer, for at most one election timeout.
    ///
    /// # Errors
    /// Returns an error if this server is not the leader, or if it remains the leader.
    pub async fn transfer(&self, to: Option<Server>) -> Result<(), ChangeError> {
        let (reply, outcome) = oneshot::channel();
        self.shared.push(InboxItem::Transfer { to, changer: reply });
        outcome.await.unwrap_or(Err(ChangeError::NotLeader(NotLeader { leader: None })))
    }

    /// Sets the connection to another server.
    pub fn set_peer(&self, server: Server, end: RaftEnd) {
        self.shared.push(InboxItem::AddPeer { server, end });
    }

    /// Reports that another server has just started. If this server is the leader, it immediately
    /// sends that server any missing entries.
    pub fn joined(&self, server: Server) {
        self.shared.push(InboxItem::Joined { server });
    }

    /// Reports that another server has closed its connection, probably because its process has
    /// exited.
    pub fn lost(&self, server: Server) {
        self.shared.push(InboxItem::Lost { server });
    }

    /// Provides a snapshot of the service's state as of `index`. The log up to that index is then
    /// discarded.
    pub fn snapshot(&self, index: Index, data: Vec<u8>) {
        self.shared.push(InboxItem::Snapshot { index, data });
    }

    /// Returns the service that answers calls from other servers.
    pub fn service(&self) -> RaftService {
        RaftService { shared: self.shared.clone() }
    }
}
