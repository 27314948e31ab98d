//! The metrics that etcd's dashboards and alerts use, under etcd's names. They are served only to
//! etcd clients.

use crate::metrics::format::to_legacy_format;
use kv_cluster::protocol::NodeStatus;
use kv_store::Store;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use raftlab_types::{Role, Server};
use std::time::Duration;

type Labels = Vec<(&'static str, String)>;

/// The counters that only etcd's metrics need.
#[derive(Debug, Default)]
pub struct EtcdMetrics {
    /// The traffic of etcd clients.
    pub clients: Traffic,
    /// Writes that found no leader, or whose outcome is unknown.
    pub proposals_failed: Counter,
    /// Open watches, of all protocols.
    pub watchers: Gauge,
    /// etcd watches that are catching up, or waiting for their client.
    pub slow_watchers: Gauge,
    /// Open etcd watch streams.
    pub watch_streams: Gauge,
    /// Events sent to watchers.
    pub events: Counter,
    /// Leases in the store.
    pub leases: Gauge,
    /// Leases that this server's clients have renewed.
    pub leases_renewed: Counter,
    leases_granted: Counter,
    leases_revoked: Counter,
    leases_expired: Counter,
    calls_started: Family<Labels, Counter>,
    calls_handled: Family<Labels, Counter>,
    peer_sent: Family<Labels, Counter>,
    peer_received: Family<Labels, Counter>,
    peer_failures: Family<Labels, Counter>,
    round_trips: RoundTrips,
}

/// Adds to a gauge until it is dropped.
#[derive(Debug)]
pub struct Counted {
    gauge: Gauge,
    count: i64,
}

impl Counted {
    /// Adds `count` to the gauge.
    pub fn new(gauge: &Gauge, count: usize) -> Counted {
        gauge.inc_by(count as i64);
        Counted { gauge: gauge.clone(), count: count as i64 }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.gauge.dec_by(self.count);
    }
}

/// The bytes that a group of connections has transferred.
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    /// Bytes sent.
    pub sent: Counter,
    /// Bytes received.
    pub received: Counter,
}

/// Counts the calls of one gRPC method.
#[derive(Debug)]
pub struct MethodMetrics {
    /// Calls that have started.
    pub started: Counter,
    succeeded: Counter,
    handled: Family<Labels, Counter>,
    labels: Labels,
}

impl MethodMetrics {
    /// Records the end of a call. `error` is the name of its status code, unless it succeeded.
    pub fn record_end(&self, error: Option<String>) {
        match error {
            None => self.succeeded.inc(),
            Some(code) => self.handled.get_or_create(&with_code(code, &self.labels)).inc(),
        };
    }
}

fn with_code(code: String, labels: &Labels) -> Labels {
    [("grpc_code", code)].into_iter().chain(labels.iter().cloned()).collect()
}

fn member_labels(label: &'static str, server: Server) -> Labels {
    vec![(label, format!("{:x}", server.0))]
}

#[derive(Debug)]
struct RoundTrips(Family<Labels, Histogram, fn() -> Histogram>);

impl Default for RoundTrips {
    fn default() -> Self {
        RoundTrips(Family::new_with_constructor(super::latency_histogram))
    }
}

impl EtcdMetrics {
    /// Returns the counters for a method. `kind` is `unary`, `server_stream` or `bidi_stream`.
    pub fn method(&self, service: &str, method: &str, kind: &str) -> MethodMetrics {
        let labels = [("grpc_method", method), ("grpc_service", service), ("grpc_type", kind)];
        let labels: Labels = labels.map(|(name, value)| (name, value.to_owned())).into();
        MethodMetrics {
            started: self.calls_started.get_or_create_owned(&labels),
            succeeded: self.calls_handled.get_or_create_owned(&with_code("OK".to_owned(), &labels)),
            handled: self.calls_handled.clone(),
            labels,
        }
    }

    /// Returns the counters for the connections to and from another server.
    pub fn peer(&self, server: Server) -> Traffic {
        Traffic {
            sent: self.peer_sent.get_or_create_owned(&member_labels("To", server)),
            received: self.peer_received.get_or_create_owned(&member_labels("From", server)),
        }
    }

    /// Records that Raft could not connect to another server.
    pub fn record_peer_failure(&self, server: Server) {
        self.peer_failures.get_or_create(&member_labels("To", server)).inc();
    }

    /// Records how a command changed the number of leases. As in etcd, only the leader counts an
    /// expiry, and all servers count it as a revocation.
    pub fn record_leases(&self, before: usize, after: usize, is_own_expiry: bool) {
        if after > before {
            self.leases_granted.inc();
        } else if after < before {
            self.leases_revoked.inc();
            if is_own_expiry {
                self.leases_expired.inc();
            }
        }
    }

    pub(super) fn record_round_trip(&self, server: Server, duration: Duration) {
        self.round_trips
            .0
            .get_or_create(&member_labels("To", server))
            .observe(duration.as_secs_f64());
    }

