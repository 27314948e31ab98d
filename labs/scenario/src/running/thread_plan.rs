//! Passes a [`Plan`] to the simulation through a thread-local, so that scenarios need not know
//! about it. A plan lists what to leave out of a run, such as faults and clients. Shrinking tries
//! plans to find a smaller run that still fails.
//!
//! The code that judges runs sets the plan of its own thread ([`with_plan`]). Each run's thread
//! receives a copy ([`set`]), which the simulated world reads. A thread without a plan uses the
//! default one, which changes nothing.

use labrpc_sim::Plan;
use std::cell::RefCell;

thread_local! {
    static PLAN: RefCell<Plan> = RefCell::default();
    /// The command that reproduces this thread's runs.
    static COMMAND: RefCell<Option<String>> = RefCell::default();
}

/// Calls `action` and applies the plan to every run that it starts. Reports show `command` as the
/// way to reproduce them.
pub(crate) fn with_plan<T>(plan: &Plan, command: Option<&str>, action: impl FnOnce() -> T) -> T {
    let previous_plan = PLAN.replace(plan.clone());
    let previous_command = COMMAND.replace(command.map(str::to_owned));
    let result = action();
    PLAN.set(previous_plan);
    COMMAND.set(previous_command);
    result
}

/// Returns the command that reproduces this thread's runs, if the seed alone is not enough.
pub(crate) fn command() -> Option<String> {
    COMMAND.with_borrow(Option::clone)
}

pub(crate) fn current() -> Plan {
    PLAN.with_borrow(Plan::clone)
}

pub(crate) fn set(plan: Plan) {
    PLAN.set(plan);
}
