//! A property test of the judge: if evidence that a decision needed is removed from a correct
//! trace, the decision's rule is violated.
//!
//! The test works out from the paper what each decision needed, and does not use the judge's
//! quorums. It removes the evidence of just enough servers, chosen at random. `tampering` and
//! `recorders` alter the same runs in other ways.

use crate::harness::simulate;
use crate::setup::Setup;
use adversary::Dice;
use anyhow::ensure;
use labrpc::schema::{Action, Event, Header, Kind, Node, Record, Stamp};
use raft::core::{Durability, Membership, Server};
use scenario::{Ending, Run};
use std::collections::{BTreeMap, BTreeSet};
use tracecheck::order::Order;
use tracecheck::{End, Judge, Offline, Verdict, Verdicts};

const SEEDS: u64 = 25;
/// The number of pairs of a rule and a kind of evidence in [`Decision::evidence`].
const KINDS_OF_EVIDENCE: usize = 12;

pub(super) fn removed_evidence_is_missed() -> anyhow::Result<()> {
    let mut tested = BTreeSet::new();
    for seed in 0..SEEDS {
        let run = correct_run(seed);
        ensure!(matches!(run.ending, Ending::Completed), "seed {seed}: {:?}", run.ending);
        let (dice, mut order) = (Dice::new(seed, "evidence"), Order::new());
        for (position, record) in run.records.iter().enumerate() {
            order.admit(record.at, record.cause);
            let Some(server) = record.server() else { continue };
            let (header, earlier) = (&run.header, &run.records[..position]);
            let decision = Decision { header, earlier, record, server, order: &order, dice: &dice };
            for (rule, name, removed) in decision.evidence() {
                let failed = failed_rules(header, &run.records[..=position], &removed, rule)?;
                ensure!(failed == [rule], "seed {seed}: {record} without {name}: {failed:?}");
                tested.insert((rule, name));
            }
        }
    }
    ensure!(tested.len() == KINDS_OF_EVIDENCE, "only these were tested: {tested:?}");
    Ok(())
}

/// Runs two random membership changes, with commands and reads.
fn correct_run(seed: u64) -> Run {
    let setup = Setup {
        voters: 3,
        membership_can_change: true,
        durability: Durability::Real,
        ..Setup::new("kit_evidence", 5)
    };
    simulate(seed, setup, async move |cluster| {
        let (dice, all) = (Dice::new(seed, "members"), cluster.all());
        let mut voters = all[..3].to_vec();
        for command in [b"a", b"b"] {
            cluster.agree(command, &voters).await?;
            let (leader, _) = cluster.await_leader(&voters, 5_000).await?;
            let raft = cluster.raft(leader).expect("it is running");
            let reads = async move {
                for _ in 0..5 {
                    _ = raft.read().await;
                }
            };
            cluster.sim.spawn(leader.into(), Box::pin(reads));
            voters = dice.sample(&all, 1..=4);
            let members = Membership::of(voters.clone()).with_learners(all.clone());
            cluster.change(&all, members).await?;
        }
        Ok(())
    })
}

/// Runs commands while the leader is cut off and a follower crashes, so that entries are replaced
/// and snapshots are sent.
fn correct_run_with_faults(seed: u64) -> Run {
    let setup =
        Setup { durability: Durability::Real, snapshot_every: 3, ..Setup::new("kit_evidence", 5) };
    simulate(seed, setup, async move |cluster| {
        let all = cluster.all();
        cluster.agree(b"first", &all).await?;
        let (leader, _) = cluster.await_leader(&all, 5_000).await?;
        let crashed = cluster.others(&[leader])[0];
        cluster.isolate(leader);
        cluster.crash(crashed);
        cluster.agree_many("during", 4, &cluster.others(&[leader, crashed])).await?;
        cluster.sleep_ms(1_000).await;

        cluster.start_server(crashed);
        cluster.rejoin(leader);
        cluster.agree(b"last", &all).await?;
        let (leader, _) = cluster.await_leader(&all, 5_000).await?;
        _ = cluster.request_transfer(leader, cluster.others(&[leader])[0]).await;
        cluster.agree(b"transferred", &all).await
    })
}

/// Returns runs of both kinds, with their seeds.
pub(super) fn correct_runs() -> anyhow::Result<Vec<(u64, Run)>> {
    let mut runs = Vec::new();
    for seed in 0..4 {
        let run = if seed % 2 == 0 { correct_run(seed) } else { correct_run_with_faults(seed) };
        ensure!(matches!(run.ending, Ending::Completed), "seed {seed}: {:?}", run.ending);
        runs.push((seed, run));
    }
    Ok(runs)
}

