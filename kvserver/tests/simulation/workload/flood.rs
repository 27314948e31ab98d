//! The end of some runs: the operator shrinks the history, bursts of large writes overrun it several
//! times, and the servers restart. A quiet watch and a busy one must outlast that.

use super::api::Api;
use super::cluster::{Cluster, failure, violated};
use super::hashes;
use super::lasting_watch::LastingWatch;
use futures::future::join_all;
use kv_cluster::StoreClient;
use kv_node::Settings;
use kv_store::{Keys, Read, Revision};
use kv_workload::{Client, Environment, Error};
use scenario::ScenarioResult;
use std::time::Duration;
use tokio::time::sleep;

const PREFIX: &str = "flood/";
/// The servers' settings differ. The cluster keeps the highest, which is closest to the default.
const HISTORY_BYTES: [u64; 2] = [256 << 10, 320 << 10];
const WRITERS: usize = 16;
const VALUE_BYTES: usize = 4 << 10;
/// This many bursts overrun the history.
const BURSTS: usize = 7;

/// The clients must have stopped.
pub(super) async fn maybe_flood(cluster: &Cluster) -> ScenarioResult {
    // A store with a quota would be full before its history is.
    if cluster.setup.ballast.is_some() || !cluster.world.dice.percent(25) {
        return Ok(());
    }
    cluster.audit().await?;
    let first = cluster.history.last();
    cluster.history.allow_compaction(Revision::MAX);
    restart_all(cluster, |settings| {
        settings.max_history_bytes = cluster.world.dice.pick(&HISTORY_BYTES);
        // Frequent notifications would hide that the quiet watch needs one.
        settings.etcd_progress_interval = Duration::from_secs(600);
    })
    .await?;
    // Let the leader change the limit.
    sleep(Duration::from_secs(2)).await;

    let story = async {
        write_bursts(cluster).await?;
        // A server that loses the limit in a restart must do so alone. Once all have lost it, the
        // leader sets it again.
        let machine = cluster.world.dice.pick(&cluster.member_machines());
        machine.stop().await;
        machine.start();
        cluster.await_all_members().await?;
        write_bursts(cluster).await?;
        hashes::compare(cluster).await?;
        restart_all(cluster, |_| {}).await
    };
    let busy = LastingWatch::new(cluster, PREFIX, cluster.member_machines());
    let quiet = LastingWatch::new(cluster, "quiet/", cluster.member_machines());
    quiet.outlast(busy.outlast(story)).await?;
    cluster.audit().await?;
    expect_compacted(cluster, first).await
}

async fn restart_all(cluster: &Cluster, change: impl Fn(&mut Settings)) -> ScenarioResult {
    for machine in cluster.member_machines() {
        machine.stop().await;
        change(&mut machine.settings.borrow_mut());
        machine.start();
        cluster.await_all_members().await?;
    }
    Ok(())
}

async fn write_bursts(cluster: &Cluster) -> ScenarioResult {
    let writers = [cluster.connect().await, cluster.connect().await];
    let reader = cluster.root(&cluster.addresses());
    cluster.note("bursts of large writes begin".to_owned());
    for burst in 0..BURSTS {
        let write = async |number: usize| {
            let value = format!("{burst}.{number}.{}", "x".repeat(VALUE_BYTES));
            // The watches must agree with the history, whatever has become of a write.
            let _ = writers[number % 2].put(&format!("{PREFIX}{number}"), &value, 0).await;
        };
        join_all((0..WRITERS).map(write)).await;
        read_history(cluster, &reader).await?;
        cluster.pause_randomly(100).await;
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Gives the model the latest changes, before they are compacted.
async fn read_history(cluster: &Cluster, reader: &StoreClient) -> ScenarioResult {
    loop {
        let from = Some(cluster.history.last() + 1);
        let fetch = async || reader.events(&Keys::all(), from, 20).await;
        let events = cluster.retry("read the history", fetch).await?;
        if events.events.is_empty() {
            return Ok(());
        }
        cluster.history.extend(&events).map_err(violated)?;
    }
}

/// Checks that the lower limit has taken effect, without which the watches have proved nothing.
async fn expect_compacted(cluster: &Cluster, revision: Revision) -> ScenarioResult {
    let read = Read { revision: Some(revision), ..Read::of(Keys::One("probe".into())) };
    let attempt = async || {
        let api = Api::Native(cluster.root(&cluster.addresses()));
        match api.read(&read, kv_cluster::protocol::Consistency::Strong).await {
            Ok(_) => Ok(false),
            Err(Error::Compacted) => Ok(true),
            Err(error) => Err(format!("{error:?}")),
        }
    };
    if cluster.retry("read an old revision", attempt).await? {
        return Ok(());
    }
    let message = format!("Revision {revision} could be read after the history was overrun.");
    let at = cluster.note(message.clone());
    Err(failure(message, "It should have been compacted.", [at]))
}
