//! Runs a scenario in a simulated world, under the judge.

use crate::cluster::{Cluster, Tally};
use crate::setup::Setup;
use labrpc_sim::Sim;
use scenario::{Run, ScenarioResult};
use std::future::Future;
use std::rc::Rc;

/// Runs a scenario on a cluster of real servers.
pub(crate) fn simulate<F, T>(seed: u64, setup: Setup, main: F) -> Run
where
    F: FnOnce(Cluster) -> T + 'static,
    T: Future<Output = ScenarioResult>,
{
    let for_cluster = setup.clone();
    judged(seed, setup, move |sim, tally| async move { main(Cluster::start(sim, for_cluster, tally)).await })
}

/// Runs `main` in a simulated world without servers.
pub(crate) fn judged<F, T>(seed: u64, setup: Setup, main: F) -> Run
where
    F: FnOnce(Sim, Rc<Tally>) -> T + 'static,
    T: Future<Output = ScenarioResult>,
{
    let tally: Rc<Tally> = Rc::default();
    let counting = tally.clone();
    scenario::judged(setup.setting(seed), move |record| counting.observe(record), move |sim| main(sim, tally))
}
