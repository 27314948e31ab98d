//! The rules and the tests of transactions across shards.

use protocol::Node;
use protocol_sim::{Cluster, Model, Outcome, Rule, Test, Trace, Violation, event, linearizable};
use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::sleep;
use tracing::info;
use transactions::{Amounts, Bank, COORDINATOR, INITIAL_BALANCE, SHARDS};

const ACCOUNTS: u64 = 6;

fn main() -> ExitCode {
    let decided = |commit| event("Decided").with("commit", commit);
    let rules = vec![
        Rule::named("unanimity", "A transaction commits only if all its shards have prepared it.")
            .per(&["txn"])
            .check(check_unanimity),
        Rule::named("atomicity", "No transaction is decided both ways.")
            .per(&["txn"])
            .never_both(decided(true), decided(false)),
        Rule::named("durable-decision", "A shard acts only on a decision that is replicated.")
            .per(&["txn", "commit"])
            .only_after("Finished", "Decided"),
        Rule::named("termination", "A shard that prepares a transaction releases its locks again.")
            .per(&["txn", "shard"])
            .eventually("Prepared", "Finished"),
        Rule::named("progress", "Once the faults have ended, a transaction on its own commits.")
            .leads_to("Audit began", "Audit committed"),
        Rule::named("strict-serializability", "Each transaction takes effect at one instant.")
            .check(linearizable(Accounts::default())),
    ];
    let tests = vec![
        Test::new("transactions_01_faults", "The adversary attacks all groups.", faults),
        Test::new("transactions_02_leaders", "Each group loses its leader often.", leaders),
        Test::new("transactions_03_lost", "One server of each group is gone for good.", lost),
    ];
    protocol_sim::main(
        transactions::start,
        rules,
        tests.into_iter().map(|test| test.servers(9)).collect(),
    )
}

fn check_unanimity(trace: &Trace<'_>) -> Result<usize, Violation> {
    let mut checked = BTreeSet::new();
    for decision in trace.named("Decided") {
        let txn: u64 = decision.get("txn")?;
        if !decision.get::<bool>("commit")? || !checked.insert(txn) {
            continue;
        }
        let mut voters = BTreeSet::new();
        for vote in trace.named("Prepared").filter(|vote| trace.happened_before(vote, decision)) {
            if vote.get::<u64>("txn")? == txn {
                voters.insert(vote.get::<u8>("shard")?);
            }
        }
        let (votes, shards) = (voters.len(), decision.get::<usize>("shards")?);
        if votes < shards {
            let node = decision.node;
            let message = format!("{node} committed txn={txn} with {votes} of {shards} yes votes.");
            return Err(Violation::new(message).shown_by(decision, "a vote is missing"));
        }
    }
    Ok(checked.len())
}

/// All accounts on one machine. Transactions are strictly serializable if they are linearizable as
/// its operations.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Accounts(Amounts);

impl Model for Accounts {
    type Call = Amounts;
    type Output = Amounts;

    fn apply(&mut self, changes: &Amounts) -> Amounts {
        let change = |(account, amount): (&u8, &i64)| {
            let balance = self.0.entry(*account).or_insert(INITIAL_BALANCE);
            (*account, std::mem::replace(balance, *balance + amount))
        };
        changes.iter().map(change).collect()
    }
}

/// Runs a transaction, and returns whether it has committed.
async fn run(node: &Node, bank: &Bank, txn: u64, changes: Amounts) -> bool {
    let operation = async { bank.run(txn, &changes).await.map_or(Outcome::Failed, Outcome::Done) };
    node.record::<Accounts>(changes.clone(), operation).await != Outcome::Failed
}

/// Three clients transfer money and read balances while `faults` runs. Then one reads all accounts.
async fn run_clients(cluster: &Cluster, faults: impl Future<Output = ()>) {
    for first_txn in [100, 200, 300] {
        cluster.client(async move |node| {
            let bank = Bank::connect(&node);
            for txn in first_txn..first_txn + 20 {
                let from = node.random(0..=ACCOUNTS - 1);
                let to = (from + node.random(1..=ACCOUNTS - 1)) % ACCOUNTS;
                let amount = node.random(0..=90).saturating_sub(30) as i64;
                run(&node, &bank, txn, [(from as u8, -amount), (to as u8, amount)].into()).await;
                sleep(Duration::from_millis(node.random(0..=400))).await;
            }
        });
    }
    faults.await;
    cluster.client(async move |node| {
        info!("Audit began");
        let bank = Bank::connect(&node);
        for txn in 1000..1060 {
            if run(&node, &bank, txn, (0..ACCOUNTS as u8).map(|account| (account, 0)).collect()).await {
                return info!("Audit committed");
            }
            sleep(Duration::from_millis(500)).await;
        }
    });
}

async fn faults(cluster: Cluster) {
    let attacks = async {
        cluster.attack().await;
        cluster.attack().await;
    };
    run_clients(&cluster, attacks).await;
}

/// A paused leader goes on where it has stopped, although another one has taken over.
async fn leaders(cluster: Cluster) {
    let pauses = async {
        for round in 0..9 {
            let victims = [COORDINATOR, SHARDS[0], SHARDS[1]].map(|group| group[round % 3]);
            for victim in victims {
                cluster.sim.pause(victim);
            }
            cluster.sim.sleep(Duration::from_millis(1_200)).await;
            for victim in victims {
                cluster.sim.resume(victim);
            }
            cluster.sim.sleep(Duration::from_millis(300)).await;
        }
    };
    run_clients(&cluster, pauses).await;
}

async fn lost(cluster: Cluster) {
    let mut random = cluster.sim.stream("victims");
    let losses = async {
        for group in [COORDINATOR, SHARDS[0], SHARDS[1]] {
            cluster.sim.sleep(Duration::from_millis(random.draw(500..=1_500))).await;
            cluster.kill(group[random.draw(0..=2) as usize]);
        }
    };
    run_clients(&cluster, losses).await;
}
