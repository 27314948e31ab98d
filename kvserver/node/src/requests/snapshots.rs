//! When snapshots are taken, and how they are transferred between servers.
//!
//! A snapshot of the store is written while the store keeps executing commands. For the lab
//! service, another thread builds the snapshot from the data on disk: the last snapshot and the log
//! after it. Raft is not notified until `trailing_entries` more entries have been added, so that
//! slightly lagging followers can still catch up from the log.
//!
//! Raft sees only a snapshot's *descriptor*, which identifies its file. A follower fetches the file
//! separately, before its Raft receives the descriptor.
//!
//! Between snapshots, the log on disk grows as large as the store. To *trim* its older entries from
//! memory, the server gives Raft a *fileless* snapshot, with an empty descriptor; it also starts
//! from one after replaying its log. A follower that is sent such a snapshot asks for a real one.
//!
//! Invariant: the log on disk refers to a snapshot only once its file is on this server's disk.
//!
//! Decision: lab service snapshots are built from the data on disk. Rejected: cloning the machine,
//! because cloning 270,000 keys blocked the server's thread for 0.8 s on a busy host.

use crate::peers::address_book::AddressBook;
use crate::peers::connections::Peers;
use crate::peers::peer_rpc::CHUNK_BYTES;
use crate::replication::SnapshotParts;
use crate::requests::engine::{Backend, Engine};
use crate::requests::node_machine::Epoch;
use crate::requests::store_server::StoreServer;
use crate::settings::Settings;
use crate::storage::disk_machine::{NextSnapshot, has_no_file, rebuild_machine, snapshot_members};
use crate::storage::replay::migration_entry_index;
use kv_cluster::protocol::Disk;
use labrpc::schema::Event;
use labrpc::system::run_blocking;
use labrpc::{Host, context, refuse};
use raft::core::{
    AppendArgs, AppendReply, Index, InstallArgs, InstallReply, Role, Server, Snap, TimeoutArgs,
    TimeoutReply, VoteArgs, VoteReply, Write,
};
use raft::storage::Store;
use raft::{PeerInfo, Raft, RaftRpc, RaftService};
use raft_wal::Descriptor;
use std::cell::Cell;
use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;
use tarpc::context::Context;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a new leader may take to commit its first entry.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(1);
/// The minimum interval between snapshots that are taken to free disk space.
const MIN_RECLAIM_INTERVAL: Duration = Duration::from_secs(3);
/// How often to check whether a snapshot is due.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How much the log may grow during a snapshot even if snapshots are small, unless the memory quota
/// is small too.
const MIN_BACKLOG_BYTES: u64 = 32 << 20;
/// How long the leader keeps entries in memory for a follower that does not respond.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Takes snapshots.
pub(crate) struct Snapshotter {
    pub(crate) host: Rc<dyn Host>,
    pub(crate) engine: Engine,
    pub(crate) settings: Rc<Settings>,
    /// Set to request a snapshot immediately.
    pub(crate) requested: watch::Sender<bool>,
    pub(crate) address_book: Rc<AddressBook>,
    /// The snapshot from which Raft started, if it has no file.
    pub(crate) fileless_snapshot: Option<Snap>,
}

