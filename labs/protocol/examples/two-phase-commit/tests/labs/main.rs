//! The rules and the tests of two-phase commit.

use protocol::Server;
use protocol_sim::{Cluster, Model, Outcome, Rule, Test, Trace, Violation, event};
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::sleep;
use two_phase_commit::{COORDINATOR, INITIAL_BALANCE, Transfer};

fn main() -> ExitCode {
    let finished = |commit| event("Finished").with("commit", commit);
    let decided = |commit| event("Decision stored").with("commit", commit);
    let rules = vec![
        Rule::named("durable-vote", "A participant votes yes only after its vote is on disk.")
            .per(&["txn", "node"])
            .only_after(event("Voted").with("yes", true), "Vote stored"),
        Rule::named(
            "unanimity",
            "The coordinator commits only if both participants have voted yes.",
        )
        .per(&["txn"])
        .check(check_unanimity),
        Rule::named(
            "durable-decision",
            "A participant commits only after the coordinator has stored that decision.",
        )
        .per(&["txn"])
        .only_after(finished(true), decided(true)),
        Rule::named(
            "no-lone-abort",
            "After voting yes, a participant aborts only if the coordinator has decided so.",
        )
        .per(&["txn"])
        .only_after(finished(false), decided(false)),
        Rule::named("atomicity", "No transaction both commits and aborts.")
            .per(&["txn"])
            .never_both(decided(true), decided(false)),
        Rule::named(
            "termination",
            "A participant that has voted yes finishes the transaction, even after a crash.",
        )
        .per(&["txn", "node"])
        .eventually("Vote stored", "Finished"),
    ];
    let tests = vec![
        Test::new("commit_01_crashes", "The coordinator crashes again and again.", crashes)
            .servers(4)
            .points(40),
        Test::new(
            "commit_02_faults",
            "Clients transfer money while the adversary attacks.",
            faults,
        )
        .servers(4)
        .points(60),
        Test::new("commit_03_same_account", "An account pays itself.", same_account)
            .rules(Vec::new()),
    ];
    protocol_sim::main(two_phase_commit::start, rules, tests)
}

fn check_unanimity(trace: &Trace<'_>) -> Result<usize, Violation> {
    let mut commits = 0;
    for decision in trace.named("Decision stored") {
        let txn: u64 = decision.get("txn")?;
        let mut voters = BTreeSet::new();
        for vote in trace.named("Voted") {
            if vote.get::<u64>("txn")? == txn
                && vote.get("yes")?
                && trace.happened_before(vote, decision)
            {
                voters.insert(vote.node);
            }
        }
        if decision.get("commit")? {
            commits += 1;
            if voters.len() < 2 {
                let message =
                    format!("s1 committed txn={txn} with {} of 2 yes votes.", voters.len());
                return Err(Violation::new(message).shown_by(decision, "a vote is missing"));
            }
        }
    }
    Ok(commits)
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Bank(BTreeMap<u8, i64>);

#[derive(Clone, Copy, Debug)]
enum Call {
    /// From, to and the amount.
    Transfer(u8, u8, i64),
    Balance(u8),
}

impl Model for Bank {
    type Call = Call;
    type Output = Option<i64>;

    fn apply(&mut self, call: &Call) -> Option<i64> {
        let mut add = |account, amount| {
            let balance = self.0.entry(account).or_insert(INITIAL_BALANCE);
            *balance += amount;
            *balance
        };
        match *call {
            Call::Balance(account) => Some(add(account, 0)),
            Call::Transfer(from, to, amount) => {
                add(from, -amount);
                add(to, amount);
                None
            }
        }
    }
}

fn start_clients(cluster: &Cluster) {
    let history = cluster.history(Bank::default());
    for first_txn in [100, 200, 300] {
        let history = history.clone();
        cluster.client(async move |node| {
            for txn in first_txn..first_txn + 20 {
                let from = node.random(2..=4) as u8;
                let amount = node.random(1..=60) as i64;
                let to = (from - 1) % 3 + 2;
                let transfer = Transfer { from: Server(from), to: Server(to), amount };
                let run = async {
                    let is_committed = two_phase_commit::transfer(&node, txn, transfer).await;
                    if is_committed { Outcome::Done(None) } else { Outcome::Failed }
                };
                history.record(Call::Transfer(from, to, amount), run).await;
                let read = async {
                    Outcome::Done(Some(two_phase_commit::balance(&node, Server(to)).await))
                };
                history.record(Call::Balance(to), read).await;
                sleep(Duration::from_millis(node.random(0..=600))).await;
            }
        });
    }
}

async fn crashes(cluster: Cluster) {
    start_clients(&cluster);
    let mut random = cluster.sim.stream("crashes");
    for _ in 0..8 {
        let next_write = cluster.sim.crash_points(COORDINATOR.into()) + random.draw(1..=4);
        cluster.sim.crash_at_point(COORDINATOR.into(), next_write);
        cluster.sim.sleep(Duration::from_secs(1)).await;
        cluster.restart(COORDINATOR);
    }
}

async fn same_account(cluster: Cluster) {
    cluster.client(async |node| {
        for (txn, account, amount) in [(1, Server(2), 10), (2, Server(3), 2 * INITIAL_BALANCE)] {
            let transfer = Transfer { from: account, to: account, amount };
            two_phase_commit::transfer(&node, txn, transfer).await;
            assert_eq!(two_phase_commit::balance(&node, account).await, INITIAL_BALANCE);
        }
    });
}

async fn faults(cluster: Cluster) {
    start_clients(&cluster);
    cluster.attack().await;
    cluster.attack().await;
}
