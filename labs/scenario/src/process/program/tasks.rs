//! The tasks of a program in its own process, and what they wait for. The proxy decides when they
//! run.

use super::message::{Action, CallResult, TaskId, WaitId};
use labrpc::LocalBoxFuture;
use labrpc_sim::{Refused, with_budget};
use std::cell::{Cell, RefCell};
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

#[derive(Default)]
pub(super) struct Tasks {
    pub(super) is_started: Cell<bool>,
    pub(super) now: Cell<Duration>,
    /// What the code has done in this turn.
    pub(super) actions: RefCell<Vec<Action>>,
    pub(super) may_continue: Cell<bool>,
    last_id: Cell<u64>,
    tasks: RefCell<BTreeMap<TaskId, Task>>,
    pub(super) current_task: Cell<TaskId>,
    /// The task that the proxy has already woken for the wait that is being completed.
    woken_by_proxy: Cell<Option<TaskId>>,
    waits: RefCell<BTreeMap<WaitId, WaitState>>,
    /// The sleeps of tokio's. Their owners do not tell when they drop one.
    alarms: RefCell<Vec<(Weak<Alarm>, Wait)>>,
    pub(super) refused_call: Cell<Option<(Refused, &'static Location<'static>)>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Spawned,
    Handler,
    /// The scenario awaits it, in a task that does other things too.
    Function,
}

struct Task {
    kind: Kind,
    /// `None` while the task is being polled.
    future: Option<(LocalBoxFuture<'static, Vec<u8>>, Waker)>,
    is_woken: bool,
}

#[derive(Default)]
struct WaitState {
    is_complete: bool,
    result: Option<CallResult>,
    waiter: Option<(TaskId, Waker)>,
}

pub(super) fn with<T>(action: impl FnOnce(&Tasks) -> T) -> T {
    TASKS.with(action)
}

pub(super) fn act(action: Action) {
    TASKS.with(|tasks| tasks.actions.borrow_mut().push(action));
}

impl Tasks {
    fn new_id(&self) -> u64 {
        self.last_id.set(self.last_id.get() + 2);
        self.last_id.get()
    }

    pub(super) fn add_task(
        &self,
        id: TaskId,
        kind: Kind,
        future: LocalBoxFuture<'static, Vec<u8>>,
    ) {
        let future = Some((future, Waker::from(Arc::new(TaskWaker(id)))));
        self.tasks.borrow_mut().insert(id, Task { kind, future, is_woken: false });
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

    pub(super) fn wake(&self, id: TaskId) {
        let mut tasks = self.tasks.borrow_mut();
        if let Some(task) = tasks.get_mut(&id).filter(|_| self.woken_by_proxy.get() != Some(id))
            && !std::mem::replace(&mut task.is_woken, true)
        {
            act(Action::Wake(id));
        }
    }

    /// Polls a task and, if the proxy allows it, the tasks that are woken, as its executor would.
    pub(super) fn run(&self, first: TaskId) {
        let kind_of = |id| self.tasks.borrow().get(&id).map(|task| task.kind);
        // The network sends a handler's response before the next task runs.
        let ends_turn = |id| (kind_of(id) == Some(Kind::Handler)) & self.poll(id);
        if ends_turn(first) {
            return;
        }
        for _ in (1..MAX_POLLS).take_while(|_| self.may_continue.get()) {
            let woken = self.actions.borrow().iter().enumerate().find_map(|action| match action {
                (index, Action::Wake(id)) => Some((index, *id)),
                _ => None,
            });
            let Some((index, id)) = woken.filter(|(_, id)| kind_of(*id) != Some(Kind::Function))
            else {
                return;
            };
            if ends_turn(id) {
                // The wake-up stays, so that the proxy's task picks up the response.
                return;
            }
            self.actions.borrow_mut().remove(index);
        }
    }

    /// Polls a task. Returns whether it has finished.
    fn poll(&self, id: TaskId) -> bool {
        let take_future = |task: &mut Task| {
            task.is_woken = false;
            task.future.take()
        };
        let future = self.tasks.borrow_mut().get_mut(&id).and_then(take_future);
        let Some((mut future, waker)) = future else { return false };
        self.current_task.set(id);
        let poll = with_budget(|| future.as_mut().poll(&mut Context::from_waker(&waker)));
        if let Poll::Ready(result) = poll {
            act(Action::Finish(id, result));
            drop(future);
            self.remove_task(id);
            return true;
        }
        if let Some(task) = self.tasks.borrow_mut().get_mut(&id) {
            task.future = Some((future, waker));
        }
        false
    }

    pub(super) fn remove_task(&self, id: TaskId) {
        let task = self.tasks.borrow_mut().remove(&id);
        drop(task);
        self.drop_unused_alarms();
        // A future that has moved to another task need not be polled again before it is complete.
        // The proxy then needs some task to wake.
        let mut keeper = None;
        for (wait, state) in self.waits.borrow_mut().iter_mut() {
            if let Some((task, _)) = state.waiter.as_mut().filter(|(task, _)| *task == id) {
                *task = *keeper
                    .get_or_insert_with(|| self.add_spawned(Box::pin(std::future::pending())));
                act(Action::Await(*wait, *task));
            }
        }
    }

    pub(super) fn set_alarm(&self, until: Duration, alarm: Weak<Alarm>) {
        let mut wait = Wait::start(|id| Action::Sleep { id, until });
        let waker = Waker::from(Arc::new(AlarmWaker(alarm.clone())));
        let _ = Pin::new(&mut wait).poll(&mut Context::from_waker(&waker));
        self.alarms.borrow_mut().push((alarm, wait));
    }

    pub(super) fn drop_unused_alarms(&self) {
        self.alarms.borrow_mut().retain(|(alarm, _)| alarm.strong_count() > 0);
    }

    pub(super) fn complete(&self, id: WaitId, result: Option<CallResult>) {
        let waiter = self.waits.borrow_mut().get_mut(&id).and_then(|state| {
            (state.is_complete, state.result) = (true, result);
            state.waiter.take()
        });
        if let Some((task, waker)) = waiter {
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

/// Completes when the proxy reports it. Only calls have a result.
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
            let task = tasks.current_task.get();
            let previous = state.waiter.replace((task, cx.waker().clone()));
            if previous.is_none_or(|(previous, _)| previous != task) {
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
