//! `kv status`: the state of each server and of the cluster.
//!
//! Invariant: a server counts as available only if it follows the leader and is healthy. A server that merely responds
//! may belong to another cluster, may be rejected by the others because its disk was replaced, may be missing log
//! entries, or may be out of disk space.

use crate::Failure;
use crate::requester::Requester;
use crate::show::{escape_line, json, print, table};
use bytesize::ByteSize;
use futures::future::join_all;
use kv_cluster::NodeClient;
use kv_cluster::protocol::{Check, Disk, NodeStatus};
use kv_cluster::tolerance::ClusterHealth;
use labrpc::context;
use raftlab_types::{Role, Server};
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// A server's status and, if it is considered unavailable, the reason.
#[derive(Serialize)]
struct ServerReport {
    server: Server,
    address: String,
    /// Whether it is a voter. New servers are learners until they have caught up.
    votes: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<NodeStatus>,
    /// Why the server is considered unavailable.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// The results of its health checks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    checks: Vec<Check>,
}

impl ServerReport {
    /// Returns the problems found by health checks: those that make the server unavailable if `severe` is set, and the
    /// rest otherwise.
    fn problems(&self, severe: bool) -> impl Iterator<Item = &String> {
        // A missing leader affects all servers, and low disk space only prevents a server from becoming the leader.
        let is_severe = |check: &&Check| !check.harmless && !matches!(&*check.name, "leader" | "disk");
        self.checks
            .iter()
            .filter(move |check| is_severe(check) == severe)
            .filter_map(|check| check.problem.as_ref())
    }
}

/// Timeout for the health checks that explain a failure.
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of attempts and the delay between them while a server is not yet following the leader.
const RETRIES: (usize, Duration) = (5, Duration::from_millis(200));

pub(crate) async fn main(asking: &Requester, as_json: bool) -> Result<(), Failure> {
    let (mut asked, mut leader) = query_servers(asking).await?;
    for _ in 1..RETRIES.0 {
        // A newly started server or newly elected leader needs a moment to settle.
        if leader.is_none() || asked.iter().all(|one| one.status.is_none() || one.error.is_none()) {
            break;
        }
        tokio::time::sleep(RETRIES.1).await;
        (asked, leader) = query_servers(asking).await?;
    }
    if as_json {
        json(&asked)?;
    } else {
        print(&table(&rows(&asked)))?;
        for why in asked.iter().flat_map(problem_messages) {
            print(&format!("\n{}\n", escape_line(&why)))?;
        }
    }
    let voters: Vec<&ServerReport> = asked.iter().filter(|one| one.votes).collect();
    let (up, majority) = (voters.iter().filter(|one| one.error.is_none()).count(), voters.len() / 2 + 1);
    let leads = |one: &&&ServerReport| Some(one.server) == leader;
    let full =
        voters.iter().find(leads).and_then(|one| one.status.as_ref()).is_some_and(|it| it.disk.nearly_full);
    let working = cluster_health(&voters);
    let spare = working.tolerance(voters.len()).unwrap_or(0);
    match leader {
        Some(leader) if up >= majority && full => Err(Failure::Cluster(format!(
            "the cluster is not accepting writes: the leader, {leader}, is almost out of disk space, and no other \
             server has more"
        ))),
        Some(leader) if up >= majority => {
            if !as_json {
                let spare = match spare {
                    0 => "but cannot tolerate another server failure".to_owned(),
                    1 => "and tolerates 1 server failure".to_owned(),
                    spare => format!("and tolerates {spare} server failures"),
                };
                for (one, other) in &working.conflicts {
                    print(&format!(
                        "\n{one} and {other} reject each other, so they cannot form a quorum together.\n"
                    ))?;
                }
                print(&format!("\nThe leader is {leader}. The cluster accepts writes {spare}.\n"))?;
            }
            Ok(())
        }
        _ => Err(Failure::Cluster(unavailable_message(&voters, up, majority))),
    }
}

