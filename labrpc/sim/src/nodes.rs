//! Starts and crashes the nodes of a run, and tracks which services each one provides.

use crate::clock::Clock;
use crate::disk::{DiskHandle, SimDisk};
use crate::executor::Executor;
use crate::host::{RefusedCall, Runtime, SimHost, TokioNode};
use crate::incarnation::Incarnation;
use crate::random::Stream;
use crate::trace::Trace;
use crate::{panics, printed, turn};
use labrpc::schema::{Event, Node};
use labrpc::{Handler, Host, Recorder};
use raftlab_types::sorted::SortedMap;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) struct Nodes {
    seed: u64,
    /// See [`crate::Options::equal_draws`].
    equal_draws: u32,
    pub(crate) clock: Rc<Clock>,
    pub(crate) executor: Rc<Executor>,
    trace: Rc<Trace>,
    /// Records crashes.
    recorder: Recorder,
    states: RefCell<SortedMap<Node, NodeState>>,
    /// Whether any dead incarnation still has tasks to drop.
    has_dead_tasks: Cell<bool>,
    /// An unsupported tokio call made by a node or by the test, if any.
    pub(crate) refused_call: Rc<RefusedCall>,
    /// The tokio context of the test itself, which never crashes.
    pub(crate) test_context: Rc<TokioNode>,
}

/// The latest incarnation of a node, which may have ended.
pub(crate) struct NodeState {
    pub(crate) incarnation: Incarnation,
    pub(crate) recorder: Recorder,
    /// The incarnation's number in the trace. One that crashes before its first record leaves no
    /// gap.
    traced_number: u32,
    handlers: BTreeMap<&'static str, Rc<dyn Handler>>,
    pub(crate) disk: Rc<SimDisk>,
    tokio: Rc<TokioNode>,
}

impl Nodes {
    pub(crate) fn new(
        seed: u64,
        equal_draws: u32,
        executor: Rc<Executor>,
        trace: Rc<Trace>,
        recorder: Recorder,
    ) -> Rc<Self> {
        let clock = trace.clock.clone();
        let refused_call = Rc::<RefusedCall>::default();
        let incarnation = Incarnation::new(Node::Run, 1);
        let runtime = Runtime { clock: clock.clone(), executor: executor.clone(), incarnation };
        Rc::new(Nodes {
            seed,
            equal_draws,
            clock,
            executor,
            trace,
            recorder,
            states: RefCell::default(),
            has_dead_tasks: Cell::default(),
            test_context: Rc::new(TokioNode::new(runtime, seed, refused_call.clone())),
            refused_call,
        })
    }

    /// Starts the node's next incarnation.
    ///
    /// # Panics
    /// Panics if the node is already running.
    pub(crate) fn start(self: &Rc<Self>, node: Node) -> Rc<dyn Host> {
        assert!(!self.is_up(node), "{node} is already running");

        let previous = self.states.borrow_mut().remove(&node);
        let (number, traced_number, disk) = match previous {
            Some(previous) => {
                // The trace does not count an incarnation that recorded nothing.
                let mut traced_number = previous.traced_number;
                if previous.recorder.last().is_some() {
                    traced_number += 1;
                }
                (previous.incarnation.number + 1, traced_number, previous.disk)
            }
            None => (1, 1, self.new_disk(node)),
        };

        let incarnation = Incarnation::new(node, number);
        let [host_key, _] = incarnation.stream_keys(self.seed);
        let recorder = Recorder::new(self.trace.clone(), node, traced_number);
        let clock = self.clock.clone();
        let executor = self.executor.clone();
        let runtime = Runtime { clock, executor, incarnation: incarnation.clone() };
        let state = NodeState {
            incarnation: incarnation.clone(),
            recorder: recorder.clone(),
            traced_number,
            handlers: BTreeMap::new(),
            disk: disk.clone(),
            tokio: Rc::new(TokioNode::new(runtime.clone(), self.seed, self.refused_call.clone())),
        };
        self.states.borrow_mut().insert(node, state);

        Rc::new(SimHost {
            runtime,
            recorder,
            disk: Rc::new(DiskHandle { disk, incarnation }),
            rng: RefCell::new(Stream::from_key(host_key)),
            draws: Cell::new(0),
            seed: self.seed,
            equal_draws: self.equal_draws,
        })
    }

    fn new_disk(self: &Rc<Self>, node: Node) -> Rc<SimDisk> {
        // A weak reference, because the nodes own the disk.
        let nodes = Rc::downgrade(self);
        let crash = move || {
            if let Some(nodes) = nodes.upgrade() {
                nodes.crash(node, None);
            }
        };
        SimDisk::new(self.clock.clone(), self.seed, node, Box::new(crash))
    }

