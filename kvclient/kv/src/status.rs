//! `kv status`: the state of each server and of the cluster.
//!
//! Invariant: a server counts as available only if it follows the leader and is healthy. A server
//! that merely responds may belong to another cluster, may be rejected by the others because its
//! disk was replaced, may be missing log entries, or may be out of disk space.

use crate::Failure;
use crate::requester::Requester;
use crate::show::{confirm, escape_line, print, print_json, table};
use bytesize::ByteSize;
use futures::future::join_all;
use kv_cluster::NodeClient;
use kv_cluster::last_entry::RECOVERY_ADVICE;
use kv_cluster::protocol::{Check, NodeStatus};
use kv_cluster::tolerance::{ClusterHealth, server_problem};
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

/// Timeout for the health checks that explain a failure.
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum number of queries while a server is not yet following the leader.
const MAX_ATTEMPTS: usize = 5;
const RETRY_DELAY: Duration = Duration::from_millis(200);

pub(crate) async fn main(requester: &Requester, as_json: bool) -> Result<(), Failure> {
    // Query again while a server responds but is unavailable, because a newly started server or
    // newly elected leader needs a moment to settle.
    let start = std::time::Instant::now();
    let mut survey = query_servers(requester).await?;
    let time_needed = 2 * (start.elapsed() + RETRY_DELAY);
    for _ in 1..MAX_ATTEMPTS {
        let is_settling =
            survey.reports.iter().any(|report| report.status.is_some() && report.error.is_some());
        let is_late = requester.cluster.time_left().is_some_and(|left| left < time_needed);
        if survey.leader.is_none() || !is_settling || is_late {
            break;
        }
        tokio::time::sleep(RETRY_DELAY).await;
        survey = query_servers(requester).await?;
    }
    let Survey { reports, leader } = survey;

    // The cluster's failure matters more than that of the output.
    let printed = if as_json { print_json(&reports) } else { print_reports(&reports) };
    let voters: Vec<&ServerReport> = reports.iter().filter(|report| report.votes).collect();
    let leader = check_accepts_writes(&voters, leader)?;
    printed?;
    if !as_json {
        print_tolerance(&voters, leader)?;
    }
    Ok(())
}

fn print_reports(reports: &[ServerReport]) -> Result<(), Failure> {
    print(&table(&rows(reports)))?;
    for reason in reports.iter().flat_map(problem_messages) {
        print(&format!("\n{}\n", escape_line(&reason)))?;
    }
    Ok(())
}

/// Returns the leader if the cluster accepts writes, and otherwise the reason why it does not.
fn check_accepts_writes(
    voters: &[&ServerReport],
    leader: Option<Server>,
) -> Result<Server, Failure> {
    let available_count = voters.iter().filter(|report| report.error.is_none()).count();
    let majority = voters.len() / 2 + 1;
    let leader = match leader {
        Some(leader) if available_count >= majority => leader,
        _ => return Err(Failure::Cluster(unavailable_message(voters, available_count, majority))),
    };

    if let Some(report) = voters.iter().find(|report| report.server == leader)
        && let Some(status) = &report.status
        && status.disk.nearly_full
    {
        return Err(Failure::Cluster(format!(
            "the cluster is not accepting writes: the leader, {leader}, is almost out of disk \
             space, and no other server has more"
        )));
    }
    if voters.iter().flat_map(|report| &report.checks).any(Check::is_quota_reached) {
        return Err(Failure::Cluster(
            "the cluster is not accepting writes: its data has reached the memory quota".to_owned(),
        ));
    }
    Ok(leader)
}

/// Prints how many more servers may fail.
fn print_tolerance(voters: &[&ServerReport], leader: Server) -> Result<(), Failure> {
    let health = cluster_health(voters);
    for (first, second) in &health.conflicts {
        print(&format!(
            "\n{first} and {second} reject each other, so they cannot form a quorum together.\n"
        ))?;
    }

    let tolerance = match health.tolerance(voters.len()).unwrap_or(0) {
        0 => "but cannot tolerate another server failure".to_owned(),
        1 => "and tolerates 1 server failure".to_owned(),
        count => format!("and tolerates {count} server failures"),
    };
    print(&format!("\nThe leader is {leader}. The cluster accepts writes {tolerance}.\n"))
}

/// Returns the healthy servers, and the pairs that reject each other.
fn cluster_health(voters: &[&ServerReport]) -> ClusterHealth {
    let available: BTreeSet<Server> =
        voters.iter().filter(|report| report.error.is_none()).map(|report| report.server).collect();
    let mut conflicts = BTreeSet::new();
    for report in voters {
        let Some(status) = &report.status else { continue };
        for member in &status.members {
            if member.refused.is_some()
                && available.contains(&report.server)
                && available.contains(&member.server)
            {
                // Order the pair, so that it counts once if both servers report it.
                conflicts
                    .insert((report.server.min(member.server), report.server.max(member.server)));
            }
        }
    }
    ClusterHealth { up: available, conflicts }
}

