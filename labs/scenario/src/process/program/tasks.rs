//! The tasks of a program in its own process, and what they wait for. The proxy decides when they
//! run.
//!
//! This process is the *guest*. It handles one request of the proxy at a time, which is a *turn*,
//! and responds with the [`Action`]s that the code has taken.

use super::message::{Action, CallResult, ID_STEP, TaskId, WaitId};
use labrpc::LocalBoxFuture;
use labrpc_sim::{Refused, with_budget};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::panic::Location;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tokio::world::Alarm;

/// Maximum number of polls in one turn, so that the proxy's executor notices a livelock.
const MAX_POLLS: usize = 16;

thread_local! {
    /// Wakers must be `Send`, so they cannot hold a reference to this.
    static TASKS: Tasks = Tasks::default();
}

/// The state of the guest's executor.
#[derive(Default)]
pub(super) struct Tasks {
    /// Whether this process runs a program, as opposed to a Raft core.
    pub(super) is_started: Cell<bool>,
    /// The virtual time of this turn.
    pub(super) now: Cell<Duration>,
    /// What the code has done in this turn.
    pub(super) actions: RefCell<Vec<Action>>,
    /// Whether this turn may also poll the tasks that it wakes.
    pub(super) may_continue: Cell<bool>,
    /// The last ID of a spawned task or a wait.
    last_id: Cell<u64>,
    tasks: RefCell<BTreeMap<TaskId, Task>>,
    /// The task that is being polled, or was polled last.
    pub(super) current_task: Cell<TaskId>,
    /// The task that the proxy has already woken for the wait that is being completed.
    woken_by_proxy: Cell<Option<TaskId>>,
    waits: RefCell<BTreeMap<WaitId, WaitState>>,
    /// The timers behind `tokio::time`, each with its wait. Dropping a timer does not notify this
    /// executor, so [`Tasks::drop_unused_alarms`] looks for dropped ones.
    alarms: RefCell<Vec<PendingAlarm>>,
    /// A task that does nothing and never finishes. There is only one, because tests count tasks.
    placeholder: OnceCell<TaskId>,
    /// The first call to a tokio function that cannot be simulated.
    pub(super) refused_call: Cell<Option<(Refused, &'static Location<'static>)>>,
}

struct PendingAlarm {
    alarm: Weak<Alarm>,
    /// Dropping it cancels the sleep.
    _sleep: Wait,
}

/// What started a task.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The code has spawned it.
    Spawned,
    /// It handles a request from the network.
    Handler,
    /// The scenario awaits it, in a task that does other things too.
    Function,
}

/// The result of polling a task.
#[derive(PartialEq, Eq)]
enum Polled {
    Pending,
    Finished,
    /// A handler has finished. This ends the turn, because the network sends the response before
    /// the next task runs.
    Responded,
}

struct Task {
    kind: Kind,
    /// `None` while the task is being polled.
    future: Option<LocalBoxFuture<'static, Vec<u8>>>,
    waker: Waker,
    /// Whether it has been woken since it was last polled.
    is_woken: bool,
}

#[derive(Default)]
struct WaitState {
    is_complete: bool,
    result: Option<CallResult>,
    waiter: Option<Waiter>,
}

/// The task that last polled a wait.
struct Waiter {
    task: TaskId,
    waker: Waker,
}

pub(super) fn with<T>(action: impl FnOnce(&Tasks) -> T) -> T {
    TASKS.with(action)
}

/// Adds an action to this turn's response.
pub(super) fn act(action: Action) {
    TASKS.with(|tasks| tasks.actions.borrow_mut().push(action));
}

impl Tasks {
    /// Returns the next even ID. The odd ones are the proxy's.
    fn new_id(&self) -> u64 {
        self.last_id.set(self.last_id.get() + ID_STEP);
        self.last_id.get()
    }

    pub(super) fn add_task(
        &self,
        id: TaskId,
        kind: Kind,
        future: LocalBoxFuture<'static, Vec<u8>>,
    ) {
        let waker = Waker::from(Arc::new(TaskWaker(id)));
        let task = Task { kind, future: Some(future), waker, is_woken: false };
        self.tasks.borrow_mut().insert(id, task);
    }

    pub(super) fn add_spawned(&self, future: LocalBoxFuture<'static, ()>) -> TaskId {
        let id = self.new_id();
        let without_result = async {
            future.await;
            Vec::new()
        };
        self.add_task(id, Kind::Spawned, Box::pin(without_result));
        act(Action::Spawn(id));
        id
    }

    /// Asks the proxy to schedule a task, unless it is scheduled already.
    pub(super) fn wake(&self, id: TaskId) {
        if self.woken_by_proxy.get() == Some(id) {
            return;
        }
        if let Some(task) = self.tasks.borrow_mut().get_mut(&id)
            && !task.is_woken
        {
            task.is_woken = true;
            act(Action::Wake(id));
        }
    }

    /// Polls a task and, if the proxy allows it, the tasks that are woken, as its executor would.
    pub(super) fn run(&self, id: TaskId) {
        if self.poll(id) == Polled::Responded {
            return;
        }

        // Poll the woken tasks in the order in which they were woken.
        for _ in 1..MAX_POLLS {
            if !self.may_continue.get() {
                return;
            }
            let Some((position, woken_id)) = self.first_wake_up() else { return };

            // Leave a function to the proxy, which must also run the rest of the scenario's task.
            if self.kind_of(woken_id) == Some(Kind::Function) {
                return;
            }

            // Remove the wake-up once it is handled. That of a finished handler stays, so that the
            // proxy's task picks up the response.
            if self.poll(woken_id) == Polled::Responded {
                return;
            }
            self.actions.borrow_mut().remove(position);
        }
    }

