//! The commands of `kv lease`, `kv cluster` and `kv tls`.

use clap::Subcommand;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(crate) enum LeaseCommand {
    /// Create a lease and print its ID.
    Grant {
        /// Time until the lease expires unless it is renewed.
        #[arg(value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
        seconds: u32,
    },
    /// Renew a lease once.
    Renew {
        /// The lease ID.
        #[arg(value_parser = kv_cluster::json::parse_lease_id, allow_hyphen_values = true)]
        lease: i64,
    },
    /// Keep renewing a lease until Ctrl-C.
    KeepAlive {
        /// The lease ID.
        #[arg(value_parser = kv_cluster::json::parse_lease_id, allow_hyphen_values = true)]
        lease: i64,
    },
    /// List all leases with their TTL.
    List {
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
    },
    /// Revoke a lease and delete its keys.
    Revoke {
        /// The lease ID.
        #[arg(value_parser = kv_cluster::json::parse_lease_id, allow_hyphen_values = true)]
        lease: i64,
    },
    /// Show the remaining TTL of a lease.
    Show {
        /// The lease ID.
        #[arg(value_parser = kv_cluster::json::parse_lease_id, allow_hyphen_values = true)]
        lease: i64,
    },
}

#[derive(Subcommand)]
pub(crate) enum ClusterCommand {
    /// Add a server that was started with `--cluster-join`. It catches up on all data before it is
    /// promoted to voter.
    Join {
        /// The new server, for example s4.
        server: String,
        /// Address at which servers and clients reach the new server: `host:port`. Not needed for a
        /// former member.
        address: Option<String>,
        /// Remove this server in the same step, for example because it lost its disk.
        #[arg(long, value_name = "SERVER")]
        instead_of: Option<String>,
    },
    /// Print a token with which one new machine can join. Keep it secret: it gives full access to
    /// the cluster.
    Token {
        /// How long the token remains valid.
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = humantime::parse_duration)]
        ttl: std::time::Duration,
    },
    /// Remove a server. If it is the leader, it transfers leadership first.
    Leave {
        /// The server, for example s3.
        server: String,
    },
    /// Replace the certificate authority (CA) of a running cluster. Both CAs are trusted until you
    /// run it with --finish.
    ///
    /// In between, give every client the new ca.pem and a new certificate. If the command is
    /// interrupted, run it again.
    RotateCa {
        /// Move the servers to the new CA, stop trusting the old one, and end the connections that
        /// it authenticated.
        #[arg(long)]
        finish: bool,
    },
    /// List the servers as the leader sees them, with their role and lag.
    Peers {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Check whether a server can be stopped safely now. The exit code is 0 for yes and 1 for no.
    MayStop {
        /// The server, for example s2.
        server: String,
        /// Wait up to --timeout until the server can be stopped.
        #[arg(long)]
        wait: bool,
    },
    /// Restart or upgrade all servers, one at a time and without losing the quorum, by running a
    /// command for each.
    ///
    /// For example: kv cluster restart -- ssh {host} systemctl restart kvserver@{server}
    Restart {
        /// Restart a cluster of one or two servers, which is unavailable in the meantime.
        #[arg(long)]
        allow_downtime: bool,
        /// The command that restarts one server. `{server}` is replaced with its ID, and `{host}`
        /// with its host.
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Create a new cluster even though some of its initial members are not responding. By default,
    /// bootstrapping waits for all of them, because a missing server may hold data.
    Bootstrap {
        /// All missing servers, for example s1,s4.
        #[arg(long, required = true, value_delimiter = ',')]
        without: Vec<String>,
    },
    /// Finish an upgrade once all servers run this version. The cluster gains revisions,
    /// transactions, watches and leases, and cannot be downgraded afterwards.
    FinalizeUpgrade,
    /// Transfer leadership, for example before maintenance. Writes are briefly delayed but do not
    /// fail.
    Transfer {
        /// The new leader, for example s2. Defaults to the most up-to-date server.
        server: Option<String>,
    },
}

#[derive(Subcommand)]
pub(crate) enum TlsCommand {
    /// Create a certificate authority and certificates for the servers and for `kv`. To add
    /// servers, run it again with only their names.
    Init {
        /// Directory for the files.
        #[arg(value_name = "DIR")]
        folder: PathBuf,
        /// Servers, each with the host names and IP addresses of its HTTP API:
        /// `s1=10.0.0.1,kv1.example`.
        #[arg(required = true)]
        servers: Vec<String>,
        /// Make this user ID the owner of the files, for example 65532 for the `kvserver` container
        /// image. By default, only you can read the keys.
        #[cfg(unix)]
        #[arg(long, value_name = "NUMBER")]
        owner: Option<u32>,
    },
    /// Create a certificate with which a client logs in as a user.
    Client {
        /// Directory containing the certificate authority and its key.
        #[arg(value_name = "DIR")]
        folder: PathBuf,
        /// The user's name.
        user: String,
    },
    /// Renew certificates for another ten years, keeping the same keys and certificate authority.
    /// The old certificates remain valid.
    Renew {
        /// Directory containing the certificates.
        #[arg(value_name = "DIR")]
        folder: PathBuf,
        /// Servers to renew (all by default). Host names and addresses after `=` replace the old
        /// ones.
        servers: Vec<String>,
    },
}