/// Explains why the cluster is not accepting writes and how to fix it.
fn unavailable_message(
    voters: &[&ServerReport],
    available_count: usize,
    majority: usize,
) -> String {
    let mut stalled = Vec::new();
    let mut unhealthy = Vec::new();
    let mut missing = Vec::new();
    for report in voters.iter().filter(|report| report.error.is_some()) {
        if report.checks.iter().any(|check| check.fails(Check::SYNC)) {
            stalled.push(report.server.to_string());
        } else if report.status.is_some() {
            unhealthy.push(report.server.to_string());
        } else {
            missing.push(report.server.to_string());
        }
    }

    let voter_count = voters.len();
    let mut reason = format!(
        "the cluster is not accepting writes: {available_count} of {voter_count} servers are \
         available, but it needs {majority}, including a leader"
    );
    if available_count >= majority {
        return reason;
    }
    if !stalled.is_empty() {
        reason += &format!(". Repair the disk of {}", stalled.join(", "));
    }
    if unhealthy.is_empty() && missing.is_empty() {
        return reason;
    }
    if !unhealthy.is_empty() {
        reason += &format!(". Fix the problems reported for {}", unhealthy.join(", "));
    }
    if !missing.is_empty() {
        reason += &format!(". Start {} with their existing data directories", missing.join(", "));
    }
    format!(
        "{reason}. If their data is lost for good, save the remaining keys with `kv --consistency \
         stale export`. To create a new cluster from one server's data, {RECOVERY_ADVICE}"
    )
}

/// Returns the problems to report for a responding server.
fn problem_messages(report: &ServerReport) -> Vec<String> {
    let mut messages = Vec::new();
    // The table already shows the error of a server that does not respond.
    if report.status.is_some()
        && let Some(error) = &report.error
    {
        messages.push(error.clone());
    }
    let warnings = report.checks.iter().filter(|check| check.disabling_problem().is_none());
    for problem in warnings.filter_map(|check| check.problem.as_ref()) {
        messages.push(format!("{}: {problem}", report.server));
    }
    messages
}

/// Returns the failed health checks that may explain an error, such as a missing quorum.
pub(crate) async fn explain(requester: &Requester) -> BTreeSet<String> {
    let deadline = requester.deadline_after(HEALTH_CHECK_TIMEOUT);
    let nodes = requester.cluster.nodes().iter();
    let requests = nodes.map(|(_, node)| tokio::time::timeout_at(deadline, node.checks(context())));

    // Several servers may report the same problem.
    let mut problems = BTreeSet::new();
    for response in join_all(requests).await {
        let Ok(Ok(checks)) = response else { continue };
        for check in checks {
            // Reaching the memory quota does not make a server unready, but it does fail writes.
            let can_fail_requests = !check.harmless || check.is_quota_reached();
            if can_fail_requests && let Some(problem) = check.problem {
                problems.insert(problem);
            }
        }
    }
    problems
}

/// The result of querying every server once.
struct Survey {
    reports: Vec<ServerReport>,
    leader: Option<Server>,
}

async fn query_servers(requester: &Requester) -> Result<Survey, Failure> {
    let cluster_error = |reason: kv_cluster::ClusterError| Failure::Cluster(reason.to_string());
    let (status, members) = requester.cluster.discover().await.map_err(cluster_error)?;
    let check_health = async |node: &NodeClient| {
        // Older servers have no health checks.
        Ok((node.status(context()).await?, node.checks(context()).await.unwrap_or_default()))
    };
    let answers = requester.cluster.broadcast(&members, check_health).await;

    let mut reports = Vec::new();
    for (server, answer) in answers {
        let address = members.get(&server).cloned().unwrap_or_default();
        // Without a leader, this is all that is known about who votes.
        let votes = status.members.iter().all(|member| member.server != server || member.votes);
        let (status, checks, error) = match answer {
            Ok((status, checks)) => (Some(status), checks, None),
            Err(error) => (None, Vec::new(), Some(error.to_string())),
        };
        reports.push(ServerReport { server, address, votes, status, error, checks });
    }

    // Take the cluster's name from a server that knows a leader: the first server may not belong to
    // a cluster yet, even if others do.
    let statuses = || reports.iter().filter_map(|report| report.status.as_ref());
    let with_leader =
        [&status].into_iter().chain(statuses()).find(|status| status.leader.is_some());
    let cluster = with_leader.unwrap_or(&status).cluster.clone();

    // Take the leader with the highest term: a former leader may not know about the new one yet.
    let leader = statuses()
        .filter(|status| status.cluster == cluster && status.role == Role::Leader)
        .max_by_key(|status| status.term)
        .cloned();

    for report in &mut reports {
        assess(report, &cluster, leader.as_ref());
    }
    Ok(Survey { reports, leader: leader.map(|leader| leader.server) })
}

