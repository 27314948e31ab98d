//! `kv cluster`: membership, leadership, and whether a server can be stopped.

use crate::Failure;
use crate::requester::Requester;
use crate::rotation;
use crate::show::{escape_line, json, print, table};
use kv_cluster::protocol::{Member, NodeError, NodeStatus};
use kv_cluster::{Cluster, NodeClient, describe_rpc_error};
use labrpc::context;
use raftlab_types::{Role, Server};
use std::cell::Cell;
use std::io::IsTerminal;
use std::time::Duration;
use tarpc::client::RpcError;
use tokio::time::Instant;

/// A server that the leader has not heard from for this long may be down.
const HEARTBEAT_TIMEOUT_MS: u64 = 1_000;
/// A server that lags by no more than this many entries catches up almost immediately.
const MAX_LAG: u64 = 1_000;
/// Interval between attempts while an operation is in progress.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn transfer(asking: &Requester, to: Option<Server>) -> Result<(), Failure> {
    let leader = asking.ask(async |node| node.transfer(context(), to).await).await?;
    print(&format!("{leader} is now the leader\n"))
}

pub(crate) async fn join(
    asking: &Requester,
    server: Server,
    address: Option<String>,
    instead_of: Option<Server>,
) -> Result<(), Failure> {
    change_membership(asking, async |node| node.join(context(), server, address.clone(), instead_of).await)
        .await?;
    match instead_of {
        Some(gone) => print(&format!(
            "added {server} and removed {gone}\n{}",
            rotation::advice_on_removal(asking, gone).await
        )),
        None => print(&format!("added {server}\n")),
    }
}

pub(crate) async fn token(asking: &Requester, ttl: Duration) -> Result<(), Failure> {
    let token = asking.ask_if_supported(async |node| node.join_token(context(), ttl.as_secs()).await).await?;
    let too_old = "cannot create a join token: the servers run an earlier version. Upgrade all of them";
    print(&(token.ok_or_else(|| Failure::Cluster(too_old.to_owned()))?.to_text() + "\n"))?;
    if std::io::stdout().is_terminal() {
        let (ttl, address) = (humantime::format_duration(ttl), &asking.cluster.nodes()[0].0);
        eprintln!(
            "Within {ttl}, run this on one new machine:\n  kvserver run --cluster-join {address} --cluster-token TOKEN"
        );
    }
    Ok(())
}

pub(crate) async fn leave(asking: &Requester, server: Server) -> Result<(), Failure> {
    let advice = rotation::advice_on_removal(asking, server).await;
    change_membership(asking, async |node| node.leave(context(), server).await).await?;
    print(&format!("removed {server}. Stop it and delete its data\n{advice}"))
}