/// Judges a complete run after numbering its records again, so that it has no gaps.
pub(super) fn judge_offline(mut judge: Offline, mut records: Vec<Record>) -> Verdicts {
    records.retain(|record| record.event.action() != Action::RunEnd);
    let mut counts = BTreeMap::new();
    let mut stamps = BTreeMap::new();
    for Record { at, .. } in &mut records {
        let count = counts.entry((at.node, at.inc)).or_insert(0);
        *count += 1;
        stamps.entry(*at).or_insert(Stamp { seq: *count, ..*at });
        at.seq = *count;
    }

    let count = records.len() as u64;
    for record in records {
        judge.push(0, Record { cause: record.cause.map(|cause| stamps[&cause]), ..record });
    }
    let seq = counts.get(&(Node::Run, 1)).map_or(1, |count| count + 1);
    let at = Stamp { node: Node::Run, inc: 1, seq };
    let event = Event::RunEnd { records: count, completed: true };
    judge.push(0, Record { at, t_ns: 0, event, state: None, cause: None, clock: None });
    judge.finish(false).0
}

/// Returns which of `rule` and the rules about the trace itself fail without the removed records.
fn failed_rules(
    header: &Header,
    records: &[Record],
    removed: &[Stamp],
    rule: &str,
) -> anyhow::Result<Vec<&'static str>> {
    let renumber = |at: Stamp| {
        let earlier = removed.iter().filter(|other| other.node == at.node && other.seq <= at.seq);
        Stamp { seq: at.seq - earlier.count() as u64, ..at }
    };
    let mut judge = Judge::with_rules(header, &["T1", "T2", rule])?;
    for record in records.iter().filter(|record| !removed.contains(&record.at)) {
        let (at, cause) = (renumber(record.at), record.cause.map(renumber));
        judge.observe(&Record { at, cause, ..record.clone() });
    }
    let verdicts = judge.finish(End::Stopped);
    let failed = verdicts.iter().filter(|(_, verdict)| matches!(verdict, Verdict::Fail(_)));
    Ok(failed.map(|(rule, _)| rule.id).collect())
}

/// A record that may be a decision, and what happened before it.
struct Decision<'a> {
    header: &'a Header,
    earlier: &'a [Record],
    record: &'a Record,
    server: Server,
    order: &'a Order,
    dice: &'a Dice,
}

/// The rule that judges a decision, a kind of evidence, and the records that contain it.
type Evidence = (&'static str, &'static str, Vec<Stamp>);

