//! Runs a scenario in a simulated world, with virtual time, network and disks. The *judge* checks
//! each record of the trace against the rules as it is recorded, and stops the run at the first
//! violation. Most scenarios run in this way.

use crate::reporting::inspection;
use crate::running::{early_end, guard, output, thread_plan, watchdog};
use crate::scenario::{Ending, Expectation, Run};
use labrpc_sim::{Link, Options, Outcome, Sim};
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use tracecheck::{End, Judge, UNGRADED_RULES, Violation};
use tracecheck_schema::{Event, Header, Record};

/// The result of a scenario's own code. An unmet expectation ends the run.
pub type ScenarioResult = Result<(), Expectation>;

/// The initial settings for a run.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The first line of the run's trace.
    pub header: Header,
    /// The initial behaviour of all links.
    pub link: Link,
    /// Simulation options.
    pub options: Options,
    /// Rules that do not apply here and are not checked.
    pub without: &'static [&'static str],
}

thread_local! {
    /// The rules that this thread's scenario must exercise. A bookkeeping rule, which checks that
    /// the code records a trace event, applies only if it is among them. Otherwise one forgotten
    /// event would cost nearly all points of a lab whose service works.
    pub(crate) static REQUIRED_RULES: Cell<Option<&'static [&'static str]>> = const { Cell::new(None) };
    pub(crate) static CURRENT_SCENARIO: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Returns the name of the scenario that this thread is running, for a `run` function that serves
/// several.
pub fn running() -> Option<&'static str> {
    CURRENT_SCENARIO.get()
}

/// Runs `main` in a world that a judge observes. `on_record` receives every record before the judge
/// does.
///
/// # Panics
/// Panics if something outlives its world, which is a bug in the kit.
pub fn judged<F, T>(setting: Setting, on_record: impl FnMut(&Record) + 'static, main: F) -> Run
where
    F: FnOnce(Sim) -> T + 'static,
    T: Future<Output = ScenarioResult> + 'static,
{
    judged_boxed(setting, Box::new(on_record), Box::new(|sim| Box::pin(main(sim))))
}

/// A running scenario. Functions that take it, instead of a generic future, are compiled once and
/// not once per scenario.
pub type ScenarioFuture = Pin<Box<dyn Future<Output = ScenarioResult>>>;

fn judged_boxed(
    setting: Setting,
    mut on_record: Box<dyn FnMut(&Record)>,
    main: Box<dyn FnOnce(Sim) -> ScenarioFuture>,
) -> Run {
    let Setting { header, link, options, without } = setting;
    let judge = Rc::new(RefCell::new(new_judge(&header, without)));
    let limit = options.limit.min(watchdog::max_virtual_time());
    let sim = Sim::new(header.run.seed, Options { plan: thread_plan::current(), limit, ..options });
    sim.links(&link);

    // The judge sees every record, and stops the run at the first violation.
    let violation: Rc<RefCell<Option<Violation>>> = Rc::default();
    let shared_judge = judge.clone();
    let shared_violation = violation.clone();
    let shared_header = header.clone();
    sim.watch(move |record: &Record| {
        on_record(record);
        inspection::observe(record);
        if let Event::Printed { by, line } = &record.event {
            output::show(&shared_header, record.t_ns, *by, line);
        }
        Judge::observe_shared(&shared_judge, record, &shared_violation)
    });

    // If the code under test gets stuck, the guard can still save the records.
    let rescue_sim = sim.clone();
    let rescue_judge = judge.clone();
    let rescue_header = header.clone();
    guard::set_rescue(move || salvage_run(&rescue_sim, &rescue_judge, rescue_header));

    // Run the scenario, and keep the expectation that it fails on, if any.
    let unmet: Rc<RefCell<Option<Expectation>>> = Rc::default();
    let main_sim = sim.clone();
    let unmet_slot = unmet.clone();
    let (outcome, recording) =
        sim.run(async move { *unmet_slot.borrow_mut() = main(main_sim).await.err() });
    guard::clear_rescue();

    // If a server's process has ended the run, that takes precedence over all but a violation.
    let ending = match early_end::take_ending() {
        Some(process_ending) if violation.borrow().is_none() => process_ending,
        _ => ending(outcome, violation.take(), unmet.take()),
    };
    let end = if matches!(ending, Ending::Completed) { End::Complete } else { End::Stopped };

    let counters = sim.counters();
    let fault_log = sim.fault_log();
    let virtual_ns = sim.now().as_nanos() as u64;
    drop(sim);
    let judge = Rc::into_inner(judge)
        .expect("the world has been dropped, and with it the watcher")
        .into_inner();
    Run {
        verdicts: judge.finish(end),
        header,
        records: recording.records,
        ending,
        virtual_ns,
        rpcs: counters.rpcs,
        bytes: counters.bytes,
        fault_log,
    }
}

fn new_judge(header: &Header, without: &[&'static str]) -> Judge {
    let mut judge = Judge::new(header);
    for id in UNGRADED_RULES.iter().chain(without) {
        judge = judge.without(id);
    }
    match REQUIRED_RULES.get() {
        Some(required) => judge.without_bookkeeping(required),
        None => judge,
    }
}

/// Maximum number of records saved from the instant at which a run got stuck.
const MAX_LAST_INSTANT_RECORDS: usize = 1_000;

/// Salvages the records of a stuck run. Returns `None` if the run got stuck while it was using
/// them.
fn salvage_run(sim: &Sim, judge: &RefCell<Judge>, header: Header) -> Option<Run> {
    let mut records = sim.salvage()?.records;
    // An infinite loop may have created millions of records.
    let last_instant_start =
        records.last().map_or(0, |last| records.partition_point(|record| record.t_ns < last.t_ns));
    records.truncate(last_instant_start + MAX_LAST_INSTANT_RECORDS);
    let judge = std::mem::replace(&mut *judge.try_borrow_mut().ok()?, Judge::new(&header));
    let counters = sim.counters();
    Some(Run {
        verdicts: judge.finish(End::Stopped),
        header,
        records,
        ending: Ending::Completed,
        virtual_ns: sim.now().as_nanos() as u64,
        rpcs: counters.rpcs,
        bytes: counters.bytes,
        fault_log: sim.fault_log(),
    })
}

fn ending(outcome: Outcome, violation: Option<Violation>, unmet: Option<Expectation>) -> Ending {
    match (outcome, violation, unmet) {
        (_, Some(violation), _) => Ending::Violation(violation),
        (Outcome::Completed, None, Some(unmet)) => Ending::Expectation(unmet),
        (Outcome::Completed, None, None) => Ending::Completed,
        (Outcome::Aborted(abort), None, _) => Ending::Aborted(abort),
        (Outcome::Stopped, None, _) => Ending::Expectation(crate::scenario::unmet(
            "the test",
            "The test's own watcher stopped the run.",
            "The function that is passed to `Sim::watch` should return false to let the run finish.",
            Vec::new(),
        )),
    }
}
