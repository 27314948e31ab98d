//! Joins a running cluster, on a server that was started with `--cluster-join`.
//!
//! Joining takes two steps. Before Raft starts, `fetch_cluster_info` learns the cluster's initial
//! members and addresses from one of its servers. Then `join` asks the cluster to add this server,
//! and repeats the request until that is done.
//!
//! With TLS, a new server may add itself only if its ID has never been used. The ID counts as used
//! as soon as the leader starts adding it, so members remember a server that they met before that
//! as an *applicant*, and keep accepting its requests.

use crate::error::StartError;
use crate::peers::address_book::{InitialCluster, Stage};
use crate::peers::admission::Admission;
use crate::peers::connections::Peers;
use crate::peers::control::{ClusterInfo, ControlRpcClient, QueryError, query_server};
use crate::settings::Settings;
use crate::storage::stored_backup::remove_backup;
use futures::future::join_all;
use kv_cluster::handshake::{Handshake, Hello, Purpose};
use kv_cluster::protocol::NodeError;
use kv_cluster::{Cluster, Options, Tls};
use labrpc::tcp::{self, Connection};
use labrpc::{End, context};
use raft::Raft;
use raft::core::Server;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The timeout for the cluster's first response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between retries.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The delay after the cluster has refused to add this server.
const REFUSAL_DELAY: Duration = Duration::from_secs(5);
/// How long a new server waits for the members to respond before it asks to be added.
const INITIAL_CONTACT_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns a client for the servers at these addresses.
fn cluster_client(settings: &Settings, tls: &Option<Tls>, addresses: Vec<String>) -> Cluster {
    let cluster = Some(settings.cluster.clone());
    let options =
        Options { cluster, timeout: Duration::from_secs(5), tls: tls.clone(), credentials: None };
    Cluster::new(addresses, options)
}

/// Asks a running cluster for its initial members and the addresses of its servers. `disk` is the
/// ID of this server's disk.
pub(crate) async fn fetch_cluster_info(
    settings: &Settings,
    disk: u64,
) -> Result<InitialCluster, StartError> {
    let tls = settings.tls.clone().map(Tls::open).transpose()?;
    let deadline = Instant::now() + RESPONSE_TIMEOUT;
    let join_error = |reason: String| {
        StartError::Join(format!("cannot join cluster `{}`: {reason}", settings.cluster))
    };

    // Find a member. Other servers respond too, if they are joining or have lost their data.
    let ClusterInfo { view, service } = 'search: loop {
        let mut problems = Vec::new();
        for address in &settings.join {
            match query(settings, &tls, address).await {
                Ok(info) if info.view.created => break 'search info,
                Ok(_) => problems.push(format!("{address}: it does not belong to a cluster yet")),
                Err(error) => problems.push(format!("{address}: {error}")),
            }
        }
        if Instant::now() >= deadline {
            return Err(join_error(problems.join("; ")));
        }
        tokio::time::sleep(RETRY_DELAY).await;
    };

    let me = settings.me;
    let disk_of = |server: &Server| view.disks.get(server).map(|identity| identity.disk);
    if disk_of(&me).is_some_and(|known| known != disk) {
        return Err(join_error(format!(
            "ID {me} has already been used with a different disk. Give this server an ID that has \
             never been used in this cluster. To replace the old server, also pass \
             `--cluster-replace {me}`. If server names are zero-based, as in a StatefulSet, \
             `cluster.nodes` must contain the first name, for example kv-0"
        )));
    }
    Ok(InitialCluster {
        first_disk: view.initial_members.iter().min().and_then(disk_of),
        initial_members: view.initial_members,
        addresses: view.addresses,
        cluster: view.cluster,
        service,
    })
}

/// Asks the server at `address` what it knows about its cluster, and which service it runs.
async fn query(
    settings: &Settings,
    tls: &Option<Tls>,
    address: &str,
) -> Result<ClusterInfo, QueryError> {
    let hello = Hello {
        cluster: Some(settings.cluster.clone()),
        from: settings.me.into(),
        to: None,
        purpose: Purpose::Control,
        card: None,
    };

    // `query_server` uses a control connection. Earlier versions do not support one, so it falls
    // back to the status, which any client may fetch.
    let connect_control = || {
        let handshake = Rc::new(Handshake::new(hello.clone(), tls.clone()));
        let connection = Connection::through(address, tcp::Options::default(), handshake);
        ControlRpcClient::from(End::over_tcp(settings.me.into(), Rc::new(|| None), connection))
    };
    let client = cluster_client(settings, tls, vec![address.to_owned()]);
    let fetch_status = async || Ok(client.ask(async |node| node.status(context()).await).await?);
    query_server(connect_control, fetch_status).await
}

