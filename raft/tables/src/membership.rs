//! Tests every membership change among up to four servers, interrupted in each of its phases. Each
//! combination is one test case (*row*). A *phase* ends when the leader appends a configuration.
//!
//! A row requests a change, and lets it run until the leader has appended a certain number of
//! configurations. Then only some servers stay connected, and `partition` checks their commits and
//! reads. Most rows end with an `election` on the logs that result, whose winner must serve too.
//!
//! Rows that differ only in the servers' names are tried once. So are elections in which the
//! servers have the same roles, and the same views of themselves and of the candidate.

mod election;
mod partition;

use crate::actions::Reached;
use crate::cluster::{Cluster, Past};
use crate::set::{Members, S1, S2, Set, position};
use crate::{Part, Row, try_without_trace};
use election::Election;
use raft::core::{Role, Server};
use scenario::ScenarioResult;
use std::collections::BTreeSet;

const MAX_SERVERS: usize = 4;
/// The phase number that means "after the change is complete". A change that takes this many
/// configurations is not interrupted at the later ones.
const COMPLETE: u8 = 15;

/// A change that s1 is asked for.
#[derive(Clone, Copy)]
struct Change {
    old: Members,
    new: Members,
}

/// What a server is in a configuration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
    Voter,
    Learner,
    Absent,
}

/// What a server is before and after a change.
#[derive(Clone, Copy)]
struct Transition {
    old: Status,
    new: Status,
}

/// Returns all changes up to symmetry, those with fewer servers first.
fn changes() -> Vec<Change> {
    let statuses = [Status::Voter, Status::Learner, Status::Absent];
    let mut transitions = Vec::new();
    for old in statuses {
        transitions.extend(statuses.map(|new| Transition { old, new }));
    }

    // s1 starts as a voter. The other servers are interchangeable, so their transitions are chosen
    // in ascending order. That also puts the servers that take no part last.
    let mut changes = Vec::new();
    for &s1 in transitions.iter().filter(|transition| transition.old == Status::Voter) {
        for s2 in 0..transitions.len() {
            for s3 in s2..transitions.len() {
                for &s4 in &transitions[s3..] {
                    changes.push(Change::of([s1, transitions[s2], transitions[s3], s4]));
                }
            }
        }
    }
    changes.retain(|change| !change.new.voters.is_empty());
    changes.sort_by_key(|change| change.servers().len());
    changes
}

/// Returns the configuration in which s1, s2, … have these statuses.
fn members(statuses: [Status; MAX_SERVERS]) -> Members {
    let servers = Set::first(MAX_SERVERS as u8);
    let voters = servers.filter(|server| statuses[position(server)] == Status::Voter);
    let learners = servers.filter(|server| statuses[position(server)] == Status::Learner);
    Members::new(voters, learners)
}

impl Change {
    fn of(transitions: [Transition; MAX_SERVERS]) -> Change {
        Change {
            old: members(transitions.map(|transition| transition.old)),
            new: members(transitions.map(|transition| transition.new)),
        }
    }

    fn servers(self) -> Set {
        self.old.all() | self.new.all()
    }

    /// Elects s1, establishes the old configuration, and requests the new one.
    fn request(self, cluster: &mut Cluster) -> ScenarioResult {
        cluster.promote(S1, self.old.voters, Role::Leader)?;
        cluster.lead_until(S1, self.old.voters, "commit its no-op", &|cluster| {
            cluster.state(S1).commit_index > 0
        })?;
        cluster.settle()?;
        if !self.old.learners.is_empty() {
            cluster.request_change(S1, self.old)?;
            cluster.complete_last_change()?;
        }
        cluster.request_change(cluster.leader().unwrap_or(S1), self.new)
    }
}

/// Continues the change until a leader appends a configuration. Returns `true` if it was completed
/// instead.
fn next_phase(cluster: &mut Cluster, phase: u8) -> Reached {
    let latest_config_index = |cluster: &Cluster| {
        let log = cluster.core(cluster.leader()?).log();
        log.members_at(log.last_index()).map(|(index, _)| *index)
    };
    let before = latest_config_index(cluster);
    cluster
        .continue_change(&|cluster| phase + 1 < COMPLETE && latest_config_index(cluster) > before)
}