impl Snapshotter {
    /// Takes a snapshot whenever one is due or requested. Never returns.
    pub(crate) async fn run(self) {
        let Snapshotter { engine, requested, .. } = &self;
        let wal = &engine.wal;
        let mut requests = requested.subscribe();
        // A snapshot whose file is written, but which Raft does not know of yet.
        let mut pending_snapshot: Option<Descriptor> = None;
        let mut last_reclaim = Instant::now();
        let mut logged_error = None;
        let mut trimmed_at_bytes = 0;

        loop {
            // Wait for the next check or for a request.
            let _ = tokio::time::timeout(
                CHECK_INTERVAL,
                requests.wait_for(|is_requested| *is_requested),
            )
            .await;

            wal.committed(engine.raft().state().commit_index);
            self.record_round_trips();

            // A snapshot is urgent if it was requested, or if the disk is nearly full: only a
            // snapshot frees the space of deleted data.
            let can_reclaim = wal.space().low
                && engine.raft().state().commit_index > engine.raft().snapshot_index();
            let should_reclaim = can_reclaim && last_reclaim.elapsed() > MIN_RECLAIM_INTERVAL;
            if should_reclaim {
                last_reclaim = Instant::now();
            }
            let is_urgent = *requested.borrow() || should_reclaim;

            let last_unneeded = self.last_unneeded_entry(&mut trimmed_at_bytes);
            if let Some(descriptor) = &pending_snapshot
                && (is_urgent
                    || wal.is_space_short()
                    || descriptor.index <= last_unneeded
                    || self.can_compact(descriptor.index))
            {
                // Pass the snapshot that was written earlier to Raft, which compacts its log.
                Raft::snapshot(engine.raft(), descriptor.index, descriptor.encode());
                requested.send_replace(false);
                pending_snapshot = None;
            } else if pending_snapshot.is_none() && (is_urgent || self.is_due()) {
                // Write a snapshot. It stays pending while followers may need the earlier entries.
                self.trim(last_unneeded);
                match self.take_snapshot().await {
                    Ok(None) => {
                        requested.send_replace(false);
                    }
                    Ok(Some(descriptor)) => {
                        if is_urgent && self.is_stuck(descriptor.index).await {
                            return self.restart_from(descriptor).await;
                        }
                        pending_snapshot = Some(descriptor);
                        logged_error = None;
                    }
                    Err(error) => {
                        let error = error.to_string();
                        if logged_error.as_ref() != Some(&error) {
                            tracing::warn!("cannot take a snapshot; retrying: {error}");
                            logged_error = Some(error);
                        }
                        tokio::time::sleep(Duration::from_secs(1)).await;
                    }
                }
            } else {
                self.trim(last_unneeded);
            }
        }
    }

    /// On the leader, records the round-trip time to each follower in the metrics.
    fn record_round_trips(&self) {
        let meter = &self.engine.meter;
        if !meter.is_leader.get() {
            return;
        }
        for (peer, progress) in self.engine.raft().heard() {
            if !progress.round_trip.is_zero() {
                meter.metrics.record_round_trip(peer, progress.round_trip);
            }
        }
    }

    /// Writes a snapshot file, and makes writes wait if the log grows too much meanwhile.
    /// Returns `None` if the last snapshot already covers everything.
    async fn take_snapshot(&self) -> io::Result<Option<Descriptor>> {
        let started_at = Instant::now();
        let max_log_bytes = &self.engine.capacity.max_log_bytes;
        max_log_bytes.set(Some(self.engine.wal.live_bytes() + self.max_backlog_bytes()));
        let snapshot = if let Backend::Store(store) = &self.engine.backend
            && store.replica.with_machine(|machine| !matches!(machine.epoch, Epoch::Lab(_)))
        {
            self.take_store_snapshot(store).await
        } else {
            self.take_lab_snapshot().await
        };
        max_log_bytes.set(None);
        // The snapshot may have kept compacted revisions, and a full follower stops all writes.
        self.engine.meter.compaction.notify_one();

        if let Ok(Some(Descriptor { index, length, .. })) = snapshot {
            self.engine.meter.metrics.record_snapshot(started_at.elapsed());
            tracing::info!(index, bytes = length, took = ?started_at.elapsed(), "took a snapshot");
        }
        snapshot
    }

    /// Returns how much the log may grow in memory while a snapshot is written or transferred.
    fn max_backlog_bytes(&self) -> u64 {
        let min_bytes = self.engine.capacity.queue_bytes.min(MIN_BACKLOG_BYTES);
        min_bytes.max(self.engine.raft().snapshot_bytes() / 2)
    }

