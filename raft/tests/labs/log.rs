//! Log helpers for scenarios: proposing commands and waiting for their delivery.

use crate::check::format_ms;
use crate::cluster::Cluster;
use monitors::raft::show;
use raft::core::{Index, Role, Server, Term};
use scenario::{Expectation, list, unmet};
use tracecheck::Witness;

/// The interval between checks of a condition, in virtual milliseconds.
const POLL_MS: u64 = 5;
/// The time in virtual milliseconds within which a command must be delivered after any faults.
pub(crate) const AGREE_TIMEOUT_MS: u64 = 10_000;
/// The time in virtual milliseconds after which a command that has not reached all servers is
/// proposed again.
const RETRY_INTERVAL_MS: u64 = 2_000;

impl Cluster {
    /// Proposes a command to a server. Returns the index and term of its entry if the server is the
    /// leader.
    pub(crate) async fn propose(&self, server: Server, command: &[u8]) -> Option<(Index, Term)> {
        let raft = self.raft(server)?;
        self.deliveries.borrow_mut().record_proposal(command);
        raft.propose(command.to_vec()).await.ok()
    }

    /// Returns the leader among these servers; if there are several, the one with the highest term.
    pub(crate) fn leader_among(&self, servers: &[Server]) -> Option<Server> {
        let is_leader = |server: &Server| {
            let state = self.state(*server).filter(|state| state.role == Role::Leader)?;
            Some((state.term, *server))
        };
        servers.iter().filter_map(is_leader).max().map(|(_, server)| server)
    }

    /// Proposes a command to the leader of these servers, repeatedly if necessary, until it is
    /// delivered to all of them.
    pub(crate) async fn agree(
        &self,
        command: &[u8],
        servers: &[Server],
    ) -> Result<(), Expectation> {
        self.agree_via(command, servers, servers).await
    }

    /// Like [`agree`](Cluster::agree), but any server in `via` may be the leader.
    pub(crate) async fn agree_via(
        &self,
        command: &[u8],
        via: &[Server],
        servers: &[Server],
    ) -> Result<(), Expectation> {
        let is_delivered = || -> Result<bool, Expectation> {
            let deliveries = self.deliveries.borrow();
            deliveries.check()?;
            Ok(deliveries.count(command, servers) == servers.len())
        };

        let mut waited_ms = 0;
        let mut first_accepted_ms = None;
        while waited_ms < AGREE_TIMEOUT_MS {
            let mut deadline_ms = waited_ms + POLL_MS;
            if let Some(leader) = self.leader_among(via)
                && self.propose(leader, command).await.is_some()
            {
                first_accepted_ms.get_or_insert(waited_ms);
                deadline_ms = waited_ms + RETRY_INTERVAL_MS;
            }
            while waited_ms < deadline_ms {
                if is_delivered()? {
                    return Ok(());
                }
                self.sleep_ms(POLL_MS).await;
                waited_ms += POLL_MS;
            }
        }
        if is_delivered()? {
            return Ok(());
        }

        let failure = match first_accepted_ms {
            Some(since_ms) => self.undelivered_failure(command, servers, waited_ms - since_ms),
            None => self.unaccepted_failure(command, via),
        };
        Err(self.explain_election(via, failure))
    }

    fn unaccepted_failure(&self, command: &[u8], servers: &[Server]) -> Expectation {
        let message =
            format!("No leader accepted {} within {}.", show(command), format_ms(AGREE_TIMEOUT_MS));
        let expected = match self.leader_among(servers) {
            Some(leader) => format!("{leader} is the leader, so it should accept the proposal."),
            None => format!("One of {} should have been elected.", list(servers)),
        };
        unmet("§5.3", message, expected, self.last_records(servers))
    }

    fn undelivered_failure(
        &self,
        command: &[u8],
        servers: &[Server],
        after_ms: u64,
    ) -> Expectation {
        let is_missing_command =
            |server: &&Server| self.deliveries.borrow().count(command, &[**server]) == 0;
        let missing: Vec<Server> = servers.iter().filter(is_missing_command).copied().collect();
        let (expected, witnesses) = self.next_step(&missing, servers).unwrap_or_else(|| {
            let expected = format!(
                "{} are connected and form a quorum, so a command should reach all of them.",
                list(servers)
            );
            (expected, self.last_records(&missing))
        });
        let message = format!(
            "{} after {} was first proposed to the leader, it had not been delivered to {}.",
            format_ms(after_ms),
            show(command),
            list(&missing)
        );
        unmet("§5.3", message, expected, witnesses)
    }

    /// Like [`agree`](Cluster::agree) for `count` commands, one after another, whose names start
    /// with `name`.
    pub(crate) async fn agree_many(
        &self,
        name: &str,
        count: u64,
        servers: &[Server],
    ) -> Result<(), Expectation> {
        for n in 1..=count {
            self.agree(format!("{name}{n}").as_bytes(), servers).await?;
        }
        Ok(())
    }

