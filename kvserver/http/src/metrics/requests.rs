//! Counts and times the requests of all protocols.
//!
//! A request gets a [`Ticket`] where it enters the server, and is recorded when that is dropped. So
//! it counts once, however many steps it takes, wherever it is forwarded, and however it ends.
//!
//! Decision: arrays of atomic counters. Rejected: the library's families and histograms, which hash
//! labels and take locks for every request.

use kv_cluster::protocol::NodeError;
use kv_store::CommandError;
use kv_store::auth::AuthError;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use std::fmt;
use std::time::{Duration, Instant};

/// What a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// Reads a key or a range.
    Get,
    /// Sets keys.
    Put,
    /// Appends to a value.
    Append,
    /// Compares and swaps a value.
    Cas,
    /// Deletes a key or a range.
    Delete,
    /// A transaction that may write.
    Txn,
    /// A transaction that only reads.
    TxnRead,
    /// Grants, renews or revokes a lease.
    Lease,
    /// Lists leases, or shows one.
    LeaseRead,
    /// Starts a watch, or polls for its events.
    Watch,
    /// Waits for a lock or an election.
    Lock,
    /// Logs in, or reads or changes users and roles.
    Auth,
    /// Manages, compacts or backs up the cluster.
    Admin,
}

/// The values of the label `command`.
const KINDS: [(RequestKind, &str); 13] = [
    (RequestKind::Get, "get"),
    (RequestKind::Put, "put"),
    (RequestKind::Append, "append"),
    (RequestKind::Cas, "cas"),
    (RequestKind::Delete, "delete"),
    (RequestKind::Txn, "txn"),
    (RequestKind::TxnRead, "txn_read"),
    (RequestKind::Lease, "lease"),
    (RequestKind::LeaseRead, "lease_read"),
    (RequestKind::Watch, "watch"),
    (RequestKind::Lock, "lock"),
    (RequestKind::Auth, "auth"),
    (RequestKind::Admin, "admin"),
];

/// The outcome of a client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    /// The request was executed. The answer may be negative, as for a missing key or lease.
    Done,
    /// The cluster could not execute the request, which had no effect.
    Refused,
    /// It is unknown whether the request was applied.
    Unknown,
    /// The client gave up, or its deadline passed.
    Cancelled,
    /// The client lacks a login or a permission.
    Denied,
    /// The request is malformed or too large.
    Invalid,
}

/// The values of the label `answer`.
const OUTCOMES: [(RequestOutcome, &str); 6] = [
    (RequestOutcome::Done, "done"),
    (RequestOutcome::Refused, "refused"),
    (RequestOutcome::Unknown, "unknown"),
    (RequestOutcome::Cancelled, "cancelled"),
    (RequestOutcome::Denied, "denied"),
    (RequestOutcome::Invalid, "invalid"),
];

impl RequestOutcome {
    /// Returns the outcome of a request with this result.
    pub fn of<'a, T, E>(result: &'a Result<T, E>) -> RequestOutcome
    where
        &'a E: Into<RequestOutcome>,
    {
        result.as_ref().err().map_or(RequestOutcome::Done, Into::into)
    }
}

impl From<&NodeError> for RequestOutcome {
    fn from(error: &NodeError) -> Self {
        match error {
            NodeError::NoLeader
            | NodeError::NoSpace
            | NodeError::Busy
            | NodeError::UnderWay
            | NodeError::Removed
            | NodeError::Stopping => Self::Refused,
            NodeError::Unknown => Self::Unknown,
            NodeError::Invalid(_) | NodeError::TooLarge(_) => Self::Invalid,
            NodeError::Auth(error) => error.into(),
        }
    }
}

impl From<&CommandError> for RequestOutcome {
    fn from(error: &CommandError) -> Self {
        match error {
            CommandError::Compacted(_) | CommandError::NoLease | CommandError::LeaseExists => {
                Self::Done
            }
            CommandError::Auth(error) => error.into(),
            _ => Self::Invalid,
        }
    }
}

impl From<&AuthError> for RequestOutcome {
    fn from(error: &AuthError) -> Self {
        if error.is_denial() { Self::Denied } else { Self::Invalid }
    }
}

