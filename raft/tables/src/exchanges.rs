//! Tests that a new leader brings a follower up to date, whatever the follower's log, and whatever
//! happens to any two of the leader's first messages. This makes the follower send every kind of
//! reply and hint. Each combination of logs and faults is one test case (*row*).
//!
//! s1 is the leader and s2 the follower. s3 votes for s1 and is then cut off, so each commit
//! depends on what s1 believes about s2.

use crate::cluster::{Cluster, Packet, Past};
use crate::service::{Service, command};
use crate::set::{S1, S2, S3, Set};
use crate::{Part, Row, slowness};
use raft::core::{Config, Entry, Hard, Index, Log, Rep, Role, Saved, Snap, Term, Timer};
use raft::stepping::Message;
use scenario::{Expectation, ScenarioResult};

/// Faults affect only the first few replication messages, which are those with entries, a commit
/// index or a snapshot chunk.
const LAST_FAULTY_MESSAGE: u32 = 4;
/// The number of later messages that overtake a delayed one.
const DELAY: u32 = 2;
/// The number of times that the leader gets a heartbeat timeout while nothing is in flight.
const MAX_HEARTBEATS: u32 = 3;

/// What happens to a replication message. [`Case::describe`] has a sentence for each.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Lost,
    ReplyLost,
    Delayed,
    ReplyOverdue,
    Repeated,
    Restart,
    NewSnapshot,
}

/// A fault, and the number of the replication message that it hits, from 1 on.
#[derive(Clone, Copy)]
struct PlannedFault {
    message: u32,
    fault: Fault,
}

#[derive(Clone, Copy)]
struct Case {
    /// The terms of the entries in the two logs.
    leader: &'static [Term],
    follower: &'static [Term],
    /// The last entry that the leader's snapshot covers; 0 without a snapshot.
    snapshot: Index,
    faults: [Option<PlannedFault>; 2],
}

/// A message that the network holds back.
struct DelayedMessage {
    /// It is released after the replication message with this number.
    until_message: u32,
    fault: Fault,
    packet: Packet,
}

pub(crate) fn rows(part: Part) -> Vec<Row> {
    // The terms of the entries in the logs of the leader and of the follower.
    let logs: &[(&[Term], &[Term])] = match part {
        Part::Snapshots => &[(&[1, 1, 2, 2], &[1]), (&[1, 1, 2, 2], &[1, 1, 3, 3, 3])],
        _ => &[
            (&[1, 1], &[]),
            (&[1, 1], &[1, 1, 3]),
            (&[1, 1], &[1, 1, 1, 1, 1, 1]),
            (&[1, 1, 2, 2], &[1]),
            (&[1, 1, 2, 2], &[1, 1, 1, 1, 1]),
            (&[1, 1, 2, 2], &[1, 1, 1, 3, 3]),
            (&[1, 2, 2, 2], &[1, 2, 3, 3, 3, 3, 3]),
        ],
    };
    let snapshot = if part == Part::Snapshots { 3 } else { 0 };

    let mut rows = Vec::new();
    for faults in fault_patterns(part) {
        for &(leader, follower) in logs {
            rows.push(Case { leader, follower, snapshot, faults }.to_row(part));
        }
    }
    if part == Part::Replication {
        rows.push(slowness::overtaken_entries());
    }
    rows
}

/// Returns all combinations of up to two faults, those with fewer faults first.
fn fault_patterns(part: Part) -> Vec<[Option<PlannedFault>; 2]> {
    let mut kinds =
        vec![Fault::Lost, Fault::ReplyLost, Fault::Delayed, Fault::ReplyOverdue, Fault::Repeated];
    if part == Part::Snapshots {
        kinds.extend([Fault::Restart, Fault::NewSnapshot]);
    }
    let mut singles = Vec::new();
    for message in 1..=LAST_FAULTY_MESSAGE {
        singles.extend(kinds.iter().map(|&fault| PlannedFault { message, fault }));
    }

    let mut patterns = vec![[None, None]];
    patterns.extend(singles.iter().map(|single| [Some(*single), None]));
    for &first in &singles {
        let later = singles.iter().filter(|second| second.message > first.message);
        patterns.extend(later.map(|second| [Some(first), Some(*second)]));
    }
    patterns
}

/// Returns a disk with entries from these terms. A snapshot covers them up to `snapshot`.
pub(crate) fn disk(terms: &[Term], snapshot: Index) -> Saved {
    let mut service = Service::default();
    let mut entries = Vec::new();
    for (&term, index) in terms.iter().zip(1..) {
        // Entries with the same index and term have the same command (§5.3).
        let command = command(10 * index + term, 0);
        if index <= snapshot {
            service.apply(&command);
        } else {
            entries.push(Entry { term, command: Some(command) });
        }
    }

    let hard = Hard { term: 3, vote: None };
    if snapshot == 0 {
        return Saved { hard, snap: None, log: Log::of(entries) };
    }
    let term = terms[snapshot as usize - 1];
    let snap = Snap { index: snapshot, term, data: service.snapshot(S1, 1_200) };
    Saved { hard, snap: Some(snap), log: Log::after((snapshot, term), entries) }
}

impl Case {
    fn to_row(self, part: Part) -> Row {
        let leader_disk = disk(self.leader, self.snapshot);
        let disks = vec![leader_disk.clone(), disk(self.follower, 0), leader_disk];
        Row {
            description: self.describe(),
            servers: Set::first(3),
            // Short messages let a short log show all cases.
            config: Config { max_entries: 2, ..part.config(Set::first(3)) },
            // New commands get higher numbers than those on the disks.
            past: Past { disks, last_id: 100 },
            play: Box::new(move |cluster| self.play(cluster)),
        }
    }

