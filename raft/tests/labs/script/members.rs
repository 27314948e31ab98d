//! Lab 4B's script steps for elections and membership changes. Each one replaces a long sequence of
//! messages with a single line.

use super::message::Topic;
use super::traffic::MAX_DELIVERIES;
use super::world::{Packet, World};
use raft::core::{ChangeError, Durability, Input, Membership, Role, Server, Timer, UnsafeMode};
use scenario::{Expectation, ScenarioResult, list, unmet};
use std::collections::BTreeSet;

/// The maximum number of attempts. A candidate may first have to learn of a higher term, possibly
/// more than once.
const MAX_ATTEMPTS: usize = 5;

impl World {
    /// Makes `candidate` win an election using only the votes of `others`. Servers that are
    /// following a leader abandon it first.
    pub(super) async fn elect(&mut self, candidate: Server, others: &[Server]) -> ScenarioResult {
        for server in others.iter().chain([&candidate]) {
            self.require_running(*server)?;
        }
        for server in others {
            self.abandon_leader(*server).await?;
        }
        self.step_down(candidate)?;
        for _ in 0..MAX_ATTEMPTS {
            self.timeout(candidate, Timer::Election)?;
            let is_relevant = |Packet { from, to, message, .. }: &Packet| {
                let is_involved = *from == candidate && others.contains(to)
                    || *to == candidate && others.contains(from);
                is_involved
                    && matches!(
                        Topic::from_request(message.request()),
                        Topic::PreVote | Topic::Vote
                    )
            };
            // Requests and votes are held back until they are on disk.
            for _ in 0..MAX_DELIVERIES {
                self.deliver_until(is_relevant, |world| world.is_leader(candidate))?;
                if self.is_leader(candidate) {
                    return Ok(());
                }
                if !self.sync_servers(&[others, &[candidate]].concat()).await {
                    break;
                }
            }
        }
        Err(self.election_failure(candidate, others))
    }

    /// In a script with `durable`, syncs these servers. Returns whether any had writes to sync.
    async fn sync_servers(&mut self, servers: &[Server]) -> bool {
        let mut has_synced = false;
        for (server, real) in &mut self.real {
            if self.config.durability == Durability::Real && servers.contains(server) {
                has_synced |= real.unsynced() > 0;
                real.sync(None, &mut self.packets).await;
            }
        }
        has_synced
    }

    fn is_leader(&self, server: Server) -> bool {
        self.real.get(&server).is_some_and(|real| real.core.state().role == Role::Leader)
    }

    /// Makes a leader step down by failing its quorum check.
    fn step_down(&mut self, server: Server) -> ScenarioResult {
        // A quorum may have replied before the first check.
        for _ in 0..2 {
            if self.is_leader(server) {
                self.timeout(server, Timer::Quorum)?;
            }
        }
        Ok(())
    }

    /// Makes a server abandon its leader, or step down if it is the leader, so that it is free to
    /// vote.
    async fn abandon_leader(&mut self, server: Server) -> ScenarioResult {
        self.step_down(server)?;
        let is_follower = |world: &World| world.real[&server].core.state().leader_id.is_some();
        if is_follower(self) {
            self.sync_servers(&[server]).await;
            let before = self.packets.len();
            self.timeout(server, Timer::Election)?;
            self.sync_servers(&[server]).await;
            // The server sends its own pre-vote requests. Drop them.
            self.packets.truncate(before);
        }
        Ok(())
    }

