//! The tests of transactions across shards.

use protocol_sim::{Cluster, Rule, Test};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::sleep;
use tracing::info;
use transactions::{Bank, COORDINATOR, SHARDS};

const ACCOUNTS: u64 = 6;

fn main() -> ExitCode {
    let mut rules = transactions::rules();
    rules.push(
        Rule::named("progress", "Once the faults have ended, a transaction on its own commits.")
            .leads_to("Audit began", "Audit committed"),
    );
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

/// Three clients transfer money and read balances while `faults` runs. Then one reads all accounts.
async fn run_clients(cluster: &Cluster, faults: impl Future<Output = ()>) {
    for first_txn in [100, 200, 300] {
        cluster.client(async move |node| {
            let bank = Bank::connect(&node);
            for txn in first_txn..first_txn + 20 {
                let from = node.random(0..=ACCOUNTS - 1);
                let to = (from + node.random(1..=ACCOUNTS - 1)) % ACCOUNTS;
                let amount = node.random(0..=90).saturating_sub(30) as i64;
                bank.run(txn, [(from as u8, -amount), (to as u8, amount)].into()).await;
                sleep(Duration::from_millis(node.random(0..=400))).await;
            }
        });
    }
    faults.await;
    cluster.client(async move |node| {
        info!("Audit began");
        let bank = Bank::connect(&node);
        for txn in 1000..1060 {
            if bank
                .run(txn, (0..ACCOUNTS as u8).map(|account| (account, 0)).collect())
                .await
                .is_some()
            {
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
