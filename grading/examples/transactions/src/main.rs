//! Runs one of nine servers over TCP, or a client that moves money from one shard to the other.

use std::time::Duration;
use transactions::Bank;

fn main() -> std::process::ExitCode {
    protocol::main_with_rules(transactions::start, transactions::rules(), async |node| {
        let bank = Bank::connect(&node);
        let transfer =
            async || bank.run(node.random(0..=u64::MAX), [(0, -10), (1, 10)].into()).await;
        for _ in 0..100 {
            if let Some(balances) = transfer().await {
                return println!("the balances were {balances:?}");
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        println!("the transfer has aborted 100 times");
    })
}