    /// Gives the node an empty disk.
    pub(crate) fn replace_disk(self: &Rc<Self>, node: Node) {
        if let Some(state) = self.states.borrow_mut().get_mut(&node) {
            state.disk = self.new_disk(node);
        }
    }

    /// Ends the node's incarnation immediately: from now on it sends, writes and records nothing.
    /// Its tasks are dropped later by [`Nodes::drop_dead_tasks`], because one of them may be
    /// running. Does nothing if the node is down.
    pub(crate) fn crash(&self, node: Node, records_to_keep: Option<u64>) {
        let mut states = self.states.borrow_mut();
        let Some(state) = states.get_mut(&node) else { return };
        if !state.incarnation.is_alive() {
            return;
        }

        state.incarnation.end();
        let last_record = state.recorder.last();
        state.recorder.close();
        let handlers = std::mem::take(&mut state.handlers);
        let disk = state.disk.clone();
        self.has_dead_tasks.set(true);
        // End any pause, so that it does not hold up the next incarnation.
        self.executor.resume(node);

        // Drop the handlers. Release the states first, because a destructor may access a node.
        drop(states);
        if turn::current_node() == Some(node) {
            // The node's own code caused the crash. Silence the rest of its turn.
            printed::end_line();
            turn::set_down(true);
        }
        self.drop_while_down(|| panics::discard(handlers));

        disk.crash(records_to_keep);
        if let Some(server_id) = node.server() {
            // The crash happens after everything that the incarnation recorded, so its cause is the
            // last of those records.
            self.recorder.record(Event::Crash { server_id }, None, last_record);
        }
    }

    pub(crate) fn drop_dead_tasks(&self) {
        if self.has_dead_tasks.get() {
            self.has_dead_tasks.set(false);
            self.drop_while_down(|| self.executor.drop_dead_tasks());
        }
    }

    /// Drops tasks as a node that is down, so that their destructors record and start nothing.
    pub(crate) fn drop_while_down(&self, drop_tasks: impl FnOnce()) {
        let incarnation = Incarnation::never_started(Node::Run);
        let runtime = Runtime { incarnation, ..self.test_context.runtime.clone() };
        let previous_world =
            tokio::world::enter(Some(Rc::new(TokioNode::new(runtime, self.seed, Rc::default()))));
        let was_down = turn::set_down(true);
        drop_tasks();
        turn::set_down(was_down);
        tokio::world::enter(previous_world);
    }

    pub(crate) fn is_up(&self, node: Node) -> bool {
        self.read(node, |state| state.incarnation.is_alive()).unwrap_or(false)
    }

    /// Reads a node's state. Returns `None` if it was never started.
    pub(crate) fn read<T>(&self, node: Node, read: impl FnOnce(&NodeState) -> T) -> Option<T> {
        self.states.borrow().get(&node).map(read)
    }

    /// Registers a running node's handler for calls to `service`.
    pub(crate) fn serve(&self, node: Node, service: &'static str, handler: Rc<dyn Handler>) {
        let mut states = self.states.borrow_mut();
        if let Some(state) = states.get_mut(&node).filter(|state| state.incarnation.is_alive()) {
            let replaced = state.handlers.insert(service, handler);
            // A handler's destructor may access a node.
            drop(states);
            drop(replaced);
        }
    }

    /// Returns the handler for calls to `service` at this node, if the node is running and provides
    /// the service.
    pub(crate) fn handler(
        &self,
        node: Node,
        service: &'static str,
    ) -> Option<(Incarnation, Rc<dyn Handler>)> {
        let states = self.states.borrow();
        let state = states.get(&node).filter(|state| state.incarnation.is_alive())?;
        Some((state.incarnation.clone(), state.handlers.get(&service)?.clone()))
    }

    /// Returns the implementation of tokio's functions for this node's code.
    pub(crate) fn tokio(&self, node: Node) -> Rc<TokioNode> {
        self.read(node, |state| state.tokio.clone()).unwrap_or_else(|| self.test_context.clone())
    }

    /// Returns the node's latest incarnation, or a dead one if the node was never started.
    pub(crate) fn incarnation(&self, node: Node) -> Incarnation {
        if node == Node::Run {
            return self.test_context.runtime.incarnation.clone();
        }
        self.read(node, |state| state.incarnation.clone())
            .unwrap_or_else(|| Incarnation::never_started(node))
    }

    /// Removes all nodes. Handlers can hold calls that in turn hold the network, so the run's
    /// memory would otherwise leak.
    pub(crate) fn clear(&self) {
        let mut handlers = Vec::new();
        for state in self.states.take().values_mut() {
            state.incarnation.end();
            handlers.extend(std::mem::take(&mut state.handlers));
        }
        panics::discard(handlers);
    }
}