    /// Returns these metrics and the ones in `registry` as text.
    pub(super) fn render(
        &self,
        mut registry: Registry,
        status: &NodeStatus,
        store: &Store,
        quota: Option<u64>,
    ) -> String {
        register_raft(&mut registry, status);
        register_store(&mut registry, status, store, quota);
        self.register_watches_and_leases(&mut registry);
        self.register_traffic(&mut registry);
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = encode(&mut text, &registry);
        to_legacy_format(&text)
    }

    fn register_watches_and_leases(&self, registry: &mut Registry) {
        for (name, help, gauge) in [
            ("watcher", "Open watches, of all protocols", &self.watchers),
            ("slow_watcher", "etcd watches that are behind the store", &self.slow_watchers),
            ("watch_stream", "Open etcd watch streams", &self.watch_streams),
        ] {
            registry.register(format!("etcd_debugging_mvcc_{name}_total"), help, gauge.clone());
        }
        // The library appends `_total` to the names of counters.
        for (name, help, counter) in [
            ("mvcc_events", "Events sent to watchers", &self.events),
            ("lease_granted", "Leases granted", &self.leases_granted),
            ("lease_renewed", "Leases renewed through this server", &self.leases_renewed),
            ("lease_revoked", "Leases revoked or expired", &self.leases_revoked),
            ("server_lease_expired", "Leases expired as the leader", &self.leases_expired),
        ] {
            registry.register(format!("etcd_debugging_{name}"), help, counter.clone());
        }
    }

    fn register_traffic(&self, registry: &mut Registry) {
        let counters = [
            (
                "etcd_server_proposals_failed",
                "Writes that found no leader or have an unknown outcome",
                &self.proposals_failed,
            ),
            (
                "etcd_network_client_grpc_sent_bytes",
                "Bytes sent to etcd clients",
                &self.clients.sent,
            ),
            (
                "etcd_network_client_grpc_received_bytes",
                "Bytes received from etcd clients",
                &self.clients.received,
            ),
        ];
        for (name, help, counter) in counters {
            registry.register(name, help, counter.clone());
        }

        let families = [
            ("grpc_server_started", "Calls started", &self.calls_started),
            ("grpc_server_handled", "Calls completed", &self.calls_handled),
            ("etcd_network_peer_sent_bytes", "Bytes sent to other servers", &self.peer_sent),
            (
                "etcd_network_peer_received_bytes",
                "Bytes received from other servers",
                &self.peer_received,
            ),
            (
                "etcd_network_peer_sent_failures",
                "Failed attempts to reach other servers",
                &self.peer_failures,
            ),
        ];
        for (name, help, family) in families {
            registry.register(name, help, family.clone());
        }

        let help = "Round-trip time from the leader to another server";
        registry.register(
            "etcd_network_peer_round_trip_time_seconds",
            help,
            self.round_trips.0.clone(),
        );
    }
}

fn register_gauges(registry: &mut Registry, prefix: &str, gauges: &[(&str, &str, u64)]) {
    for (name, help, value) in gauges {
        let gauge = ConstGauge::new(i64::try_from(*value).unwrap_or(i64::MAX));
        registry.register(format!("{prefix}_{name}"), *help, gauge);
    }
}

fn register_raft(registry: &mut Registry, status: &NodeStatus) {
    let NodeStatus { server, role, leader, commit_index, applied_index, last_index, .. } = *status;
    let is_learner = status.members.iter().any(|member| member.server == server && !member.votes);
    let gauges = [
        ("has_leader", "Whether this server knows the leader", leader.is_some().into()),
        ("is_leader", "Whether this server is the leader", (role == Role::Leader).into()),
        ("is_learner", "Whether this server is a learner", is_learner.into()),
        ("proposals_committed_total", "Index of the last committed entry", commit_index),
        ("proposals_applied_total", "Index of the last applied entry", applied_index),
        ("proposals_pending", "Entries not yet committed", last_index.saturating_sub(commit_index)),
    ];
    register_gauges(registry, "etcd_server", &gauges);
}

fn register_store(registry: &mut Registry, status: &NodeStatus, store: &Store, quota: Option<u64>) {
    let size_help = "Size of the data, including its history";
    let gauges = [
        (
            "server_quota_backend_bytes",
            "Memory quota, or the size of the data plus free disk space if that is less",
            (store.bytes() + status.disk.free_bytes).min(quota.unwrap_or(u64::MAX)),
        ),
        ("mvcc_db_total_size_in_bytes", size_help, store.bytes()),
        ("mvcc_db_total_size_in_use_in_bytes", size_help, store.bytes()),
    ];
    register_gauges(registry, "etcd", &gauges);
    let gauges = [
        ("keys_total", "Number of keys", store.count()),
        ("current_revision", "Current revision", store.revision().unsigned_abs()),
        ("compact_revision", "Revision of the last compaction", store.compacted().unsigned_abs()),
    ];
    register_gauges(registry, "etcd_debugging_mvcc", &gauges);
}
