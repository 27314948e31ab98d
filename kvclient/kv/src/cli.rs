//! The command-line interface.

use crate::bytes::bytes_parser;
use crate::keys::Value;
use crate::reads::Selection;
use crate::requester::Requester;
use crate::service::ServiceCommand;
use crate::show::note;
use crate::store::KeySelection;
use crate::subcommands::{ClusterCommand, LeaseCommand, TlsCommand};
use crate::users::{self, AuthCommand, RoleCommand, UserCommand};
use crate::{
    Failure, backup, cluster, keys, load, lock, login, restart, rotation, servers, service, show,
    status, store, tls, transfer,
};
use clap::{CommandFactory, Parser, Subcommand};
use kv_cluster::Options;
use kv_cluster::RESPONSE_TIMEOUT;
use kv_cluster::auth::Credentials;
use kv_cluster::lock::LockRequest;
use kv_cluster::protocol::Consistency;
use kv_store::Bytes;
use std::env;
use std::path::PathBuf;
use std::time::Duration;

const EXIT_CODES: &str = "Exit codes: 0 success; 1 negative result, for example a missing key; 2 \
                          usage error or access denied; 3 the cluster could not execute the \
                          command.";

const UNUSED_TRACE_WARNING: &str = "warning: --trace has no effect here. It applies to a strong \
                                    `get`, and to `put`, `append`, `cas` and `delete`, of one key \
                                    with non-empty text and without --lease or --rev";

/// The default timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long to wait for a server to confirm that a command failed because the client is not logged
/// in.
const LOGIN_CHECK_TIMEOUT: Duration = Duration::from_millis(500);

