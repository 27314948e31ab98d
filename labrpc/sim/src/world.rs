//! The world: everything that makes up a simulated run, and the loop that runs it.

use crate::clock::{Action, Clock};
use crate::executor::{Executor, RunningTask, WakeSource};
use crate::location::{file_and_line, find_location};
use crate::network::Network;
use crate::nodes::Nodes;
use crate::outcome::{Abort, Misuse, Outcome};
use crate::plan::{FaultCounter, Plan};
use crate::system::Machines;
use crate::trace::Trace;
use crate::{panics, printed, turn};
use labrpc::schema::Node;
use labrpc::{LocalBoxFuture, Recorder};
use std::cell::Cell;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

/// Maximum number of polls within one instant before the run counts as a livelock. A normal cluster
/// step takes a few dozen.
const MAX_POLLS_PER_INSTANT: u64 = 100_000;
/// Number of extra polls used to find out which code is waking the tasks.
const CAPTURED_POLLS: u64 = 100;

/// Settings for a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Whether to store the records. Disabled only to measure the cost of recording.
    pub record: bool,
    /// Whether to write vector clocks into the records. They are computed independently of the
    /// judge's clocks, and doing so is slow.
    pub clocks: bool,
    /// Virtual time after which the run ends with [`Abort::TimeUp`].
    pub limit: Duration,
    /// The first `equal_draws` random numbers are the same on all nodes: with a value of 1, every
    /// node's first timer is the same.
    pub equal_draws: u32,
    /// What is left out of the run.
    pub plan: Plan,
}

impl Default for Options {
    fn default() -> Self {
        let limit = Duration::from_secs(600);
        Options { record: true, clocks: false, limit, equal_draws: 0, plan: Plan::default() }
    }
}

pub(crate) struct World {
    pub(crate) seed: u64,
    limit: Duration,
    pub(crate) clock: Rc<Clock>,
    pub(crate) executor: Rc<Executor>,
    pub(crate) trace: Rc<Trace>,
    pub(crate) nodes: Rc<Nodes>,
    pub(crate) network: Rc<Network>,
    pub(crate) machines: Rc<Machines>,
    pub(crate) faults: Rc<FaultCounter>,
    /// Records node and link faults.
    pub(crate) fault_recorder: Recorder,
    /// Records the test's actions.
    pub(crate) test_recorder: Recorder,
    /// A misuse by a node's code while it was running during the test's turn.
    pending_misuse: Cell<Option<Abort>>,
}

impl World {
    pub(crate) fn new(seed: u64, options: Options) -> World {
        let Options { record, clocks, limit, equal_draws, plan } = options;
        let clock = Rc::<Clock>::default();
        let executor = Rc::<Executor>::default();
        let trace = Rc::new(Trace::new(clock.clone(), record, clocks));
        let fault_recorder = Recorder::new(trace.clone(), Node::Net, 1);
        let nodes =
            Nodes::new(seed, equal_draws, executor.clone(), trace.clone(), fault_recorder.clone());
        let faults = Rc::new(FaultCounter::new(clock.clone(), plan));
        World {
            seed,
            limit,
            test_recorder: Recorder::new(trace.clone(), Node::Run, 1),
            network: Rc::new(Network::new(
                seed,
                nodes.clone(),
                faults.clone(),
                fault_recorder.clone(),
            )),
            clock,
            executor,
            trace,
            nodes,
            faults,
            fault_recorder,
            machines: Rc::default(),
            pending_misuse: Cell::default(),
        }
    }

    /// Runs `main` as the test's task, together with the nodes, until the run ends.
    pub(crate) fn run(&self, main: LocalBoxFuture<'static, ()>) -> Outcome {
        let done = Rc::new(Cell::new(false));
        let done_flag = done.clone();
        self.nodes.test_context.runtime.spawn(Box::pin(async move {
            main.await;
            done_flag.set(true);
        }));

        let mut polls = 0;
        let mut next = None;
        // Each call gets a new cooperative budget. A task is found at the end of one call and
        // polled at the start of the next, so that it gets the whole budget.
        tokio::world::with_budgets(|| {
            if let Some(running) = next.take() {
                let outcome = self.run_task(running, &done, &mut polls);
                if outcome.is_some() {
                    return outcome;
                }
            }
            match self.next_task(&mut polls) {
                Ok(running) => next = Some(running),
                Err(outcome) => return Some(outcome),
            }
            None
        })
    }

    /// Returns the next task that can run, and advances the clock if there is none at this instant.
    /// `polls` counts the polls since the clock last advanced.
    fn next_task(&self, polls: &mut u64) -> Result<RunningTask, Outcome> {
        loop {
            if let Some(running) = self.executor.next() {
                return Ok(running);
            }
            let previous_ns = self.clock.now();
            match self.clock.next() {
                None => return Err(Outcome::Aborted(self.deadlock())),
                Some(_) if u128::from(self.clock.now()) > self.limit.as_nanos() => {
                    return Err(Outcome::Aborted(self.time_limit_abort()));
                }
                Some(Action::Wake(sleeper)) => sleeper.fire(),
                Some(Action::Ring(alarm)) => tokio::world::Alarm::ring(&alarm),
                Some(Action::Callback(action)) => action(),
            }
            if self.clock.now() > previous_ns {
                *polls = 0;
            }
        }
    }

