//! All settings of a server, with their types and defaults.
//!
//! Every setting has one name. `raft.heartbeat` is `heartbeat` in the `raft` section of a file,
//! `--raft-heartbeat` on the command line, and `KVSERVER_RAFT_HEARTBEAT` in the environment.

/// The type of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    /// A file or a directory.
    Path,
    /// A server ID: `s1`.
    Id,
    /// The servers in the cluster: `s1=host:port,s2=host:port`.
    Nodes,
    /// `host:port`.
    Address,
    /// `host:port,host:port`.
    Addresses,
    /// `host,host`.
    Hosts,
    /// `host:port`, or `off`.
    AddressOrOff,
    Duration,
    Size,
    /// A size, or `off`.
    SizeOrOff,
    Number,
    Switch,
    Level,
    /// The service that a cluster runs.
    Service,
}

impl Kind {
    /// Describes a valid value, as text that follows "expected ".
    pub(crate) fn expected(self) -> &'static str {
        match self {
            Kind::Text => "non-empty text",
            Kind::Path => "a path",
            Kind::Id => "a server ID, for example s1: an optional name and a number up to 255",
            Kind::Nodes => {
                "servers with their addresses, for example s1=10.0.0.1:7001,s2=10.0.0.2:7001"
            }
            Kind::Address => "an address with a port, for example 127.0.0.1:7001",
            Kind::Addresses => "addresses with ports, for example 10.0.0.1:7001,10.0.0.2:7001",
            Kind::Hosts => "host names, for example kv.example.com,kv.internal",
            Kind::AddressOrOff => "off or an address with a port, for example 127.0.0.1:8080",
            Kind::Duration => "a duration with a unit, for example 300ms or 2s",
            Kind::Size => "a size, for example 64MiB",
            Kind::SizeOrOff => "off or a size, for example 2GiB",
            Kind::Number => "a positive integer",
            Kind::Switch => "true or false",
            Kind::Level => "off, error, warn, info, debug or trace",
            Kind::Service => "store or lab",
        }
    }
}

/// One setting of the server.
pub struct Setting {
    /// The name, prefixed with its section and a dot if it has a section.
    pub name: &'static str,
    pub(crate) kind: Kind,
    /// The default value. If empty, the default depends on other settings, as described in the help
    /// text.
    pub default: &'static str,
    /// What it sets, in one sentence.
    pub help: &'static str,
}

impl Setting {
    /// Returns the name of the command-line option.
    pub(crate) fn flag(&self) -> String {
        self.name.replace('.', "-")
    }

    /// Returns the name of the environment variable.
    pub(crate) fn variable(&self) -> String {
        format!("KVSERVER_{}", self.name.replace(['.', '-'], "_").to_ascii_uppercase())
    }
}

const fn setting(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    help: &'static str,
) -> Setting {
    Setting { name, kind, default, help }
}

