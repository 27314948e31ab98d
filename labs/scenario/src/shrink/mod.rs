//! Shrinking: finds the smallest run that still fails for the same reason.
//!
//! A [`Plan`] says what to leave out of a run: faults, message losses, clients and waiting time. A
//! failure's *key* identifies its cause, independently of servers and numbers.
//!
//! The search tries [`Plan`]s with the same seed. A plan is accepted if its run fails with the same
//! key and has no additional events. A rule violation is a failure in any run, but a scenario's
//! expectation may depend on a fault having occurred. So if the failure is an unmet expectation,
//! seeds that pass without the plan must also pass with it; if there are no such seeds, nothing is
//! removed. Rejected: relying on the key alone, because a test that waits for a new leader fails
//! immediately if the old one is not cut off.
//!
//! The search runs inside the test program, where one attempt takes a few milliseconds. Its budget
//! is measured in runs, so the result is the same on every machine. Rejected: one process per
//! attempt; a time limit.

mod ddmin;

pub use ddmin::ddmin;

use crate::judged_run::{RepeatPolicy, TracePolicy, run_and_judge};
use crate::line::{CauseKind, RunSize, RunVerdict, ShrunkLine};
use crate::reporting::{failure_key, judge};
use crate::running::run::run;
use crate::running::thread_plan;
use crate::scenario::Scenario;
use anyhow::{Context, bail};
use labrpc_sim::{FaultLog, Loss, Plan};
use std::collections::{BTreeMap, BTreeSet};

/// The values to try for [`Plan::wait_ms`].
const WAITS_MS: [u64; 9] = [10, 20, 50, 100, 200, 300, 500, 1_000, 2_000];
/// Number of control seeds, used when the failure is an unmet expectation. They pass without a plan
/// and must also pass with it.
const MAX_CONTROLS: usize = 3;
/// Number of seeds after the failing one to search for control seeds.
const CONTROL_SEEDS: u64 = 20;

/// Number of runs that [`failure_kind`] takes: it repeats the run to see that it is reproducible.
const RUNS_PER_CHECK: u64 = 2;

/// The result of one attempt.
#[derive(Clone)]
struct Attempt {
    /// The key of the failure. `None` if the run passed.
    key: Option<String>,
    message: String,
    events: u64,
    virtual_ns: u64,
    fault_log: FaultLog,
}

impl Attempt {
    fn size(&self) -> RunSize {
        RunSize {
            events: self.events,
            virtual_ns: self.virtual_ns,
            faults: self.fault_log.faults.len() as u64,
            losses: self.fault_log.losses.len() as u64,
            clients: clients(&self.fault_log).len() as u64,
        }
    }
}

/// Returns the clients that a plan may omit. In some scenarios, client 0 belongs to the kit.
fn clients(fault_log: &FaultLog) -> Vec<u32> {
    fault_log.clients.iter().copied().filter(|client| *client > 0).collect()
}

/// Shrinks the scenario's run for `seed`, and stops searching after `budget` runs. After each run,
/// `progress` receives the number of runs so far and the size of the smallest failing run.
///
/// # Errors
/// Returns an error if the run cannot be shrunk.
pub(crate) fn shrink(
    scenario: &Scenario,
    seed: u64,
    budget: u64,
    progress: &mut dyn FnMut(u64, RunSize),
) -> anyhow::Result<ShrunkLine> {
    let kind = failure_kind(scenario, seed)?;
    let Some(original) = try_plan(scenario, seed, &Plan::default()) else {
        bail!("cannot shrink {}: repeating the run with seed {seed} gave no result", scenario.name);
    };

    // Search for a smaller run. These kinds of failure are bugs under any plan; the others need
    // control seeds.
    let is_plan_independent = matches!(
        kind,
        CauseKind::Rule | CauseKind::Panic | CauseKind::Misused | CauseKind::Livelock
    );
    let mut search = Search {
        scenario,
        seed,
        controls: Vec::new(),
        budget,
        // Count the check and the original run above.
        runs: RUNS_PER_CHECK + 1,
        cache: BTreeMap::new(),
        plan: Plan::default(),
        best: original.clone(),
        original_events: original.events,
        progress,
    };
    let mut note = None;
    if !is_plan_independent {
        search.find_controls();
    }
    if is_plan_independent || !search.controls.is_empty() {
        search.reduce();
    } else if search.runs < budget {
        note = Some(explain_missing_controls(scenario, seed));
    }

    // Check that the smallest run is reproducible.
    let Search { plan, best, runs, .. } = search;
    thread_plan::with_plan(&plan, None, || failure_kind(scenario, seed))
        .context("cannot repeat the shrunk run")?;

    let mut faults = best.fault_log.faults.clone();
    faults.extend(best.fault_log.losses.iter().map(Loss::as_fault));
    faults.sort_by_key(|fault| fault.t_ns);
    Ok(ShrunkLine {
        scenario: scenario.name.to_owned(),
        seed,
        key: original.key.clone().unwrap_or_default(),
        sentence: best.message.clone(),
        before: original.size(),
        after: best.size(),
        plan,
        faults,
        runs: runs + RUNS_PER_CHECK,
        exhausted: runs >= budget,
        note,
    })
}

