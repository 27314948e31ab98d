//! Tests a leader that reaches only some servers during a membership change. It must serve its
//! clients if the connected servers are a quorum of its latest configuration, and step down if not.
//! The `safety` module checks that it decides nothing without a quorum.

use super::Change;
use crate::actions::{MAX_CHANGE_MS, MAX_WAIT_MS};
use crate::cluster::Cluster;
use crate::set::{Members, Set};
use raft::core::{Server, Term, Timer};
use scenario::{Expectation, ScenarioResult, unmet};

/// Disconnects all other servers, and sends the leader a read and a command.
pub(super) fn check(
    cluster: &mut Cluster,
    change: Change,
    connected: Set,
    has_reads: bool,
) -> ScenarioResult {
    let was_complete = cluster.is_change_complete();
    cluster.connect(connected);

    // The change needs all servers that are not voters yet, and both quorums.
    let can_complete = (change.new.all() - change.old.voters - connected).is_empty()
        && change.old.has_quorum_in(connected)
        && change.new.has_quorum_in(connected);
    let members = await_service(cluster, can_complete, has_reads)?;
    if was_complete || !members.has_quorum_in(connected) {
        return check_quorum(cluster, members);
    }
    Ok(())
}

/// Checks that a leader that was elected during a change serves its clients, and leaves a joint
/// configuration without a request.
pub(super) fn check_new_leader(cluster: &mut Cluster, has_reads: bool) -> ScenarioResult {
    cluster.world.change = None;
    cluster.forget_reads();
    // No client waits for the change any more, so the new leader need not complete it.
    let can_complete = false;
    await_service(cluster, can_complete, has_reads).map(drop)
}

/// Waits until a client is served and the change has ended, or until the connected servers are not
/// a quorum of the latest configuration. Returns that configuration.
fn await_service(
    cluster: &mut Cluster,
    can_complete: bool,
    has_reads: bool,
) -> Result<Members, Expectation> {
    let mut client =
        Client { first_command: cluster.world.last_id + 1, has_reads, ..Client::default() };
    let start = cluster.world.now;

    loop {
        client.send_requests(cluster)?;
        cluster.settle()?;

        // Stop if all is done, or if nothing more can be done without a quorum.
        let members = latest_members(cluster);
        let is_served = client.is_served(cluster, members);
        let is_at_rest = cluster.is_change_complete() || (!can_complete && !members.is_joint());
        if (is_served && is_at_rest) || !members.has_quorum_in(cluster.world.connected) {
            return Ok(members);
        }

        // Send a new leader the requests at once. Otherwise, let time pass.
        if !is_served && client.has_new_leader(cluster) {
            continue;
        }
        let deadline = start + if is_served { MAX_CHANGE_MS } else { MAX_WAIT_MS };
        if !cluster.tick(deadline)? {
            return Err(if is_served {
                cluster.incomplete_change()
            } else {
                client.failure(cluster, members)
            });
        }
        if can_complete {
            cluster.retry_change()?;
        }
    }
}

/// Returns the latest configuration in the most recent log of a connected server.
fn latest_members(cluster: &Cluster) -> Members {
    let server = cluster.world.connected.iter().max_by_key(|server| cluster.log_end(*server));
    server.map_or(cluster.world.initial_members, |server| cluster.members(server))
}

/// Checks that the leader passes its quorum checks if, and only if, it reaches a quorum.
fn check_quorum(cluster: &mut Cluster, members: Members) -> ScenarioResult {
    let Some(leader) = cluster.leader() else { return Ok(()) };
    let has_quorum = members.has_quorum_in(cluster.world.connected);
    // The first check counts replies from before the partition. A leader may skip one heartbeat
    // after it has sent entries.
    let timers: &[Timer] = if has_quorum {
        &[Timer::Quorum, Timer::Heartbeat, Timer::Heartbeat, Timer::Quorum]
    } else {
        &[Timer::Quorum, Timer::Heartbeat, Timer::Quorum]
    };
    for timer in timers {
        if cluster.is_leader(leader) {
            cluster.fire(leader, *timer)?;
            cluster.settle()?;
        }
    }
    if cluster.is_leader(leader) == has_quorum {
        return Ok(());
    }
    let (outcome, expected) = if has_quorum {
        ("stepped down at a quorum check", "remained the leader, because it reached a")
    } else {
        ("was still the leader after two quorum checks", "stepped down, because it reached no")
    };
    Err(unmet(
        "thesis §6.2",
        format!("{leader} {outcome}."),
        format!("It should have {expected} quorum of its configuration {members}."),
        cluster.witnesses(Set::of([leader])),
    ))
}

/// Sends a read and a command to each leader, until one of each has succeeded.
#[derive(Default)]
struct Client {
    /// No command of this client has a lower number.
    first_command: u64,
    has_reads: bool,
    /// The last leader that got the requests, and its term.
    last_leader: Option<(Server, Term)>,
}

impl Client {
    fn has_new_leader(&self, cluster: &Cluster) -> bool {
        cluster
            .leader()
            .is_some_and(|leader| self.last_leader != Some((leader, cluster.state(leader).term)))
    }

    fn is_done_reading(&self, cluster: &Cluster) -> bool {
        let is_confirmed = |server| matches!(cluster.answers(server).read, Some(Ok(_)));
        !self.has_reads || cluster.world.connected.iter().any(is_confirmed)
    }

    fn is_served(&self, cluster: &Cluster, members: Members) -> bool {
        self.is_done_reading(cluster)
            && cluster
                .lacking(members.all() & cluster.world.connected, self.first_command)
                .is_empty()
    }

    /// Sends the leader what has not succeeded yet, if the leader is new or has refused it.
    fn send_requests(&mut self, cluster: &mut Cluster) -> ScenarioResult {
        let Some(leader) = cluster.leader() else { return Ok(()) };
        let is_new = self.has_new_leader(cluster);
        let answers = cluster.answers(leader);
        self.last_leader = Some((leader, cluster.state(leader).term));
        if !self.is_done_reading(cluster) && (is_new || answers.read.is_some()) {
            cluster.read(leader)?;
        }
        if answers.delivered < self.first_command
            && (is_new || matches!(answers.proposal, Some(Err(_))))
        {
            cluster.propose(leader)?;
        }
        Ok(())
    }

    fn failure(&self, cluster: &Cluster, members: Members) -> Expectation {
        let connected = cluster.world.connected;
        let lacking = cluster.lacking(members.all() & connected, self.first_command);
        let (source, problem) = if lacking.is_empty() {
            ("thesis §6.4", "no leader had confirmed a read".to_owned())
        } else {
            ("§6", format!("a new command had not been delivered to {lacking}"))
        };
        let failure = unmet(
            source,
            format!("After {} s, {problem}.", MAX_WAIT_MS / 1_000),
            format!(
                "The connected servers include a quorum of the latest configuration {members}, so \
                 they should serve reads and deliver commands to each member among them."
            ),
            cluster.witnesses(connected),
        );
        cluster.explain_election(connected, failure)
    }
}
