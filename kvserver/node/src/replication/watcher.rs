//! Delivers the events for a key range in order, without gaps or duplicates.
//!
//! A watcher has no buffer: it reads the store's history from its current position, so a slow
//! watcher uses no memory and blocks nothing. If the history that it needs has been compacted, it
//! gets an error.

use crate::replication::{Machine, Replica, StoreMachine};
use kv_store::auth::{Access, Caller};
use kv_store::{CommandError, Event, Keys, Requirement, Revision};
use tokio::sync::oneshot::{self, error::TryRecvError};

/// The approximate number of changes to scan before yielding to other tasks.
const SCAN_BATCH: usize = 1_000;

/// Watches keys on one server. To resume on another server, create a watcher that starts at
/// [`next_revision`](Watcher::next_revision).
#[derive(Debug)]
pub struct Watcher {
    keys: Keys,
    next_revision: Revision,
    caller: Caller,
    /// Notified when one of the keys changes. Set once all earlier events have been returned.
    notification: Option<oneshot::Receiver<Revision>>,
}

impl Watcher {
    /// Creates a watcher for these keys that starts at revision `from`.
    pub fn new(keys: Keys, from: Revision) -> Watcher {
        Watcher { keys, next_revision: from, caller: Caller::Anonymous, notification: None }
    }

    /// Watches with this caller's permissions instead of anonymously.
    pub fn for_caller(self, caller: Caller) -> Watcher {
        Watcher { caller, ..self }
    }

    /// Returns the revision to resume from: all earlier events have been delivered. It also
    /// advances when other keys change, so that a watcher does not fall behind compaction.
    pub fn next_revision<M>(&mut self, replica: &Replica<M>) -> Revision
    where
        M: Machine + AsMut<StoreMachine>,
    {
        match self.notification.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => {
                let last = replica.with_log(|log| log.machine.as_mut().store.revision());
                // This server may be behind the one that delivered the previous events.
                self.next_revision = self.next_revision.max(last + 1);
            }
            Some(Ok(revision)) => {
                (self.next_revision, self.notification) = (revision.max(self.next_revision), None)
            }
            Some(Err(TryRecvError::Closed)) | None => self.notification = None,
        }
        self.next_revision
    }

    /// Waits for the next events. Events of one revision are always returned together.
    ///
    /// # Errors
    /// Returns an error if some of the events have been compacted, or as soon as the caller may not
    /// read the keys.
    pub async fn events<M>(&mut self, replica: &Replica<M>) -> Result<Vec<Event>, CommandError>
    where
        M: Machine + AsMut<StoreMachine>,
    {
        loop {
            if let Some(notification) = &mut self.notification {
                // None of these keys changed before the revision in the notification. The channel
                // closes without a notification when the whole store is replaced.
                self.next_revision = notification
                    .await
                    .map_or(self.next_revision, |revision| revision.max(self.next_revision));
                self.notification = None;
            }

            let events = replica.with_log(|log| {
                let StoreMachine { store, watchers, .. } = log.machine.as_mut();
                store.authorize(&self.caller, Requirement::Keys(Access::Read, &self.keys))?;
                let (events, next) = store.events(&self.keys, self.next_revision, SCAN_BATCH)?;
                self.next_revision = next;
                if next > store.revision() {
                    let (watcher, receiver) = oneshot::channel();
                    watchers.wait(&self.keys, watcher, oneshot::Sender::is_closed);
                    self.notification = Some(receiver);
                }
                Ok::<_, CommandError>(events)
            })?;

            if !events.is_empty() {
                return Ok(events);
            }
            if self.notification.is_none() {
                tokio::task::yield_now().await;
            }
        }
    }
}
