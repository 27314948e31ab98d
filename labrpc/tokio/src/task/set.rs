//! A set of tasks.

use super::{AbortHandle, JoinError, JoinHandle, handle, spawn, spawn_blocking, unconstrained};
use futures::FutureExt;
use real::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use std::collections::BTreeMap;
use std::fmt;
use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

/// Tasks whose results are returned in the order in which they complete. Dropping the set aborts
/// the remaining tasks.
pub struct JoinSet<T> {
    /// The tasks, numbered in the order in which they were spawned.
    tasks: BTreeMap<u64, JoinHandle<T>>,
    spawn_count: u64,
    /// The numbers of the tasks that have ended, in that order.
    ended: UnboundedReceiver<u64>,
    ended_sender: UnboundedSender<u64>,
}

/// The waker of a task's handle, which is called once: when the task ends.
struct EndWaker {
    task_number: u64,
    ended_sender: UnboundedSender<u64>,
}

impl Wake for EndWaker {
    fn wake(self: Arc<Self>) {
        // The set may have been dropped.
        let _ = self.ended_sender.send(self.task_number);
    }
}

impl<T> JoinSet<T> {
    /// Creates an empty set.
    pub fn new() -> JoinSet<T> {
        let (ended_sender, ended) = unbounded_channel();
        JoinSet { tasks: BTreeMap::new(), spawn_count: 0, ended, ended_sender }
    }

    /// Returns the number of tasks in the set: running ones, and completed ones whose result has
    /// not been taken.
    pub fn len(&self) -> usize {
        self.tasks.len()
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Aborts every task. They stay in the set until they are joined.
    pub fn abort_all(&mut self) {
        for task in self.tasks.values() {
            task.abort();
        }
    }

    /// Removes every task from the set without aborting it.
    pub fn detach_all(&mut self) {
        self.tasks.clear();
        // Replace the channel, so that their ends do not reach this set any more.
        (self.ended_sender, self.ended) = unbounded_channel();
    }
}

impl<T: 'static> JoinSet<T> {
    /// [Spawns](spawn) the task into the set.
    ///
    /// # Panics
    /// Panics on a real system outside a `LocalSet`.
    #[track_caller]
    pub fn spawn<F>(&mut self, task: F) -> AbortHandle
    where
        F: Future<Output = T> + 'static,
    {
        self.insert(spawn(task))
    }

    /// Works like [`JoinSet::spawn`].
    ///
    /// # Panics
    /// Panics on a real system outside a `LocalSet`.
    #[track_caller]
    pub fn spawn_local<F>(&mut self, task: F) -> AbortHandle
    where
        F: Future<Output = T> + 'static,
    {
        self.insert(spawn(task))
    }

    /// Runs a closure on a thread for blocking work. Like [`spawn_blocking`], this fails in a
    /// simulation.
    ///
    /// # Panics
    /// Panics on a real system outside a runtime.
    #[track_caller]
    pub fn spawn_blocking<F>(&mut self, work: F) -> AbortHandle
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send,
    {
        self.insert(spawn_blocking(work))
    }

    fn insert(&mut self, mut task: JoinHandle<T>) -> AbortHandle {
        let abort_handle = task.abort_handle();
        self.spawn_count += 1;

        // Poll the handle once, so that it wakes the set when the task ends. If the task has ended
        // already, put its result back into a handle.
        let ended_sender = self.ended_sender.clone();
        let waker = Waker::from(Arc::new(EndWaker { task_number: self.spawn_count, ended_sender }));
        let mut cx = Context::from_waker(&waker);
        if let Poll::Ready(result) = unconstrained(&mut task).poll_unpin(&mut cx) {
            task = handle::finished(result);
            waker.wake();
        }
        self.tasks.insert(self.spawn_count, task);
        abort_handle
    }

    /// Removes a task that has ended, and returns its result.
    fn remove(&mut self, number: u64) -> Option<Result<T, JoinError>> {
        unconstrained(self.tasks.remove(&number)?).now_or_never()
    }

    /// Returns the result of the next task that completes, or `None` if the set is empty.
    /// Cancel-safe.
    pub async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        poll_fn(|cx| self.poll_join_next(cx)).await
    }

    /// Returns the result of a completed task, or `None` if there is none yet.
    pub fn try_join_next(&mut self) -> Option<Result<T, JoinError>> {
        let number = self.ended.try_recv().ok()?;
        self.remove(number)
    }

    /// Works like [`JoinSet::join_next`], for manually implemented futures.
    pub fn poll_join_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T, JoinError>>> {
        if self.is_empty() {
            return Poll::Ready(None);
        }
        self.ended.poll_recv(cx).map(|number| self.remove(number?))
    }

    /// Aborts every task, and waits until all of them have finished.
    pub async fn shutdown(&mut self) {
        self.abort_all();
        while self.join_next().await.is_some() {}
    }

    /// Returns every task's result, in the order in which they complete.
    ///
    /// # Panics
    /// Panics if a task was cancelled or panicked.
    pub async fn join_all(mut self) -> Vec<T> {
        let mut results = Vec::with_capacity(self.len());
        while let Some(result) = self.join_next().await {
            match result {
                Ok(result) => results.push(result),
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(error) => panic!("{error}"),
            }
        }
        results
    }
}

impl<T> Drop for JoinSet<T> {
    fn drop(&mut self) {
        self.abort_all();
    }
}

impl<T> Default for JoinSet<T> {
    fn default() -> Self {
        JoinSet::new()
    }
}

impl<T> fmt::Debug for JoinSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinSet").field("len", &self.len()).finish()
    }
}

impl<T, F> FromIterator<F> for JoinSet<T>
where
    F: Future<Output = T> + 'static,
    T: 'static,
{
    fn from_iter<I: IntoIterator<Item = F>>(tasks: I) -> Self {
        let mut set = JoinSet::new();
        set.extend(tasks);
        set
    }
}

impl<T: 'static, F: Future<Output = T> + 'static> Extend<F> for JoinSet<T> {
    fn extend<I: IntoIterator<Item = F>>(&mut self, tasks: I) {
        for task in tasks {
            self.spawn(task);
        }
    }
}
