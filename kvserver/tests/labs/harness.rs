//! Runs scenarios in a simulated world and judges their traces.

use crate::cluster::{Cluster, Counts};
use crate::lone::LoneWorld;
use crate::setup::Setup;
use raft::core::Durability;
use scenario::{Run, ScenarioResult};
use std::future::Future;

/// Runs a scenario on a cluster of replicated servers.
pub(crate) fn simulate<F, T>(seed: u64, setup: Setup, main: F) -> Run
where
    F: FnOnce(Cluster) -> T + 'static,
    T: Future<Output = ScenarioResult>,
{
    let setting = setup.setting(seed, Durability::Real, &[]);
    let counts = Counts::default();
    let counting = counts.clone();
    scenario::judged(
        setting,
        move |record| counting.count(record),
        move |sim| {
            let cluster = Cluster::start(sim, setup, counts);
            async move { main(cluster).await }
        },
    )
}

/// Runs a scenario on the single server of lab 1. That server has no log, so the rule on committed operations (K4) does
/// not apply.
pub(crate) fn simulate_lone<F, T>(seed: u64, setup: Setup, main: F) -> Run
where
    F: FnOnce(LoneWorld) -> T + 'static,
    T: Future<Output = ScenarioResult>,
{
    let setting = setup.setting(seed, Durability::Assumed, &["K4"]);
    let Counts { unanswered, .. } = Counts::default();
    let observer = unanswered.clone();
    scenario::judged(
        setting,
        move |record| observer.borrow_mut().observe(record),
        move |sim| {
            let lone = LoneWorld::start(sim, unanswered);
            async move { main(lone).await }
        },
    )
}
