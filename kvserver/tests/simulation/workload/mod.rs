//! One scenario that does everything at random: `clients` use the store through both protocols
//! (`api`), and an `operator` changes the cluster, while the adversary attacks. `kv_workload`
//! checks every response. Afterwards, `leases` must end, `watches` must report progress and
//! outlast a `flood`, and `hashes` must agree.
//! `disasters` ends some runs by rebuilding the cluster.
//!
//! Each seed chooses its own settings, clients and faults, so that one kind does not hide the
//! effects of another.

mod api;
mod clients;
mod cluster;
mod compactions;
mod disasters;
mod flood;
mod hashes;
mod lasting_watch;
mod leases;
mod locks;
mod operator;
mod quota;
mod slow;
mod watches;

use crate::world::{HUNG, Phase, REPLAY_EXEMPTIONS, simulate_with_exemptions};
use adversary::{Adversary, Dice, Target};
use cluster::{Cluster, Setup, failure};
use futures::future::{join, join3};
use labrpc::schema::{Action, Node, Server};
use scenario::{Run, Scenario, ScenarioResult};
use std::io::Write;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const NAME: &str = "store_workload";

pub(crate) const SCENARIO: Scenario = Scenario {
    name: NAME,
    part: "store",
    sentence: "Clients and operators do everything at random, while the adversary attacks.",
    source: "the operators' manual",
    points: 0,
    rules: &[],
    seeded: true,
    run,
};

const ATTACKS: u32 = 3;
/// How long the cluster may take to accept a write once the faults have ended.
const MAX_OUTAGE: Duration = Duration::from_secs(15);

fn run(seed: u64) -> Run {
    let setup = Setup::draw(&Dice::new(seed, "setup"));
    let exemptions = if setup.replays_at_startup { REPLAY_EXEMPTIONS } else { &[] };
    simulate_with_exemptions(exemptions, NAME, seed, setup.size, async move |world| {
        let restarter = world.clone();
        let target = Target {
            groups: vec![(1..=setup.size + cluster::SPARE_MACHINES).map(Server).collect()],
            milestones: vec![
                Action::CoordElected,
                Action::CoordCommit,
                Action::LogWrite,
                Action::ConfigEntry,
                Action::ServerStart,
                Action::SnapshotWrite,
            ],
            election: Some(Action::CoordElected),
            restart: Some(Box::new(move |server| {
                if let Some(machine) = &restarter.machine(server.0) {
                    machine.start();
                }
            })),
            repeats: false,
        };
        let adversary = Adversary::new(&world.sim, target);
        adversary
            .clone()
            .supervise(Box::pin(run_workload(Cluster::new(world, adversary, setup))))
            .await
    })
}

async fn run_workload(cluster: Rc<Cluster>) -> ScenarioResult {
    let supervisor = tokio::spawn(supervise(cluster.clone()));
    cluster.create().await?;
    clients::start(&cluster);
    for _ in 0..ATTACKS {
        let duration_ms = cluster.adversary.attack();
        let attack = async {
            let fill = quota::fill(&cluster, duration_ms);
            let compact = compactions::compact_during_attack(&cluster, duration_ms);
            let ((), is_full, compaction_result) =
                join3(attack_machines(&cluster, duration_ms), fill, compact).await;
            compaction_result?;
            heal(&cluster, is_full).await
        };
        let (attack_result, operator_result) = join(attack, operator::run_task(&cluster)).await;
        attack_result.and(operator_result)?;
        cluster.await_all_members().await?;
        operator::inject_operator_error(&cluster).await?;
        cluster.audit().await?;
    }
    slow::maybe_inject_slow_fault(&cluster).await?;
    clients::stop(&cluster).await?;
    cluster.audit().await?;
    leases::await_expiry(&cluster).await?;
    watches::await_progress(&cluster).await?;
    flood::maybe_flood(&cluster).await?;
    hashes::compare(&cluster).await?;
    disasters::maybe_inject_disaster(&cluster).await?;
    supervisor.abort();
    Ok(())
}

