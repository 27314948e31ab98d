//! The executor: runs the tasks of all nodes in the order in which they were woken.
//!
//! With a custom executor, a node is simply a set of tasks: a crash drops the set, and a deadlock
//! is a state in which nothing is scheduled. Nothing depends on tokio's internals. Rejected: a
//! paused tokio runtime, which only has millisecond resolution and does not expose its next timer;
//! turmoil, which is slow during idle periods.
//!
//! A paused node's tasks are held back. When the node resumes, they run in the order in which they
//! were woken, as in a process that was not scheduled for a while: messages have queued up, and
//! timers are late. Rejected: delaying only the node's messages, because its timers would then fire
//! on time.

use crate::incarnation::Incarnation;
use crate::{location, panics, turn};
use labrpc::LocalBoxFuture;
use labrpc::schema::Node;
use raftlab_types::sorted::SortedMap;
use std::backtrace::Backtrace;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};

struct Task {
    owner: Incarnation,
    /// `None` while the task is being polled.
    future: Option<(LocalBoxFuture<'static, ()>, Waker)>,
    /// What the task's `Waker` points to.
    wake_state: Arc<TaskWaker>,
}

#[derive(Default)]
pub(crate) struct Executor {
    tasks: RefCell<Slots>,
    ready: Arc<ReadyQueue>,
    paused: RefCell<SortedMap<Node, ()>>,
    /// Tasks of paused nodes that were woken, in order.
    woken_while_paused: RefCell<Vec<TaskId>>,
}

/// A task's slot, and a serial number that distinguishes it from the slot's other tasks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct TaskId {
    slot: usize,
    serial: u64,
}

#[derive(Default)]
struct Slots {
    slots: Vec<Option<Task>>,
    free_slots: Vec<usize>,
    spawn_count: u64,
}

impl Slots {
    /// Returns a task unless it has ended.
    fn get(&mut self, id: TaskId) -> Option<&mut Task> {
        self.slots[id.slot].as_mut().filter(|task| task.wake_state.id == id)
    }
}

/// The queue of woken tasks. Wakers must be `Send`, hence the locks, although only one thread uses
/// them.
#[derive(Default)]
struct ReadyQueue {
    queue: Mutex<VecDeque<TaskId>>,
    /// Whether to capture the next wake-up.
    capture: AtomicBool,
    captured: Mutex<Vec<WakeUp>>,
}

/// Maximum number of captured wake-ups.
const MAX_CAPTURED_WAKE_UPS: usize = 20;

/// The code that woke a task. Captured to explain a livelock.
struct WakeUp {
    node: Option<Node>,
    backtrace: Backtrace,
}

/// The node and the source location of a [`WakeUp`], as far as they are known.
#[derive(Clone, Default)]
pub(crate) struct WakeSource {
    pub(crate) node: Option<Node>,
    pub(crate) location: Option<String>,
}

impl ReadyQueue {
    fn queue(&self) -> MutexGuard<'_, VecDeque<TaskId>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn captured(&self) -> MutexGuard<'_, Vec<WakeUp>> {
        self.captured.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct TaskWaker {
    id: TaskId,
    queued: AtomicBool,
    ready: Arc<ReadyQueue>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // Only one thread wakes tasks, so the flags need no atomic swap.
        if self.queued.load(Ordering::Relaxed) {
            return;
        }
        self.queued.store(true, Ordering::Relaxed);

        let ready = &self.ready;
        if ready.capture.load(Ordering::Relaxed) {
            ready.capture.store(false, Ordering::Relaxed);
            let node = turn::current_node();
            ready.captured().push(WakeUp { node, backtrace: Backtrace::force_capture() });
        }
        ready.queue().push_back(self.id);
    }
}

/// A task that was taken out of the table to be polled.
pub(crate) struct RunningTask {
    pub(crate) node: Node,
    pub(crate) future: LocalBoxFuture<'static, ()>,
    pub(crate) waker: Waker,
    id: TaskId,
}

impl Executor {
    /// Adds a task and wakes it.
    pub(crate) fn spawn(&self, owner: Incarnation, future: LocalBoxFuture<'static, ()>) {
        let (_, waker) = self.add(owner, future);
        waker.wake();
    }

    /// Adds a task without waking it.
    pub(crate) fn add(
        &self,
        owner: Incarnation,
        future: LocalBoxFuture<'static, ()>,
    ) -> (TaskId, Waker) {
        let mut tasks = self.tasks.borrow_mut();
        let slot = match tasks.free_slots.pop() {
            Some(slot) => slot,
            None => {
                tasks.slots.push(None);
                tasks.slots.len() - 1
            }
        };

        tasks.spawn_count += 1;
        let id = TaskId { slot, serial: tasks.spawn_count };
        let wake_state =
            Arc::new(TaskWaker { id, queued: AtomicBool::new(false), ready: self.ready.clone() });
        let waker = Waker::from(wake_state.clone());
        tasks.slots[slot] = Some(Task { owner, future: Some((future, waker.clone())), wake_state });
        (id, waker)
    }

