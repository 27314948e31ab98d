//! A channel that keeps only its latest value. It wraps tokio's, but in a simulation, receivers
//! wake in the order in which they started waiting.

use crate::world::current_node;
use futures::FutureExt;
use real::sync::Notify;
use real::sync::watch as real_watch;
use real::task::coop::{cooperative, unconstrained};
use std::pin::pin;
use std::sync::Arc;

pub use real_watch::{Ref, error};

/// Creates a channel that contains `init`.
pub fn channel<T>(init: T) -> (Sender<T>, Receiver<T>) {
    let (sender, receiver) = real_watch::channel(init);
    let notifier = Notifier::default();
    let receiver = Receiver { inner: receiver, notifier: notifier.0.clone() };
    (Sender { inner: sender, notifier }, receiver)
}

/// The sending half of the channel.
// `inner` comes first, so that it is dropped before `notifier` wakes the receivers.
#[derive(Debug)]
pub struct Sender<T> {
    inner: real_watch::Sender<T>,
    notifier: Notifier,
}

/// The receiving half of the channel.
#[derive(Debug)]
pub struct Receiver<T> {
    inner: real_watch::Receiver<T>,
    notifier: Arc<Notify>,
}

/// In a simulation, wakes the receivers on each new value, and also on drop because that may close
/// the channel.
#[derive(Debug, Default)]
struct Notifier(Arc<Notify>);

impl Drop for Notifier {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

impl<T> Sender<T> {
    /// Creates a channel without receivers.
    pub fn new(init: T) -> Sender<T> {
        let (sender, _receiver) = channel(init);
        sender
    }

    /// Sets the value and notifies every receiver.
    ///
    /// # Errors
    /// Returns the value as an error if there are no receivers.
    pub fn send(&self, value: T) -> Result<(), error::SendError<T>> {
        let result = self.inner.send(value);
        self.notifier.0.notify_waiters();
        result
    }

    /// Modifies the value in place, and notifies every receiver.
    pub fn send_modify<F: FnOnce(&mut T)>(&self, modify: F) {
        self.inner.send_modify(modify);
        self.notifier.0.notify_waiters();
    }

    /// Modifies the value in place, and notifies every receiver if `modify` returns true. Returns
    /// the result of `modify`.
    pub fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let modified = self.inner.send_if_modified(modify);
        if modified {
            self.notifier.0.notify_waiters();
        }
        modified
    }

    /// Sets the value, notifies every receiver, and returns the previous value.
    pub fn send_replace(&self, value: T) -> T {
        let previous = self.inner.send_replace(value);
        self.notifier.0.notify_waiters();
        previous
    }

    /// Borrows the value. It cannot be set while it is borrowed.
    pub fn borrow(&self) -> Ref<'_, T> {
        self.inner.borrow()
    }

    /// Returns whether all receivers have been dropped.
    pub fn is_closed(&self) -> bool {
        self.inner.is_closed()
    }

    /// Waits until all receivers have been dropped.
    pub async fn closed(&self) {
        self.inner.closed().await;
    }

    /// Creates a receiver, which has already seen the current value.
    pub fn subscribe(&self) -> Receiver<T> {
        Receiver { inner: self.inner.subscribe(), notifier: self.notifier.0.clone() }
    }

    /// Returns the number of receivers.
    pub fn receiver_count(&self) -> usize {
        self.inner.receiver_count()
    }

    /// Returns the number of senders.
    pub fn sender_count(&self) -> usize {
        self.inner.sender_count()
    }

    /// Returns whether both senders belong to the same channel.
    pub fn same_channel(&self, other: &Self) -> bool {
        self.inner.same_channel(&other.inner)
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender { inner: self.inner.clone(), notifier: Notifier(self.notifier.0.clone()) }
    }
}

impl<T: Default> Default for Sender<T> {
    fn default() -> Self {
        Sender::new(T::default())
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Receiver { inner: self.inner.clone(), notifier: self.notifier.clone() }
    }
}

/// Runs one of tokio's waits, but polls it without a waker, so that only `notifier` wakes the task.
/// Unlike tokio's channel, `notifier` wakes tasks in the order in which they began to wait.
async fn wait_in_order<T>(notifier: &Notify, wait: impl Future<Output = T>) -> T {
    let mut wait = pin!(unconstrained(wait));
    loop {
        let notified = notifier.notified();
        if let Some(result) = wait.as_mut().now_or_never() {
            return result;
        }
        notified.await;
    }
}

impl<T> Receiver<T> {
    /// Borrows the value without marking it as seen. It cannot be set while it is borrowed.
    pub fn borrow(&self) -> Ref<'_, T> {
        self.inner.borrow()
    }

    /// Borrows the value, and marks it as seen.
    pub fn borrow_and_update(&mut self) -> Ref<'_, T> {
        self.inner.borrow_and_update()
    }

    /// Returns whether there is an unseen value.
    ///
    /// # Errors
    /// Returns an error if all senders have been dropped.
    pub fn has_changed(&self) -> Result<bool, error::RecvError> {
        self.inner.has_changed()
    }

    /// Returns whether all senders have been dropped.
    pub fn is_closed(&self) -> bool {
        self.inner.is_closed()
    }

    /// Marks the value as unseen.
    pub fn mark_changed(&mut self) {
        self.inner.mark_changed();
    }

    /// Marks the value as seen.
    pub fn mark_unchanged(&mut self) {
        self.inner.mark_unchanged();
    }

    /// Waits for a new value, and marks it as seen. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if all senders have been dropped and there is no unseen value.
    pub async fn changed(&mut self) -> Result<(), error::RecvError> {
        if current_node().is_none() {
            return self.inner.changed().await;
        }
        cooperative(wait_in_order(&self.notifier, self.inner.changed())).await
    }

    /// Waits until `predicate` returns true for the value, and marks it as seen. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if all senders have been dropped and `predicate` returns false for the last
    /// value.
    pub async fn wait_for(
        &mut self,
        predicate: impl FnMut(&T) -> bool,
    ) -> Result<Ref<'_, T>, error::RecvError> {
        if current_node().is_none() {
            return self.inner.wait_for(predicate).await;
        }
        cooperative(wait_in_order(&self.notifier, self.inner.wait_for(predicate))).await
    }

    /// Returns whether both receivers belong to the same channel.
    pub fn same_channel(&self, other: &Self) -> bool {
        self.inner.same_channel(&other.inner)
    }
}