    /// Polls a task. Returns the outcome if that ends the run.
    fn run_task(
        &self,
        running: RunningTask,
        done: &Cell<bool>,
        polls: &mut u64,
    ) -> Option<Outcome> {
        if let Some(abort) = self.poll(running) {
            return Some(Outcome::Aborted(abort));
        }
        if self.trace.stopped() {
            return Some(Outcome::Stopped);
        }
        if done.get() {
            return Some(Outcome::Completed);
        }
        self.nodes.drop_dead_tasks();

        // Too many polls at one instant are a livelock. Go on briefly to see what wakes the tasks.
        *polls += 1;
        if *polls > MAX_POLLS_PER_INSTANT {
            self.executor.capture_wake_up();
        }
        if *polls > MAX_POLLS_PER_INSTANT + CAPTURED_POLLS {
            return Some(Outcome::Aborted(self.livelock()));
        }
        None
    }

    /// Gives a task one turn. Returns why the run must end, if the task panics or misuses its
    /// thread.
    fn poll(&self, mut running: RunningTask) -> Option<Abort> {
        // Make the thread act as the task's node. Only the test itself may block it.
        let owner = running.node;
        let mut cx = Context::from_waker(&running.waker);
        let previous_world = tokio::world::enter(Some(self.nodes.tokio(owner)));
        turn::begin(owner, self.clock.now());
        self.use_wall_clock();
        labrpc_interpose::forbid_blocking(owner != Node::Run);

        let result = panics::catch(|| running.future.as_mut().poll(&mut cx));
        // The test may have assigned its turn to another node, whose code then panicked.
        let node = turn::current_node().unwrap_or(owner);

        // Restore the thread.
        labrpc_interpose::forbid_blocking(false);
        printed::end_line();
        turn::end();
        self.use_wall_clock();
        tokio::world::enter(previous_world);

        // Report a misuse first, because it may be the cause of a panic.
        if let Some(misuse) = self.pending_misuse.take().or_else(|| self.take_misuse(node)) {
            self.nodes.drop_while_down(|| panics::discard([running]));
            return Some(misuse);
        }

        match result {
            Ok(Poll::Pending) => {
                if let Some(crashed) = self.executor.put_back(running) {
                    self.nodes.drop_while_down(|| panics::discard([crashed]));
                }
            }
            Ok(Poll::Ready(())) => self.executor.remove(running),
            Err(panic) => return Some(panic.into_abort(node, self.clock.now())),
        }
        None
    }

    /// Runs `code` on behalf of `node`, within another node's turn.
    pub(crate) fn run_as<T>(&self, node: Node, code: impl FnOnce() -> T) -> T {
        let Some(previous) = turn::switch_node(node) else { return code() };
        let previous_world = tokio::world::enter(Some(self.nodes.tokio(node)));
        let was_down = turn::set_down(false);
        self.use_wall_clock();
        labrpc_interpose::forbid_blocking(true);

        let result = code();

        // Return the turn to the previous node. Keep the first misuse until the turn ends.
        labrpc_interpose::forbid_blocking(previous != Node::Run);
        printed::end_line();
        tokio::world::enter(previous_world);
        if let Some(report) = self.take_misuse(node) {
            let first = self.pending_misuse.take().unwrap_or(report);
            self.pending_misuse.set(Some(first));
        }
        turn::switch_node(previous);
        turn::set_down(was_down);
        self.use_wall_clock();
        result
    }

    /// Makes this thread's wall clock that of the node whose code is running.
    pub(crate) fn use_wall_clock(&self) {
        labrpc_interpose::set_clock_offset(self.machines.clock_offset());
    }

    /// Returns the misuse by the code that ran last, if any, and attributes it to `node`.
    fn take_misuse(&self, node: Node) -> Option<Abort> {
        let (what, place) = match self.nodes.refused_call.take() {
            Some((call, location)) => (Misuse::Tokio(call), Some(file_and_line(location))),
            None => {
                let (misuse, backtrace) = labrpc_interpose::take_misuse()?;
                (Misuse::Thread(misuse), find_location(&backtrace))
            }
        };
        Some(Abort::Misused { node, t_ns: self.clock.now(), what, place })
    }

    /// Breaks the reference cycles between tasks, handlers and the network.
    pub(crate) fn tear_down(&self) {
        self.nodes.drop_while_down(|| {
            self.executor.drop_all_tasks();
            self.nodes.clear();
        });
        self.network.interceptor.take();
        self.network.fifo.clear();
        self.clock.clear();
        labrpc::system::simulate(None);
    }

    fn format_time(&self) -> String {
        format!("{:.3} s", Duration::from_nanos(self.clock.now()).as_secs_f64())
    }

    fn deadlock(&self) -> Abort {
        let tasks = self.executor.tasks_by_node();
        let mut waiting = Vec::new();
        for &(node, count) in tasks.iter() {
            waiting.push(match node {
                Node::Run => "the test".to_owned(),
                _ if count == 1 => format!("{node} (1 task)"),
                _ => format!("{node} ({count} tasks)"),
            });
        }
        Abort::Deadlock(format!(
            "At {} the run is deadlocked: no timer is set, no message is in transit and no task \
             can run. Still waiting: {}.",
            self.format_time(),
            waiting.join(", "),
        ))
    }

    fn livelock(&self) -> Abort {
        let WakeSource { node, location } = self.executor.take_wake_source();
        let subject = node.map_or_else(|| "tasks".to_owned(), |node| format!("tasks of {node}"));
        let location = location.map_or_else(String::new, |location| format!(", at {location}"));
        Abort::Livelock(format!(
            "At {} {subject} were woken {MAX_POLLS_PER_INSTANT} times even though no time passed: \
             some code is polling in a loop instead of waiting for a message or a timer{location}.",
            self.format_time()
        ))
    }

    fn time_limit_abort(&self) -> Abort {
        Abort::TimeUp(format!(
            "The test did not finish within the run's limit of {} s of virtual time.",
            self.limit.as_secs()
        ))
    }
}
