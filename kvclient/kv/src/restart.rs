//! `kv cluster restart`: restarts or upgrades all servers, one at a time.
//!
//! Decision: the user's command restarts a server. Rejected: a call that makes a server replace its
//! own process, which could not install a new version, and which the versions to be upgraded do not
//! have.

use crate::Failure;
use crate::cluster::{
    POLL_INTERVAL, StopPermit, leader_status, replace_leader, request_stop_permit,
};
use crate::requester::Requester;
use crate::show::{confirm, escape_line};
use anyhow::{anyhow, bail};
use kv_cluster::protocol::{Member, NodeStatus};
use kv_cluster::{Cluster, Options, describe_rpc_error};
use labrpc::context;
use std::process::Command;
use std::time::Duration;
use tokio::time::Instant;

/// How long to wait for each server by default. Its machine may have to reboot.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) async fn restart(
    requester: &Requester,
    command: &[String],
    allow_downtime: bool,
    timeout: Option<Duration>,
) -> Result<(), Failure> {
    let leader = leader_status(requester).await?;
    let mut members = leader.members.clone();
    if members.len() > 1
        && !command.iter().any(|word| word.contains("{server}") || word.contains("{host}"))
    {
        return Err(Failure::Usage(
            "the command does not say which server to restart. Add {server} or {host} to it"
                .to_owned(),
        ));
    }
    // Fewer than three voters have no quorum while one of them is down.
    let needs_downtime = members.iter().filter(|member| member.votes).count() < 3;
    if needs_downtime && !allow_downtime {
        let reason = "a cluster with fewer than three servers is unavailable during a restart. To \
                      accept that, add --allow-downtime";
        return Err(Failure::Usage(reason.to_owned()));
    }

    // Connect to all members, because the given address may be that of the server being restarted.
    let addresses = members.iter().map(|member| member.address.clone()).collect();
    let options = Options { timeout: requester.timeout, ..requester.options.clone() };
    let requester = &Requester::new(addresses, options);

    // The leader goes last, so that leadership is transferred only once.
    members.sort_by_key(|member| member.server == leader.server);
    for (index, member) in members.iter().enumerate() {
        let restart = Restart { requester, member, timeout: timeout.unwrap_or(DEFAULT_TIMEOUT) };
        let result = restart.run(command, needs_downtime).await;
        let version =
            result.map_err(|error| restart_failure(error, member, &members[index + 1..]))?;
        confirm(&format!(
            "restarted {}, which runs version {}\n",
            member.server,
            escape_line(&version)
        ));
    }
    Ok(())
}

/// Explains why `member` was not restarted, and lists the members that come after it.
fn restart_failure(error: Failure, member: &Member, remaining: &[Member]) -> Failure {
    let mut message = format!("cannot restart {}: {error}.", member.server);
    if !remaining.is_empty() {
        let names: Vec<_> = remaining.iter().map(|member| member.server.to_string()).collect();
        message += &format!(" Not restarted: {}.", names.join(", "));
    }
    Failure::Cluster(message + " Fix the cause and run the command again")
}

/// The restart of one server.
struct Restart<'a> {
    requester: &'a Requester,
    member: &'a Member,
    timeout: Duration,
}

impl Restart<'_> {
    /// Returns the server's version afterwards.
    async fn run(&self, command: &[String], needs_downtime: bool) -> Result<String, Failure> {
        let requester = self.requester;
        let server = self.member.server;
        let command = self.expand(command)?;
        let before = self.status().await.map_err(|error| Failure::Cluster(error.to_string()))?;

        // Wait until the other servers form a quorum without this one.
        if !needs_downtime
            && let StopPermit::Refused(reason) =
                request_stop_permit(requester, server, self.timeout).await?
        {
            return Err(Failure::No(reason));
        }

        // Transfer leadership first, so that the cluster keeps a leader during the restart.
        if before.leader == Some(server)
            && before.members.iter().filter(|member| member.votes).count() > 1
        {
            replace_leader(requester).await?;
        }

        execute(&command, self.timeout).await.map_err(|error| Failure::Usage(error.to_string()))?;
        self.wait_for_restart(&before).await
    }

    /// Waits until a new process has applied all that the old one knew to be committed. Returns its
    /// version.
    async fn wait_for_restart(&self, before: &NodeStatus) -> Result<String, Failure> {
        let deadline = Instant::now() + self.timeout;
        loop {
            let reason = match self.status().await {
                Ok(status) if status.incarnation == before.incarnation => {
                    "its process is still the same".to_owned()
                }
                Ok(status) if status.ready && status.applied_index >= before.commit_index => {
                    return Ok(status.version);
                }
                Ok(_) => "it has not caught up".to_owned(),
                Err(error) => error.to_string(),
            };
            if Instant::now() >= deadline {
                return Err(Failure::Cluster(format!(
                    "after {}, {reason}",
                    humantime::format_duration(self.timeout)
                )));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn status(&self) -> anyhow::Result<NodeStatus> {
        let address = &self.member.address;
        let connection = Cluster::new(vec![address.clone()], self.requester.options.clone());
        let (_, node) = &connection.nodes()[0];
        let status = node.status(context()).await;
        status.map_err(|error| {
            anyhow!(
                "it is not responding at {} ({})",
                escape_line(address),
                describe_rpc_error(&error)
            )
        })
    }

    /// Replaces `{server}` and `{host}` in the user's command.
    fn expand(&self, command: &[String]) -> Result<Vec<String>, Failure> {
        let address = &self.member.address;
        let host = address.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']']);
        // The host comes from a server, and the command may pass it to a shell.
        if host.starts_with('-')
            || !host.chars().all(|c| c.is_ascii_alphanumeric() || "-._:".contains(c))
        {
            return Err(Failure::Cluster(format!(
                "its address {} has no valid host name",
                escape_line(address)
            )));
        }
        Ok(command
            .iter()
            .map(|word| {
                word.replace("{server}", &self.member.server.to_string()).replace("{host}", host)
            })
            .collect())
    }
}

/// Runs the user's command, and gives up after `timeout`. Killing it could leave its server down.
async fn execute(command: &[String], timeout: Duration) -> anyhow::Result<()> {
    let command_line = command.join(" ");
    let child = Command::new(&command[0]).args(&command[1..]).spawn();
    let mut child = child.map_err(|error| anyhow!("`{command_line}` did not start: {error}"))?;

    let start = Instant::now();
    while start.elapsed() < timeout {
        tokio::time::sleep(POLL_INTERVAL).await;
        match child.try_wait()? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => bail!("`{command_line}` failed ({status})"),
            None => {}
        }
    }

    bail!(
        "`{command_line}` did not finish within {} (--timeout), and is still running as process {}",
        humantime::format_duration(timeout),
        child.id()
    )
}