/// Adds the faults that the adversary does not know: those of disks and clocks.
async fn attack_machines(cluster: &Cluster, duration_ms: u64) {
    let dice = &cluster.world.dice;
    let sim = &cluster.world.sim;
    let kinds = dice.sample(&[0, 0, 1, 2, 3], 0..=2);
    for _ in 0..6 {
        cluster.adversary.sleep_ms(duration_ms / 6).await;
        let machine = dice.pick(&cluster.world.machines());
        match kinds.get(dice.draw(0..=2) as usize) {
            Some(0) => machine.fail_at_write(dice.draw(1..=30)),
            Some(1) if sim.begin_fault("fill the disk of", &machine.node().to_string()) => {
                machine.disk.borrow().set_free_space(Some(dice.pick(&[0, 2_000, 50_000, 1 << 20])));
            }
            Some(2) => sim.set_clock(machine.node(), dice.pick(&[-86_400, -5, 5, 4_000])),
            Some(3) => {
                let slow = Duration::from_millis(dice.draw(50..=800));
                machine.delay_syncs(dice.pick(&[slow, slow, HUNG]));
            }
            _ => {}
        }
    }
}

/// Ends all faults, and waits for a write.
async fn heal(cluster: &Cluster, is_full: bool) -> ScenarioResult {
    for machine in cluster.world.machines() {
        machine.delay_syncs(Duration::ZERO);
        let disk = machine.disk.borrow();
        disk.set_free_space(None);
        if !disk.has_crashed() {
            disk.state().crash_at = u64::MAX;
        }
    }
    cluster.adversary.heal();
    if cluster.setup.ballast.is_some() {
        quota::repair(cluster, is_full).await?;
    }
    let healed_at = Instant::now();
    let at = cluster.world.note("all faults end".to_owned());
    if !cluster.accepts_write_within(&cluster.addresses(), MAX_OUTAGE).await {
        let seconds = MAX_OUTAGE.as_secs();
        let message =
            format!("The cluster accepted no write for {seconds} s after the faults had ended.");
        return Err(failure(message, "It should recover by itself.", [at]));
    }
    if let Some(path) = std::env::var_os("RAFTLAB_OUTAGES") {
        let (outage_ms, seed) = (healed_at.elapsed().as_millis(), cluster.world.sim.seed());
        let line = format!("{outage_ms} ms, seed {seed}{}\n", if is_full { ", full" } else { "" });
        let file = std::fs::File::options().create(true).append(true).open(path);
        file.and_then(|mut file| file.write_all(line.as_bytes()))
            .expect("RAFTLAB_OUTAGES names a writable file");
    }
    Ok(())
}

/// Restarts the servers that have failed or lost their power, as systemd and a UPS would.
async fn supervise(cluster: Rc<Cluster>) {
    loop {
        sleep(Duration::from_millis(400)).await;
        for machine in cluster.world.machines().into_iter().filter(|machine| !machine.is_up()) {
            let phase = machine.phase.borrow().clone();
            match phase {
                Phase::Failed(error)
                    if !["space", "cannot join"].iter().any(|cause| error.contains(cause)) =>
                {
                    let at = cluster.world.note(format!("{} has failed: {error}", machine.node()));
                    let message = format!("{} has failed: {error}.", machine.node());
                    return cluster.adversary.report(Err(failure(
                        message,
                        "It should keep running.",
                        [at],
                    )));
                }
                Phase::Failed(_) => machine.start(),
                _ if machine.disk.borrow().has_crashed() && cluster.is_in_service(&machine) => {
                    machine.start()
                }
                _ => {}
            }
        }
    }
}

/// Starts a client on a machine of its own.
fn spawn_client(
    cluster: &Cluster,
    number: u32,
    task: impl Future<Output = ScenarioResult> + 'static,
) {
    let node = Node::Client(number);
    if !cluster.world.sim.is_up(node) {
        cluster.world.sim.start(node);
    }
    cluster.adversary.spawn(node, "to use the store", Box::pin(task));
}