    fn kind_of(&self, id: TaskId) -> Option<Kind> {
        self.tasks.borrow().get(&id).map(|task| task.kind)
    }

    /// Returns the position of the first [`Action::Wake`] in this turn's actions, and its task.
    fn first_wake_up(&self) -> Option<(usize, TaskId)> {
        for (position, action) in self.actions.borrow().iter().enumerate() {
            if let Action::Wake(id) = action {
                return Some((position, *id));
            }
        }
        None
    }

    fn poll(&self, id: TaskId) -> Polled {
        // Take the future out of the table, because polling it can add and wake tasks.
        let mut tasks = self.tasks.borrow_mut();
        let Some(task) = tasks.get_mut(&id) else { return Polled::Pending };
        task.is_woken = false;
        let Some(mut future) = task.future.take() else { return Polled::Pending };
        let waker = task.waker.clone();
        let kind = task.kind;
        drop(tasks);

        self.current_task.set(id);
        let poll = with_budget(|| future.as_mut().poll(&mut Context::from_waker(&waker)));
        if let Poll::Ready(result) = poll {
            act(Action::Finish(id, result));
            drop(future);
            self.remove_task(id);
            return if kind == Kind::Handler { Polled::Responded } else { Polled::Finished };
        }

        if let Some(task) = self.tasks.borrow_mut().get_mut(&id) {
            task.future = Some(future);
        }
        Polled::Pending
    }

    /// Drops a task that has finished or was cancelled.
    pub(super) fn remove_task(&self, id: TaskId) {
        // Drop it after the table is released, because its destructors can use the table.
        let task = self.tasks.borrow_mut().remove(&id);
        drop(task);
        self.drop_unused_alarms();
        self.hand_over_waits(id);
    }

    /// Hands a removed task's waits to the placeholder. Their futures have moved to other tasks,
    /// which need not poll them again before they complete, and the proxy needs some task to wake.
    fn hand_over_waits(&self, id: TaskId) {
        for (wait, state) in self.waits.borrow_mut().iter_mut() {
            if let Some(waiter) = &mut state.waiter
                && waiter.task == id
            {
                waiter.task = self.placeholder();
                act(Action::Await(*wait, waiter.task));
            }
        }
    }

    fn placeholder(&self) -> TaskId {
        *self.placeholder.get_or_init(|| self.add_spawned(Box::pin(std::future::pending())))
    }

    /// Starts a sleep that rings `alarm` when it ends.
    pub(super) fn set_alarm(&self, until: Duration, alarm: Weak<Alarm>) {
        let mut wait = Wait::start(|id| Action::Sleep { id, until });

        // Poll it once to register the waker. It cannot be complete yet.
        let waker = Waker::from(Arc::new(AlarmWaker(alarm.clone())));
        let _ = Pin::new(&mut wait).poll(&mut Context::from_waker(&waker));
        self.alarms.borrow_mut().push(PendingAlarm { alarm, _sleep: wait });
    }

    pub(super) fn drop_unused_alarms(&self) {
        self.alarms.borrow_mut().retain(|pending| pending.alarm.strong_count() > 0);
    }

    /// Completes a wait that the proxy has reported, and wakes its waiter.
    pub(super) fn complete(&self, id: WaitId, result: Option<CallResult>) {
        let mut waits = self.waits.borrow_mut();
        let Some(state) = waits.get_mut(&id) else { return };
        state.is_complete = true;
        state.result = result;
        let waiter = state.waiter.take();
        drop(waits);

        // The proxy has scheduled the task already. Its waker must still run, because it may belong
        // to an alarm or to a combinator such as `FuturesUnordered`.
        if let Some(Waiter { task, waker }) = waiter {
            self.woken_by_proxy.set(Some(task));
            waker.wake();
            self.woken_by_proxy.set(None);
        }
    }
}

struct AlarmWaker(Weak<Alarm>);

impl Wake for AlarmWaker {
    fn wake(self: Arc<Self>) {
        Alarm::ring(&self.0);
    }
}

struct TaskWaker(TaskId);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        TASKS.with(|tasks| tasks.wake(self.0));
    }
}

/// A sleep, a sync or a call, which completes when the proxy reports it. Only calls have a result.
pub(super) struct Wait(WaitId);

impl Wait {
    pub(super) fn id(&self) -> WaitId {
        self.0
    }

    pub(super) fn start(action: impl FnOnce(WaitId) -> Action) -> Wait {
        TASKS.with(|tasks| {
            let id = tasks.new_id();
            tasks.waits.borrow_mut().insert(id, WaitState::default());
            act(action(id));
            Wait(id)
        })
    }
}

impl Future for Wait {
    type Output = Option<CallResult>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        TASKS.with(|tasks| {
            let mut waits = tasks.waits.borrow_mut();
            let state = waits.entry(self.0).or_default();
            if state.is_complete {
                return Poll::Ready(state.result.take());
            }

            // Tell the proxy which task to wake, unless it knows already.
            let task = tasks.current_task.get();
            let previous = state.waiter.replace(Waiter { task, waker: cx.waker().clone() });
            if previous.is_none_or(|previous| previous.task != task) {
                act(Action::Await(self.0, task));
            }
            Poll::Pending
        })
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        TASKS.with(|tasks| tasks.waits.borrow_mut().remove(&self.0));
        act(Action::Abandon(self.0));
    }
}
