//! The tests: `cargo labs run CRATE`.

use protocol_sim::{Cluster, Test};
use std::process::ExitCode;
use std::time::Duration;

fn main() -> ExitCode {
    let tests = vec![Test::new(
        "CRATE_01_faults",
        "A client broadcasts while the adversary attacks.",
        faults,
    )];
    protocol_sim::main(CRATE::start, CRATE::rules(), tests)
}

async fn faults(cluster: Cluster) {
    cluster.client(async |client| {
        for value in 1..=30 {
            CRATE::broadcast(&client, value).await;
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    });
    cluster.attack().await;
    cluster.attack().await;
}