/// Makes this server a member. It has never been one, but may have begun to catch up before it
/// restarted.
pub(crate) async fn join(settings: Rc<Settings>, peers: Rc<Peers>) {
    let address_book = &peers.admission.address_book;
    // Wait until the checks after a restart are over. Cannot fail, because this task holds
    // the address book.
    let _ = address_book
        .watch()
        .wait_for(|stage| matches!(stage, Stage::Joining | Stage::Member))
        .await;
    request_membership(&settings, &peers.admission, &peers.raft).await;
    // A learner is added before it has caught up. Until its own log lists it, it would take itself
    // for a removed member. If it really is removed meanwhile, the log never will.
    while !peers.raft.members().all().contains(&settings.me) && !address_book.is_delisted() {
        tokio::time::sleep(RETRY_DELAY).await;
    }
    let is_voter = peers.raft.members().is_voter(settings.me);
    tracing::info!("joined the cluster{}", if is_voter { " as a voter" } else { "" });

    // Delete the marker and any backup. Try both, and report the first failure.
    let marker_result = address_book.finish_joining();
    let backup_result = remove_backup(&address_book.dir);
    if let Err(error) = marker_result.and(backup_result) {
        tracing::warn!("cannot clean up the data directory: {error}");
    }
}

/// Asks the cluster to add this server, until it has.
async fn request_membership(settings: &Settings, admission: &Admission, raft: &Raft) {
    let Admission { address_book, tls, .. } = admission;
    let mut addresses = settings.join.clone();
    // Add the addresses that this server knows from an earlier run or from other servers.
    for (server, entry) in address_book.entries() {
        if server != settings.me && !addresses.contains(&entry.address) {
            addresses.push(entry.address);
        }
    }

    if tls.is_some() {
        // Contact all servers first, so that they remember this one as an applicant. Once the ID
        // counts as used, any other server would take this one for a removed member.
        let queries = addresses.iter().map(|address| query(settings, tls, address));
        let _ = timeout(INITIAL_CONTACT_TIMEOUT, join_all(queries)).await;
    }

    let mut client = cluster_client(settings, tls, addresses.clone());
    let own_address = settings.members.get(&settings.me);
    let join_command = join_command(settings, &addresses);
    let mut logged_reason = None;
    // Ask until the cluster reports success, which it also does for an announced learner, or until
    // this server's log shows it as a voter. A joint configuration does not count, because a new
    // leader may still discard it.
    while raft.members().is_joint() || !raft.members().is_voter(settings.me) {
        let response = client
            .request(async |node| {
                node.join(context(), settings.me, own_address.cloned(), settings.replaces).await
            })
            .await;
        if matches!(response, Ok(Err(NodeError::Auth(_)))) {
            // The server that responded does not know this one as an applicant. The next one may.
            addresses.rotate_left(1);
            client = cluster_client(settings, tls, addresses.clone());
        }

        // Stop if the server has been added. Otherwise log any new reason, and retry.
        let reason = match response {
            Ok(Ok(())) => return,
            Ok(Err(error @ NodeError::Invalid(_))) => {
                // The reason may be temporary, such as a server that is down.
                tracing::error!("the cluster has not added this server yet: {error}");
                tokio::time::sleep(REFUSAL_DELAY).await;
                continue;
            }
            Ok(Err(NodeError::UnderWay)) => {
                "catching up on the cluster's data; this server will then be promoted to voter"
                    .to_owned()
            }
            Ok(Err(NodeError::Auth(_))) => format!(
                "waiting for an administrator, because this server may not add itself. Run \
                 `{join_command}`"
            ),
            Ok(Err(error)) => error.to_string(),
            Err(connection_error) => connection_error.to_string(),
        };

        if logged_reason.as_ref() != Some(&reason) {
            tracing::info!("joining the cluster: {reason}");
            logged_reason = Some(reason);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Returns the command with which an administrator makes the request that this server may not.
fn join_command(settings: &Settings, servers: &[String]) -> String {
    let me = settings.me;
    let address = settings.members.get(&me).map_or("ADDRESS", String::as_str);
    let mut command = format!("kv --user root cluster join {me} {address}");
    if let Some(replaced) = settings.replaces {
        command += &format!(" --instead-of {replaced}");
    }
    if settings.tls.is_some() {
        command += " --tls DIR";
    }
    format!("{command} --servers {}", servers.join(","))
}
