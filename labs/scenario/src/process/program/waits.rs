//! The proxy's side of a guest's *waits*: the sleeps, syncs and calls that it has started.
//!
//! 1. The guest starts a wait, and the proxy creates its future in the simulation.
//! 2. The guest names the task that awaits it.
//! 3. The simulation wakes the wait's [`Relay`], which notes the wait and wakes that task.
//! 4. The next turn reports the noted waits to the guest, with their results.

use super::message::{self, CallError, CallResult, INVALID_RESPONSE, WaitId};
use crate::process::reject;
use labrpc::{LocalBoxFuture, Packet};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker, ready};
use tarpc::ServerError;
use tarpc::client::RpcError;

/// The waits of one guest.
#[derive(Default)]
pub(super) struct Waits {
    pending: RefCell<BTreeMap<WaitId, Wait>>,
    /// The waits that have been woken since the last turn.
    woken: Arc<Mutex<Vec<WaitId>>>,
}

impl Waits {
    /// Starts a wait on behalf of the guest.
    pub(super) fn start(&self, id: WaitId, future: WaitFuture) {
        let relay = Arc::new(Relay { id, woken: self.woken.clone(), task: Mutex::default() });
        let mut wait = Wait { future, relay };

        // Poll it once to register the relay. It cannot be ready, because every wait takes time.
        let poll = wait.poll();
        if poll.is_ready() {
            reject(INVALID_RESPONSE);
        }
        self.pending.borrow_mut().insert(id, wait);
    }

    /// Makes a wait wake this task, and wakes it now if the wait is already over.
    pub(super) fn set_waker(&self, id: WaitId, task: Option<Waker>) {
        let is_over = lock(&self.woken).contains(&id);
        if is_over && let Some(task) = &task {
            task.wake_by_ref();
        }
        if let Some(wait) = self.pending.borrow().get(&id) {
            *lock(&wait.relay.task) = task;
        }
    }

    /// Returns the waits that have completed since the last turn, with their results.
    pub(super) fn take_completed(&self) -> Vec<(WaitId, Option<CallResult>)> {
        let woken = std::mem::take(&mut *lock(&self.woken));
        let mut completed = Vec::new();
        for id in woken {
            let Some(mut wait) = self.pending.borrow_mut().remove(&id) else { continue };

            // Report a sync without polling it. Polling completes it, which must not happen until
            // the guest sends `Action::Synced`.
            if matches!(wait.future, WaitFuture::Sync(_)) {
                self.pending.borrow_mut().insert(id, wait);
                completed.push((id, None));
                continue;
            }

            match wait.poll() {
                Poll::Ready(result) => completed.push((id, result)),
                Poll::Pending => {
                    self.pending.borrow_mut().insert(id, wait);
                }
            }
        }
        completed
    }

    /// Completes a sync that the guest has seen. Ends the run if the disk has not finished it.
    pub(super) fn finish_sync(&self, id: WaitId) {
        let Some(mut wait) = self.pending.borrow_mut().remove(&id) else {
            reject(INVALID_RESPONSE)
        };
        let poll = wait.poll();
        drop(wait);
        if poll.is_pending() {
            reject(INVALID_RESPONSE);
        }
    }

    /// Cancels a wait whose future the guest has dropped.
    pub(super) fn abandon(&self, id: WaitId) {
        self.pending.borrow_mut().remove(&id);
    }
}

struct Wait {
    future: WaitFuture,
    relay: Arc<Relay>,
}

pub(super) enum WaitFuture {
    Sleep(LocalBoxFuture<'static, ()>),
    Sync(LocalBoxFuture<'static, io::Result<()>>),
    Call(LocalBoxFuture<'static, Result<Packet<Vec<u8>>, RpcError>>),
}

impl Wait {
    /// Polls the future. Only calls have a result.
    fn poll(&mut self) -> Poll<Option<CallResult>> {
        let waker = Waker::from(self.relay.clone());
        let cx = &mut Context::from_waker(&waker);
        match &mut self.future {
            WaitFuture::Sleep(sleep) => sleep.as_mut().poll(cx).map(|()| None),
            WaitFuture::Sync(sync) => sync.as_mut().poll(cx).map(|_| None),
            WaitFuture::Call(call) => {
                let result = ready!(call.as_mut().poll(cx));
                Poll::Ready(Some(result.map(message::pack).map_err(to_call_error)))
            }
        }
    }
}

fn to_call_error(error: RpcError) -> CallError {
    match error {
        RpcError::Server(error) => CallError(error),
        other => CallError(ServerError::new(ErrorKind::Other, other.to_string())),
    }
}

/// The waker of a wait. It notes the wait, and wakes the task that awaits it.
struct Relay {
    id: WaitId,
    woken: Arc<Mutex<Vec<WaitId>>>,
    task: Mutex<Option<Waker>>,
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        lock(&self.woken).push(self.id);
        if let Some(task) = &*lock(&self.task) {
            task.wake_by_ref();
        }
    }
}

/// Wakers must be `Send`, although only one thread uses them.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