    /// Describes what must happen next for the first of these servers to receive the command: the
    /// leader must send, commit or announce the entry, or the server must apply it. Also returns
    /// the records of the server that must act. Returns `None` if there is no leader.
    pub(crate) fn next_step(
        &self,
        missing: &[Server],
        servers: &[Server],
    ) -> Option<(String, Vec<Witness>)> {
        let leader = self.leader_among(servers)?;
        let server = *missing.first()?;
        let leader_state = self.state(leader)?;
        let state = self.state(server)?;
        let last = leader_state.last_index;
        let leader_commit = leader_state.commit_index;
        let follower_commit = state.commit_index;
        // A log that is long enough may still end with entries of another leader.
        let lacks_entries = |other: &Server| {
            self.state(*other).is_some_and(|state| {
                state.last_index < last || state.last_term < leader_state.last_term
            })
        };
        // An uncommitted entry might still need to be replicated to any of the other servers.
        let others = if leader_commit < last { servers } else { &missing[..1] };
        if let Some(other) = others.iter().copied().find(lacks_entries) {
            return Some(self.next_transfer(leader, other, last));
        }

        let (actor, expected) = if leader_commit < last {
            let expected = format!(
                "{leader} should commit its entries up to index {last}, because all of {} have \
                 them.",
                list(servers)
            );
            (leader, expected)
        } else if follower_commit < leader_commit {
            let expected = format!(
                "{server} should learn {leader}'s commit index, {leader_commit}, but its own is \
                 {follower_commit}. {leader} may not have sent it, or {server} may not have \
                 adopted it."
            );
            (server, expected)
        } else {
            let expected = format!(
                "{server} should apply all entries up to its commit index {follower_commit}."
            );
            (server, expected)
        };
        Some((expected, self.last_records(&[actor])))
    }

    /// Like [`next_step`](Cluster::next_step), for a follower that lacks some of the entries up to
    /// `last`.
    fn next_transfer(
        &self,
        leader: Server,
        follower: Server,
        last: Index,
    ) -> (String, Vec<Witness>) {
        if let Some(upto) = self.forgotten_snapshot(follower) {
            let cause = if self.is_restarted_by_leader(follower) {
                format!(": {leader} keeps going back to byte 0 instead of resending the lost chunk")
            } else {
                String::new()
            };
            let expected = format!(
                "{follower} should keep the chunks it has received for the snapshot up to {upto} \
                 until it has all of them, but it repeatedly reports fewer bytes than before{cause}."
            );
            return (expected, self.last_records(&[follower]));
        }

        let snapshot = self.raft(leader).map_or(0, |raft| raft.snapshot_index());
        let expected = if self.state(follower).is_some_and(|state| state.last_index < snapshot) {
            let origin = if self.restart_snapshot_index(leader) == Some(snapshot) {
                ", which it read from its disk when it restarted"
            } else {
                ""
            };
            format!("{leader} should send {follower} its snapshot up to index {snapshot}{origin}.")
        } else {
            format!("{leader} should send {follower} the missing entries up to index {last}.")
        };

        let Some(call) = self.last_call(leader, follower) else {
            let expected = format!("{expected} It has sent {follower} no data in this term.");
            return (expected, self.last_records(&[leader]));
        };
        if let Some(stall) = self.describe_last_call(leader, follower) {
            let mut expected = format!("{expected} {stall}");
            if !call.has_reply() {
                expected +=
                    " It may still count the failed call as in flight, or its data as sent.";
            }
            return (expected, call.witnesses());
        }
        if let Some(witnesses) = call.needless_repetition() {
            let expected = format!(
                "{expected} Instead it repeats what {follower} has acknowledged, so it may not be \
                 advancing nextIndex after that reply."
            );
            return (expected, witnesses);
        }
        let expected = format!(
            "{follower} should catch up to index {last}. It was sent data within the last second, \
             so {follower} may not be accepting it, or {leader} may not be sending what the replies \
             ask for."
        );
        (expected, self.last_records(&[follower]))
    }

    /// Proposes `count` commands to a leader without waiting for their delivery.
    pub(crate) async fn propose_all(&self, leader: Server, name: &str, count: u64) {
        for n in 1..=count {
            self.propose(leader, format!("{name}{n}").as_bytes()).await;
        }
    }

    /// Checks that these servers have delivered a command whose leader has since had the time and
    /// the quorum to commit it.
    pub(crate) fn check_delivered_to(
        &self,
        servers: &[Server],
        command: &str,
    ) -> Result<(), Expectation> {
        if self.deliveries.borrow().count(command.as_bytes(), servers) == servers.len() {
            return Ok(());
        }
        Err(unmet(
            "§5.3",
            format!(
                "The leader accepted \"{command}\", but not all of {} delivered it.",
                list(servers)
            ),
            "A leader that keeps its quorum should commit every command that it has accepted.",
            self.last_records(servers),
        ))
    }

    /// Checks that no command with the prefix `name` was delivered to any server.
    pub(crate) fn check_never_delivered(
        &self,
        name: &str,
        reason: &str,
    ) -> Result<(), Expectation> {
        self.deliveries.borrow().check_never_delivered(name, reason)
    }

    /// Waits until these servers have received every command that was delivered to any server.
    pub(crate) async fn await_convergence(
        &self,
        servers: &[Server],
        within_ms: u64,
    ) -> Result<(), Expectation> {
        let find_lagging = || -> Result<Vec<Server>, Expectation> {
            let deliveries = self.deliveries.borrow();
            deliveries.check()?;
            let lags =
                |server: &Server| deliveries.history(*server).len() != deliveries.order().len();
            Ok(servers.iter().copied().filter(lags).collect())
        };
        for _ in 0..within_ms / POLL_MS {
            if find_lagging()?.is_empty() {
                break;
            }
            self.sleep_ms(POLL_MS).await;
        }
        let lagging = find_lagging()?;
        if lagging.is_empty() {
            return Ok(());
        }

        let max_count = self.deliveries.borrow().order().len();
        let wait_text = format_ms(within_ms);
        let (expected, witnesses) = self.next_step(&lagging, servers).unwrap_or_else(|| {
            let expected = "Followers that are reachable should receive all entries.";
            (expected.to_owned(), self.last_records(&lagging))
        });
        let failure = unmet(
            "§5.3",
            format!(
                "{wait_text} after the last fault, not all {max_count} commands had been delivered \
                 to {}.",
                list(&lagging)
            ),
            expected,
            witnesses,
        );
        Err(self.explain_election(servers, failure))
    }
}