    /// Returns the last entry that need not stay in memory.
    ///
    /// `trimmed_at_bytes` is the size of the log when it was last trimmed in full, and is updated
    /// here. Until the size has changed noticeably, this returns 0, so that the log is trimmed in
    /// batches.
    fn last_unneeded_entry(&self, trimmed_at_bytes: &mut u64) -> Index {
        let wal = &self.engine.wal;
        let raft = self.engine.raft();
        let trailing_bytes = self.settings.trailing_bytes();
        if wal.live_bytes().abs_diff(*trimmed_at_bytes) <= trailing_bytes / 4 {
            return 0;
        }

        // Keep the last applied entry, because Raft accepts a real snapshot only at a later index.
        let applied = self.engine.applied_index().saturating_sub(1);
        let unneeded = wal.tail_start(trailing_bytes).min(applied);

        // A leader also keeps what its slowest responding follower needs, up to the backlog limit.
        let (_, is_leader) = raft.get_state();
        let is_responding_follower =
            |peer: &PeerInfo| is_leader && self.host.now() < peer.at + FOLLOWER_TIMEOUT;
        let followers = raft.heard().into_values().filter(is_responding_follower);
        match followers.map(|peer| peer.matched).min() {
            Some(matched) if matched < unneeded => {
                matched.max(wal.tail_start(self.max_backlog_bytes())).min(unneeded)
            }
            _ => {
                *trimmed_at_bytes = wal.live_bytes();
                unneeded
            }
        }
    }

    /// Removes the entries up to `index` from memory, but not from the disk.
    fn trim(&self, index: Index) {
        // The lab service's snapshots come from the disk, which may be behind that index.
        let is_store = matches!(self.engine.backend, Backend::Store(_));
        if is_store
            && !self.settings.keeps_whole_log()
            && index > self.engine.raft().snapshot_index()
        {
            Raft::snapshot(self.engine.raft(), index, Vec::new());
        }
    }

    /// Whether this leader cannot commit anything because a follower needs the snapshot that the
    /// leader started from, which has no file. Raft does not accept a second snapshot at the same
    /// index, and there is no later index.
    async fn is_stuck(&self, index: Index) -> bool {
        let is_blocked = || {
            let state = self.engine.raft().state();
            let is_fileless =
                self.fileless_snapshot.as_ref().is_some_and(|snapshot| index <= snapshot.index);
            is_fileless && state.role == Role::Leader && state.commit_index <= index
        };
        if is_blocked() {
            // Check again after a while, because the leader may have only just been elected.
            tokio::time::sleep(COMMIT_TIMEOUT + self.engine.meter.syncs.allowance()).await;
        }
        is_blocked()
    }

    /// Restarts this server from a file that holds the snapshot it originally started from.
    async fn restart_from(&self, mut descriptor: Descriptor) {
        let mut wal = self.engine.wal.clone();
        descriptor.members =
            self.fileless_snapshot.as_ref().and_then(snapshot_members).map(Box::new);

        let upto = descriptor.index;
        tracing::info!(upto, "restarting to provide a snapshot that another server needs");
        wal.write(Write::Snapshot(descriptor.to_snap()));
        wal.write(Write::Compact { upto });
        if let Err(error) = wal.sync().await {
            tracing::error!("cannot store a snapshot: {error}");
        }

        self.address_book.restart.notify_one();
        std::future::pending().await
    }

    /// Whether the log is long enough for a snapshot. The threshold varies by server, so that they
    /// do not all take snapshots at once.
    fn is_due(&self) -> bool {
        // Raft's figures include the last snapshot only after the next sync.
        let wal = &self.engine.wal;
        if wal.is_space_short() {
            // More snapshots are better than refusing writes.
            return wal.live_bytes() > self.settings.snapshot_bytes.max(wal.snapshot_bytes() / 4);
        }
        // Add 0, 25, 50 or 75 percent, depending on the server's ID.
        let threshold = self.settings.snapshot_bytes.max(wal.snapshot_bytes());
        wal.live_bytes() > threshold + threshold / 4 * u64::from(self.settings.me.0 % 4)
    }

    /// Whether the log has grown so much since the snapshot at `index` that followers are unlikely
    /// to need earlier entries.
    fn can_compact(&self, index: Index) -> bool {
        let raft = self.engine.raft();
        let is_long =
            raft.live_bytes() > 4 * self.settings.snapshot_bytes.max(raft.snapshot_bytes());
        raft.state().commit_index >= index.saturating_add(self.settings.trailing_entries) || is_long
    }

