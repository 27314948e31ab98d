//! The settings of a server.

mod lesson;
mod limits;
mod service;

pub use limits::RequestLimits;
pub(crate) use service::DIFFERENT_SERVICE_HINT;
pub use service::Service;

use crate::error::StartError;
use kv_cluster::{Files, Tls};
use kvserver::Limits;
use raft::core::{Config, Durability, Server};
use raft_wal::Identity;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The settings of one server. `cluster`, `members` and the timing settings must be the same on all
/// servers of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The name of the cluster. Servers from other clusters are rejected.
    pub cluster: String,
    /// The ID of this server.
    pub me: Server,
    /// The initial members of the cluster, each with its address (`host:port`) for peers and
    /// clients. Once the cluster has been created, only this server's own entry is authoritative;
    /// for other servers, their announced addresses are tried first, with these as a fallback.
    pub members: BTreeMap<Server, String>,
    /// The addresses of servers in a running cluster. On its first start, this server asks them to
    /// add it.
    pub join: Vec<String>,
    /// The server to remove when this one is added.
    pub replaces: Option<Server>,
    /// The intended number of servers. If the cluster has more than this and one stays down, that
    /// server is removed. `None` disables automatic removal.
    pub size: Option<usize>,
    /// The address on which this server listens for servers and clients: `address:port`.
    pub listen: String,
    /// The HTTP address announced to other servers; `None` without HTTP.
    pub http: Option<String>,
    /// The etcd client address announced to other servers; `None` if there is no etcd listener.
    pub etcd: Option<String>,
    /// The interval between progress notifications on an idle etcd watch that has asked for them.
    pub etcd_progress_interval: Duration,
    /// The maximum number of connections to `listen`, not counting those of other servers. The same
    /// number applies to etcd clients.
    pub max_connections: usize,
    /// The service for a new cluster; `None` selects the store. An existing cluster keeps its
    /// service.
    pub service: Option<Service>,
    /// The data directory.
    pub data: PathBuf,
    /// Directories outside `data` in which the server records that its cluster has other members.
    pub member_file_folders: Vec<PathBuf>,
    /// The interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// A follower starts an election if it has not heard from the leader for between one and two
    /// times this duration.
    pub election_timeout: Duration,
    /// The maximum number of entries per message.
    pub max_entries: usize,
    /// A snapshot is due when the log exceeds both this size and the size of the last snapshot.
    pub snapshot_bytes: u64,
    /// The number of entries kept in the log after a snapshot, for slightly lagging followers.
    pub trailing_entries: u64,
    /// Writes are refused while the data and its history take this many bytes or more.
    pub memory_quota: Option<u64>,
    /// The memory that the whole process can use, in bytes. It has no effect without a quota.
    pub memory_limit: Option<u64>,
    /// The limits for the requests that this server accepts.
    pub request_limits: RequestLimits,
    /// The size limit of the history. It takes effect once the other members agree.
    pub max_history_bytes: u64,
    /// Revisions that were replaced longer ago than this are compacted.
    pub max_history_age: Option<Duration>,
    /// All but this many revisions are compacted.
    pub max_history_revisions: Option<u64>,
    /// What a restore or a recovery adds to the revision. `None` derives a safe one from the clock.
    pub revision_increment: Option<u64>,
    /// Whether writes are synced to disk. If not, a power failure can lose acknowledged writes.
    pub fsync: bool,
    /// The size of the log's files. Each is filled with zeros before it is used.
    pub segment_bytes: u64,
    /// The free disk space below which writes are refused. The default is enough for two log
    /// segments and a snapshot.
    pub reserve_bytes: Option<u64>,
    /// The server's certificate and key, and the cluster's CA. If set, all connections are
    /// encrypted, and only clients with a certificate or a password are accepted.
    pub tls: Option<Files>,
    /// The private key of the cluster's CA. Servers that have it accept join tokens.
    pub authority_key: Option<PathBuf>,
    /// Whether the audit log also records writes and denied requests.
    pub audit: bool,
    /// The path of the trace, if one is written. `-INCARNATION.jsonl` is appended.
    pub trace: Option<PathBuf>,
    /// The maximum total size of the trace's files. The oldest ones are deleted.
    pub trace_bytes: u64,
}