    /// Returns whether no task is waiting for its turn.
    pub(crate) fn is_idle(&self) -> bool {
        self.ready.queue().is_empty()
    }

    /// Removes and returns the next woken task that still exists.
    pub(crate) fn next(&self) -> Option<RunningTask> {
        loop {
            let id = self.ready.queue().pop_front()?;
            let mut tasks = self.tasks.borrow_mut();
            let Some(task) = tasks.get(id) else { continue };
            let node = task.owner.node;
            if self.paused.borrow().contains_key(&node) {
                // The task stays marked as queued, so that it is stored only once.
                self.woken_while_paused.borrow_mut().push(id);
                continue;
            }
            task.wake_state.queued.store(false, Ordering::Relaxed);
            if let Some((future, waker)) = task.future.take() {
                return Some(RunningTask { node, future, waker, id });
            }
        }
    }

    /// Stops running a node's tasks until [`Executor::resume`]. Returns false if it was already
    /// paused.
    pub(crate) fn pause(&self, node: Node) -> bool {
        let was_paused = self.paused.borrow_mut().insert(node, ()).is_some();
        !was_paused
    }

    /// Resumes a paused node's tasks. Returns false if it was not paused.
    pub(crate) fn resume(&self, node: Node) -> bool {
        let was_paused = self.paused.borrow_mut().remove(&node).is_some();
        if !was_paused {
            return false;
        }
        // Tasks of nodes that are still paused return to this list at their next turn.
        let woken = std::mem::take(&mut *self.woken_while_paused.borrow_mut());
        self.ready.queue().extend(woken);
        true
    }

    /// Puts a pending task back. Returns it instead if it was removed while running.
    pub(crate) fn put_back(&self, running: RunningTask) -> Option<RunningTask> {
        let mut tasks = self.tasks.borrow_mut();
        let Some(task) = tasks.get(running.id) else { return Some(running) };
        task.future = Some((running.future, running.waker));
        None
    }

    /// Removes a finished task.
    pub(crate) fn remove(&self, running: RunningTask) {
        self.cancel(running.id);
    }

    /// Removes a task, unless it has ended.
    pub(crate) fn cancel(&self, id: TaskId) {
        let mut tasks = self.tasks.borrow_mut();
        if tasks.get(id).is_some() {
            let task = tasks.slots[id.slot].take();
            tasks.free_slots.push(id.slot);
            drop(tasks);
            // Dropped only after the table is released, because a destructor may spawn tasks.
            drop(task);
        }
    }

    /// Drops the tasks of incarnations that have ended.
    pub(crate) fn drop_dead_tasks(&self) {
        self.drop_tasks(|owner| !owner.is_alive());
    }

    pub(crate) fn drop_all_tasks(&self) {
        self.drop_tasks(|_| true);
    }

    fn drop_tasks(&self, should_drop: impl Fn(&Incarnation) -> bool) {
        let mut dead_tasks = Vec::new();
        let mut tasks = self.tasks.borrow_mut();
        for slot in 0..tasks.slots.len() {
            let dead_task = tasks.slots[slot].take_if(|task| should_drop(&task.owner));
            if let Some(task) = dead_task {
                dead_tasks.push(task);
                tasks.free_slots.push(slot);
            }
        }

        // Release the table first, because a destructor may spawn tasks.
        drop(tasks);
        panics::discard(dead_tasks);
    }

    /// Captures which code wakes the next task, unless enough wake-ups have been captured.
    pub(crate) fn capture_wake_up(&self) {
        if self.ready.captured().len() < MAX_CAPTURED_WAKE_UPS {
            self.ready.capture.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the node and source location recorded by [`Executor::capture_wake_up`]. If student
    /// code and kit code wake each other, the student's location is preferred.
    pub(crate) fn take_wake_source(&self) -> WakeSource {
        let captured = std::mem::take(&mut *self.ready.captured());
        let mut sources = Vec::new();
        for WakeUp { node, backtrace } in &captured {
            sources.push(WakeSource { node: *node, location: location::find_location(backtrace) });
        }
        let student_code = sources
            .iter()
            .find(|source| source.location.as_deref().is_some_and(location::is_student_location));
        student_code.or(sources.first()).cloned().unwrap_or_default()
    }

    /// Returns the number of tasks per node.
    pub(crate) fn tasks_by_node(&self) -> SortedMap<Node, usize> {
        let mut counts = SortedMap::default();
        for task in self.tasks.borrow().slots.iter().flatten() {
            *counts.get_or_insert_with(task.owner.node, || 0) += 1;
        }
        counts
    }
}