/// Migrates a cluster created by an earlier version to the store.
pub(crate) async fn finalize_upgrade(asking: &Requester) -> Result<(), Failure> {
    let end = Instant::now() + asking.timeout;
    while !asking.ask(async |node| node.finalize_upgrade(context()).await).await? {
        if Instant::now() >= end {
            let why = "the upgrade started but did not finish in time. Run the command again";
            return Err(Failure::Cluster(why.to_owned()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    print("upgrade finished. The cluster can no longer be downgraded\n")
}

/// Creates a cluster even though some of its servers have never responded.
pub(crate) async fn bootstrap(asking: &Requester, without: Vec<Server>) -> Result<(), Failure> {
    asking.ask(async |node| node.bootstrap(context(), without.clone()).await).await?;
    print("cluster created\n")
}

/// Retries a membership change until it is complete. A new server may need a long time to receive all data; the leader
/// aborts the change if there is no progress.
async fn change_membership(
    asking: &Requester,
    question: impl AsyncFn(&NodeClient) -> Result<Result<(), NodeError>, RpcError>,
) -> Result<(), Failure> {
    // Whether a leader may have started the change.
    let perhaps = Cell::new(false);
    loop {
        let asked = asking.ask(async |node| match question(node).await {
            Ok(Ok(())) => Ok(Ok(false)),
            Ok(Err(NodeError::UnderWay)) => Ok(Ok(true)),
            Ok(Err(why)) => {
                perhaps.set(perhaps.get() || why == NodeError::Unknown);
                Ok(Err(why))
            }
            Err(why) => {
                perhaps.set(perhaps.get() || !matches!(why, RpcError::Send(_)));
                Err(why)
            }
        });
        match asked.await {
            Ok(false) => return Ok(()),
            Ok(true) => perhaps.set(true),
            Err(Failure::Cluster(_)) if perhaps.get() => {
                return Err(Failure::Cluster(
                    "the leader failed before it replied, so the outcome of the membership change is \
                     unknown. Check the members with `kv cluster peers`"
                        .to_owned(),
                ));
            }
            Err(why) => return Err(why),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(crate) async fn peers(asking: &Requester, as_json: bool) -> Result<(), Failure> {
    let status = leader_status(asking).await?;
    if as_json {
        return json(&status.members);
    }
    let titles = ["SERVER", "ROLE", "LAG", "LAST SEEN", "ADDRESS"].map(str::to_owned).to_vec();
    let row = |member: &Member| {
        let role = match member.votes {
            true if member.server == status.server => "leader",
            true => "follower",
            false => "learner",
        };
        let lag = member.matched.map(|matched| status.last_index.saturating_sub(matched).to_string());
        let heard = member.heard_ms.map(|ms| format!("{ms} ms ago"));
        vec![
            member.server.to_string(),
            role.to_owned(),
            lag.unwrap_or_else(|| "unknown".to_owned()),
            heard.unwrap_or_else(|| "never".to_owned()),
            escape_line(&member.address),
        ]
    };
    print(&table(&std::iter::once(titles).chain(status.members.iter().map(row)).collect::<Vec<_>>()))
}

pub(crate) async fn may_stop(asking: &Requester, server: Server, wait: bool) -> Result<(), Failure> {
    match request_stop_permit(asking, server, if wait { asking.timeout } else { Duration::ZERO }).await? {
        None => print(&format!("yes: the other servers still form a quorum without {server}\n")),
        Some(why) => Err(Failure::No(format!("no: {why}"))),
    }
}

/// Asks for permission to stop a server until it is granted or time is up. Returns the last reason for refusing it.
pub(crate) async fn request_stop_permit(
    asking: &Requester,
    server: Server,
    within: Duration,
) -> Result<Option<String>, Failure> {
    let end = Instant::now() + within;
    loop {
        let asked = asking.cluster.request(async |node| node.may_stop(context(), server).await).await;
        let why = match asked {
            Ok(Ok(why)) => why,
            Ok(Err(wrong @ (NodeError::Invalid(_) | NodeError::Auth(_)))) => {
                return Err(Failure::Usage(wrong.to_string()));
            }
            // Either there is no leader yet, or the leader runs an earlier version that lacks this call.
            _ => reason_not_to_stop(&leader_status(asking).await?, server)?,
        };
        if why.is_none() || Instant::now() >= end {
            return Ok(why);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns why the cluster would lose its quorum without `server`, according to the leader, or `None` if it would not.
fn reason_not_to_stop(leader: &NodeStatus, server: Server) -> Result<Option<String>, Failure> {
    let Some(stopped) = leader.members.iter().find(|member| member.server == server) else {
        return Err(Failure::Usage(format!("{server} is not a member of this cluster")));
    };
    if leader.changing {
        return Ok(Some("a membership change is in progress. Retry when it has finished".to_owned()));
    }
    if !stopped.votes {
        return Ok(None);
    }
    let voters = leader.members.iter().filter(|member| member.votes);
    let lacks = |member: &Member| {
        let lag = leader.last_index.saturating_sub(member.matched.unwrap_or_default());
        match member.heard_ms {
            Some(ms) if ms < HEARTBEAT_TIMEOUT_MS && lag <= MAX_LAG => None,
            Some(ms) if ms < HEARTBEAT_TIMEOUT_MS => {
                Some(format!("{} is {lag} entries behind", member.server))
            }
            _ => Some(format!("{} is not responding", member.server)),
        }
    };
    let all = voters.clone().count();
    let others: Vec<Option<String>> = voters.filter(|member| member.server != server).map(lacks).collect();
    if others.iter().filter(|lack| lack.is_none()).count() > all / 2 {
        return Ok(None);
    }
    let lacking: Vec<String> = others.into_iter().flatten().collect();
    Ok(Some(if lacking.is_empty() {
        format!("the cluster needs {} of its {all} servers for a quorum", all / 2 + 1)
    } else {
        format!("{}, so the cluster would lose its quorum without {server}", lacking.join(", "))
    }))
}

/// Returns the leader's status, which includes its view of all servers.
pub(crate) async fn leader_status(asking: &Requester) -> Result<NodeStatus, Failure> {
    asking
        .ask(async |node| {
            let status = node.status(context()).await?;
            if status.role == Role::Leader {
                return Ok(Ok(status));
            }
            let known = status.members.into_iter().find(|member| Some(member.server) == status.leader);
            let Some(known) = known else { return Ok(Err(NodeError::NoLeader)) };
            let alone = Cluster::new(vec![known.address], asking.options.clone());
            let (_, node) = &alone.nodes()[0];
            match node.status(context()).await {
                Ok(status) if status.role == Role::Leader => Ok(Ok(status)),
                Ok(_) => Ok(Err(NodeError::NoLeader)),
                Err(why) => Ok(Err(NodeError::Invalid(format!(
                    "the leader is not responding: {}",
                    describe_rpc_error(&why)
                )))),
            }
        })
        .await
}
