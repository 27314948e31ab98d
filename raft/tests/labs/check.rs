//! Shared assertions about leaders, their failure messages, and scenario measurements.

use crate::cluster::Cluster;
use raft::core::{Role, Server, Term};
use scenario::{Expectation, list, unmet};
use std::cell::RefCell;
use std::time::Duration;
use tracecheck::Witness;

/// The interval between checks of a condition, in virtual milliseconds.
const POLL_MS: u64 = 10;

/// The time in virtual milliseconds within which a leader that receives no replies must step down.
const STEP_DOWN_MS: u64 = 2_000;

/// The minimum election timeout in the labs' configuration.
const MIN_TIMEOUT_MS: u64 = 300;

thread_local! {
    /// The measurements of scenarios on this thread, for `cargo bench -p raft`: name, value and
    /// limit.
    pub static MEASUREMENTS: RefCell<Vec<(&'static str, u64, u64)>> = const { RefCell::new(Vec::new()) };
}

/// Records a measured value, and returns whether it is above its limit.
#[must_use = "a limit must be enforced"]
pub(crate) fn exceeds_limit(name: &'static str, value: u64, bound: u64) -> bool {
    MEASUREMENTS.with_borrow_mut(|measurements| measurements.push((name, value, bound)));
    value > bound
}

/// Formats a time limit for a report.
pub(crate) fn format_ms(ms: u64) -> String {
    if ms < 1_000 { format!("{ms} ms") } else { format!("{} s", ms / 1_000) }
}

impl Cluster {
    /// Returns each server's last record and state, as evidence for a report.
    pub(crate) fn last_records(&self, servers: &[Server]) -> Vec<Witness> {
        let last_record_of = |server: &Server| {
            let at = self.sim.recorder((*server).into())?.last()?;
            Some(Witness { at, note: self.describe_state(*server) })
        };
        servers.iter().filter_map(last_record_of).collect()
    }

    fn describe_state(&self, server: Server) -> String {
        let Some(state) = self.state(server) else { return "is down".to_owned() };
        let role = match state.role {
            Role::Leader => "leads",
            Role::Candidate => "is a candidate in",
            Role::PreCandidate => "is a pre-candidate in",
            Role::Follower => "is a follower in",
        };
        match state.leader_id {
            Some(leader) if leader != server => {
                format!("{role} term {}, with leader {leader}", state.term)
            }
            _ => format!("{role} term {}", state.term),
        }
    }

    /// Waits until these servers agree on one of them as the leader.
    pub async fn await_leader(
        &self,
        servers: &[Server],
        within_ms: u64,
    ) -> Result<(Server, Term), Expectation> {
        for _ in 0..within_ms / POLL_MS {
            if self.agreed_leader(servers).is_some() {
                break;
            }
            self.sleep_ms(POLL_MS).await;
        }
        self.agreed_leader(servers).ok_or_else(|| {
            self.explain_election(servers, self.no_leader_failure(servers, within_ms))
        })
    }

    fn no_leader_failure(&self, servers: &[Server], within_ms: u64) -> Expectation {
        let is_leader = |server: &Server| {
            let state = self.state(*server).filter(|state| state.role == Role::Leader)?;
            Some((state.term, *server))
        };
        let terms = servers.iter().filter_map(|server| self.state(*server)).map(|state| state.term);
        let wait_text = format_ms(within_ms);
        // If there are several leaders, the one with the highest term is the current one.
        let leader = servers.iter().filter_map(is_leader).max();
        let find_unreached_follower = |(term, leader): &(Term, Server)| {
            servers
                .iter()
                .copied()
                .find(|other| other != leader && !self.has_sent(*leader, *other, *term))
        };
        if let Some((term, leader)) = leader
            && let Some(other) = find_unreached_follower(&(term, leader))
        {
            return unmet(
                "§5.2",
                format!(
                    "After {wait_text}, {leader} is the leader in term {term}, but has not sent \
                     {other} any AppendEntries in that term."
                ),
                format!(
                    "{leader} should have sent a heartbeat to all other servers as soon as it was \
                     elected."
                ),
                self.last_records(&[leader, other]),
            );
        }
        let problem = match leader {
            None => format!(
                "None of {} is the leader after {wait_text} without faults; the highest term is \
                 {}.",
                list(servers),
                terms.max().unwrap_or(0)
            ),
            Some((_, leader)) => {
                format!(
                    "{leader} is the leader, but after {wait_text} {}.",
                    self.describe_disagreement(servers, leader)
                )
            }
        };
        let expected = format!(
            "{} are connected and form a quorum: one of them should be the leader, and all of them \
             should follow it.",
            list(servers)
        );
        unmet("§5.2", problem, expected, self.last_records(servers))
    }

    /// Describes a server that does not follow `leader`.
    fn describe_disagreement(&self, servers: &[Server], leader: Server) -> String {
        let term = self.state(leader).map_or(0, |state| state.term);
        let states = servers.iter().filter_map(|server| Some((*server, self.state(*server)?)));
        let mut disagreeing_servers =
            states.filter(|(_, state)| state.term != term || state.leader_id != Some(leader));
        match disagreeing_servers.next() {
            Some((server, state)) if state.term != term => {
                format!("{server} is in term {}, while {leader} is in term {term}", state.term)
            }
            Some((server, state)) => {
                let name =
                    state.leader_id.map_or_else(|| "unset".to_owned(), |leader| leader.to_string());
                let owner =
                    if server == leader { "its own".to_owned() } else { format!("{server}'s") };
                format!("{owner} `leader` field is {name}")
            }
            None => format!("not all of {} are running", list(servers)),
        }
    }

    /// Checks that these servers keep their current leader and term.
    pub(crate) async fn expect_stable_leader(
        &self,
        servers: &[Server],
        (leader, term): (Server, Term),
        duration_ms: u64,
    ) -> Result<(), Expectation> {
        for _ in 0..duration_ms / POLL_MS {
            self.sleep_ms(POLL_MS).await;
            if self.agreed_leader(servers) != Some((leader, term)) {
                return Err(self.deposed_failure(servers, leader, term));
            }
        }
        Ok(())
    }

    fn deposed_failure(&self, servers: &[Server], leader: Server, term: Term) -> Expectation {
        let has_left = |s: &&Server| {
            self.state(**s).is_none_or(|now| now.term != term || now.leader_id != Some(leader))
        };
        // The server with the highest term probably abandoned the leader first, unless the leader
        // stepped down by itself.
        let removed: Vec<Server> = servers.iter().filter(has_left).copied().collect();
        let first = removed
            .iter()
            .copied()
            .max_by_key(|server| (self.state(*server).map_or(0, |now| now.term), *server != leader))
            .filter(|_| {
                self.state(leader).is_none_or(|now| now.term != term || now.role == Role::Leader)
            })
            .unwrap_or(leader);
        let now = self.seconds();
        let expected = format!(
            "{leader} should have remained the leader of {} in term {term}.",
            list(servers)
        );
        if first == leader && self.timed_out_within(leader, POLL_MS) {
            return unmet(
                "§5.2",
                format!(
                    "At {now}, the election timer of {leader} fired, and it gave up leading term \
                     {term}."
                ),
                format!(
                    "{leader} should have stopped its election timer when it became the leader."
                ),
                self.last_records(&[leader]),
            );
        }
        if let Some(voter) = self.improper_pre_voter(first, leader) {
            return unmet(
                "thesis §9.6",
                format!(
                    "{voter} granted {first} a pre-vote, so {first} abandoned {leader}, the leader \
                     of term {term}, even though that leader was alive."
                ),
                format!(
                    "{voter} should have refused, because it knew that {leader} was the leader."
                ),
                self.last_records(&[first]),
            );
        }
        let (message, expected) = match self.silence_ms(first, leader) {
            _ if first == leader => {
                let reason = match &self.recent_responders(leader)[..] {
                    [] => "none of its links were disconnected".to_owned(),
                    answered => format!("{} had replied to its heartbeats", list(answered)),
                };
                (
                    format!(
                        "At {now}, {leader} was no longer the leader of term {term}, even though \
                         {reason}."
                    ),
                    expected,
                )
            }
            None => (
                format!(
                    "At {now}, {first} had abandoned {leader}, the leader of term {term}, even \
                     though {leader} had not failed."
                ),
                expected,
            ),
            Some(ms) if ms < MIN_TIMEOUT_MS => (
                format!(
                    "At {now}, {first} had abandoned {leader}, the leader of term {term}: its \
                     election timer fired {ms} ms after a heartbeat from {leader}."
                ),
                format!(
                    "{first} should have reset its election timer to at least 300 ms on every \
                     heartbeat."
                ),
            ),
            Some(ms) => {
                let message = format!(
                    "At {now}, {first} had abandoned {leader}, the leader of term {term}: it had \
                     not received a heartbeat from {leader} for {ms} ms."
                );
                let expected = format!(
                    "{leader} should have sent a heartbeat every 50 ms while it was the leader. It \
                     may not be setting its heartbeat timer again each time that it fires."
                );
                return unmet("§5.2", message, expected, self.last_records(&[leader]));
            }
        };
        unmet("§5.2", message, expected, self.last_records(&removed[..removed.len().min(2)]))
    }

    /// Waits until none of these servers believes it is the leader. `event` describes the fault
    /// that prevents them from leading.
    pub(crate) async fn await_no_leader(
        &self,
        servers: &[Server],
        event: &str,
    ) -> Result<(), Expectation> {
        self.expect_no_leader(servers, STEP_DOWN_MS, self.sim.now(), event).await
    }

    /// Like [`await_no_leader`](Cluster::await_no_leader), and checks for two more seconds that
    /// none of the servers becomes the leader.
    pub(crate) async fn remain_leaderless(
        &self,
        servers: &[Server],
        event: &str,
    ) -> Result<(), Expectation> {
        let since = self.sim.now();
        self.expect_no_leader(servers, STEP_DOWN_MS, since, event).await?;
        for _ in 0..10 {
            self.sleep_ms(200).await;
            self.expect_no_leader(servers, POLL_MS, since, event).await?;
        }
        Ok(())
    }

    async fn expect_no_leader(
        &self,
        servers: &[Server],
        within_ms: u64,
        since: Duration,
        event: &str,
    ) -> Result<(), Expectation> {
        let leader = || {
            let is_leader =
                |s: &&Server| self.state(**s).is_some_and(|state| state.role == Role::Leader);
            servers.iter().find(is_leader).copied()
        };
        for _ in 0..within_ms / POLL_MS {
            if leader().is_none() {
                return Ok(());
            }
            self.sleep_ms(POLL_MS).await;
        }
        match leader() {
            None => Ok(()),
            Some(leader) => Err(unmet(
                "thesis §6.2",
                format!(
                    "{leader} still believes it is the leader {:.1} s after {event}.",
                    (self.sim.now() - since).as_secs_f64()
                ),
                format!(
                    "A leader that receives no replies from a quorum should step down within {} s, \
                     and no server should be elected without a quorum.",
                    STEP_DOWN_MS / 1000
                ),
                self.last_records(&[leader]),
            )),
        }
    }
}
