//! `kv cluster`: membership, leadership, and whether a server can be stopped.

use crate::Failure;
use crate::doubt::Doubt;
use crate::requester::Requester;
use crate::rotation;
use crate::show::{confirm, escape_line, note, print, print_json, table};
use kv_cluster::protocol::{Member, NodeError, NodeStatus};
use kv_cluster::{Cluster, NodeClient, StoreClient, describe_rpc_error};
use labrpc::context;
use raftlab_types::{Role, Server};
use std::cell::OnceCell;
use std::io::{ErrorKind, IsTerminal};
use std::time::Duration;
use tarpc::ServerError;
use tarpc::client::RpcError;
use tokio::time::Instant;

/// A server that the leader has not heard from for this long may be down.
const HEARTBEAT_TIMEOUT_MS: u64 = 1_000;
/// A server that lags by no more than this many entries catches up almost immediately.
const MAX_LAG: u64 = 1_000;
/// Interval between attempts while an operation is in progress.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);
const STATUS_ADVICE: &str = "Check the cluster with `kv status`";

pub(crate) async fn transfer(requester: &Requester, to: Option<Server>) -> Result<(), Failure> {
    let leader = match to {
        Some(_) => {
            let doubt = Doubt::default();
            let leader =
                requester.ask(async |node| doubt.track(node, node.transfer(context(), to)).await);
            leader.await.map_err(|error| doubt.explain(error, "the transfer", STATUS_ADVICE))?
        }
        None => replace_leader(requester).await?,
    };
    confirm(&format!("{leader} is now the leader\n"));
    Ok(())
}

/// Lets the leader choose its successor, and returns that server.
pub(crate) async fn replace_leader(requester: &Requester) -> Result<Server, Failure> {
    let first_status = OnceCell::new();
    let doubt = Doubt::default();
    let attempt = async |node: &NodeClient| {
        let status = node.status(context()).await?;
        let Some(leader) = status.leader else { return Ok(Err(NodeError::NoLeader)) };
        // A repeated request would depose the successor too.
        let first = first_status.get_or_init(|| status.clone());
        if status.term > first.term && status.leader != first.leader {
            return Ok(Ok(leader));
        }
        node.transfer(context(), None).await
    };
    requester
        .ask(async |node| doubt.track(node, attempt(node)).await)
        .await
        .map_err(|error| doubt.explain(error, "the transfer", STATUS_ADVICE))
}

pub(crate) async fn join(
    requester: &Requester,
    server: Server,
    address: Option<String>,
    replaced: Option<Server>,
) -> Result<(), Failure> {
    change_membership(requester, async |node| {
        node.join(context(), server, address.clone(), replaced).await
    })
    .await?;
    match replaced {
        Some(replaced) => confirm(&format!(
            "added {server} and removed {replaced}\n{}",
            rotation::removal_advice(requester, replaced).await
        )),
        None => confirm(&format!("added {server}\n")),
    }
    Ok(())
}

pub(crate) async fn token(requester: &Requester, ttl: Duration) -> Result<(), Failure> {
    let doubt = Doubt::default();
    let advice = "Run the command again: a token that was not received admits no machine";
    let token = requester
        .ask_if_supported(async |node| {
            doubt.track(node, node.join_token(context(), ttl.as_secs())).await
        })
        .await
        .map_err(|error| doubt.explain(error, "the request for a token", advice))?;
    let Some(token) = token else {
        let reason =
            "cannot create a join token: the servers run an earlier version. Upgrade all of them";
        return Err(Failure::Cluster(reason.to_owned()));
    };
    print(&(token.to_text() + "\n"))?;

    // Name the members' own addresses: those given to `kv` may be down, or local to this machine.
    if std::io::stdout().is_terminal()
        && let Ok(members) = requester.cluster.members().await
    {
        let ttl = humantime::format_duration(ttl);
        let servers = escape_line(Vec::from_iter(members.into_values()).join(","));
        note!(
            "Within {ttl}, run this on one new machine:\n  kvserver run --cluster-join {servers} \
             --cluster-token TOKEN"
        );
    }
    Ok(())
}

pub(crate) async fn leave(requester: &Requester, server: Server) -> Result<(), Failure> {
    let advice = rotation::removal_advice(requester, server).await;
    change_membership(requester, async |node| node.leave(context(), server).await).await?;
    confirm(&format!("removed {server}. Stop it and delete its data\n{advice}"));
    Ok(())
}

