//! The test's API for controlling nodes and time, and for inspecting the world. Fault injection and
//! healing are in `faults`.

use crate::intercept::{Handling, Message};
use crate::network::{Counters, Describe, SimWire};
use crate::outcome::Outcome;
use crate::plan::FaultLog;
use crate::printed;
use crate::random::Stream;
use crate::system::SimulatedSystem;
use crate::trace::FinishedTrace;
use crate::world::{Options, World};
use labrpc::schema::{Event, Node, Record};
use labrpc::{Handler, Host, LocalBoxFuture, Recorder, Wire};
use raftlab_types::sorted::SortedMap;
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

/// A simulated world. Clones refer to the same world.
#[derive(Clone)]
pub struct Sim {
    pub(crate) world: Rc<World>,
}

impl Sim {
    /// Creates a world without nodes, at time 0.
    pub fn new(seed: u64, options: Options) -> Self {
        Sim { world: Rc::new(World::new(seed, options)) }
    }

    /// Returns the seed.
    pub fn seed(&self) -> u64 {
        self.world.seed
    }

    /// Calls `watcher` with every record as it is created, after the earlier watchers. If it
    /// returns true, the run stops.
    pub fn watch(&self, watcher: impl FnMut(&Record) -> bool + 'static) {
        self.world.trace.watch(Box::new(watcher));
    }

    /// Calls `interceptor` with every message before it is sent. It returns `None` for those that
    /// are sent as usual.
    pub fn intercept(&self, interceptor: impl FnMut(&Message) -> Option<Handling> + 'static) {
        self.world.network.interceptor.replace(Some(Box::new(interceptor)));
    }

    /// Runs `main` as the test's own task, together with the world around it, until the run ends;
    /// then closes the trace. The world cannot run again.
    pub fn run(&self, main: impl Future<Output = ()> + 'static) -> (Outcome, FinishedTrace) {
        printed::start_capture(Some(self.world.fault_recorder.clone()));
        let outcome = self.world.run(Box::pin(main));
        printed::start_capture(None);

        // Close the trace with a RunEnd, even if a watcher has stopped the run.
        let completed = outcome == Outcome::Completed;
        let trace = &self.world.trace;
        trace.reopen();
        let end = Event::RunEnd { records: trace.len() as u64, completed };
        self.world.test_recorder.record(end, None, None);
        let finished = trace.finish();
        self.world.tear_down();
        (outcome, finished)
    }

    /// Returns the records of a stuck run, or `None` if it got stuck while accessing them.
    pub fn salvage(&self) -> Option<FinishedTrace> {
        printed::end_line();
        self.world.trace.salvage()
    }