/// Identifies a row.
#[derive(Clone, Copy)]
struct Case {
    /// The position in [`changes`].
    change: u16,
    /// The number of configurations that are appended after the step that handles the request.
    phase: u8,
    /// The servers that stay connected.
    connected: Set,
    election: Option<Election>,
}

impl Case {
    /// Packs the case into a number, so that it can be sent between processes like other tables'
    /// row numbers. Each field takes one byte, and `change` two. Without an election, its fields
    /// are 0.
    fn number(self) -> u64 {
        let [high, low] = self.change.to_be_bytes();
        let Set(connected) = self.connected;
        let [candidate, voters, after_pre_vote] = match self.election {
            Some(Election { candidate: Server(id), connected: Set(voters), is_after_pre_vote }) => {
                [id, voters, u8::from(is_after_pre_vote)]
            }
            None => [0; 3],
        };
        u64::from_be_bytes([0, high, low, self.phase, connected, candidate, voters, after_pre_vote])
    }

    fn from_number(number: u64) -> Case {
        let [_, high, low, phase, connected, candidate, voters, after_pre_vote] =
            number.to_be_bytes();
        let election = match candidate {
            0 => None,
            _ => Some(Election {
                candidate: Server(candidate),
                connected: Set(voters),
                is_after_pre_vote: after_pre_vote > 0,
            }),
        };
        Case { change: u16::from_be_bytes([high, low]), phase, connected: Set(connected), election }
    }

    fn to_row(self, change: Change, has_reads: bool) -> Row {
        Row {
            description: self.describe(change),
            servers: change.servers(),
            config: Part::Membership.config(change.old.voters),
            past: Past::default(),
            play: Box::new(move |cluster| self.play(cluster, change, has_reads)),
        }
    }

    fn play(self, cluster: &mut Cluster, change: Change, has_reads: bool) -> ScenarioResult {
        change.request(cluster)?;
        for phase in 0..self.phase {
            let is_complete = next_phase(cluster, phase)?;
            if is_complete {
                break;
            }
        }
        partition::check(cluster, change, self.connected, has_reads)?;

        let Some(election) = self.election else { return Ok(()) };
        let has_won = election.check(cluster)?;
        if has_won { partition::check_new_leader(cluster, has_reads) } else { Ok(()) }
    }

    fn describe(self, change: Change) -> String {
        let mut text =
            format!("s1 is asked to change the configuration {} to {}", change.old, change.new);
        let disconnected = change.servers() - self.connected;
        if !disconnected.is_empty() {
            let moment = match self.phase {
                0 => "right after the request".to_owned(),
                1 => "one configuration later".to_owned(),
                COMPLETE => "once that is complete".to_owned(),
                count => format!("{count} configurations later"),
            };
            let verb = if disconnected.len() == 1 { "is" } else { "are" };
            text += &format!("; {moment}, {disconnected} {verb} cut off");
        }
        if let Some(election) = self.election {
            text += &format!("; {}", election.describe());
        }
        text + "."
    }
}

/// Returns the row with a number that [`first_failure`] has returned.
pub(crate) fn row(number: u64, has_reads: bool) -> Option<Row> {
    let case = Case::from_number(number);
    Some(case.to_row(*changes().get(usize::from(case.change))?, has_reads))
}

/// Returns the rows that are always played under the judge: a few changes of all sizes.
pub(crate) fn samples(has_reads: bool) -> Vec<Row> {
    let sample = |(number, change): (usize, Change)| {
        // In every other sample, the last server is cut off.
        let count = change.servers().len() as u8;
        let connected = Set::first(if number % 2 == 1 && count > 1 { count - 1 } else { count });
        let election = Election { candidate: S1, connected, is_after_pre_vote: false };
        Case { change: 0, phase: 0, connected, election: Some(election) }.to_row(change, has_reads)
    };
    // The offset and the stride only spread the samples over the list.
    changes().into_iter().enumerate().skip(10).step_by(61).map(sample).collect()
}

/// Returns a row that passes if the core has all of lab 3A's functions, and confirms a read.
pub(crate) fn read_trial() -> Row {
    let servers = Set::first(2);
    let play = move |cluster: &mut Cluster| {
        cluster.promote(S1, servers, Role::Leader)?;
        cluster.read(S2)?;
        cluster.read(S1)?;
        cluster.lead_until(S1, servers, "confirm a read", &|cluster| {
            matches!(cluster.answers(S1).read, Some(Ok(_)))
        })?;
        cluster.read(S1)?;
        cluster.forget_leader(servers)
    };
    let config = Part::Reads.config(servers);
    Row { description: String::new(), servers, config, past: Past::default(), play: Box::new(play) }
}