/// Returns the healthy servers, and the pairs that reject each other.
fn cluster_health(voters: &[&ServerReport]) -> ClusterHealth {
    let up: BTreeSet<Server> =
        voters.iter().filter(|one| one.error.is_none()).map(|one| one.server).collect();
    let refused = voters.iter().flat_map(|one| {
        let members = one.status.iter().flat_map(|status| &status.members);
        members.filter(|member| member.refused.is_some()).map(|member| (one.server, member.server))
    });
    let conflicts = refused.filter(|(one, other)| up.contains(one) && up.contains(other));
    ClusterHealth { conflicts: conflicts.map(|(one, other)| (one.min(other), one.max(other))).collect(), up }
}

/// Explains why the cluster is not accepting writes and how to fix it.
fn unavailable_message(voters: &[&ServerReport], up: usize, majority: usize) -> String {
    let gone: Vec<String> =
        voters.iter().filter(|one| one.error.is_some()).map(|one| one.server.to_string()).collect();
    let all = voters.len();
    let why = format!(
        "the cluster is not accepting writes: {up} of {all} servers are available, but it needs {majority}, \
         including a leader"
    );
    if up >= majority {
        return why;
    }
    format!(
        "{why}. Start {} with their existing data directories. If those are lost for good, save the \
         remaining data with `kv --consistency stale export`, or create a new cluster from one server's \
         data directory with `kvserver recover`",
        gone.join(", ")
    )
}

/// Returns the problems to report for a responding server.
fn problem_messages(one: &ServerReport) -> Vec<String> {
    let own = one.problems(false).map(|problem| format!("{}: {problem}", one.server));
    one.error.iter().filter(|_| one.status.is_some()).cloned().chain(own).collect()
}

/// Adds failed health checks to an error message, for example a missing quorum or a full disk.
pub(crate) async fn explain(asking: &Requester, why: String) -> String {
    let problems = async |node: &NodeClient| node.checks(context()).await;
    let asked = asking
        .cluster
        .nodes()
        .iter()
        .map(|(_, node)| tokio::time::timeout(HEALTH_CHECK_TIMEOUT, problems(node)));
    let told = join_all(asked).await.into_iter().flatten().flatten().flatten();
    let severe: BTreeSet<String> =
        told.filter(|check| !check.harmless).filter_map(|check| check.problem).collect();
    severe.into_iter().fold(why, |why, problem| format!("{why}\n{problem}"))
}

/// Queries every server once. Returns the results and the leader, if there is one.
async fn query_servers(asking: &Requester) -> Result<(Vec<ServerReport>, Option<Server>), Failure> {
    let failed = |why: kv_cluster::ClusterError| Failure::Cluster(why.to_string());
    let (told, members) = asking.cluster.discover().await.map_err(failed)?;
    let question = async |node: &NodeClient| {
        // Older servers have no health checks.
        Ok((node.status(context()).await?, node.checks(context()).await.unwrap_or_default()))
    };
    let answers = asking.cluster.broadcast(&members, question).await;
    let mut asked: Vec<ServerReport> = answers
        .into_iter()
        .map(|(server, answer)| {
            let address = members.get(&server).cloned().unwrap_or_default();
            match answer {
                Ok((status, checks)) => {
                    ServerReport { server, address, votes: true, status: Some(status), error: None, checks }
                }
                Err(why) => ServerReport {
                    server,
                    address,
                    votes: true,
                    status: None,
                    error: Some(why),
                    checks: Vec::new(),
                },
            }
        })
        .collect();
    let statuses = || asked.iter().filter_map(|one| one.status.as_ref());
    // The first server may not belong to a cluster yet, even if others do.
    let leads = [&told].into_iter().chain(statuses()).find(|status| status.leader.is_some());
    let cluster = leads.unwrap_or(&told).cluster.clone();
    let own = statuses().filter(|status| status.cluster == cluster);
    // A former leader may not know about the new one yet.
    let leader = own.filter(|status| status.role == Role::Leader).max_by_key(|status| status.term).cloned();
    for one in &mut asked {
        let member =
            leader.iter().flat_map(|leader| &leader.members).find(|member| member.server == one.server);
        one.votes = member.map_or(leader.is_none(), |member| member.votes);
        if let Some(status) = &one.status {
            one.error = unavailable_reason(one, status, &cluster, leader.as_ref());
            let severe = one.problems(true).next().map(|problem| format!("{}: {problem}", one.server));
            let full = (status.disk.free_bytes < Disk::MIN_FREE_BYTES)
                .then(|| format!("{} is not accepting entries because its disk is full", one.server));
            // If a server does not belong to a cluster yet, its own health checks best explain what it is waiting for.
            let apart = one.error.take();
            let same = cluster.starts_with(&status.cluster);
            if status.server != one.server {
                // The status and the checks describe another server.
                (one.status, one.checks, one.error) = (None, Vec::new(), apart);
                continue;
            }
            one.error = if same { severe.or(apart) } else { apart.or(severe) }.or(full);
        }
    }
    Ok((asked, leader.map(|leader| leader.server)))
}