    /// Writes a snapshot file while the store continues to execute commands.
    async fn take_store_snapshot(&self, store: &StoreServer) -> io::Result<Option<Descriptor>> {
        let raft = store.replica.raft();

        let (mut parts, applied) =
            store.replica.with_log(|log| (SnapshotParts::begin(log), log.applied));
        let state = raft.state();
        // A leader's internal entries change nothing. If the log ends with one, the snapshot covers
        // it, too.
        let is_all_committed = state.commit_index == state.last_index;
        let (index, term) =
            if is_all_committed { (state.last_index, state.last_term) } else { applied };
        let snapshot_index = raft.snapshot_index();
        if index <= snapshot_index {
            return Ok(None);
        }

        // Collect each part on this thread, and write it on another.
        let snapshots = self.engine.wal.snapshots();
        let mut file = run_blocking(move || snapshots.begin()).await??;
        while let Some(part) = store.replica.with_machine(|machine| parts.next(&machine.inner))? {
            file = run_blocking(move || part.write(&mut file).map(|()| file)).await??;
        }
        run_blocking(move || file.finish(index, term)).await?.map(Some)
    }

    /// Rebuilds the machine from the data on disk on another thread, and writes it to a file.
    async fn take_lab_snapshot(&self) -> io::Result<Option<Descriptor>> {
        // All committed entries have been executed, and a leader's internal entries change nothing.
        let commit_index = self.engine.raft().state().commit_index;
        let disk = self.engine.wal.reader();
        let snapshots = self.engine.wal.snapshots();
        let recorder = self.host.recorder();
        let is_traced = recorder.is_enabled();
        let is_lab = matches!(self.engine.backend, Backend::Lab(_));

        let write = run_blocking(move || -> io::Result<_> {
            let saved = disk.read().map_err(io::Error::other)?;
            let mut index = commit_index.min(saved.log.last_index());
            // From the migration entry on, a snapshot would contain the store, which the lab
            // service cannot read.
            if is_lab && let Some(migration_index) = migration_entry_index(&saved.log) {
                index = index.min(migration_index - 1);
            }
            let (snapshot_index, _) = saved.log.base();
            if index <= snapshot_index {
                return Ok(None);
            }

            let term = saved.log.term_at(index).unwrap_or(0);
            let mut machine = rebuild_machine(&saved, index, &snapshots)?;
            if is_lab {
                machine.default_to_lab();
            }
            drop(saved);

            let digest = if is_traced { machine.digest() } else { 0 };
            let descriptor = snapshots.write(index, term, |out| machine.save(out))?;
            Ok(Some((descriptor, digest)))
        });

        let Some((descriptor, digest)) = write.await?? else { return Ok(None) };
        recorder.record(Event::StateSaved { index: descriptor.index, digest }, None, None);
        Ok(Some(descriptor))
    }
}

/// Intercepts Raft requests from other servers, so that a snapshot's file is on this server before
/// Raft receives the snapshot. To keep a request from Raft, a handler awaits [`refuse`], which ends
/// the call and never returns.
#[derive(Clone)]
pub(crate) struct RaftInterceptor(Rc<InterceptorState>);

impl Deref for RaftInterceptor {
    type Target = InterceptorState;

    fn deref(&self) -> &InterceptorState {
        &self.0
    }
}

pub(crate) struct InterceptorState {
    raft: RaftService,
    engine: Engine,
    peers: Rc<Peers>,
    next_snapshot: NextSnapshot,
    /// Whether a file is being fetched.
    is_fetching: Cell<bool>,
    host: Rc<dyn Host>,
}

impl RaftInterceptor {
    pub(crate) fn new(
        engine: Engine,
        host: Rc<dyn Host>,
        peers: Rc<Peers>,
        next_snapshot: NextSnapshot,
    ) -> Self {
        let raft = engine.raft().service();
        let is_fetching = Cell::new(false);
        RaftInterceptor(Rc::new(InterceptorState {
            raft,
            engine,
            peers,
            next_snapshot,
            is_fetching,
            host,
        }))
    }

    /// Keeps the leader's requests from Raft while the disk has stalled. Their replies would pile up
    /// in memory. Without a leader, this server also sends its clients to the others.
    async fn refuse_if_stalled(&self) {
        if let Some(problem) = self.engine.meter.syncs.problem() {
            refuse(ErrorKind::TimedOut, problem).await
        }
    }