/// Tries all rows without a trace, and returns the number of the first one that fails.
pub(crate) fn first_failure(has_reads: bool) -> Option<u64> {
    let mut search = Search { has_reads, elections: BTreeSet::new() };
    for (number, change) in (0..).zip(changes()) {
        if let Err(failed) = search.try_change(number, change) {
            return Some(failed.number());
        }
    }
    None
}

/// For each server, the facts that can affect a row's outcome, packed into bits. Rows with the same
/// situation are equivalent, so only one of them is tried.
type Situation = [u16; MAX_SERVERS];

/// Shifts `bits` to the left, and appends one bit for each flag.
fn with_flags(bits: u16, flags: &[bool]) -> u16 {
    flags.iter().fold(bits, |bits, flag| bits << 1 | u16::from(*flag))
}

/// Packs a situation into a number. Sorting makes it the same for situations that differ only in
/// the servers' names.
fn key(mut situation: Situation) -> u64 {
    situation.sort_unstable();
    situation.iter().fold(0, |key, server| key << 16 | u64::from(*server))
}

/// Tries rows without a trace. Its methods return the first case that fails as their error.
struct Search {
    has_reads: bool,
    /// The keys of the elections that have been tried.
    elections: BTreeSet<u64>,
}

impl Search {
    /// Runs a change from start to end, and tries all interruptions of each phase on the way.
    fn try_change(&mut self, number: u16, change: Change) -> Result<(), Case> {
        let servers = change.servers();
        let uninterrupted =
            Case { change: number, phase: COMPLETE, connected: servers, election: None };
        let config = Part::Membership.config(change.old.voters);
        let start = || {
            let mut cluster = Cluster::start(servers, &config, &Past::default(), None);
            change.request(&mut cluster).map(|()| cluster)
        };
        let mut cluster = try_without_trace(start).ok_or(uninterrupted)?;

        for phase in 0..COMPLETE {
            self.try_phase(&cluster, change, Case { phase, ..uninterrupted })?;
            let is_complete =
                try_without_trace(|| next_phase(&mut cluster, phase)).ok_or(uninterrupted)?;
            if is_complete {
                break;
            }
        }
        self.try_phase(&cluster, change, uninterrupted)
    }

    /// Tries each partition of the cluster in its current phase, and each election after it.
    fn try_phase(&mut self, cluster: &Cluster, change: Change, case: Case) -> Result<(), Case> {
        let Some(leader) = cluster.leader() else { return Ok(()) };
        let mut tried = BTreeSet::new();
        for connected in change.servers().subsets_with(leader) {
            // The longest rows are those without a partition. They run through all later phases, so
            // they are needed only at the start, and for the quorum checks at the end.
            if connected == change.servers() && case.phase != 0 && case.phase != COMPLETE {
                continue;
            }

            // Skip a partition that differs from an earlier one only in the servers' names.
            let situation = std::array::from_fn(|position| {
                let server = Server(position as u8 + 1);
                let roles = change.old.role_of(server) << 3 | change.new.role_of(server);
                with_flags(roles, &[server == leader, connected.contains(server)])
            });
            let is_new = tried.insert(key(situation));
            if !is_new {
                continue;
            }

            let case = Case { connected, ..case };
            let mut cluster = cluster.fork();
            try_without_trace(|| partition::check(&mut cluster, change, connected, self.has_reads))
                .ok_or(case)?;
            for election in election::untried(&cluster, &mut self.elections) {
                try_without_trace(|| self.try_election(&mut cluster.fork(), election))
                    .ok_or(Case { election: Some(election), ..case })?;
            }
        }
        Ok(())
    }

    /// Holds an election, and checks the winner unless one in the same situation has been checked.
    fn try_election(&mut self, cluster: &mut Cluster, election: Election) -> ScenarioResult {
        let has_won = election.check(cluster)?;
        if !has_won {
            return Ok(());
        }
        let is_new = self.elections.insert(election.leader_key(cluster));
        if is_new { partition::check_new_leader(cluster, self.has_reads) } else { Ok(()) }
    }
}
