//! Every membership change among up to four servers, interrupted in each of its phases.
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
use crate::set::{Members, S1, S2, Set};
use crate::{Part, Row, attempt};
use election::Election;
use raft::core::{Role, Server};
use scenario::ScenarioResult;
use std::collections::BTreeSet;

const MAX_SERVERS: usize = 4;
/// The phase after the change is complete. A change that takes more configurations is not
/// interrupted at the later ones.
const COMPLETE: u8 = 15;

/// A change that s1 is asked for.
#[derive(Clone, Copy)]
struct Change {
    old: Members,
    new: Members,
}

/// Returns all changes up to symmetry, those with fewer servers first.
fn changes() -> Vec<Change> {
    // A server is a voter (0), a learner (1) or no member (2), before and after the change. Its
    // kind is three times its old role plus its new one; the last kind takes no part.
    const ABSENT: usize = 8;
    let mut changes = Vec::new();
    for number in 0..3 * 9 * 9 * 9 {
        let kinds = [number / 729, number / 81 % 9, number / 9 % 9, number % 9];
        let servers = Set::first(kinds.iter().filter(|kind| **kind != ABSENT).count() as u8);
        let members = |role: fn(usize) -> usize| {
            let with =
                |wanted| servers.filter(|server| role(kinds[server.0 as usize - 1]) == wanted);
            Members::new(with(0), with(1))
        };
        if kinds[1..].is_sorted() && !members(|kind| kind % 3).voters.is_empty() {
            changes.push(Change { old: members(|kind| kind / 3), new: members(|kind| kind % 3) });
        }
    }
    changes.sort_by_key(|change| change.servers().len());
    changes
}

impl Change {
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
            cluster.continue_change(&|_| false)?;
        }
        cluster.request_change(cluster.leader().unwrap_or(S1), self.new)
    }
}

/// Continues the change until a leader appends a configuration. Returns `true` if it was completed
/// instead.
fn next_phase(cluster: &mut Cluster, phase: u8) -> Reached {
    let latest = |cluster: &Cluster| {
        let log = cluster.core(cluster.leader()?).log();
        log.members_at(log.last_index()).map(|(index, _)| *index)
    };
    let before = latest(cluster);
    cluster.continue_change(&|cluster| phase + 1 < COMPLETE && latest(cluster) > before)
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
    fn number(self) -> u64 {
        let [high, low] = self.change.to_be_bytes();
        let (candidate, voters, late) = self.election.map_or((0, 0, 0), |election| {
            (election.candidate.0, election.connected.0, u8::from(election.is_after_pre_vote))
        });
        u64::from_be_bytes([0, high, low, self.phase, self.connected.0, candidate, voters, late])
    }

    fn from_number(number: u64) -> Case {
        let [_, high, low, phase, connected, candidate, voters, late] = number.to_be_bytes();
        let election = (candidate > 0).then_some(Election {
            candidate: Server(candidate),
            connected: Set(voters),
            is_after_pre_vote: late > 0,
        });
        Case { change: u16::from_be_bytes([high, low]), phase, connected: Set(connected), election }
    }

    fn to_row(self, change: Change, has_reads: bool) -> Row {
        let play = move |cluster: &mut Cluster| {
            change.request(cluster)?;
            for phase in 0..self.phase {
                if next_phase(cluster, phase)? {
                    break;
                }
            }
            partition::check(cluster, change, self.connected, has_reads)?;
            match self.election {
                Some(election) if election.check(cluster)? => {
                    partition::check_new_leader(cluster, has_reads)
                }
                _ => Ok(()),
            }
        };
        Row {
            description: self.describe(change),
            servers: change.servers(),
            config: Part::Membership.config(change.old.voters),
            past: Past::default(),
            play: Box::new(play),
        }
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

/// Returns the rows that are always played under the judge.
pub(crate) fn samples(has_reads: bool) -> Vec<Row> {
    let sample = |(number, change): (usize, Change)| {
        // In every other sample, the last server is cut off.
        let connected = Set::first((change.servers().len() as u8 - number as u8 % 2).max(1));
        let election = Election { candidate: S1, connected, is_after_pre_vote: false };
        Case { change: 0, phase: 0, connected, election: Some(election) }.to_row(change, has_reads)
    };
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
    let mut results =
        (0..).zip(changes()).map(|(number, change)| search.try_change(number, change));
    results.find_map(Result::err).map(Case::number)
}

/// What matters about each server in a row, as bits.
type Situation = [u16; MAX_SERVERS];

fn with_flags(bits: u16, flags: &[bool]) -> u16 {
    flags.iter().fold(bits, |bits, flag| bits << 1 | u16::from(*flag))
}

/// Returns a key that is the same for situations that differ only in the servers' names.
fn key(mut situation: Situation) -> u64 {
    situation.sort_unstable();
    situation.iter().fold(0, |key, server| key << 16 | u64::from(*server))
}

struct Search {
    has_reads: bool,
    /// The keys of the elections that have been tried.
    elections: BTreeSet<u64>,
}

impl Search {
    fn try_change(&mut self, number: u16, change: Change) -> Result<(), Case> {
        let servers = change.servers();
        let uninterrupted =
            Case { change: number, phase: COMPLETE, connected: servers, election: None };
        let config = Part::Membership.config(change.old.voters);
        let start = || {
            let mut cluster = Cluster::start(servers, &config, &Past::default(), None);
            change.request(&mut cluster).map(|()| cluster)
        };
        let mut cluster = attempt(start).ok_or(uninterrupted)?;
        for phase in 0..COMPLETE {
            self.try_phase(&cluster, change, Case { phase, ..uninterrupted })?;
            if attempt(|| next_phase(&mut cluster, phase)).ok_or(uninterrupted)? {
                break;
            }
        }
        self.try_phase(&cluster, change, uninterrupted)
    }

    fn try_phase(&mut self, cluster: &Cluster, change: Change, case: Case) -> Result<(), Case> {
        let Some(leader) = cluster.leader() else { return Ok(()) };
        let mut tried = BTreeSet::new();
        // The longest rows are those without a partition. They run through all later phases, so
        // they are needed only at the start, and for the quorum checks at the end.
        let skipped = usize::from(![0, COMPLETE].contains(&case.phase));
        for connected in change.servers().subsets_with(leader).skip(skipped) {
            let situation = std::array::from_fn(|position| {
                let server = Server(position as u8 + 1);
                let roles = change.old.role_of(server) << 3 | change.new.role_of(server);
                with_flags(roles, &[server == leader, connected.contains(server)])
            });
            if !tried.insert(key(situation)) {
                continue;
            }
            let case = Case { connected, ..case };
            let mut cluster = cluster.fork();
            attempt(|| partition::check(&mut cluster, change, connected, self.has_reads))
                .ok_or(case)?;
            for election in election::untried(&cluster, &mut self.elections) {
                attempt(|| self.try_election(&mut cluster.fork(), election))
                    .ok_or(Case { election: Some(election), ..case })?;
            }
        }
        Ok(())
    }

    fn try_election(&mut self, cluster: &mut Cluster, election: Election) -> ScenarioResult {
        if election.check(cluster)? && self.elections.insert(election.leader_key(cluster)) {
            return partition::check_new_leader(cluster, self.has_reads);
        }
        Ok(())
    }
}