    /// Returns the time since the start of the run.
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.world.clock.now())
    }

    /// Waits in virtual time, but no longer than the plan allows.
    pub async fn sleep(&self, duration: Duration) {
        let max_wait =
            self.world.faults.plan().wait_ms.map_or(Duration::MAX, Duration::from_millis);
        let due = self.now().saturating_add(duration.min(max_wait));
        self.world.clock.sleep_until(u64::try_from(due.as_nanos()).unwrap_or(u64::MAX)).await;
    }

    /// Like [`sleep`](Self::sleep), for a synchronous test that steps all servers itself.
    ///
    /// # Panics
    /// Panics if anything in the world is waiting for a time.
    pub fn advance(&self, duration: Duration) {
        self.world.clock.skip(duration.as_nanos() as u64);
        // Begin a new turn, because a turn has a fixed time.
        if let Some(node) = crate::turn::current_node() {
            crate::turn::end();
            crate::turn::begin(node, self.world.clock.now());
        }
    }

    /// Runs `code` on behalf of `node`, even though the test awaits it in its own task. A panic,
    /// blocking call or infinite loop is therefore attributed to the node, along with its location.
    /// Rejected: a separate task for each such call, which would finish later than the call and
    /// change every run.
    pub async fn on<T>(&self, node: Node, code: impl Future<Output = T>) -> T {
        let mut code = std::pin::pin!(code);
        std::future::poll_fn(|cx| self.world.run_as(node, || code.as_mut().poll(cx))).await
    }

    /// Works like [`on`](Self::on), for synchronous code.
    pub fn on_sync<T>(&self, node: Node, code: impl FnOnce() -> T) -> T {
        self.world.run_as(node, code)
    }

    /// Returns a stream of random numbers for the test, determined by the seed and the label.
    pub fn stream(&self, label: &str) -> Stream {
        Stream::new(self.world.seed, label)
    }

    /// Starts a node, or the next incarnation of one that is down.
    ///
    /// If the plan skipped the node's last crash, the node is still running even though the test
    /// assumes it is down. In that case, it crashes now and keeps everything it wrote. Rejected:
    /// refusing to start it; making every scenario check for this case.
    ///
    /// # Panics
    /// Panics if the node is running for any other reason, which is a bug in the test.
    pub fn start(&self, node: Node) -> Rc<dyn Host> {
        let World { nodes, faults, executor, .. } = &*self.world;
        if !faults.plan().is_default() && nodes.is_up(node) {
            nodes.crash(node, Some(u64::MAX));
            nodes.drop_dead_tasks();
        }
        let host = nodes.start(node);

        // Pause a client that the plan leaves out, so that its tasks do not run.
        if let Node::Client(number) = node {
            let is_planned = faults.try_start_client(number);
            if !is_planned {
                executor.pause(node);
            }
        }
        host
    }

    /// Lets the nodes use `labrpc::system` and `labrpc::tcp` until the run ends.
    pub fn enable_sockets(&self) {
        let system = SimulatedSystem {
            network: self.world.network.clone(),
            machines: self.world.machines.clone(),
        };
        labrpc::system::simulate(Some(Rc::new(system)));
    }

    /// Ends a node's incarnation because its program has exited. Unlike a crash, this is not a
    /// fault, and the node's own task may call it.
    pub fn exit(&self, node: Node) {
        self.world.nodes.incarnation(node).closes_sockets.set(Some(true));
        self.halt(node);
    }

    /// Starts a task that pauses and crashes with this node. Does nothing if the node is down.
    pub fn spawn(&self, node: Node, task: LocalBoxFuture<'static, ()>) {
        let incarnation = self.world.nodes.incarnation(node);
        if incarnation.is_alive() {
            self.world.executor.spawn(incarnation, task);
        }
    }

    /// Returns the number of tasks of each node that has any.
    pub fn tasks(&self) -> SortedMap<Node, usize> {
        self.world.executor.tasks_by_node()
    }

    /// Registers a running node's handler for calls to `service`.
    pub fn serve(&self, node: Node, service: &'static str, handler: Rc<dyn Handler>) {
        self.world.nodes.serve(node, service, handler);
    }

    /// Returns a connection from the current incarnation of `from` to a service on `to`.
    pub fn wire(
        &self,
        from: Node,
        to: Node,
        service: &'static str,
        describe: Describe,
    ) -> Rc<dyn Wire> {
        let World { nodes, network, .. } = &*self.world;
        let caller = nodes.incarnation(from);
        Rc::new(SimWire {
            network: network.clone(),
            caller,
            to,
            service,
            describe,
            traced_method: None,
        })
    }

    /// Like [`wire`](Self::wire), for calls of one method. Losses are recorded with its name and
    /// their cause.
    pub fn wire_for_method(
        &self,
        from: Node,
        to: Node,
        service: &'static str,
        method: &str,
    ) -> Rc<dyn Wire> {
        let World { nodes, network, .. } = &*self.world;
        let caller = nodes.incarnation(from);
        let traced_method = Some(method.into());
        Rc::new(SimWire {
            network: network.clone(),
            caller,
            to,
            service,
            describe: |_, _| None,
            traced_method,
        })
    }

    /// Returns the test's own recorder.
    pub fn controller(&self) -> Recorder {
        self.world.test_recorder.clone()
    }

    /// Returns the recorder of the node whose code is running, or else the test's. The code of a
    /// crashed node gets one that records nothing.
    pub fn current_recorder(&self) -> Recorder {
        if crate::turn::is_down() {
            let closed = Recorder::new(self.world.trace.clone(), Node::Run, 0);
            closed.close();
            return closed;
        }
        let recorder = crate::turn::current_node().and_then(|node| self.recorder(node));
        recorder.unwrap_or_else(|| self.controller())
    }

    /// Returns whether the node is running.
    pub fn is_up(&self, node: Node) -> bool {
        self.world.nodes.is_up(node)
    }

    /// Returns the number of crash points (writes and completed syncs) that the node's disk has
    /// passed.
    pub fn crash_points(&self, node: Node) -> u64 {
        self.world.nodes.read(node, |state| state.disk.crash_points()).unwrap_or(0)
    }

    /// Returns the faults and losses so far, and the clients that ran.
    pub fn fault_log(&self) -> FaultLog {
        self.world.faults.fault_log()
    }

    /// Returns the network traffic so far.
    pub fn counters(&self) -> Counters {
        self.world.network.counters()
    }

    /// Returns a node's request traffic to one service so far.
    pub fn sent_by(&self, node: Node, service: &'static str) -> Counters {
        self.world.network.sent_by(node, service)
    }

    /// Returns the recorder of a node's latest incarnation, for nodes that the test implements
    /// itself.
    pub fn recorder(&self, node: Node) -> Option<Recorder> {
        self.world.nodes.read(node, |state| state.recorder.clone())
    }
}