    /// Explains why the candidate was not elected.
    fn election_failure(&self, candidate: Server, others: &[Server]) -> Expectation {
        let log_end_of = |server: Server| {
            let state = self.real[&server].core.state();
            (state.last_term, state.last_index)
        };
        let electorate = self.real[&candidate].core.membership().electorate(self.mode);
        let more_up_to_date_server =
            others.iter().find(|server| log_end_of(**server) > log_end_of(candidate));
        let voters = others.iter().copied().chain([candidate]).collect();
        let is_cut = |voter: &Server| {
            [(*voter, candidate), (candidate, *voter)].iter().any(|link| self.cuts.contains(link))
        };
        let reason = if let Some(server) = others.iter().find(|server| is_cut(server)) {
            format!("the link between {candidate} and {server} is disconnected")
        } else if !electorate.is_voter(candidate) {
            format!(
                "according to its log, it is not a voter (the voters are {})",
                describe_voters(&electorate)
            )
        } else if let Some(server) = more_up_to_date_server {
            format!(
                "the log of {server} is more up to date, so {server} refuses to vote for it \
                 (§5.4.1)"
            )
        } else if !electorate.is_quorum(&voters) {
            format!(
                "these votes are not a quorum of the voters in its log ({})",
                describe_voters(&electorate)
            )
        } else {
            "one of the servers refused to vote for it".to_owned()
        };
        let advice = "Choose other voters, or change the servers' state beforehand.";
        self.impossible_step(format!("{candidate} was not elected: {reason}."), advice, candidate)
    }

    /// Requests a membership change from a leader.
    pub(super) fn change(&mut self, leader: Server, members: &Membership) -> ScenarioResult {
        self.require_running(leader)?;
        let now = self.real[&leader].core.membership();
        let changed_voters = now.voters().symmetric_difference(members.voters()).count();
        if self.mode == Some(UnsafeMode::NoNoopBarrier) && changed_voters > 1 {
            let message =
                format!("This change adds and removes a total of {changed_voters} servers.");
            let advice = "In this mode, add or remove one server at a time, each on its own line.";
            return Err(self.impossible_step(message, advice, leader));
        }
        self.send_admin_request(leader, Input::Change { id: 0, members: members.clone() })
    }

    /// Sends a request to a leader. If the leader refuses it immediately, fails with the leader's
    /// reason.
    pub(super) fn send_admin_request(&mut self, leader: Server, input: Input) -> ScenarioResult {
        self.require_running(leader)?;
        if !self.config.members {
            let message = "The script has no `voters` line, so the membership is fixed.".to_owned();
            let advice = "Name the initial voters, for example with `voters s1 s2 s3`.";
            return Err(self.impossible_step(message, advice, leader));
        }
        if let Some(real) = self.real.get_mut(&leader) {
            real.change_answer = None;
        }
        self.step(leader, input, None);
        match &self.real[&leader].change_answer {
            Some(Err(error)) => {
                let message = format!("{leader} refused: {error}.");
                let advice = match error {
                    ChangeError::Busy => {
                        "The previous change must be committed first: add a `settle` before this \
                         line."
                    }
                    _ => "Send the request to the leader, and name only existing servers.",
                };
                Err(self.impossible_step(message, advice, leader))
            }
            Some(Ok(())) | None => Ok(()),
        }
    }

    /// Checks that a server runs the code under test, or will once it is restarted.
    pub(super) fn require_real(&self, server: Server) -> ScenarioResult {
        if !self.scripted.contains_key(&server) {
            return Ok(());
        }
        let message = format!("{server} is a scripted server.");
        Err(self.impossible_step(message, "Name a server that the `real` line lists.", server))
    }

    /// Checks that a real server is running.
    pub(super) fn require_running(&self, server: Server) -> ScenarioResult {
        self.require_real(server)?;
        if self.real.contains_key(&server) {
            return Ok(());
        }
        let message = format!("{server} is down.");
        Err(self.impossible_step(
            message,
            &format!("Add `restart {server}` before this line."),
            server,
        ))
    }

    /// Creates the failure for an impossible step.
    pub(super) fn impossible_step(
        &self,
        message: String,
        advice: &str,
        server: Server,
    ) -> Expectation {
        unmet(self.source, message, advice, self.witness(server, "its last event"))
    }
}

fn describe_voters(members: &Membership) -> String {
    let format_names =
        |servers: &BTreeSet<Server>| list(&servers.iter().copied().collect::<Vec<_>>());
    if members.is_joint() {
        return format!(
            "{} and, until the change is complete, {}",
            format_names(members.voters()),
            format_names(members.outgoing())
        );
    }
    format_names(members.voters())
}