/// Records in a server's report whether it votes, and why it is unavailable.
fn assess(report: &mut ServerReport, cluster: &str, leader: Option<&NodeStatus>) {
    let server = report.server;
    if let Some(leader) = leader {
        let member = leader.members.iter().find(|member| member.server == server);
        report.votes = member.is_some_and(|member| member.votes);
    }

    let Some(status) = &report.status else { return };
    let connection_error = unavailable_reason(report, status, cluster, leader);
    if status.server != server {
        // The status and the checks describe another server.
        report.status = None;
        report.checks.clear();
        report.error = connection_error;
        return;
    }

    // If a server does not belong to a cluster yet, its own health checks best explain what it is
    // waiting for.
    let severe_problem = server_problem(status, &report.checks);
    report.error = if cluster.starts_with(&status.cluster) {
        severe_problem.or(connection_error)
    } else {
        connection_error.or(severe_problem)
    };
}

/// Returns why a server that responds is nevertheless unavailable to the cluster, or `None` if it
/// is available.
fn unavailable_reason(
    report: &ServerReport,
    status: &NodeStatus,
    cluster: &str,
    leader: Option<&NodeStatus>,
) -> Option<String> {
    let ServerReport { server, address, .. } = report;
    let actual_server = status.server;
    if status.cluster != cluster {
        return Some(format!(
            "{server} is not available: the server at {address} is {actual_server} of cluster \
             `{}`, not `{cluster}`. Check the address",
            status.cluster
        ));
    }
    if actual_server != *server {
        return Some(format!(
            "{server} is not available: the server at {address} is {actual_server}. Check the \
             members' addresses, which must be the same on every server"
        ));
    }

    let leader = leader?;
    let Some(member) = leader.members.iter().find(|member| member.server == *server) else {
        if status.removed {
            return Some(format!(
                "{server} was removed from the cluster. Keep its data until the others have all \
                 keys and accept writes, or add it again with `kv cluster join {server}`"
            ));
        }
        return Some(format!("{server} is not a member of the cluster yet"));
    };

    if let Some(reason) = &member.refused {
        return Some(format!(
            "{server} is responding, but it and {} reject each other: {reason}",
            leader.server
        ));
    }
    if status.leader != Some(leader.server) {
        return Some(format!(
            "{server} is responding but is not following {}: it is partitioned from or rejected by \
             the other servers. Check its log",
            leader.server
        ));
    }
    None
}

fn rows(reports: &[ServerReport]) -> Vec<Vec<String>> {
    let headers = [
        "SERVER",
        "ROLE",
        "TERM",
        "READY",
        "INDEX",
        "LAG",
        "KEYS",
        "LOG",
        "DISK FREE",
        "UP",
        "ADDRESS",
    ];
    let statuses = reports
        .iter()
        .filter(|report| report.error.is_none())
        .filter_map(|report| report.status.as_ref());
    let commit_index = statuses.map(|status| status.commit_index).max().unwrap_or(0);

    let mut rows = vec![headers.map(str::to_owned).to_vec()];
    rows.extend(reports.iter().map(|report| row(report, commit_index)));
    rows
}

/// Returns a server's row. Its lag is relative to `commit_index`.
fn row(report: &ServerReport, commit_index: u64) -> Vec<String> {
    let Some(status) = &report.status else {
        let reason = escape_line(report.error.as_deref().unwrap_or_default());
        return vec![
            report.server.to_string(),
            format!("no response from {}: {reason}", escape_line(&report.address)),
        ];
    };

    let role = match status.role {
        _ if !report.votes => "learner",
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::PreCandidate | Role::Candidate => "candidate",
    };
    let full = if status.disk.nearly_full { " (nearly full)" } else { "" };
    vec![
        report.server.to_string(),
        role.to_owned(),
        status.term.to_string(),
        if status.ready && report.error.is_none() { "yes" } else { "no" }.to_owned(),
        status.applied_index.to_string(),
        commit_index.saturating_sub(status.applied_index).to_string(),
        status.keys.to_string(),
        format_size(status.log_bytes),
        format_size(status.disk.free_bytes) + full,
        humantime::format_duration(Duration::from_secs(status.up_ms / 1000)).to_string(),
        escape_line(&report.address),
    ]
}

fn format_size(bytes: u64) -> String {
    ByteSize(bytes).display().iec().to_string()
}

pub(crate) async fn snapshot(requester: &Requester) -> Result<(), Failure> {
    let index = requester.ask(async |node| node.snapshot(context()).await).await?;
    confirm(&format!("took a snapshot up to index {index}\n"));
    Ok(())
}