fn explain_missing_controls(scenario: &Scenario, seed: u64) -> String {
    let reason = if scenario.seeded {
        format!("none of the {CONTROL_SEEDS} seeds after {seed} passes")
    } else {
        "this test has no other seeds".to_owned()
    };
    format!(
        "The run failed a scenario-specific expectation that might not apply to a smaller run. \
         Checking whether it applies requires a passing seed, but {reason}."
    )
}

/// Returns the kind of failure if the run can be shrunk.
fn failure_kind(scenario: &Scenario, seed: u64) -> anyhow::Result<CauseKind> {
    let name = scenario.name;
    let judged_run = run_and_judge(scenario, seed, RepeatPolicy::Failing, &TracePolicy::None);
    let cause = match (judged_run.verdict, judged_run.cause) {
        (RunVerdict::NotReproducible, _) => {
            bail!(
                "cannot shrink {name}: every run with seed {seed} is different. Run `cargo labs \
                 replay {name} {seed}` to find out why"
            );
        }
        (RunVerdict::Fail | RunVerdict::NotJudged, Some(cause)) => cause,
        _ => bail!("nothing to shrink: {name} passes with seed {seed}"),
    };

    match cause.kind {
        CauseKind::NotImplemented => {
            bail!("cannot shrink {name}: a function is not implemented yet: {}", cause.sentence)
        }
        CauseKind::Kit | CauseKind::Trace => {
            bail!("cannot shrink {name}: the kit itself failed: {}", cause.sentence)
        }
        CauseKind::Stuck => bail!(
            "cannot shrink {name}: the code gets stuck, so every attempt would leave another \
             thread blocked. {}",
            cause.sentence
        ),
        CauseKind::NotJudged => {
            bail!(
                "cannot shrink {name}: the run with seed {seed} could not be judged: {}",
                cause.sentence
            )
        }
        kind => Ok(kind),
    }
}

/// Runs the scenario once with this plan. Returns `None` if there is no run to judge.
fn try_plan(scenario: &Scenario, seed: u64, plan: &Plan) -> Option<Attempt> {
    let run = thread_plan::with_plan(plan, None, || run(scenario, seed)).ok()?;
    let failure = judge::failure(scenario, &run);
    Some(Attempt {
        key: failure.as_ref().map(failure_key::from_failure),
        message: failure.map_or_else(String::new, |failure| failure.message().to_owned()),
        events: run.records.len() as u64,
        virtual_ns: run.virtual_ns,
        fault_log: run.fault_log,
    })
}

struct Search<'a> {
    scenario: &'a Scenario,
    seed: u64,
    /// Seeds that pass without a plan, and must pass with every accepted plan.
    controls: Vec<u64>,
    budget: u64,
    runs: u64,
    /// The results of all plans tried so far; `None` for a rejected plan.
    cache: BTreeMap<Plan, Option<Attempt>>,
    /// The best plan so far. `best` is the result of its run.
    plan: Plan,
    best: Attempt,
    /// Number of events in the original run.
    original_events: u64,
    progress: &'a mut dyn FnMut(u64, RunSize),
}

