//! Task handles, and the implementation of simulated tasks.
//!
//! Invariants: the future of a simulated task is dropped before its handle completes. If a task is
//! dropped early because its node crashed, its handle reports that it was cancelled.
//!
//! Only one thread uses the locks. They make handles `Send` and `Sync`, as tokio's are.

use super::JoinError;
use crate::world::Node;
use real::task::coop::poll_proceed;
use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};

/// Waits for a task. Dropping the handle detaches the task.
pub struct JoinHandle<T>(Task<T>);

enum Task<T> {
    Real(real::task::JoinHandle<T>),
    Simulated(Arc<Slot<T>>),
}

/// Aborts a task without waiting for it.
#[derive(Clone)]
pub struct AbortHandle(Abort);

#[derive(Clone)]
enum Abort {
    Real(real::task::AbortHandle),
    Simulated(Arc<Mutex<Control>>),
}

/// The state shared by a simulated task and its handle.
struct Slot<T> {
    control: Arc<Mutex<Control>>,
    result: Mutex<Option<Result<T, JoinError>>>,
}

#[derive(Default)]
struct Control {
    aborted: bool,
    finished: bool,
    /// Wakes the task; `None` until it has been polled.
    task: Option<Waker>,
    joiner: Option<Waker>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Cancels the task at its next poll. Has no effect if it has already finished.
fn abort(control: &Mutex<Control>) {
    lock(control).aborted = true;
    let waker = lock(control).task.take();
    if let Some(waker) = waker {
        waker.wake();
    }
}

impl<T> Slot<T> {
    fn new() -> Arc<Slot<T>> {
        Arc::new(Slot { control: Arc::default(), result: Mutex::new(None) })
    }

    fn finish(&self, result: Result<T, JoinError>) {
        let mut control = lock(&self.control);
        if control.finished {
            return;
        }
        control.finished = true;
        control.task = None;
        *lock(&self.result) = Some(result);
        let joiner = control.joiner.take();
        drop(control);
        if let Some(waker) = joiner {
            waker.wake();
        }
    }
}

/// Held by the task. If the task is dropped early, this notifies its handle.
struct CancelGuard<T>(Arc<Slot<T>>);

impl<T> Drop for CancelGuard<T> {
    fn drop(&mut self) {
        self.0.finish(Err(JoinError::CANCELLED));
    }
}

/// Stores `waker`, unless the stored one wakes the same task.
fn store(slot: &mut Option<Waker>, waker: &Waker) {
    if !slot.as_ref().is_some_and(|stored| stored.will_wake(waker)) {
        *slot = Some(waker.clone());
    }
}

/// Runs the future as a task of the simulated node.
pub(super) fn spawn_on<F>(node: &dyn Node, future: F) -> JoinHandle<F::Output>
where
    F: Future + 'static,
    F::Output: 'static,
{
    let slot = Slot::new();
    let guard = CancelGuard(slot.clone());
    node.spawn(Box::pin(async move {
        let result = run(future, &guard.0.control).await;
        guard.0.finish(result);
    }));
    JoinHandle(Task::Simulated(slot))
}

/// Returns the future's result, or an error as soon as it is aborted.
async fn run<F: Future>(future: F, control: &Mutex<Control>) -> Result<F::Output, JoinError> {
    let mut future = pin!(future);
    poll_fn(|cx| {
        if lock(control).aborted {
            return Poll::Ready(Err(JoinError::CANCELLED));
        }
        store(&mut lock(control).task, cx.waker());
        future.as_mut().poll(cx).map(Ok)
    })
    .await
}

/// Returns the handle of a task that has already ended.
pub(super) fn finished<T>(result: Result<T, JoinError>) -> JoinHandle<T> {
    let slot = Slot::new();
    slot.finish(result);
    JoinHandle(Task::Simulated(slot))
}

impl<T> JoinHandle<T> {
    pub(super) fn real(handle: real::task::JoinHandle<T>) -> JoinHandle<T> {
        JoinHandle(Task::Real(handle))
    }

    /// Cancels the task at its next poll. This handle then reports that it was cancelled, unless
    /// the task had already finished.
    pub fn abort(&self) {
        match &self.0 {
            Task::Real(handle) => handle.abort(),
            Task::Simulated(slot) => abort(&slot.control),
        }
    }

    /// Returns whether the task has finished.
    pub fn is_finished(&self) -> bool {
        match &self.0 {
            Task::Real(handle) => handle.is_finished(),
            Task::Simulated(slot) => lock(&slot.control).finished,
        }
    }

    /// Returns a handle that can only abort the task.
    pub fn abort_handle(&self) -> AbortHandle {
        AbortHandle(match &self.0 {
            Task::Real(handle) => Abort::Real(handle.abort_handle()),
            Task::Simulated(slot) => Abort::Simulated(slot.control.clone()),
        })
    }
}

impl<T> Unpin for JoinHandle<T> {}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            Task::Real(handle) => Pin::new(handle).poll(cx).map_err(JoinError::real),
            Task::Simulated(slot) => {
                let budget = ready!(poll_proceed(cx));
                if let Some(result) = lock(&slot.result).take() {
                    budget.made_progress();
                    return Poll::Ready(result);
                }
                assert!(!lock(&slot.control).finished, "JoinHandle polled after completion");
                store(&mut lock(&slot.control).joiner, cx.waker());
                Poll::Pending
            }
        }
    }
}

impl<T> fmt::Debug for JoinHandle<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinHandle").field("finished", &self.is_finished()).finish()
    }
}

impl AbortHandle {
    /// Cancels the task at its next poll.
    pub fn abort(&self) {
        match &self.0 {
            Abort::Real(handle) => handle.abort(),
            Abort::Simulated(control) => abort(control),
        }
    }

    /// Returns whether the task has finished.
    pub fn is_finished(&self) -> bool {
        match &self.0 {
            Abort::Real(handle) => handle.is_finished(),
            Abort::Simulated(control) => lock(control).finished,
        }
    }
}

impl fmt::Debug for AbortHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AbortHandle").field("finished", &self.is_finished()).finish()
    }
}
