//! Faults that make something slow or silent, rather than dead. Each comes alone, so progress and
//! health can be checked while it lasts.

use super::clients::PREFIX;
use super::cluster::{Cluster, failure};
use super::lasting_watch::LastingWatch;
use crate::world::{HUNG, Machine};
use kv_cluster::protocol::{Check, NodeStatus};
use kv_cluster::{NodeClient, Options, StoreClient};
use kv_store::Command;
use kv_store::auth::ROOT;
use kv_workload::put;
use labrpc::context;
use labrpc::schema::{Node, Stamp};
use labrpc_sim::Link;
use scenario::{Expectation, ScenarioResult};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a fault lasts.
const DURATION: Duration = Duration::from_secs(4);
/// The manual's limit for noticing that a disk hangs, plus a handover.
const DETECTION_TIME: Duration = Duration::from_secs(10);
/// How long a write may take, from connecting to its response.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// In some runs, injects one such fault into the healthy cluster.
pub(super) async fn maybe_inject_slow_fault(cluster: &Cluster) -> ScenarioResult {
    let dice = &cluster.world.dice;
    let machines = cluster.member_machines();
    if !dice.percent(35) || machines.len() < 3 {
        return Ok(());
    }
    let before =
        cluster.retry("find every server healthy", async || healthy_leader(cluster).await).await?;
    let leader = machines.iter().find(|machine| machine.settings.borrow().me == before.server);
    let victim =
        leader.filter(|_| dice.percent(40)).cloned().unwrap_or_else(|| dice.pick(&machines));

    let at = match dice.draw(0..=5) {
        0 | 1 => {
            // A watch that knows only this server must still be there when its disk has recovered.
            let watch = LastingWatch::new(cluster, PREFIX, vec![victim.clone()]);
            return watch.outlast(hang_disk(cluster, &victim)).await;
        }
        2 | 3 => slow_down_disks(cluster).await?,
        4 => move_clients_away(cluster).await?,
        _ => silence_connections(cluster, &victim).await?,
    };

    let problem = match healthy_leader(cluster).await {
        Ok(after) if after.term == before.term => None,
        Ok(after) => Some(format!("the term rose from {} to {}", before.term, after.term)),
        Err(problem) => Some(problem),
    };
    if let Some(problem) = problem {
        let message = format!("No server had failed, but {problem}.");
        return Err(failure(message, "The cluster should only have been slower.", [at]));
    }
    for machine in &machines {
        machine.delay_syncs(Duration::ZERO);
    }
    cluster.world.sim.links(&Link::reliable());
    Ok(())
}

fn client(cluster: &Cluster, addresses: Vec<String>) -> StoreClient {
    StoreClient::new(addresses, Options { timeout: WRITE_TIMEOUT, ..cluster.options(ROOT) })
}

async fn health(client: &StoreClient) -> Result<(NodeStatus, Vec<Check>), String> {
    let query = async |node: &NodeClient| {
        Ok((node.status(context()).await?, node.checks(context()).await?))
    };
    client.cluster.ask(query).await.map_err(|error| error.to_string())
}

/// Returns the leader's status if every member is ready.
async fn healthy_leader(cluster: &Cluster) -> Result<NodeStatus, String> {
    let mut leader = None;
    for address in cluster.addresses() {
        let (status, checks) = health(&client(cluster, vec![address])).await?;
        if let Some(check) = checks.iter().find(|check| check.problem.is_some() && !check.harmless)
        {
            return Err(format!("{} reported {check:?}", status.server));
        }
        if status.leader == Some(status.server) {
            leader = Some(status);
        }
    }
    leader.ok_or_else(|| "there was no leader".to_owned())
}