// clap merges a global option with a command's argument that has the same ID, which by default is
// the field's name. These IDs cannot be the names of fields.
/// Read and write keys in a cluster.
#[derive(Parser)]
#[command(name = "kv", version, after_help = EXIT_CODES, arg_required_else_help = true)]
pub(crate) struct Arguments {
    /// Server addresses: `host:port,host:port`. One is enough. Defaults to KV_SERVERS, or to the
    /// cluster started by `kvserver dev` in this directory.
    #[arg(id = "global-servers", long = "servers", global = true, value_name = "ADDRESSES")]
    servers: Option<String>,
    /// Expected cluster name. Servers from any other cluster are rejected.
    #[arg(id = "global-cluster", long = "cluster", global = true, value_name = "NAME")]
    cluster: Option<String>,
    /// TLS certificate directory: the one created by `kv tls init`, or one containing copies of its
    /// `ca.pem`, `kv.pem` and `kv-key.pem`. Defaults to KV_TLS.
    #[arg(id = "global-tls", long = "tls", global = true, value_name = "DIR")]
    tls: Option<PathBuf>,
    /// Log in as this user: with the password in KV_PASSWORD, with the user's certificate in the
    /// TLS directory, or with a password that you type. Defaults to KV_USER. To log in with a token
    /// instead, set KV_TOKEN.
    #[arg(id = "global-user", long = "user", global = true, value_name = "NAME")]
    user: Option<String>,
    /// How long a command may take, from connecting to its last retry (10s by default). For streams
    /// and bulk commands: the limit for connecting, and for each later request. For `lock` and
    /// `elect`: how long to wait for the lock or for leadership (no limit by default; `0s` tries
    /// once). For `cluster restart`: how long to wait for each server (5m by default).
    #[arg(id = "global-timeout", long = "timeout", global = true, value_name = "TIME")]
    #[arg(value_parser = humantime::parse_duration)]
    timeout: Option<Duration>,
    /// Read consistency: `strong` is linearizable, `leader` may be briefly stale after a leader
    /// change, `stale` reads any server's local data. Applies to `get`, `list`, `export`,
    /// `service list` and `elect` without a value.
    #[arg(id = "global-consistency", long = "consistency", global = true, value_name = "LEVEL")]
    #[arg(default_value = "strong")]
    consistency: Consistency,
    /// Write a trace for `tracecheck` to a new file in this directory. Applies to `get`, `put`,
    /// `append`, `cas` and `delete` of one text key.
    #[arg(id = "global-trace", long = "trace", global = true, value_name = "DIR")]
    trace: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Set a key.
    #[command(override_usage = "kv put <KEY> <VALUE|--file FILE>")]
    Put {
        /// The key.
        #[arg(value_parser = bytes_parser())]
        key: Bytes,
        #[command(flatten)]
        value: Value,
        /// Delete the key when this lease expires or is revoked.
        #[arg(long, value_parser = kv_cluster::json::parse_lease_id, allow_hyphen_values = true)]
        lease: Option<i64>,
    },
    /// Print the value of a key, or list all keys with a prefix.
    Get {
        /// The key.
        #[arg(value_parser = bytes_parser())]
        key: Bytes,
        /// Print JSON, including the read's consistency level.
        #[arg(long)]
        json: bool,
        /// Print the value unchanged and without a trailing newline, even to a terminal.
        #[arg(long, conflicts_with = "json")]
        raw: bool,
        /// Read as of this revision.
        #[arg(long, visible_alias = "revision", value_name = "REVISION")]
        rev: Option<i64>,
        /// List all keys that start with KEY, like `kv list`.
        #[arg(long, conflicts_with = "raw")]
        prefix: bool,
    },
    /// Delete a key, or all keys with a prefix.
    Delete {
        #[command(flatten)]
        selection: KeySelection,
    },
    /// Append text to the value of a key.
    #[command(override_usage = "kv append <KEY> <VALUE|--file FILE>")]
    Append {
        /// The key.
        #[arg(value_parser = bytes_parser())]
        key: Bytes,
        #[command(flatten)]
        value: Value,
    },
    /// Set a key only if it has the expected value (compare-and-swap). An empty FROM means that the
    /// key must not exist.
    Cas {
        /// The key.
        #[arg(value_parser = bytes_parser())]
        key: Bytes,
        /// The expected value.
        #[arg(allow_negative_numbers = true, value_parser = bytes_parser())]
        from: Bytes,
        /// The new value.
        #[arg(allow_negative_numbers = true, value_parser = bytes_parser())]
        to: Bytes,
    },
    /// List keys and their values.
    List {
        /// Only include keys with this prefix.
        #[arg(default_value = "", value_parser = bytes_parser())]
        prefix: Bytes,
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
        /// Read as of this revision.
        #[arg(long, visible_alias = "revision", value_name = "REVISION")]
        rev: Option<i64>,
    },
    /// Write every key to a file, as JSON.
    Export {
        /// The output file, or `-` for standard output (the default).
        file: Option<PathBuf>,
        /// Only include keys with this prefix.
        #[arg(long, default_value = "", value_parser = bytes_parser())]
        prefix: Bytes,
        /// Export the keys as of this revision. To undo a deletion, import the revision before it.
        #[arg(long, visible_alias = "rev", value_name = "REVISION")]
        revision: Option<i64>,
    },
    /// Back up the whole store to a file at a single revision, including leases and history. Use
    /// `kvserver restore` to create a new cluster from the backup.
    Backup {
        /// The output file; `-` is standard output.
        file: PathBuf,
    },
    /// Import keys from a file: an export, JSON such as {"key":"value"}, JSON lines, or CSV. The
    /// command is safe to rerun.
    ///
    /// CSV is recognized by a `key,value` header or a `.csv` extension. The JSON output of
    /// `consul kv export` and `etcdctl get "" --prefix -w json` is also accepted.
    Import {
        /// The input file; `-` is standard input.
        file: PathBuf,
        /// Column delimiter for CSV files.
        #[arg(long)]
        delimiter: Option<char>,
    },
    /// Check conditions, then apply several changes atomically.
    ///
    /// For example: kv txn
    /// '{"if":[{"key":"a","value":"1"}],"then":[{"put":{"key":"a","value":"2"}},{"delete":{"prefix":"b/"}}]}'
    Txn {
        /// The transaction as JSON; `-` reads it from standard input.
        json: String,
    },
    /// Print every change to a key, or to all keys with a prefix.
    Watch {
        #[command(flatten)]
        selection: KeySelection,
        /// Start at this revision instead of the next change.
        #[arg(long, value_name = "REVISION")]
        rev: Option<i64>,
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
    },
    /// Create, renew and revoke leases. When a lease expires, its keys are deleted.
    #[command(subcommand)]
    Lease(LeaseCommand),
    /// Run a command while holding a lock, and exit with its status. When the lock is released or
    /// lost, all processes started by the command are terminated.
    Lock {
        /// Name of the lock.
        name: String,
        /// Time until other clients can acquire the lock if this machine fails.
        #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = clap::value_parser!(u32).range(3..))]
        ttl: u32,
        /// The command to run. It receives KV_LOCK_REVISION, a fencing token that increases with
        /// each holder. Without a command, hold the lock until Ctrl-C.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Campaign for leadership, then hold it until Ctrl-C. Without a value, print the current
    /// leader.
    Elect {
        /// Name of the election.
        name: String,
        /// Value to publish as the leader, for example an address.
        value: Option<String>,
        /// Time until another candidate can take over if this machine fails.
        #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = clap::value_parser!(u32).range(3..))]
        ttl: u32,
    },
    /// Register services and find their addresses.
    #[command(subcommand)]
    Service(ServiceCommand),
    /// Show the state of each server and how many failures the cluster can tolerate.
    Status {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Manage the cluster's servers.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Manage users.
    #[command(subcommand)]
    User(UserCommand),
    /// Manage roles and their permissions.
    #[command(subcommand)]
    Role(RoleCommand),
    /// Enable or disable authentication, or get a token.
    #[command(subcommand)]
    Auth(AuthCommand),
    /// Discard old revisions to free the space used by deleted and overwritten values.
    Compact {
        /// Oldest revision to keep. Defaults to the current one.
        revision: Option<i64>,
    },
    /// Take a snapshot on one server now, which compacts its log.
    Snapshot,
    /// Run a load test and report throughput and latency.
    Load(load::Load),
    /// Print a completion script for your shell: `source <(kv completion bash)`.
    Completion {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write a manual page for each command to a directory.
    Man {
        /// The directory.
        #[arg(value_name = "DIR")]
        folder: PathBuf,
    },
    /// Create and renew a cluster's TLS certificates.
    #[command(subcommand)]
    Tls(TlsCommand),
}

impl Command {
    /// Whether the command reads at the level of `--consistency`.
    fn uses_consistency(&self) -> bool {
        matches!(
            self,
            Command::Get { prefix: false, .. }
                | Command::Get { rev: None, .. }
                | Command::List { rev: None, .. }
                | Command::Export { revision: None, .. }
                | Command::Elect { value: None, .. }
                | Command::Service(ServiceCommand::List { .. })
        )
    }

    /// Whether the command can write a trace. That also depends on its key and value.
    fn can_trace(&self) -> bool {
        matches!(
            self,
            Command::Get { .. }
                | Command::Put { .. }
                | Command::Append { .. }
                | Command::Cas { .. }
                | Command::Delete { .. }
        )
    }

    /// Whether the command may take any time once it has connected, so that the timeout applies to
    /// each of its later requests.
    fn is_open_ended(&self) -> bool {
        match self {
            Command::List { .. }
            | Command::Export { .. }
            | Command::Import { .. }
            | Command::Backup { .. }
            | Command::Load(_)
            | Command::Watch { .. }
            | Command::Service(ServiceCommand::Watch { .. } | ServiceCommand::Deregister(_)) => {
                true
            }
            Command::Get { prefix, .. } => *prefix,
            Command::Cluster(command) => match command {
                ClusterCommand::Join { .. }
                | ClusterCommand::Leave { .. }
                | ClusterCommand::Restart { .. }
                | ClusterCommand::RotateCa { .. }
                | ClusterCommand::FinalizeUpgrade => true,
                ClusterCommand::MayStop { wait, .. } => *wait,
                _ => false,
            },
            Command::Lock { .. }
            | Command::Elect { value: Some(_), .. }
            | Command::Lease(LeaseCommand::KeepAlive { .. })
            | Command::Service(ServiceCommand::Run { .. }) => true,
            _ => false,
        }
    }
}

/// Warns about global options that the command does not use. This is not an error, because scripts
/// pass the same options to every command.
fn warn_about_options(Arguments { consistency, trace, command, .. }: &Arguments) {
    if *consistency != Consistency::Strong && !command.uses_consistency() {
        note!(
            "warning: --consistency has no effect here. It applies to `get` of one key, to listing \
             or exporting current keys, to `service list`, and to `elect` without a value"
        );
    }
    if trace.is_some() && !command.can_trace() {
        note!("{UNUSED_TRACE_WARNING}");
    }
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    warn_about_options(&arguments);
    let Arguments { servers, cluster: name, tls, user, timeout, consistency, trace, command } =
        arguments;

    // These commands need no connection.
    match command {
        #[cfg(unix)]
        Command::Tls(TlsCommand::Init { folder, servers, owner }) => {
            return tls::init(&folder, &servers, owner);
        }
        #[cfg(not(unix))]
        Command::Tls(TlsCommand::Init { folder, servers }) => {
            return tls::init(&folder, &servers, None);
        }
        Command::Tls(TlsCommand::Renew { folder, servers }) => {
            return tls::renew(&folder, &servers);
        }
        Command::Tls(TlsCommand::Client { folder, user }) => return tls::client(&folder, &user),
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Arguments::command(), "kv", &mut script);
            return show::print_bytes(&script);
        }
        Command::Man { folder } => {
            return clap_mangen::generate_to(Arguments::command(), &folder).map_err(|error| {
                Failure::Usage(format!(
                    "cannot write manual pages to {}: {error}",
                    folder.display()
                ))
            });
        }
        _ => {}
    }

    // Find the certificates, the credentials and the servers, and connect.
    let tls_folder = tls
        .or_else(|| env::var_os("KV_TLS").map(PathBuf::from))
        .or_else(|| servers::local_certificates(servers.as_deref()));
    let needs_password = matches!(command, Command::Auth(AuthCommand::Token));
    let login::Identity { tls, credentials, fallback } =
        login::identity(tls_folder.as_deref(), user, needs_password)?;
    let mut total_timeout = timeout.unwrap_or(DEFAULT_TIMEOUT);
    if matches!(command, Command::Lock { .. } | Command::Elect { value: Some(_), .. }) {
        // The timeout limits how long to wait for the lock, not for the servers.
        total_timeout = total_timeout.max(RESPONSE_TIMEOUT);
    }

    let servers = servers::find(servers)?;
    let options = Options { cluster: name, timeout: total_timeout, tls, credentials };
    let mut requester = log_in(servers, options, fallback).await?;
    if command.can_trace() {
        requester.trace = trace;
    }

    if command.is_open_ended() {
        requester.cluster.limit_deadline_to_connecting();
    }

    // The status explains itself.
    let needs_explanation = !matches!(command, Command::Status { .. });
    let work = Box::pin(run_command(&requester, command, consistency, timeout));
    let work = requester.enforce_deadline(work);
    let result =
        if needs_explanation { explain_failure(&requester, work).await } else { work.await };
    let was_executed = matches!(result, Ok(()) | Err(Failure::No(_)));
    if was_executed && requester.trace.is_some() && !requester.has_traced.get() {
        note!("{UNUSED_TRACE_WARNING}");
    }
    result
}

/// Runs a command, and looks for a better explanation if the cluster cannot execute it.
async fn explain_failure(
    requester: &Requester,
    work: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let diagnosis = async || {
        // An old server closes a connection on which it is sent a call that it lacks.
        let requester = &requester.with_new_connections();
        // The protocol for plain writes cannot report that a login is required.
        let login = tokio::time::timeout(LOGIN_CHECK_TIMEOUT, requester.check_login());
        tokio::join!(login, status::explain(requester))
    };
    let has_failed = |result: &Result<_, _>| {
        matches!(result, Err(Failure::Cluster(_))) && !requester.holds_lease.get()
    };
    let (result, findings) = requester.diagnose(work, has_failed, diagnosis).await;
    let (Err(failure), Some((login, problems))) = (&result, findings) else { return result };
    if let Ok(Err(refusal)) = login {
        return Err(refusal);
    }

    let mut lines = vec![failure.to_string()];
    lines.extend(problems);
    Err(Failure::Cluster(lines.join("\n")))
}

/// Starts the deadline and checks the credentials. If they are refused, tries `fallback`.
async fn log_in(
    servers: Vec<String>,
    options: Options,
    fallback: Option<Credentials>,
) -> Result<Requester, Failure> {
    let mut requester = Requester::new(servers.clone(), options.clone());
    requester.set_time_left(Some(requester.timeout));
    if requester.options.credentials.is_some()
        && let Err(refusal) = requester.check_login().await
    {
        if fallback.is_none() {
            return Err(refusal);
        }
        let time_left = requester.cluster.time_left();
        requester = Requester::new(servers, Options { credentials: fallback, ..options });
        requester.set_time_left(time_left);
        requester.check_login().await?;
    }
    Ok(requester)
}

async fn run_cluster_command(
    requester: &Requester,
    command: ClusterCommand,
    timeout: Option<Duration>,
) -> Result<(), Failure> {
    match command {
        ClusterCommand::Join { server, address, instead_of } => {
            let replaced = match instead_of {
                Some(name) => Some(requester.resolve_server(&name).await?),
                None => None,
            };
            let server = requester.resolve_server(&server).await?;
            cluster::join(requester, server, address, replaced).await
        }
        ClusterCommand::Leave { server } => {
            cluster::leave(requester, requester.resolve_server(&server).await?).await
        }
        ClusterCommand::RotateCa { finish } => rotation::rotate(requester, finish).await,
        ClusterCommand::Token { ttl } => cluster::token(requester, ttl).await,
        ClusterCommand::Peers { json } => cluster::peers(requester, json).await,
        ClusterCommand::MayStop { server, wait } => {
            cluster::may_stop(requester, requester.resolve_server(&server).await?, wait).await
        }
        ClusterCommand::Restart { allow_downtime, command } => {
            restart::restart(requester, &command, allow_downtime, timeout).await
        }
        ClusterCommand::Bootstrap { without } => {
            cluster::bootstrap(requester, requester.resolve_servers(&without).await?).await
        }
        ClusterCommand::FinalizeUpgrade => cluster::finalize_upgrade(requester).await,
        ClusterCommand::Transfer { server } => {
            let to = match server {
                Some(name) => Some(requester.resolve_server(&name).await?),
                None => None,
            };
            cluster::transfer(requester, to).await
        }
    }
}

/// Runs a command that needs a connection.
async fn run_command(
    requester: &Requester,
    command: Command,
    consistency: Consistency,
    timeout: Option<Duration>,
) -> Result<(), Failure> {
    match command {
        Command::Put { key, value, lease } => keys::put(requester, key, value, lease).await,
        Command::Get { key: prefix, json, rev, prefix: true, .. }
        | Command::List { prefix, json, rev } => {
            keys::list(requester, Selection { prefix: &prefix, consistency, revision: rev }, json)
                .await
        }
        Command::Get { key, json, raw, rev: Some(revision), .. } => {
            keys::get_at(requester, key, revision, consistency, keys::OutputFormat::new(json, raw))
                .await
        }
        Command::Get { key, json, raw, rev: None, .. } => {
            keys::get(requester, key, consistency, keys::OutputFormat::new(json, raw)).await
        }
        Command::Txn { json } => store::txn(requester, json).await,
        Command::Watch { selection, rev, json } => {
            store::watch(requester, &selection, rev, json).await
        }
        Command::Lease(command) => run_lease_command(requester, command).await,
        Command::Lock { name, ttl, command } => {
            let request = LockRequest { name: &name, seconds: ttl, timeout };
            lock::lock(requester, request, &command).await.map(exit_if_failed)
        }
        Command::Service(command) => {
            service::main(requester, command, consistency).await.map(exit_if_failed)
        }
        Command::Elect { name, value: Some(value), ttl } => {
            lock::elect(requester, LockRequest { name: &name, seconds: ttl, timeout }, &value).await
        }
        Command::Elect { name, value: None, .. } => {
            lock::leader(requester, &name, consistency).await
        }
        Command::Compact { revision } => store::compact(requester, revision).await,
        Command::Delete { selection } if selection.prefix => {
            store::delete_all(requester, &selection).await
        }
        Command::Delete { selection } => keys::delete(requester, selection.key).await,
        Command::Append { key, value } => keys::append(requester, key, value).await,
        Command::Cas { key, from, to } => keys::cas(requester, key, from, to).await,
        Command::Export { file, prefix, revision } => {
            let selection = Selection { prefix: &prefix, consistency, revision };
            transfer::export(requester, file.as_deref(), selection).await
        }
        Command::Backup { file } => backup::backup(requester, &file).await,
        Command::Import { file, delimiter } => transfer::import(requester, &file, delimiter).await,
        Command::Status { json } => status::main(requester, json).await,
        Command::User(command) => users::user(requester, command).await,
        Command::Role(command) => users::role(requester, command).await,
        Command::Auth(command) => users::auth(requester, command).await,
        Command::Snapshot => status::snapshot(requester).await,
        Command::Load(load) => load::main(requester, &load).await,
        Command::Cluster(command) => run_cluster_command(requester, command, timeout).await,
        Command::Tls(_) | Command::Completion { .. } | Command::Man { .. } => {
            unreachable!("`run` handles these commands")
        }
    }
}

async fn run_lease_command(requester: &Requester, command: LeaseCommand) -> Result<(), Failure> {
    match command {
        LeaseCommand::Grant { seconds } => {
            show::print(&format!("{:x}\n", requester.grant(seconds).await?))
        }
        LeaseCommand::Renew { lease } => {
            show::confirm(&format!("{} s\n", requester.renew(lease).await?));
            Ok(())
        }
        LeaseCommand::KeepAlive { lease } => store::keep_alive(requester, lease).await,
        LeaseCommand::List { json } => store::leases(requester, json).await,
        LeaseCommand::Revoke { lease } => requester.revoke(lease).await,
        LeaseCommand::Show { lease } => store::remaining(requester, lease).await,
    }
}

/// Exits with the code of the user's command if that has failed.
fn exit_if_failed(code: Option<i32>) {
    if let Some(code) = code
        && code != 0
    {
        std::process::exit(code);
    }
}
