//! Prometheus metrics for a production server.
//!
//! Counters and durations are recorded as events occur. Values that are part of the server's status
//! are read at scrape time.
//!
//! Invariant: once released, a metric name keeps its meaning, because dashboards and alerts depend
//! on it.

mod etcd;
mod families;
mod format;
mod requests;

pub use etcd::{Counted, EtcdMetrics, MethodMetrics, Traffic};
pub use families::Kind;
use families::{ByCertificate, ByCommand, ByPeer, Command, Peer};
use kv_cluster::Expiry;
use kv_cluster::protocol::NodeStatus;
use prometheus_client::encoding::text::{encode, encode_registry};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use raftlab_types::Server;
use std::time::Duration;

pub use format::Format;
pub use requests::{RequestKind, RequestOutcome, Requests, Ticket};

/// The content type of [`Metrics::render`].
pub const CONTENT_TYPE: &str = Format::OpenMetrics.content_type();

/// The metrics of one server.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    certificates: ByCertificate,
    applied: ByCommand,
    /// The metrics for etcd's dashboards.
    pub etcd: EtcdMetrics,
    /// 1 while authentication is enabled. The listeners then accept clients without a certificate,
    /// who must log in.
    pub auth_enabled: Gauge,
    /// The size of the data in bytes, including its history.
    pub data_bytes: Gauge,
    /// The memory quota in bytes; 0 without one.
    pub memory_quota: Gauge,
    /// 1 while the data has reached the memory quota.
    pub memory_quota_reached: Gauge,
    /// Elections started by this server.
    pub elections: Counter,
    /// Number of servers that can fail, in any combination, before the cluster can no longer write.
    /// Only the leader knows it.
    pub failure_tolerance: Gauge,
    /// Leader changes seen by this server.
    pub leader_changes: Counter,
    /// Snapshots taken.
    pub snapshots: Counter,
    /// Snapshots restored.
    pub restores: Counter,
    /// Time to apply a command.
    apply: Histogram,
    /// Time from appending an entry to the leader's log until the leader applies it.
    commit: Histogram,
    /// Time to take a snapshot.
    snapshot: Histogram,
    /// Time to sync a batch of log entries to disk.
    fsync: Histogram,
    round_trips: ByPeer<Histogram>,
    /// The requests of clients, in all protocols.
    pub requests: Requests,
}

/// Creates a histogram that starts at 0.1 ms, because fast disks and networks take less than a
/// millisecond.
fn latency_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.000_1, 2.0, 16))
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::default();
        let mut metrics = Metrics {
            certificates: ByCertificate::default(),
            applied: ByCommand::default(),
            etcd: EtcdMetrics::default(),
            auth_enabled: Gauge::default(),
            data_bytes: Gauge::default(),
            memory_quota: Gauge::default(),
            memory_quota_reached: Gauge::default(),
            elections: Counter::default(),
            failure_tolerance: Gauge::default(),
            leader_changes: Counter::default(),
            snapshots: Counter::default(),
            restores: Counter::default(),
            // Applying a command takes about a microsecond.
            apply: Histogram::new(exponential_buckets(0.000_000_25, 4.0, 12)),
            commit: latency_histogram(),
            snapshot: Histogram::new(exponential_buckets(0.001, 4.0, 10)),
            fsync: latency_histogram(),
            round_trips: ByPeer::new_with_constructor(latency_histogram),
            requests: Requests::new(&mut registry),
            registry,
        };
        metrics.register_gauges();
        metrics.register_counters();
        metrics.register_durations();
        metrics
    }
}

impl Metrics {
    fn register_gauges(&mut self) {
        let registry = &mut self.registry;
        registry.register(
            "kv_auth_enabled",
            "Whether authentication is enabled",
            self.auth_enabled.clone(),
        );
        let help = "Expiry time of the server certificate and the CA certificate";
        registry.register(
            "kv_certificate_expiry_timestamp_seconds",
            help,
            self.certificates.clone(),
        );
        registry.register("kv_watchers", "Open watches", self.etcd.watchers.clone());
        registry.register("kv_leases", "Number of leases in the store", self.etcd.leases.clone());
        let help = "Size of the data in bytes, including its history";
        registry.register("kv_data_bytes", help, self.data_bytes.clone());
        let help = "Size of the data at which writes are rejected; 0 without a quota";
        registry.register("kv_memory_quota_bytes", help, self.memory_quota.clone());
        let help = "Whether writes are rejected because the data has reached the memory quota";
        registry.register("kv_memory_quota_reached", help, self.memory_quota_reached.clone());
    }