/// Writes with one new client after the other, each starting at the next address. None may fail.
async fn keep_writing(
    cluster: &Cluster,
    fault: String,
    mut addresses: Vec<String>,
    duration: Duration,
) -> Result<Stamp, Expectation> {
    let at = cluster.world.note(fault.clone());
    let end = Instant::now() + duration;
    while Instant::now() < end {
        let write = Command::Do(put("probe", "", 0));
        if let Err(error) = client(cluster, addresses.clone()).execute(&write).await {
            let message = format!("A write failed while {fault}: {error}.");
            return Err(failure(message, "It should only have been slower.", [at]));
        }
        addresses.rotate_left(1);
        sleep(Duration::from_millis(cluster.world.dice.draw(0..=1_000))).await;
    }
    Ok(at)
}

async fn slow_down_disks(cluster: &Cluster) -> Result<Stamp, Expectation> {
    let ms = cluster.world.dice.pick(&[400, 800, 800]);
    for machine in cluster.member_machines() {
        machine.delay_syncs(Duration::from_millis(ms));
    }
    keep_writing(cluster, format!("every sync took {ms} ms"), cluster.addresses(), DURATION).await
}

/// Changes the links between all clients and a server, in both directions.
fn change_client_links(cluster: &Cluster, machine: &Machine, change: impl Fn(&mut Link)) {
    for client in (1..=9).map(Node::Client).chain([Node::Run]) {
        cluster.world.sim.link(client, machine.node(), &change);
        cluster.world.sim.link(machine.node(), client, &change);
    }
}

async fn move_clients_away(cluster: &Cluster) -> Result<Stamp, Expectation> {
    let ms = cluster.world.dice.draw(100..=300);
    for machine in cluster.member_machines() {
        change_client_links(cluster, &machine, |link| {
            *link = Link::reliable().with_fixed_delay(ms)
        });
    }
    let fault = format!("the clients' round trips took {} ms", 2 * ms);
    keep_writing(cluster, fault, cluster.addresses(), DURATION).await
}

/// One server's clients hear nothing from it, and every server has clients that send nothing.
async fn silence_connections(cluster: &Cluster, victim: &Machine) -> Result<Stamp, Expectation> {
    let mut silent_sockets = Vec::new();
    for machine in cluster.member_machines() {
        let etcd = machine.settings.borrow().etcd.clone();
        for address in etcd.into_iter().chain([machine.address()]) {
            silent_sockets.push(labrpc::system::connect(&address).await);
        }
    }

    let mut addresses = cluster.addresses();
    addresses.sort_by_key(|address| *address != victim.address());
    change_client_links(cluster, victim, |link| link.cut = true);
    let fault = format!("the clients' connections to {} were silent", victim.node());
    let result = keep_writing(cluster, fault, addresses, DURATION).await;
    change_client_links(cluster, victim, |link| link.cut = false);
    result
}

async fn hang_disk(cluster: &Cluster, victim: &Machine) -> ScenarioResult {
    // Log in first: the simulation also delays the thread that verifies a password.
    let observer = client(cluster, vec![victim.address()]);
    cluster.retry("connect", async || health(&observer).await).await?;
    if !victim.delay_syncs(HUNG) {
        return Ok(());
    }

    let mut others = cluster.addresses();
    others.retain(|address| *address != victim.address());
    let fault = format!("the disk of {} hung", victim.node());
    let at = keep_writing(cluster, fault.clone(), others, DETECTION_TIME).await?;

    let problem = match health(&observer).await {
        Err(error) => format!("it did not respond: {error}"),
        Ok((_, checks)) if !checks.iter().any(|check| check.fails(Check::SYNC)) => {
            "its health checks did not report that".to_owned()
        }
        Ok((status, _)) if status.leader == Some(status.server) => "it still led".to_owned(),
        Ok(_) => {
            // Sometimes go on for longer than any allowance for a slow disk.
            sleep(Duration::from_secs(cluster.world.dice.pick(&[0, 0, 20]))).await;
            victim.delay_syncs(Duration::ZERO);
            return cluster.await_all_members().await;
        }
    };
    let message = format!("After {fault} for {} s, {problem}.", DETECTION_TIME.as_secs());
    Err(failure(message, "It should report the problem, and let another server lead.", [at]))
}
