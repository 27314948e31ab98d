//! The labels, and the metrics that are derived from a server's status.

use kv_cluster::Expiry;
use kv_cluster::protocol::NodeStatus;
use prometheus_client::encoding::{
    EncodeLabelSet, EncodeLabelValue, EncodeMetric, LabelValueEncoder, MetricEncoder,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use raftlab_types::KvCall;
use raftlab_types::{Role, Server};
use std::fmt::{self, Write};
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

/// The kind of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the variants are named as in `KvCall`")]
pub enum Kind {
    Get,
    Put,
    Append,
    Cas,
    Delete,
    /// A command for the versioned store, or the expiry of a lease.
    Store,
}

impl Kind {
    /// Returns the kind of an operation.
    pub fn from_call(call: &KvCall) -> Kind {
        match call {
            KvCall::Get { .. } => Kind::Get,
            KvCall::Put { .. } => Kind::Put,
            KvCall::Append { .. } => Kind::Append,
            KvCall::Cas { .. } => Kind::Cas,
            KvCall::Delete { .. } => Kind::Delete,
        }
    }
}

impl EncodeLabelValue for Kind {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        encoder.write_str(match self {
            Kind::Get => "get",
            Kind::Put => "put",
            Kind::Append => "append",
            Kind::Cas => "cas",
            Kind::Delete => "delete",
            Kind::Store => "store",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct Command {
    pub(crate) command: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct Peer {
    peer: String,
}

impl Peer {
    pub(crate) fn new(server: Server) -> Peer {
        Peer { peer: server.to_string() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Certificate {
    of: &'static str,
}

/// The identity of a server. Prometheus usually adds its own `cluster` label.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Identity {
    server: String,
    cluster_name: String,
    /// The address of the cluster's first server, used to tell apart clusters that share a name.
    first_address: String,
    version: String,
}

/// A gauge whose published name has a counter-style suffix.
#[derive(Clone, Debug, Default)]
struct Untyped {
    gauge: Gauge,
}

impl EncodeMetric for Untyped {
    fn encode(&self, encoder: MetricEncoder<'_>) -> fmt::Result {
        self.gauge.encode(encoder)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Unknown
    }
}

pub(crate) type ByCommand = Family<Command, Counter>;
pub(crate) type ByPeer<M> = Family<Peer, M, fn() -> Histogram>;

/// The metrics that are derived from a server's status.
#[derive(Debug, Default)]
pub(crate) struct Gauges {
    term: Gauge,
    state: Gauge,
    is_leader: Gauge,
    has_leader: Gauge,
    ready: Gauge,
    peers: Untyped,
    last_index: Gauge,
    entries: Untyped,
    commits: Counter,
    commit_index: Gauge,
    applied_index: Gauge,
    snapshot_index: Gauge,
    log_bytes: Gauge,
    keys: Gauge,
    free_bytes: Gauge,
    disk_low: Gauge,
    up_seconds: Gauge,
    memory: Gauge,
    lag: Family<Peer, Gauge>,
    certificates: Family<Certificate, Gauge>,
    identity: Family<Identity, Gauge>,
}

impl Gauges {
    pub(crate) fn new(registry: &mut Registry) -> Gauges {
        let gauges = Gauges::default();
        gauges.register_plain_gauges(registry);
        gauges.register_others(registry);
        gauges
    }

    fn register_plain_gauges(&self, registry: &mut Registry) {
        let definitions = [
            ("raft_term_current", "Current term", &self.term),
            ("raft_state", "Role of the server: 0 follower, 1 candidate, 2 leader", &self.state),
            ("raft_is_leader", "Whether this server is the leader", &self.is_leader),
            ("raft_has_leader", "Whether this server knows the leader", &self.has_leader),
            (
                "raft_ready",
                "Whether this server can serve requests that need a quorum",
                &self.ready,
            ),
            ("raft_last_index", "Index of the last log entry", &self.last_index),
            ("raft_commit_index", "Highest log index known to be committed", &self.commit_index),
            ("raft_applied_index", "Index of the last applied log entry", &self.applied_index),
            (
                "raft_snapshot_index",
                "Last log index covered by the latest snapshot",
                &self.snapshot_index,
            ),
            ("raft_log_bytes", "Size in bytes of the log since the last snapshot", &self.log_bytes),
            ("kv_keys", "Number of keys in the store", &self.keys),
            ("kv_disk_free_bytes", "Free disk space in bytes", &self.free_bytes),
            (
                "kv_disk_low",
                "Whether writes are rejected because the disk is nearly full",
                &self.disk_low,
            ),
            ("process_resident_memory_bytes", "Resident memory size in bytes", &self.memory),
            ("kv_up_seconds", "Server uptime in seconds", &self.up_seconds),
        ];
        for (name, help, gauge) in definitions {
            registry.register(name, help, gauge.clone());
        }
    }

    /// Registers the metrics that have labels or another type.
    fn register_others(&self, registry: &mut Registry) {
        registry.register(
            "raft_peers_total",
            "Number of servers in the cluster",
            self.peers.clone(),
        );
        let help = "Number of log entries after the latest snapshot";
        registry.register("raft_log_entries_total", help, self.entries.clone());
        // The library appends `_total`.
        registry.register(
            "raft_commits",
            "Log entries committed since the cluster was created",
            self.commits.clone(),
        );
        let help = "Expiry time of the server certificate and the CA certificate";
        registry.register(
            "kv_certificate_expiry_timestamp_seconds",
            help,
            self.certificates.clone(),
        );
        registry.register(
            "kv_server_info",
            "Identity of the server and its cluster",
            self.identity.clone(),
        );
        let help = "Follower lag in log entries; reported only by the leader";
        registry.register("raft_replication_lag", help, self.lag.clone());
    }

    pub(crate) fn set(&self, status: &NodeStatus) {
        self.term.set(to_signed(status.term));
        self.state.set(match status.role {
            Role::Follower => 0,
            Role::PreCandidate | Role::Candidate => 1,
            Role::Leader => 2,
        });
        self.is_leader.set(i64::from(status.role == Role::Leader));
        self.has_leader.set(i64::from(status.leader.is_some()));
        self.ready.set(i64::from(status.ready));

        self.peers.gauge.set(to_signed(status.members.len() as u64));
        self.last_index.set(to_signed(status.last_index));
        self.entries.gauge.set(to_signed(status.last_index.saturating_sub(status.snapshot_index)));
        self.commits.inner().store(status.commit_index, Ordering::Relaxed);
        self.commit_index.set(to_signed(status.commit_index));
        self.applied_index.set(to_signed(status.applied_index));
        self.snapshot_index.set(to_signed(status.snapshot_index));

        self.log_bytes.set(to_signed(status.log_bytes));
        self.keys.set(to_signed(status.keys));
        self.free_bytes.set(to_signed(status.disk.free_bytes));
        self.disk_low.set(i64::from(status.disk.nearly_full));
        self.up_seconds.set(to_signed(status.up_ms / 1000));
        self.memory.set(to_signed(resident_bytes().unwrap_or(0)));

        self.set_identity(status);
        self.set_lag(status);
    }

    fn set_identity(&self, status: &NodeStatus) {
        let first_member = status.members.iter().min_by_key(|member| member.server);
        self.identity.clear();
        self.identity
            .get_or_create(&Identity {
                server: status.server.to_string(),
                cluster_name: status.cluster.clone(),
                first_address: first_member
                    .map(|member| member.address.clone())
                    .unwrap_or_default(),
                version: status.version.clone(),
            })
            .set(1);
    }

    /// Sets the lag of each follower. Only the leader knows it.
    fn set_lag(&self, status: &NodeStatus) {
        self.lag.clear();
        for member in status.members.iter().filter(|member| member.server != status.server) {
            if let Some(matched) = member.matched {
                let lag = status.last_index.saturating_sub(matched);
                self.lag.get_or_create(&Peer::new(member.server)).set(to_signed(lag));
            }
        }
    }

    pub(crate) fn set_certificate_expiry(&self, expiry: &Expiry) {
        for (owner, time) in [("server", expiry.certificate), ("authority", expiry.authority)] {
            let unix_time = time.duration_since(UNIX_EPOCH).unwrap_or_default();
            let seconds = to_signed(unix_time.as_secs());
            self.certificates.get_or_create(&Certificate { of: owner }).set(seconds);
        }
    }
}

/// Converts a number for a gauge, which is signed.
fn to_signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Reads the value from `/proc`, so it is available only on Linux.
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
}