/// The counts and latencies of a server's client requests.
#[derive(Debug, Default)]
pub struct Requests {
    counts: [[Counter; OUTCOMES.len()]; KINDS.len()],
    reads: Latencies,
    writes: Latencies,
    others: Latencies,
}

impl Requests {
    pub(super) fn new(registry: &mut Registry) -> Requests {
        // Every series exists from the start, because `rate` misses a series' first value.
        let mut requests = Requests::default();
        let family = Family::<[(&str, &str); 2], Counter>::default();
        for (kind, command) in KINDS {
            for (outcome, answer) in OUTCOMES {
                requests.counts[kind as usize][outcome as usize] =
                    family.get_or_create_owned(&[("command", command), ("answer", answer)]);
            }
        }
        registry.register("kv_requests", "Client requests, by kind and outcome", family);

        for (name, help, latencies) in [
            ("kv_read_duration_seconds", "Latency of client reads", &requests.reads),
            ("kv_write_duration_seconds", "Latency of client writes", &requests.writes),
            ("kv_other_duration_seconds", "Duration of other client requests", &requests.others),
        ] {
            registry.register(name, help, latencies.clone());
        }
        requests
    }

    /// Starts to time a request.
    pub fn begin(&self, kind: RequestKind) -> Ticket<'_> {
        let outcome = RequestOutcome::Cancelled;
        Ticket { requests: self, kind, outcome, started_at: Instant::now() }
    }
}

/// A request in progress. It counts as cancelled unless it is finished.
#[derive(Debug)]
#[must_use]
pub struct Ticket<'a> {
    requests: &'a Requests,
    /// May be corrected once the request's body has been parsed.
    pub kind: RequestKind,
    outcome: RequestOutcome,
    started_at: Instant,
}

impl Ticket<'_> {
    /// Records the request with this outcome.
    pub fn finish(mut self, outcome: RequestOutcome) {
        self.outcome = outcome;
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        use RequestKind::*;

        let Requests { counts, reads, writes, others } = self.requests;
        counts[self.kind as usize][self.outcome as usize].inc();
        let latencies = match self.kind {
            Get | TxnRead | LeaseRead => reads,
            Put | Append | Cas | Delete | Txn | Lease => writes,
            // These are slow by design, and would hide the latency of reads and writes.
            Watch | Lock | Auth | Admin => others,
        };
        latencies.observe(self.started_at.elapsed());
    }
}

/// The upper bound of the first bucket. Each further one doubles it.
const FIRST_BOUND_NANOS: u64 = 100_000;
const BOUNDED_BUCKETS: usize = 16;

/// A histogram without a lock. Clones share their counters.
#[derive(Clone, Debug, Default)]
struct Latencies {
    buckets: [Counter; BOUNDED_BUCKETS + 1],
    total_seconds: Counter<f64>,
}

impl Latencies {
    fn observe(&self, duration: Duration) {
        let nanos = duration.as_nanos() as u64;
        let bucket = (0..BOUNDED_BUCKETS).find(|index| nanos <= FIRST_BOUND_NANOS << index);
        self.buckets[bucket.unwrap_or(BOUNDED_BUCKETS)].inc();
        self.total_seconds.inc_by(duration.as_secs_f64());
    }
}

impl EncodeMetric for Latencies {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let bounds = (0..BOUNDED_BUCKETS).map(|index| (FIRST_BOUND_NANOS << index) as f64 / 1e9);
        let counts = self.buckets.iter().map(Counter::get);
        let buckets: Vec<_> = bounds.chain([f64::INFINITY]).zip(counts).collect();
        let count = buckets.iter().map(|(_, count)| count).sum();
        encoder.encode_histogram::<NoLabelSet>(self.total_seconds.get(), count, &buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

#[test]
fn latencies_are_encoded_like_the_histograms_of_the_library() {
    fn render(metric: impl prometheus_client::registry::Metric) -> String {
        let mut registry = Registry::default();
        registry.register("name", "help", metric);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).expect("it is a string");
        text
    }

    let ours = Latencies::default();
    let theirs = super::latency_histogram();
    for duration in [0, 100, 101, 5_000, 3_000_000, 9_000_000].map(Duration::from_micros) {
        ours.observe(duration);
        theirs.observe(duration.as_secs_f64());
    }
    assert_eq!(render(ours), render(theirs));
}
