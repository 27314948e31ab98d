//! Support for nodes whose code runs in another process, while their tasks are scheduled here.

use crate::executor::TaskId;
use crate::incarnation::Incarnation;
use crate::sim::Sim;
use crate::turn;
use crate::world::World;
use labrpc::LocalBoxFuture;
use labrpc::schema::Node;
use std::rc::Rc;
use std::task::Waker;

/// One incarnation of such a node.
pub struct ExternalNode {
    world: Rc<World>,
    incarnation: Incarnation,
}

/// A task that does not run before it is woken.
pub struct IdleTask {
    id: TaskId,
    waker: Waker,
}

impl IdleTask {
    /// Returns the task's waker.
    pub fn waker(&self) -> &Waker {
        &self.waker
    }
}

impl Sim {
    /// Returns a node's latest incarnation, for code in another process.
    pub fn external_node(&self, node: Node) -> ExternalNode {
        ExternalNode { world: self.world.clone(), incarnation: self.world.nodes.incarnation(node) }
    }
}

impl ExternalNode {
    /// Returns the [keys](crate::Stream::from_key) of the random streams of the host and of
    /// `select!`. [`Options::equal_draws`](crate::Options::equal_draws) does not apply to them.
    pub fn stream_keys(&self) -> [u64; 2] {
        self.incarnation.stream_keys(self.world.seed)
    }

    /// Returns the number of the last record on the disk.
    pub fn last_written(&self) -> u64 {
        self.world.nodes.read(self.incarnation.node, |state| state.disk.last_written()).unwrap_or(0)
    }

    /// Returns false once the incarnation has ended.
    pub fn is_alive(&self) -> bool {
        self.incarnation.is_alive()
    }

    /// Returns whether code that runs now can affect the run.
    pub fn can_run(&self) -> bool {
        let is_in_turn = turn::current_turn().is_some() && !std::thread::panicking();
        is_in_turn && self.is_alive() && !turn::is_down()
    }

    /// Works like [`Sim::on_sync`].
    pub fn run<T>(&self, code: impl FnOnce() -> T) -> T {
        self.world.run_as(self.incarnation.node, code)
    }

    /// Returns whether the tasks that the running task wakes will run next. That is so if no other
    /// task is waiting for its turn, and nothing reacts to records, messages or writes. The first
    /// watcher of the trace is taken to be a judge, which only observes.
    pub fn runs_alone(&self) -> bool {
        let World { executor, trace, network, nodes, .. } = &*self.world;
        executor.is_idle()
            && trace.watcher_count() <= 1
            && network.interceptor.borrow().is_none()
            && nodes.read(self.incarnation.node, |state| state.disk.will_crash()) == Some(false)
    }

    /// Adds a task without waking it.
    pub fn add_task(&self, future: LocalBoxFuture<'static, ()>) -> IdleTask {
        let (id, waker) = self.world.executor.add(self.incarnation.clone(), future);
        IdleTask { id, waker }
    }

    /// Removes a task, which may be the running one.
    pub fn remove_task(&self, task: IdleTask) {
        self.world.executor.cancel(task.id);
    }
}