impl Search<'_> {
    /// Fills in `controls` from the seeds after the failing one.
    fn find_controls(&mut self) {
        if !self.scenario.seeded {
            return;
        }
        for offset in 1..=CONTROL_SEEDS {
            let seed = self.seed.wrapping_add(offset);
            if self.passes(seed, &Plan::default()) {
                self.controls.push(seed);
            }
            if self.controls.len() == MAX_CONTROLS {
                break;
            }
        }
    }

    /// Keeps reducing the run until nothing changes or the budget is exhausted.
    fn reduce(&mut self) {
        loop {
            let before = self.plan.clone();
            self.adopt_if_accepted(Plan { prompt: true, ..self.plan.clone() });
            self.reduce_clients();
            self.reduce_faults();
            self.shorten_waits();
            self.reduce_losses();
            if self.plan == before || self.runs >= self.budget {
                break;
            }
        }
    }

    /// Makes idle the clients that are not needed to reproduce the failure.
    fn reduce_clients(&mut self) {
        let candidates = clients(&self.best.fault_log);
        let plan = self.plan.clone();
        let plan_with = |subset: &[u32]| {
            let idle_clients: BTreeSet<u32> =
                candidates.iter().copied().filter(|client| !subset.contains(client)).collect();
            Plan { idle_clients: &plan.idle_clients | &idle_clients, ..plan.clone() }
        };
        let subset = ddmin(&candidates, |subset| self.evaluate(&plan_with(subset)).is_some());
        self.adopt_if_accepted(plan_with(&subset));
    }

    fn reduce_faults(&mut self) {
        let numbers: Vec<u64> =
            self.best.fault_log.faults.iter().map(|fault| fault.number).collect();
        let plan = self.plan.clone();
        self.minimize(&numbers, |faults| Plan { faults: Some(faults), ..plan.clone() });
    }

    fn reduce_losses(&mut self) {
        let numbers: Vec<u64> = self.best.fault_log.losses.iter().map(|loss| loss.number).collect();
        let plan = self.plan.clone();
        self.minimize(&numbers, |losses| Plan { losses: Some(losses), ..plan.clone() });
    }

    /// Keeps only the faults or losses needed to reproduce the failure.
    fn minimize(&mut self, numbers: &[u64], plan_keeping: impl Fn(BTreeSet<u64>) -> Plan) {
        let plan_with = |subset: &[u64]| plan_keeping(subset.iter().copied().collect());
        // Faults that have no effect are numbered too, but are not listed, so the plan with all
        // listed faults must be tried first.
        if numbers.is_empty() || self.evaluate(&plan_with(numbers)).is_none() {
            return;
        }
        let subset = ddmin(numbers, |subset| self.evaluate(&plan_with(subset)).is_some());
        self.adopt_if_accepted(plan_with(&subset));
    }

    /// Adopts the shortest limit on waits that makes the run both shorter and smaller.
    fn shorten_waits(&mut self) {
        let max_wait_ms = self.plan.wait_ms.unwrap_or(u64::MAX);
        for wait_ms in WAITS_MS.into_iter().filter(|wait_ms| *wait_ms < max_wait_ms) {
            let plan = Plan { wait_ms: Some(wait_ms), ..self.plan.clone() };
            let attempt = self.evaluate(&plan);
            let best = &self.best;
            if attempt.is_some_and(|attempt| {
                attempt.virtual_ns < best.virtual_ns && attempt.events < best.events
            }) {
                self.adopt_if_accepted(plan);
                return;
            }
        }
    }

    /// Makes `plan` the best plan, unless [`Search::evaluate`] rejects it.
    fn adopt_if_accepted(&mut self, plan: Plan) {
        if let Some(attempt) = self.evaluate(&plan) {
            self.plan = plan;
            self.best = attempt;
        }
    }

    /// Returns the result of this plan, or `None` if it is rejected or the budget is used up.
    fn evaluate(&mut self, plan: &Plan) -> Option<Attempt> {
        if *plan == self.plan {
            return Some(self.best.clone());
        }
        if let Some(cached) = self.cache.get(plan) {
            return cached.clone();
        }

        let attempt = self.run(self.seed, plan)?;
        let is_same_failure =
            attempt.key == self.best.key && attempt.events <= self.original_events;
        let is_accepted = is_same_failure && self.controls_pass(plan);
        let result = if is_accepted { Some(attempt) } else { None };
        self.cache.insert(plan.clone(), result.clone());
        result
    }

    fn controls_pass(&mut self, plan: &Plan) -> bool {
        let controls = self.controls.clone();
        controls.into_iter().all(|seed| self.passes(seed, plan))
    }

    fn passes(&mut self, seed: u64, plan: &Plan) -> bool {
        self.run(seed, plan).is_some_and(|attempt| attempt.key.is_none())
    }

    fn run(&mut self, seed: u64, plan: &Plan) -> Option<Attempt> {
        if self.runs >= self.budget {
            return None;
        }
        self.runs += 1;
        (self.progress)(self.runs, self.best.size());
        try_plan(self.scenario, seed, plan)
    }
}