/// Returns why a server that responds is nevertheless unavailable to the cluster, or `None` if it is available.
fn unavailable_reason(
    one: &ServerReport,
    status: &NodeStatus,
    cluster: &str,
    leader: Option<&NodeStatus>,
) -> Option<String> {
    let ServerReport { server, address, .. } = one;
    let other = status.server;
    if status.cluster != cluster {
        return Some(format!(
            "{server} is not available: the server at {address} is {other} of cluster `{}`, not \
             `{cluster}`. Check the address",
            status.cluster
        ));
    }
    if other != *server {
        return Some(format!(
            "{server} is not available: the server at {address} is {other}. Check the members' addresses, \
             which must be the same on every server"
        ));
    }
    let leader = leader?;
    let seen = leader.members.iter().find(|member| member.server == *server);
    if seen.is_none() {
        return Some(if status.removed {
            format!(
                "{server} was removed from the cluster. Stop it and delete its data, or add it again with \
                 `kv cluster join {server}`"
            )
        } else {
            format!("{server} is not a member of the cluster yet")
        });
    }
    match seen.and_then(|member| member.refused.as_ref()) {
        Some(why) => {
            Some(format!("{server} is responding, but it and {} reject each other: {why}", leader.server))
        }
        None if status.leader != Some(leader.server) => Some(format!(
            "{server} is responding but is not following {}: it is partitioned from or rejected by the other \
             servers. Check its log",
            leader.server
        )),
        None => None,
    }
}

fn rows(asked: &[ServerReport]) -> Vec<Vec<String>> {
    let titles =
        ["SERVER", "ROLE", "TERM", "READY", "INDEX", "LAG", "KEYS", "LOG", "DISK FREE", "UP", "ADDRESS"];
    let own = asked.iter().filter(|one| one.error.is_none()).filter_map(|one| one.status.as_ref());
    let committed = own.map(|status| status.commit_index).max().unwrap_or(0);
    let row = |one: &ServerReport| {
        let Some(status) = &one.status else {
            let why = escape_line(one.error.as_deref().unwrap_or_default());
            return vec![
                one.server.to_string(),
                format!("no response from {}: {why}", escape_line(&one.address)),
            ];
        };
        let role = match status.role {
            _ if !one.votes => "learner",
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::PreCandidate | Role::Candidate => "candidate",
        };
        let size = |bytes: u64| ByteSize(bytes).display().iec().to_string();
        let full = if status.disk.nearly_full { " (nearly full)" } else { "" };
        vec![
            one.server.to_string(),
            role.to_owned(),
            status.term.to_string(),
            if status.ready && one.error.is_none() { "yes" } else { "no" }.to_owned(),
            status.applied_index.to_string(),
            committed.saturating_sub(status.applied_index).to_string(),
            status.keys.to_string(),
            size(status.log_bytes),
            size(status.disk.free_bytes) + full,
            humantime::format_duration(Duration::from_secs(status.up_ms / 1000)).to_string(),
            escape_line(&one.address),
        ]
    };
    let titles = titles.map(str::to_owned).to_vec();
    std::iter::once(titles).chain(asked.iter().map(row)).collect()
}

pub(crate) async fn snapshot(asking: &Requester) -> Result<(), Failure> {
    let index = asking.ask(async |node| node.snapshot(context()).await).await?;
    print(&format!("took a snapshot up to index {index}\n"))
}