impl Decision<'_> {
    /// Returns each kind of evidence that the decision needed.
    fn evidence(&self) -> Vec<Evidence> {
        let me = self.server;
        let mut evidence = match self.record.event {
            Event::Proposal { term, .. } if self.follows_pre_vote() => {
                let pre_votes = self.find(&self.blocking(&self.in_step()[..1], false), |event| {
                    matches!(*event, Event::PreVoteConfirm { candidate_server_id: to, term: of, .. }
                        if (to, of) == (me, term))
                });
                vec![("E11", "pre-votes", pre_votes)]
            }
            Event::VoteConfirm { candidate_server_id: to, term, .. } if to != me => {
                let request = Event::VoteRequest { server_id: to, term };
                vec![("E2", "the request", self.find(&[to], |event| *event == request))]
            }
            Event::ProposalAccepted { term, .. } => {
                let votes = self.find(&self.blocking(&self.in_step()[..1], false), |event| {
                    matches!(*event, Event::VoteConfirm { candidate_server_id: to, term: of, .. }
                        if (to, of) == (me, term))
                });
                vec![("E4", "replies", self.arrivals(&votes)), ("E4", "votes", votes)]
            }
            Event::Send { kind: Kind::VoteRequest | Kind::VoteReply, term, votes_for, .. } => {
                let syncs = self.find(
                    &[me],
                    |event| matches!(*event, Event::Durable { term: of, .. } if of >= term),
                );
                votes_for.map(|_| ("D1", "a sync", syncs)).into_iter().collect()
            }
            Event::CoordCommit { term, index, .. } => self.evidence_of_commit(term, index),
            Event::ServerCommit { index, .. } => {
                let commits = self.find(&self.header.servers, |event| {
                    matches!(*event, Event::CoordCommit { index: other, .. } if other >= index)
                });
                vec![("L4", "the leader's commit", commits)]
            }
            Event::ReadPoint { .. } => self.evidence_of_read(),
            Event::ConfigEntry { ref voters, .. } => self.evidence_of_promotion(voters),
            Event::Logged { .. } if self.used_since_request().len() > 1 => {
                let entries = self
                    .find(&self.header.servers, |event| matches!(event, Event::ConfigEntry { .. }));
                vec![("M5", "the configuration", entries)]
            }
            _ => Vec::new(),
        };
        // The only voter needs nothing from other servers.
        evidence.retain(|(.., records)| !records.is_empty());
        evidence
    }

    fn evidence_of_commit(&self, term: u64, index: u64) -> Vec<Evidence> {
        // The step may have appended the next configuration first, unless that had to wait for this
        // commit.
        let mut configurations = self.in_step();
        let is_awaited = |record: &Record| {
            matches!(record.event, Event::ConfigEntry { index: other, .. } if other >= index)
                && record.server() == Some(self.server)
        };
        if self.earlier[..self.step_start()].iter().any(is_awaited) {
            configurations.truncate(1);
        }
        let syncs_of = |may_include_me| {
            self.find(&self.blocking(&configurations, may_include_me), |event| {
                matches!(*event, Event::Durable { last_index, last_term, .. }
                    if last_term == term && last_index >= index)
            })
        };
        let acknowledgements = self.arrivals(&syncs_of(false));
        vec![("L3", "syncs", syncs_of(true)), ("L3", "acknowledgements", acknowledgements)]
    }

    fn evidence_of_read(&self) -> Vec<Evidence> {
        let blocking = self.blocking(&self.used_since_request(), false);
        let mut replies = self.find(
            &[self.server],
            |event| matches!(event, Event::Recv { from, .. } if blocking.contains(from)),
        );
        replies.retain(|at| Some(*at) > self.record.cause);
        let commits = self.find(&[self.server], |event| event.action() == Action::CoordCommit);
        vec![("K4", "confirmations", replies), ("K4", "the leader's commits", commits)]
    }

    fn evidence_of_promotion(&self, voters: &[Server]) -> Vec<Evidence> {
        let is_leader = self.record.state.is_some_and(|state| state.leader_id == Some(self.server));
        let old = &self.in_step()[0];
        let promoted = voters.iter().filter(|server| is_leader && !old.is_voter(**server));
        let is_acknowledgement = |event: &Event| event.action() == Action::AppendConfirm;
        promoted
            .map(|server| ("M4", "acknowledgements", self.find(&[*server], is_acknowledgement)))
            .collect()
    }

    /// Returns the earlier records of these servers with a matching event.
    fn find(&self, servers: &[Server], is_match: impl Fn(&Event) -> bool) -> Vec<Stamp> {
        let is_found = |record: &&Record| {
            record.server().is_some_and(|server| servers.contains(&server))
                && is_match(&record.event)
        };
        self.earlier.iter().filter(is_found).map(|record| record.at).collect()
    }

    /// Returns the messages from which the deciding server could have learned of these records.
    fn arrivals(&self, records: &[Stamp]) -> Vec<Stamp> {
        let tells = |sent: Stamp| records.iter().any(|at| self.order.happens_before(*at, sent));
        let is_arrival = |record: &&Record| {
            record.server() == Some(self.server)
                && record.event.action() == Action::Recv
                && record.cause.is_some_and(tells)
        };
        self.earlier.iter().filter(is_arrival).map(|record| record.at).collect()
    }

    /// Returns a minimal set of servers without which none of the configurations has a quorum, or
    /// no servers if there is no such set.
    fn blocking(&self, configurations: &[Membership], may_include_me: bool) -> Vec<Server> {
        let has_quorum = |rest: &_| configurations.iter().any(|members| members.is_quorum(rest));
        let mut rest = BTreeSet::from_iter((!may_include_me).then_some(self.server));
        let mut undecided = self.header.servers.clone();
        let mut blocking = Vec::new();
        while !undecided.is_empty() && !has_quorum(&rest) {
            let server = self.dice.pick(&undecided);
            undecided.retain(|other| *other != server);
            if rest.insert(server) && has_quorum(&rest) {
                rest.remove(&server);
                blocking.push(server);
            }
        }
        blocking
    }

    /// Returns the position after the server's last record with a different state.
    fn step_start(&self) -> usize {
        let is_older = |record: &Record| {
            record.server() == Some(self.server)
                && record.state.is_some_and(|state| Some(state) != self.record.state)
        };
        self.earlier.iter().rposition(is_older).map_or(0, |position| position + 1)
    }

    fn follows_pre_vote(&self) -> bool {
        self.earlier[self.step_start()..].iter().any(|record| {
            record.server() == Some(self.server)
                && matches!(record.event, Event::Recv { kind: Kind::PreVoteReply, .. })
        })
    }

    fn in_step(&self) -> Vec<Membership> {
        self.used_since(self.step_start())
    }

    fn used_since_request(&self) -> Vec<Membership> {
        let before = self.earlier.iter().rposition(|record| Some(record.at) == self.record.cause);
        self.used_since(before.expect("an answer has a cause") + 1)
    }

    /// Returns the server's configuration before the record at `start`, and all later ones.
    fn used_since(&self, start: usize) -> Vec<Membership> {
        let mut used = vec![Membership::of(self.header.voters.clone())];
        for (position, record) in self.earlier.iter().enumerate() {
            if let Event::ConfigChange { voters, voters_outgoing, .. } = &record.event
                && record.server() == Some(self.server)
            {
                if position < start {
                    used.clear();
                }
                used.push(Membership::of(voters_outgoing.clone()).joint(voters.clone()));
            }
        }
        used
    }
}