    fn describe(self) -> String {
        let mut text = format!("The new leader s1 has entries from the terms {:?}", self.leader);
        if self.snapshot > 0 {
            text += &format!(", {} of them in a snapshot", self.snapshot);
        }
        text += &format!(", and s2 from the terms {:?}.", self.follower);

        for PlannedFault { message: number, fault } in self.faults.into_iter().flatten() {
            let message = format!("replication message {number}");
            text += &match fault {
                Fault::Lost => format!(" The network loses {message}."),
                Fault::ReplyLost => format!(" The reply to {message} is lost."),
                Fault::Delayed => format!(" The network delays {message}."),
                Fault::ReplyOverdue => format!(" The reply to {message} comes after its timeout."),
                Fault::Repeated => format!(" The network repeats {message} later."),
                Fault::Restart => format!(" s2 restarts instead of receiving {message}."),
                Fault::NewSnapshot => format!(" s1 takes a new snapshot after {message}."),
            };
        }
        text
    }

    fn play(self, cluster: &mut Cluster) -> ScenarioResult {
        let pair = Set::of([S1, S2]);
        cluster.promote(S1, Set::of([S3]), Role::Leader)?;
        cluster.connect(pair);
        for _ in 0..4 {
            cluster.propose(S1)?;
        }
        self.exchange_with_faults(cluster)?;

        // A follower that has restarted learns the commit index with the next command.
        let last = cluster.propose(S1)?;
        cluster.fail_lost_calls()?;
        cluster.await_delivery(pair, last)
    }

    /// Exchanges messages until all faults have happened, or the leader has nothing left to send.
    fn exchange_with_faults(self, cluster: &mut Cluster) -> ScenarioResult {
        let mut delayed: Vec<DelayedMessage> = Vec::new();
        let mut message_number = 0;
        let mut heartbeats = 0;
        while message_number < LAST_FAULTY_MESSAGE + DELAY && heartbeats < MAX_HEARTBEATS {
            let Some(packet) = cluster.world.packets.pop_front() else {
                heartbeats += 1;
                cluster.fail_lost_calls()?;
                cluster.fire(S1, Timer::Heartbeat)?;
                continue;
            };

            if packet.to == S2 && packet.message.request().replicates() {
                message_number += 1;
                if let Some(message) = self.apply_fault(cluster, packet, message_number)? {
                    delayed.push(message);
                }
            } else {
                deliver_and_probe(cluster, packet)?;
            }
            for message in delayed.extract_if(.., |message| message.until_message <= message_number)
            {
                message.release(cluster)?;
            }
        }

        for message in delayed {
            message.release(cluster)?;
        }
        Ok(())
    }

    /// Passes a message to s2, unless a fault hits it. Returns what the network holds back.
    fn apply_fault(
        self,
        cluster: &mut Cluster,
        request: Packet,
        number: u32,
    ) -> Result<Option<DelayedMessage>, Expectation> {
        let mut faults = self.faults.into_iter().flatten();
        let Some(PlannedFault { fault, .. }) = faults.find(|planned| planned.message == number)
        else {
            cluster.deliver(request)?;
            return Ok(None);
        };

        let held_back = match fault {
            Fault::Lost => {
                cluster.lose(request);
                None
            }
            Fault::Restart => {
                cluster.lose(request);
                cluster.restart(S2);
                None
            }
            Fault::NewSnapshot => {
                cluster.deliver(request)?;
                replace_snapshot(cluster)?;
                None
            }
            Fault::Delayed => Some(request),
            Fault::Repeated => {
                cluster.deliver(request.clone())?;
                Some(request)
            }
            Fault::ReplyLost => {
                for reply in intercept_reply(cluster, request)? {
                    cluster.lose(reply);
                }
                None
            }
            Fault::ReplyOverdue => {
                cluster.fail(request.clone())?;
                intercept_reply(cluster, request)?.pop()
            }
        };
        Ok(held_back.map(|packet| DelayedMessage { until_message: number + DELAY, fault, packet }))
    }
}

impl DelayedMessage {
    fn release(self, cluster: &mut Cluster) -> ScenarioResult {
        match self.fault {
            Fault::ReplyOverdue => cluster.deliver_overdue(self.packet),
            // Discard the reply to the copy, because a caller gets only one reply.
            Fault::Repeated => intercept_reply(cluster, self.packet).map(drop),
            _ => cluster.deliver(self.packet),
        }
    }
}

/// Lets s1 commit more commands with the help of s3, and take a snapshot of them. The messages
/// between s1 and s2 wait meanwhile.
fn replace_snapshot(cluster: &mut Cluster) -> ScenarioResult {
    cluster.connect(cluster.world.servers);
    cluster.commit(S1, Set::of([S3]), 1)?;
    cluster.connect(Set::of([S1, S2]));
    cluster.snapshot(S1)
}

/// Delivers a request, and takes what its receiver sends off the network.
fn intercept_reply(cluster: &mut Cluster, request: Packet) -> Result<Vec<Packet>, Expectation> {
    let in_flight = cluster.world.packets.len();
    cluster.deliver(request)?;
    Ok(cluster.world.packets.drain(in_flight..).collect())
}

/// Delivers a message that no fault affects. After a refusal from s2, proposes a command. That
/// makes the leader look for entries to commit, which exposes one that counts a refusal as
/// progress.
fn deliver_and_probe(cluster: &mut Cluster, packet: Packet) -> ScenarioResult {
    let is_refusal = match packet.message {
        Message::Reply(_, Rep::Append(reply)) => !reply.success,
        Message::Reply(_, Rep::Install(reply)) => !reply.installed,
        _ => false,
    };
    cluster.deliver(packet)?;
    if is_refusal {
        cluster.propose(S1)?;
    }
    Ok(())
}
