//! Runs scenarios in a simulated world and judges their traces.

use crate::cluster::Cluster;
use crate::lone::SingleServerWorld;
use crate::setup::Setup;
use monitors::kv::Counts;
use raft::core::Durability;
use scenario::{Run, ScenarioFuture, ScenarioResult};
use std::future::Future;

/// Runs a scenario on a cluster of replicated servers.
pub fn simulate<F, T>(seed: u64, setup: Setup, main: F) -> Run
where
    F: FnOnce(Cluster) -> T + 'static,
    T: Future<Output = ScenarioResult> + 'static,
{
    simulate_boxed(seed, setup, Box::new(|cluster| Box::pin(main(cluster))))
}

fn simulate_boxed(
    seed: u64,
    setup: Setup,
    main: Box<dyn FnOnce(Cluster) -> ScenarioFuture>,
) -> Run {
    // K5 replays the whole log, which the trace lacks if the servers start from a snapshot.
    let exemptions: &[&str] = if setup.first_index > 0 { &["K5"] } else { &[] };
    let setting = setup.setting(seed, Durability::Real, exemptions);
    let counts = Counts::default();
    let observer = counts.clone();
    scenario::judged(
        setting,
        move |record| observer.count(record),
        move |sim| main(Cluster::start(sim, setup, counts)),
    )
}

/// Runs a scenario on the single server of lab 1. That server has no log, so the rule on committed
/// operations (K4) does not apply.
pub(crate) fn simulate_single_server<F, T>(seed: u64, setup: Setup, main: F) -> Run
where
    F: FnOnce(SingleServerWorld) -> T + 'static,
    T: Future<Output = ScenarioResult> + 'static,
{
    let setting = setup.setting(seed, Durability::Assumed, &["K4"]);
    let Counts { unanswered, .. } = Counts::default();
    let observer = unanswered.clone();
    scenario::judged(
        setting,
        move |record| observer.borrow_mut().observe(record),
        move |sim| main(SingleServerWorld::start(sim, unanswered)),
    )
}
