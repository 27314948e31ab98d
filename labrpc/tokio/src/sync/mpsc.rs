//! tokio's queues. The bounded sender is wrapped, because tokio's `send_timeout` needs a real
//! timer, and so are the types that return a sender. All other methods are reached by `Deref`.

use crate::time::{Duration, timeout};
use error::{SendError, SendTimeoutError, TrySendError};
use real::sync::mpsc as real_mpsc;
use std::fmt;
use std::ops::Deref;

pub use real_mpsc::*;

macro_rules! wrap {
    ($($name:ident),*) => { $(
        #[doc = concat!("Works like tokio's `", stringify!($name), "`.")]
        pub struct $name<T>(real_mpsc::$name<T>);

        impl<T> Deref for $name<T> {
            type Target = real_mpsc::$name<T>;

            fn deref(&self) -> &Self::Target {
                &self.0
            }
        }

        impl<T> fmt::Debug for $name<T> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    )* };
}

wrap!(Sender, WeakSender, OwnedPermit);

/// Creates a queue with room for `buffer` values.
///
/// # Panics
/// Panics if `buffer` is zero.
#[track_caller]
pub fn channel<T>(buffer: usize) -> (Sender<T>, Receiver<T>) {
    let (sender, receiver) = real_mpsc::channel(buffer);
    (Sender(sender), receiver)
}

impl<T> Sender<T> {
    /// Sends a value, but waits at most `limit` for room.
    ///
    /// # Errors
    /// Returns the value if the queue stays full or is closed.
    pub async fn send_timeout(&self, value: T, limit: Duration) -> Result<(), SendTimeoutError<T>> {
        match timeout(limit, self.0.reserve()).await {
            Ok(Ok(permit)) => permit.send(value),
            Ok(Err(_)) => return Err(SendTimeoutError::Closed(value)),
            Err(_) => return Err(SendTimeoutError::Timeout(value)),
        }
        Ok(())
    }

    /// Waits for room for one value.
    ///
    /// # Errors
    /// Returns an error if the queue is closed.
    pub async fn reserve_owned(self) -> Result<OwnedPermit<T>, SendError<()>> {
        self.0.reserve_owned().await.map(OwnedPermit)
    }

    /// Reserves room for one value.
    ///
    /// # Errors
    /// Returns the sender if the queue is full or closed.
    pub fn try_reserve_owned(self) -> Result<OwnedPermit<T>, TrySendError<Self>> {
        self.0.try_reserve_owned().map(OwnedPermit).map_err(|error| match error {
            TrySendError::Full(sender) => TrySendError::Full(Sender(sender)),
            TrySendError::Closed(sender) => TrySendError::Closed(Sender(sender)),
        })
    }

    /// Returns a sender that does not keep the queue open.
    pub fn downgrade(&self) -> WeakSender<T> {
        WeakSender(self.0.downgrade())
    }
}

impl<T> WeakSender<T> {
    /// Returns a sender, unless all senders have been dropped.
    pub fn upgrade(&self) -> Option<Sender<T>> {
        self.0.upgrade().map(Sender)
    }
}

impl<T> OwnedPermit<T> {
    /// Sends a value into the reserved room.
    pub fn send(self, value: T) -> Sender<T> {
        Sender(self.0.send(value))
    }

    /// Gives up the reserved room.
    pub fn release(self) -> Sender<T> {
        Sender(self.0.release())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender(self.0.clone())
    }
}

impl<T> Clone for WeakSender<T> {
    fn clone(&self) -> Self {
        WeakSender(self.0.clone())
    }
}