impl Settings {
    /// Returns the default settings of server `me` in a cluster of these members.
    pub fn new(
        cluster: &str,
        me: Server,
        members: BTreeMap<Server, String>,
        data: PathBuf,
    ) -> Settings {
        Settings {
            cluster: cluster.to_owned(),
            me,
            listen: members.get(&me).cloned().unwrap_or_default(),
            members,
            join: Vec::new(),
            replaces: None,
            size: None,
            http: None,
            etcd: None,
            etcd_progress_interval: Duration::from_secs(600),
            max_connections: usize::MAX,
            service: None,
            data,
            member_file_folders: Vec::new(),
            heartbeat: Duration::from_millis(50),
            election_timeout: Duration::from_millis(300),
            max_entries: 256,
            snapshot_bytes: 64 << 20,
            trailing_entries: 10_240,
            memory_quota: None,
            memory_limit: None,
            request_limits: RequestLimits::default(),
            max_history_bytes: kv_store::DEFAULT_HISTORY_BYTES,
            max_history_age: None,
            max_history_revisions: None,
            revision_increment: None,
            fsync: true,
            segment_bytes: raft_wal::Options::default().segment_bytes,
            reserve_bytes: None,
            tls: None,
            authority_key: None,
            audit: false,
            trace: None,
            trace_bytes: 1 << 30,
        }
    }

    /// Validates the settings as far as possible without touching the data directory or the ports.
    /// Returns the TLS configuration.
    ///
    /// # Errors
    /// Returns an error if the cluster's name is invalid, the timing settings are inconsistent or a
    /// certificate cannot be used.
    pub fn check(&self) -> Result<Option<Tls>, StartError> {
        self.identity()?.check()?;
        self.raft_config(self.members.keys().copied()).check().map_err(raft::StartError::from)?;
        // The first call probes the student's code, which must happen before other threads start.
        raft::can_read();
        let tls = self.tls.clone().map(Tls::open).transpose()?;
        if let Some(tls) = &tls {
            tls.check_server(self.me)?;
        }
        Ok(tls)
    }

    /// Returns the identity that is stored in the data directory.
    pub(crate) fn identity(&self) -> Result<Identity, StartError> {
        lesson::check(&self.cluster)?;
        Ok(Identity { cluster: self.cluster.clone(), server: self.me })
    }

    /// Returns how long a leader can go without hearing from a majority before it steps down.
    pub(crate) fn quorum_timeout(&self) -> Duration {
        2 * self.election_timeout
    }

    /// Returns how many bytes of applied entries stay in memory for lagging followers.
    pub(crate) fn trailing_bytes(&self) -> u64 {
        self.snapshot_bytes.min(self.memory_quota.unwrap_or(u64::MAX) / 2) / 4
    }

    /// Whether Raft keeps all entries after the last snapshot in memory. To check a trace, the
    /// judge needs a file for every snapshot.
    pub(crate) fn keeps_whole_log(&self) -> bool {
        self.trace.is_some() || self.trailing_entries == u64::MAX
    }

    /// Returns Raft's configuration for a cluster with these initial members.
    pub(crate) fn raft_config(&self, initial_members: impl IntoIterator<Item = Server>) -> Config {
        let to_ms = |time: Duration| time.as_millis() as u64;
        Config {
            election_timeout: to_ms(self.election_timeout)..=2 * to_ms(self.election_timeout),
            heartbeat: to_ms(self.heartbeat),
            quorum_check: to_ms(self.quorum_timeout()),
            max_entries: self.max_entries,
            members: raft::can_change_members(),
            unsafe_mode: lesson::mode(&self.cluster),
            ..Config::new(initial_members, Durability::Real)
        }
    }

    /// Returns the limits of the lab service. Its own snapshots are disabled, because this crate
    /// takes the snapshots.
    pub(crate) fn limits(&self) -> Limits {
        Limits { waiting: 10_000, log_bytes: None, ..Limits::default() }
    }

    pub(crate) fn wal_options(&self) -> raft_wal::Options {
        raft_wal::Options {
            segment_bytes: self.segment_bytes,
            fsync: self.fsync,
            reserve_bytes: self.reserve_bytes,
        }
    }
}
