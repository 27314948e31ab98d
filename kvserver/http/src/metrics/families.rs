//! The labels, and the metrics that are derived from a server's status.

use kv_cluster::Expiry;
use kv_cluster::protocol::NodeStatus;
use prometheus_client::encoding::{
    EncodeLabelSet, EncodeLabelValue, EncodeMetric, LabelValueEncoder, MetricEncoder,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use raftlab_types::KvCall;
use raftlab_types::{Role, Server};
use std::fmt::{self, Write};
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
pub(crate) struct Certificate {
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
#[derive(Debug)]
struct Untyped(u64);

impl EncodeMetric for Untyped {
    fn encode(&self, encoder: MetricEncoder<'_>) -> fmt::Result {
        ConstGauge::new(to_signed(self.0)).encode(encoder)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Unknown
    }
}

pub(crate) type ByCertificate = Family<Certificate, Gauge>;
pub(crate) type ByCommand = Family<Command, Counter>;
pub(crate) type ByPeer<M> = Family<Peer, M, fn() -> Histogram>;

/// Returns the metrics that are derived from a server's status. Every scrape has its own, because
/// each port is served by another thread.
pub(crate) fn from_status(status: &NodeStatus) -> Registry {
    let mut registry = Registry::default();
    register_gauges(&mut registry, status);

    let help = "Number of servers in the cluster";
    registry.register("raft_peers_total", help, Untyped(status.members.len() as u64));
    let help = "Number of log entries after the latest snapshot";
    let entries = status.last_index.saturating_sub(status.snapshot_index);
    registry.register("raft_log_entries_total", help, Untyped(entries));
    // The library appends `_total`.
    let help = "Log entries committed since the cluster was created";
    registry.register("raft_commits", help, ConstCounter::new(status.commit_index));
    registry.register("kv_server_info", "Identity of the server and its cluster", identity(status));
    let help = "Follower lag in log entries; reported only by the leader";
    registry.register("raft_replication_lag", help, lags(status));
    registry
}

fn register_gauges(registry: &mut Registry, status: &NodeStatus) {
    let state = match status.role {
        Role::Follower => 0,
        Role::PreCandidate | Role::Candidate => 1,
        Role::Leader => 2,
    };
    let definitions = [
        ("raft_term_current", "Current term", status.term),
        ("raft_state", "Role of the server: 0 follower, 1 candidate, 2 leader", state),
        (
            "raft_is_leader",
            "Whether this server is the leader",
            (status.role == Role::Leader).into(),
        ),
        ("raft_has_leader", "Whether this server knows the leader", status.leader.is_some().into()),
        (
            "raft_ready",
            "Whether this server can serve requests that need a quorum",
            status.ready.into(),
        ),
        ("raft_last_index", "Index of the last log entry", status.last_index),
        ("raft_commit_index", "Highest log index known to be committed", status.commit_index),
        ("raft_applied_index", "Index of the last applied log entry", status.applied_index),
        (
            "raft_snapshot_index",
            "Last log index covered by the latest snapshot",
            status.snapshot_index,
        ),
        ("raft_log_bytes", "Size in bytes of the log since the last snapshot", status.log_bytes),
        ("kv_keys", "Number of keys in the store", status.keys),
        ("kv_disk_free_bytes", "Free disk space in bytes", status.disk.free_bytes),
        (
            "kv_disk_low",
            "Whether writes are rejected because the disk is nearly full",
            status.disk.nearly_full.into(),
        ),
        (
            "process_resident_memory_bytes",
            "Resident memory size in bytes",
            resident_bytes().unwrap_or(0),
        ),
        ("kv_up_seconds", "Server uptime in seconds", status.up_ms / 1000),
    ];
    for (name, help, value) in definitions {
        registry.register(name, help, ConstGauge::new(to_signed(value)));
    }
}

fn identity(status: &NodeStatus) -> Family<Identity, Gauge> {
    let first_member = status.members.iter().min_by_key(|member| member.server);
    let identity = Identity {
        server: status.server.to_string(),
        cluster_name: status.cluster.clone(),
        first_address: first_member.map(|member| member.address.clone()).unwrap_or_default(),
        version: status.version.clone(),
    };
    let family = Family::<Identity, Gauge>::default();
    family.get_or_create(&identity).set(1);
    family
}

/// Returns the lag of each follower. Only the leader knows it.
fn lags(status: &NodeStatus) -> Family<Peer, Gauge> {
    let lags = Family::<Peer, Gauge>::default();
    for member in status.members.iter().filter(|member| member.server != status.server) {
        if let Some(matched) = member.matched {
            let lag = status.last_index.saturating_sub(matched);
            lags.get_or_create(&Peer::new(member.server)).set(to_signed(lag));
        }
    }
    lags
}

pub(crate) fn set_expiry(certificates: &ByCertificate, expiry: &Expiry) {
    for (owner, time) in [("server", expiry.certificate), ("authority", expiry.authority)] {
        let unix_time = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let seconds = to_signed(unix_time.as_secs());
        certificates.get_or_create(&Certificate { of: owner }).set(seconds);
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