/// Migrates a cluster created by an earlier version to the store.
pub(crate) async fn finalize_upgrade(requester: &Requester) -> Result<(), Failure> {
    let deadline = Instant::now() + requester.timeout;
    let doubt = Doubt::default();
    let finalize =
        async |node: &NodeClient| doubt.track(node, node.finalize_upgrade(context())).await;
    // A server of the first version closes the connection, which looks like a lost response.
    let advice = "Check that all servers are upgraded, and run the command again";
    let explain = |error| doubt.explain(error, "the upgrade", advice);
    while !requester.ask(&finalize).await.map_err(explain)? {
        if Instant::now() >= deadline {
            let reason = "the upgrade started but did not finish in time. Run the command again";
            return Err(Failure::Cluster(reason.to_owned()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    confirm("upgrade finished. The cluster can no longer be downgraded\n");
    Ok(())
}

/// Creates a cluster even though some of its servers have never responded.
pub(crate) async fn bootstrap(requester: &Requester, missing: Vec<Server>) -> Result<(), Failure> {
    let doubt = Doubt::default();
    let creation = requester
        .ask(async |node| doubt.track(node, node.bootstrap(context(), missing.clone())).await);
    creation.await.map_err(|error| doubt.explain(error, "the bootstrap", STATUS_ADVICE))?;
    confirm("cluster created\n");
    Ok(())
}

/// How far a membership change has got.
enum ChangeProgress {
    Complete,
    UnderWay,
}

/// Retries a membership change until it is complete. A new server may need a long time to receive
/// all data; the leader aborts the change if there is no progress.
async fn change_membership(
    requester: &Requester,
    request: impl AsyncFn(&NodeClient) -> Result<Result<(), NodeError>, RpcError>,
) -> Result<(), Failure> {
    let doubt = Doubt::default();
    let advice = "Check the members with `kv cluster peers`";
    loop {
        let progress = requester.ask(async |node| {
            Ok(match doubt.track(node, request(node)).await? {
                Err(NodeError::UnderWay) => Ok(ChangeProgress::UnderWay),
                response => response.map(|()| ChangeProgress::Complete),
            })
        });

        match progress.await {
            Ok(ChangeProgress::Complete) => return Ok(()),
            Ok(ChangeProgress::UnderWay) => tokio::time::sleep(POLL_INTERVAL).await,
            Err(error) => return Err(doubt.explain(error, "the membership change", advice)),
        }
    }
}

pub(crate) async fn peers(requester: &Requester, as_json: bool) -> Result<(), Failure> {
    let status = leader_status(requester).await?;
    if as_json {
        return print_json(&status.members);
    }

    let mut rows =
        vec![["SERVER", "ROLE", "LAG", "LAST SEEN", "ADDRESS"].map(str::to_owned).to_vec()];
    for member in &status.members {
        rows.push(peer_row(member, &status));
    }
    print(&table(&rows))
}

fn peer_row(member: &Member, leader: &NodeStatus) -> Vec<String> {
    let role = if !member.votes {
        "learner"
    } else if member.server == leader.server {
        "leader"
    } else {
        "follower"
    };
    let lag = match member.matched {
        Some(matched) => leader.last_index.saturating_sub(matched).to_string(),
        None => "unknown".to_owned(),
    };
    let last_contact = match member.heard_ms {
        Some(ms) => format!("{ms} ms ago"),
        None => "never".to_owned(),
    };
    let address = escape_line(&member.address);
    vec![member.server.to_string(), role.to_owned(), lag, last_contact, address]
}

pub(crate) async fn may_stop(
    requester: &Requester,
    server: Server,
    wait: bool,
) -> Result<(), Failure> {
    let max_wait = if wait { requester.timeout } else { Duration::ZERO };
    match request_stop_permit(requester, server, max_wait).await? {
        StopPermit::Granted => {
            confirm(&format!("yes: the other servers still form a quorum without {server}\n"));
            Ok(())
        }
        StopPermit::Refused(reason) => Err(Failure::No(format!("no: {reason}"))),
    }
}

/// Whether a server can be stopped without losing the quorum.
pub(crate) enum StopPermit {
    Granted,
    /// Contains the reason.
    Refused(String),
}

/// Asks for permission to stop a server until it is granted or time is up.
pub(crate) async fn request_stop_permit(
    requester: &Requester,
    server: Server,
    max_wait: Duration,
) -> Result<StopPermit, Failure> {
    let deadline = Instant::now() + max_wait;
    let may_stop = async |node: &NodeClient| node.may_stop(context(), server).await;
    loop {
        let reason = match requester.cluster.request(&may_stop).await {
            Ok(Ok(reason)) => reason,
            Ok(Err(error @ (NodeError::Invalid(_) | NodeError::Auth(_)))) => {
                return Err(Failure::Usage(error.to_string()));
            }
            // Either there is no leader yet, or the leader runs an earlier version that lacks this
            // call. Its status does not show other permits, so use that only in the second case.
            _ => {
                let status = leader_status(requester).await?;
                let addresses = requester.cluster.members().await;
                let mut addresses =
                    addresses.map_err(|error| Failure::Cluster(error.to_string()))?;
                let address = Vec::from_iter(addresses.remove(&status.server));
                let mut options = requester.options.clone();
                options.timeout = requester.deadline_after(requester.timeout) - Instant::now();
                let leader = StoreClient::new(address, options);
                match leader.ask_if_supported(&may_stop).await? {
                    Some(reason) => reason,
                    None => reason_not_to_stop(&status, server)?,
                }
            }
        };
        requester.cluster.mark_connected();
        let Some(reason) = reason else { return Ok(StopPermit::Granted) };
        if Instant::now() >= deadline {
            return Ok(StopPermit::Refused(reason));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns why the cluster would lose its quorum without `server`, according to the leader, or
/// `None` if it would not.
fn reason_not_to_stop(leader: &NodeStatus, server: Server) -> Result<Option<String>, Failure> {
    let Some(target) = leader.members.iter().find(|member| member.server == server) else {
        return Err(Failure::Usage(format!("{server} is not a member of this cluster")));
    };
    if leader.changing {
        return Ok(Some(
            "a membership change is in progress. Retry when it has finished".to_owned(),
        ));
    }
    if !target.votes {
        return Ok(None);
    }

    let voters = leader.members.iter().filter(|member| member.votes);
    let voter_count = voters.clone().count();
    let quorum = voter_count / 2 + 1;
    let mut healthy_count = 0;
    let mut problems = Vec::new();
    for member in voters.filter(|member| member.server != server) {
        match member_problem(member, leader) {
            Some(problem) => problems.push(problem),
            None => healthy_count += 1,
        }
    }
    if healthy_count >= quorum {
        return Ok(None);
    }

    let reason = if problems.is_empty() {
        format!("the cluster needs {quorum} of its {voter_count} servers for a quorum")
    } else {
        format!("{}, so the cluster would lose its quorum without {server}", problems.join(", "))
    };
    Ok(Some(reason))
}

/// Returns why the leader cannot count on a member for a quorum, or `None` if it can.
fn member_problem(member: &Member, leader: &NodeStatus) -> Option<String> {
    if member.heard_ms.is_none_or(|ms| ms >= HEARTBEAT_TIMEOUT_MS) {
        return Some(format!("{} is not responding", member.server));
    }
    let lag = leader.last_index.saturating_sub(member.matched.unwrap_or_default());
    if lag > MAX_LAG {
        return Some(format!("{} is {lag} entries behind", member.server));
    }
    None
}

/// Returns the leader's status, which includes its view of all servers.
pub(crate) async fn leader_status(requester: &Requester) -> Result<NodeStatus, Failure> {
    requester
        .ask(async |node| {
            let status = node.status(context()).await?;
            if status.role == Role::Leader {
                return Ok(Ok(status));
            }

            // Ask the server that this one takes for the leader.
            let member =
                status.members.into_iter().find(|member| Some(member.server) == status.leader);
            let Some(member) = member else { return Ok(Err(NodeError::NoLeader)) };
            let connection = Cluster::new(vec![member.address], requester.options.clone());
            let (_, node) = &connection.nodes()[0];
            match node.status(context()).await {
                Ok(status) if status.role == Role::Leader => Ok(Ok(status)),
                Ok(_) => Ok(Err(NodeError::NoLeader)),
                // This error is retried, because the others may be about to elect a new leader.
                Err(error) => Err(RpcError::Server(ServerError::new(
                    ErrorKind::Other,
                    format!("the leader is not responding: {}", describe_rpc_error(&error)),
                ))),
            }
        })
        .await
}
