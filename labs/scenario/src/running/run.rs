//! Runs a scenario once, on a new thread that is abandoned if the code gets stuck. The run inherits
//! the calling thread's plan, which lists the faults that shrinking leaves out.

use crate::external;
use crate::reporting::inspection::Inspection;
use crate::running::guard::{self, GuardError};
use crate::running::{output, thread_plan, world};
use crate::scenario::{Ending, Run, Scenario};
use labrpc_interpose::Stuck;
use std::sync::{PoisonError, RwLock};

/// Held for reading by normal runs, and for writing by a run that must execute alone.
static RUN_LOCK: RwLock<()> = RwLock::new(());

/// Runs the scenario once. If the run hits a real-time limit, it is retried alone, since concurrent
/// runs could have held a lock or kept the machine busy.
pub(crate) fn run(scenario: &Scenario, seed: u64) -> Result<Run, GuardError> {
    run_inspected(scenario, seed, None)
}

/// Like [`run`], and lets `inspection` read the fields of a server.
pub(crate) fn run_inspected(
    scenario: &Scenario,
    seed: u64,
    inspection: Option<&Inspection>,
) -> Result<Run, GuardError> {
    let read_guard = RUN_LOCK.read().unwrap_or_else(PoisonError::into_inner);
    let result = attempt(scenario, seed, Attempt::Concurrent, inspection.cloned());
    drop(read_guard);
    if !hit_real_time_limit(&result) {
        return result;
    }

    let _exclusive = RUN_LOCK.write().unwrap_or_else(PoisonError::into_inner);
    attempt(scenario, seed, Attempt::Alone, inspection.cloned())
}

fn hit_real_time_limit(run: &Result<Run, GuardError>) -> bool {
    match run {
        Err(GuardError::NoProgress(_)) => true,
        Err(GuardError::Stuck(stuck)) | Ok(Run { ending: Ending::Stuck(stuck), .. }) => {
            stuck.reason == Stuck::Lock
        }
        _ => false,
    }
}

/// The conditions of an attempt at a run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    /// Next to other runs. Its CPU time limit is lower once an infinite loop has been found.
    Concurrent,
    /// With no other runs, and with the full time limits.
    Alone,
}

fn attempt(
    scenario: &Scenario,
    seed: u64,
    conditions: Attempt,
    inspection: Option<Inspection>,
) -> Result<Run, GuardError> {
    // Read the settings that are thread-local, to pass them on to the run's thread.
    let plan = thread_plan::current();
    let is_repeating = output::is_repeating();
    let scenario = *scenario;
    let Scenario { name, rules, .. } = scenario;
    let full_limits = conditions == Attempt::Alone;
    guard::guard_run(scenario.name, seed, full_limits, move || {
        world::REQUIRED_RULES.set(Some(rules));
        world::CURRENT_SCENARIO.set(Some(name));
        thread_plan::set(plan);
        output::set_repeating(is_repeating);
        if let Some(inspection) = inspection {
            inspection.start();
        }
        let mut run = (scenario.run)(seed);
        external::review(&scenario, seed, &mut run);
        run
    })
}