    /// Starts fetching a snapshot file from `leader`, unless a transfer is already in progress.
    fn start_fetching(&self, leader: Server, data: &[u8]) {
        if self.is_fetching.get() {
            return;
        }
        self.is_fetching.set(true);
        let interceptor = self.clone();
        let data = data.to_vec();
        self.host.spawn(Box::pin(async move {
            if let Err(error) = interceptor.fetch(leader, &data).await {
                tracing::warn!("cannot fetch a snapshot from {leader} yet: {error}");
            }
            interceptor.is_fetching.set(false);
        }));
    }

    /// Fetches the file of the snapshot whose descriptor is `data`, and prepares it for Raft's next
    /// attempt to install the snapshot.
    async fn fetch(&self, leader: Server, data: &[u8]) -> io::Result<()> {
        let InterceptorState { peers, engine, next_snapshot, .. } = &**self;
        let snapshots = engine.wal.snapshots();
        let leader_client =
            &peers.get(leader).map_err(|_| io::Error::other("it is not a member"))?.internal;
        let rpc_error = |error| io::Error::other(kv_cluster::describe_rpc_error(&error));
        if has_no_file(data) {
            // Ask the leader to write one. It then sends that snapshot instead.
            return leader_client.make(context()).await.map_err(rpc_error);
        }

        let descriptor = Descriptor::decode(data).map_err(io::Error::other)?;
        let wanted = descriptor.clone();
        let mut receiver = run_blocking(move || snapshots.receive(&wanted)).await??;
        tracing::info!(
            index = descriptor.index,
            bytes = descriptor.length,
            "fetching a snapshot from {leader}"
        );

        while receiver.offset() < descriptor.length {
            let response =
                leader_client.piece(context(), descriptor.clone(), receiver.offset()).await;
            let chunk = response.map_err(rpc_error)?.map_err(io::Error::other)?;
            debug_assert!(chunk.len() <= CHUNK_BYTES);
            receiver = run_blocking(move || receiver.append(&chunk).map(|()| receiver)).await??;
        }

        run_blocking(move || receiver.finish()).await??;
        next_snapshot.prepare(descriptor, engine.capacity.spare_bytes(engine.total_bytes())).await
    }
}

impl RaftRpc for RaftInterceptor {
    async fn pre_vote(self, cx: Context, args: VoteArgs) -> VoteReply {
        self.raft.clone().pre_vote(cx, args).await
    }

    async fn request_vote(self, cx: Context, args: VoteArgs) -> VoteReply {
        self.raft.clone().request_vote(cx, args).await
    }

    async fn request_vote_now(self, cx: Context, args: VoteArgs) -> VoteReply {
        self.raft.clone().request_vote_now(cx, args).await
    }

    async fn timeout_now(self, cx: Context, args: TimeoutArgs) -> TimeoutReply {
        self.refuse_if_stalled().await;
        self.raft.clone().timeout_now(cx, args).await
    }

    async fn append_entries(self, cx: Context, args: AppendArgs) -> AppendReply {
        self.refuse_if_stalled().await;
        if !args.entries.is_empty() && self.engine.wal.space().free_bytes < Disk::MIN_FREE_BYTES {
            // A full disk would stop the log, and the server with it. By refusing the entries, this
            // server lets the others continue, and catches up once it has space. This happens only
            // if something else fills the disk, because leaders start refusing writes much earlier.
            refuse(ErrorKind::StorageFull, "this server's disk is nearly full".to_owned()).await
        }
        let received_at = Instant::now();
        let commit = args.commit;
        let reply = self.raft.clone().append_entries(cx, args).await;
        if reply.success && self.engine.raft().state().commit_index >= commit {
            self.engine.meter.caught_up_at.set(Some(received_at));
        }
        reply
    }

    async fn install_snapshot(self, cx: Context, args: InstallArgs) -> InstallReply {
        self.refuse_if_stalled().await;
        let is_needed = args.last_index > self.engine.raft().state().commit_index;
        // Another leader's snapshot for the same index has a different file.
        let has_file =
            !has_no_file(&args.data) && self.next_snapshot.matches(args.last_index, &args.data);
        if is_needed && !has_file {
            self.start_fetching(args.leader, &args.data);
            // Raft treats the message as lost, and the leader resends it with its next heartbeat.
            refuse(ErrorKind::WouldBlock, "the snapshot file has not arrived yet".to_owned()).await
        }
        self.raft.clone().install_snapshot(cx, args).await
    }
}