/// All settings, in the order of the manual.
pub const SETTINGS: [Setting; 45] = [
    setting(
        "id",
        Kind::Id,
        "",
        "ID of this server, for example s1. Required unless the cluster has only one server",
    ),
    setting(
        "service",
        Kind::Service,
        "",
        "Service for a new cluster: `store`, or `lab` for the students' code from labs 1 and 3. An \
         existing cluster keeps its service [default: store]",
    ),
    setting(
        "cluster.name",
        Kind::Text,
        "kv",
        "Name of the cluster. Servers and clients from any other cluster are rejected",
    ),
    setting(
        "cluster.nodes",
        Kind::Nodes,
        "s1=127.0.0.1:7001",
        "Initial cluster members, with the addresses at which servers and clients reach them. Must \
         be identical on all servers. Names may be zero-based, like StatefulSet pods: if the list \
         contains kv-0, then kv-0 is s1, kv-1 is s2, and so on",
    ),
    setting(
        "cluster.address",
        Kind::Address,
        "",
        "Address at which servers and clients reach this server, in place of `cluster.nodes`. With \
         `cluster.token`, it defaults to port 7001 on the network that leads to the cluster",
    ),
    setting(
        "cluster.token",
        Kind::Text,
        "",
        "Token from `kv cluster token`. On its first start, the server presents it to \
         `cluster.join`, and receives its certificates, and an ID unless `id` is set",
    ),
    setting(
        "cluster.join",
        Kind::Addresses,
        "",
        "Join a running cluster through these servers. `cluster.nodes` then needs only this \
         server's own address. If names are zero-based, it must also list the first server: \
         kv-0=kv-0.kv:7001,kv-3=kv-3.kv:7001",
    ),
    setting(
        "cluster.replace",
        Kind::Id,
        "",
        "Server to remove in the same step when joining, for example because its disk was lost",
    ),
    setting(
        "cluster.size",
        Kind::Number,
        "",
        "Target number of servers. While the cluster is larger than this, any server that has been \
         unreachable for a minute is removed. By default, no server is removed automatically",
    ),
    setting(
        "cluster.listen",
        Kind::Address,
        "",
        "Address to listen on for servers and `kv`. Defaults to this server's address in \
         `cluster.nodes`",
    ),
    setting("raft.heartbeat", Kind::Duration, "50ms", "Interval between leader heartbeats"),
    setting(
        "raft.election-timeout",
        Kind::Duration,
        "300ms",
        "Minimum time a server waits without hearing from a leader before it starts an election. \
         The actual timeout is randomized, up to twice this value",
    ),
    setting("raft.max-entries", Kind::Number, "256", "Maximum number of log entries per message"),
    setting(
        "storage.data",
        Kind::Path,
        "kv-data",
        "Data directory. Each server uses a subdirectory named after its ID",
    ),
    setting(
        "storage.snapshot-size",
        Kind::Size,
        "64MiB",
        "Take a snapshot when the log exceeds both this size and the size of the last snapshot",
    ),
    setting(
        "storage.trailing-entries",
        Kind::Number,
        "10240",
        "Number of log entries to keep after a snapshot, for servers that are slightly behind. \
         At most a quarter of `storage.snapshot-size` is kept",
    ),
    setting(
        "storage.memory-quota",
        Kind::SizeOrOff,
        "",
        "Reject writes while the data and its history take this much memory, or `off`. Defaults to \
         a third of the process's memory limit, and to `off` without a limit",
    ),
    setting(
        "storage.fsync",
        Kind::Switch,
        "true",
        "Sync each write to disk before acknowledging it. If disabled, a power failure can lose \
         acknowledged writes",
    ),
    setting(
        "storage.trace",
        Kind::Path,
        "",
        "Write a trace for `cargo tracecheck` to files with this prefix",
    ),
    setting(
        "storage.trace-size",
        Kind::Size,
        "1GiB",
        "Maximum total size of this server's trace files, at least 64KiB. The oldest ones are deleted",
    ),
    setting(
        "history.max-size",
        Kind::Size,
        "128MiB",
        "Compact the oldest revisions beyond this size, which may be up to half of the memory quota. \
         The cluster keeps more once all members ask for more, and less once all ask for less",
    ),
    setting(
        "history.max-age",
        Kind::Duration,
        "",
        "Compact revisions that were replaced longer ago than this, for example 1h. By default, \
         only the size of the history is limited",
    ),
    setting("history.max-revisions", Kind::Number, "", "Compact all but this many revisions"),
    setting(
        "limits.max-request-bytes",
        Kind::Size,
        "1.5MiB",
        "Maximum size of a write that this server accepts, from 1MiB to 10MiB",
    ),
    setting(
        "limits.max-txn-ops",
        Kind::Number,
        "128",
        "Maximum number of conditions, and of operations in each branch, in a transaction that this \
         server accepts, from 8 to 10240",
    ),
    setting("api.listen", Kind::AddressOrOff, "127.0.0.1:8080", "Address to listen on for HTTP"),
    setting(
        "api.address",
        Kind::Address,
        "",
        "HTTP address to advertise, if it differs from `api.listen`",
    ),
    setting(
        "api.hosts",
        Kind::Hosts,
        "",
        "Host names to accept in HTTP requests (`Host:`), for example a proxy's. IP addresses and \
         localhost are always accepted. By default, a server that listens only on the loopback \
         interface accepts no other names, and any other server accepts every name",
    ),
    setting(
        "api.max-connections",
        Kind::Number,
        "1000",
        "Maximum number of HTTP connections. At the limit, a new connection replaces the one that \
         has been idle longest, or waits if all are busy",
    ),
    setting(
        "api.max-imports",
        Kind::Number,
        "4",
        "Maximum number of concurrent imports. Additional imports are rejected",
    ),
    setting(
        "etcd.listen",
        Kind::AddressOrOff,
        "off",
        "Address to listen on for etcd clients (v3), such as etcdctl or Kubernetes, usually on \
         port 2379",
    ),
    setting(
        "etcd.address",
        Kind::Address,
        "",
        "Address to advertise to etcd clients, if it differs from `etcd.listen`",
    ),
    setting(
        "etcd.progress-interval",
        Kind::Duration,
        "10m",
        "Interval between progress notifications on an idle watch that has asked for them",
    ),
    setting(
        "health.listen",
        Kind::AddressOrOff,
        "off",
        "Address to listen on for /livez, /readyz and /metrics only, without TLS. Intended for \
         orchestrators and Prometheus, which rarely have a certificate",
    ),
    setting(
        "security.auto",
        Kind::Switch,
        "false",
        "Create a new cluster with TLS. The servers issue and renew their own certificates, and \
         further servers join with a token",
    ),
    setting(
        "security.authority",
        Kind::Path,
        "",
        "The cluster's CA certificate. Enables TLS; only clients and servers with a certificate \
         signed by this CA are accepted. `kv tls init` creates these files. Replaced files take \
         effect without a restart",
    ),
    setting(
        "security.authority-key",
        Kind::Path,
        "",
        "The CA's private key, `ca-key.pem` from `kv tls init`. Enables join tokens; a machine \
         that joins receives this key",
    ),
    setting("security.certificate", Kind::Path, "", "This server's certificate"),
    setting("security.key", Kind::Path, "", "Private key for this server's certificate"),
    setting(
        "security.unprotected",
        Kind::Switch,
        "false",
        "Allow other machines to reach a server that has no certificates. Anyone who can reach its \
         ports can then read and change every key, and traffic is not encrypted",
    ),
    setting(
        "log.level",
        Kind::Level,
        "info",
        "Log level: off, error, warn, info, debug or trace. It does not affect the audit log",
    ),
    setting(
        "log.audit",
        Kind::Switch,
        "false",
        "Log every write and every denied request, with its user and address. Changes to users, \
         roles and members are logged in any case",
    ),
    setting("log.json", Kind::Switch, "false", "Log one JSON object per line, for log collectors"),
    setting(
        "log.folder",
        Kind::Path,
        "",
        "Also log to this directory: one file per day, in a subdirectory for each server",
    ),
    setting("log.days", Kind::Number, "14", "Number of previous days to keep log files for"),
];

pub(crate) fn find(name: &str) -> &'static Setting {
    SETTINGS
        .iter()
        .find(|setting| setting.name == name)
        .expect("settings are only looked up by existing names")
}

/// Returns the most similar known name, if any is similar enough.
pub(crate) fn closest_match<'a>(
    name: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    /// The minimum similarity for a suggestion.
    const MIN_SIMILARITY: f64 = 0.6;

    let name = normalize(name);
    let mut best_match = None;
    let mut best_similarity = MIN_SIMILARITY;
    for candidate in candidates {
        let similarity = strsim::normalized_damerau_levenshtein(&name, &normalize(candidate));
        if similarity >= best_similarity {
            best_match = Some(candidate);
            best_similarity = similarity;
        }
    }
    best_match
}

/// Normalizes the spelling of a name: `electionTimeout`, `election_timeout` and `election-timeout`
/// are equivalent.
pub(crate) fn normalize(name: &str) -> String {
    name.chars()
        .filter(|character| !matches!(character, '-' | '_'))
        .flat_map(char::to_lowercase)
        .collect()
}