    fn register_counters(&mut self) {
        let registry = &mut self.registry;
        // The library appends `_total` to the names of counters.
        registry.register("raft_apply", "Commands applied, by kind", self.applied.clone());
        registry.register(
            "raft_leader_elections",
            "Elections started by this server",
            self.elections.clone(),
        );
        registry.register(
            "raft_failure_tolerance",
            "Number of servers that can fail, in any combination, before the cluster can no longer \
             write; 0 except on the leader",
            self.failure_tolerance.clone(),
        );
        registry.register(
            "raft_leader_changes",
            "Leader changes seen by this server",
            self.leader_changes.clone(),
        );
        registry.register("raft_snapshot", "Snapshots taken", self.snapshots.clone());
        registry.register("raft_restore", "Snapshots restored", self.restores.clone());
    }

    fn register_durations(&mut self) {
        let registry = &mut self.registry;
        registry.register(
            "raft_apply_duration_seconds",
            "Time to apply a command",
            self.apply.clone(),
        );
        registry.register(
            "raft_commit_duration_seconds",
            "Time from appending an entry to the leader's log until the leader applies it",
            self.commit.clone(),
        );
        registry.register(
            "raft_snapshot_duration_seconds",
            "Time to take a snapshot",
            self.snapshot.clone(),
        );
        registry.register(
            "raft_fsync_duration_seconds",
            "Time to sync a batch of log entries to disk",
            self.fsync.clone(),
        );
        registry.register(
            "raft_peer_round_trip_seconds",
            "Round-trip time from the leader to another server, sampled",
            self.round_trips.clone(),
        );
    }

    /// Records that a command was applied.
    pub fn record_apply(&self, command: Kind, duration: Duration) {
        self.applied.get_or_create(&Command { command }).inc();
        self.apply.observe(duration.as_secs_f64());
    }

    /// Records the time from appending an entry to applying it on the leader.
    pub fn record_commit(&self, duration: Duration) {
        self.commit.observe(duration.as_secs_f64());
    }

    /// Records that a batch of log entries was synced to disk.
    pub fn record_fsync(&self, duration: Duration) {
        self.fsync.observe(duration.as_secs_f64());
    }

    /// Records that a snapshot was taken.
    pub fn record_snapshot(&self, duration: Duration) {
        self.snapshots.inc();
        self.snapshot.observe(duration.as_secs_f64());
    }

    /// Records the round-trip time of a message to another server.
    pub fn record_round_trip(&self, peer: Server, duration: Duration) {
        self.round_trips.get_or_create(&Peer::new(peer)).observe(duration.as_secs_f64());
        self.etcd.record_round_trip(peer, duration);
    }

    /// Sets the expiry times of the server's certificates.
    pub fn set_certificate_expiry(&self, expiry: &Expiry) {
        families::set_expiry(&self.certificates, expiry);
    }

    /// Returns all metrics in this format.
    pub fn render_as(&self, format: Format, status: &NodeStatus) -> String {
        let text = self.render(status);
        match format {
            Format::OpenMetrics => text,
            Format::Text => format::to_legacy_format(&text),
        }
    }

    /// Returns all metrics, also under etcd's names, in [`Format::Text`].
    pub fn render_for_etcd(&self, status: &NodeStatus, store: &kv_store::Store) -> String {
        let mut shared_registry = Registry::default();
        shared_registry.register(
            "etcd_server_leader_changes_seen",
            "Leader changes seen",
            self.leader_changes.clone(),
        );
        shared_registry.register(
            "etcd_disk_wal_fsync_duration_seconds",
            "Time to sync the log to disk",
            self.fsync.clone(),
        );
        let help = "Time to apply a command to the store, which is in memory";
        shared_registry.register(
            "etcd_disk_backend_commit_duration_seconds",
            help,
            self.apply.clone(),
        );
        let quota = match self.memory_quota.get() {
            0 => None,
            bytes => Some(bytes.unsigned_abs()),
        };
        self.etcd.render(shared_registry, status, store, quota)
            + &self.render_as(Format::Text, status)
    }

    /// Returns all metrics as text. `status` is the server's current status.
    pub fn render(&self, status: &NodeStatus) -> String {
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = encode_registry(&mut text, &families::from_status(status));
        let _ = encode(&mut text, &self.registry);
        text
    }
}
