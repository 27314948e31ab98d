//! Delivers the events for a key range in order, without gaps or duplicates.
//!
//! A watcher has no buffer: it reads the store's history from its current position, so a slow
//! watcher uses no memory and blocks nothing. If the history that it needs has been compacted, it
//! gets an error.
//!
//! A long *scan* of the history runs in steps, and pauses after each so that other tasks can run. A
//! watcher that has caught up stops scanning, and waits for the store's notification instead.

use crate::replication::pacer::{FIRST_STEP, STEP};
use crate::replication::{Machine, Replica, StoreMachine};
use futures::future::{Either, select};
use kv_store::auth::{Access, Caller};
use kv_store::{CommandError, Event, EventScan, Hold, Keys, Requirement, Revision, Store};
use tokio::sync::oneshot::{self, error::TryRecvError};

/// Why a watcher cannot continue.
#[derive(Debug)]
pub(crate) enum WatchError {
    Store(CommandError),
    /// The events of this revision exceed the memory for a response.
    TooLarge(Revision),
}

impl From<CommandError> for WatchError {
    fn from(error: CommandError) -> WatchError {
        WatchError::Store(error)
    }
}

/// A scan that continues in the watcher's next turn.
struct PausedScan {
    scan: EventScan,
    /// Keeps the store from freeing the history that the scan needs.
    hold: Hold,
}

/// Watches keys on one server. To resume on another server, create a watcher that starts at
/// [`next_revision`](Watcher::next_revision).
#[derive(Debug)]
pub struct Watcher {
    keys: Keys,
    next_revision: Revision,
    caller: Caller,
    /// Notified when one of the keys changes. Set once all earlier events have been returned.
    notification: Option<oneshot::Receiver<Revision>>,
    /// Notified when the caller may have lost its permission.
    recheck: Option<oneshot::Receiver<()>>,
}

impl Watcher {
    /// Creates a watcher for these keys that starts at revision `from`.
    pub fn new(keys: Keys, from: Revision) -> Watcher {
        let caller = Caller::Anonymous;
        Watcher { keys, next_revision: from, caller, notification: None, recheck: None }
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
            // None of the keys has changed, so skip past the store's current revision.
            Some(Err(TryRecvError::Empty)) => {
                let last = replica.with_log(|log| log.machine.as_mut().store.revision());
                // This server may be behind the one that delivered the previous events.
                self.next_revision = self.next_revision.max(last + 1);
            }
            // None of the keys changed before this revision.
            Some(Ok(revision)) => {
                self.next_revision = self.next_revision.max(revision);
                self.notification = None;
            }
            // The store was dropped, or the watcher has not caught up.
            Some(Err(TryRecvError::Closed)) | None => self.notification = None,
        }
        self.next_revision
    }

    /// Waits for the next events. Events of one revision are always returned together.
    ///
    /// # Errors
    /// Returns an error if some of the events have been compacted, or as soon as the caller may not
    /// read the keys. A revision with too many events for the server's memory counts as compacted.
    pub async fn events<M>(&mut self, replica: &Replica<M>) -> Result<Vec<Event>, CommandError>
    where
        M: Machine + AsMut<StoreMachine>,
    {
        loop {
            self.changed().await;
            match self.read(replica).await {
                Ok(events) if events.is_empty() => {}
                Ok(events) => return Ok(events),
                Err(WatchError::Store(error)) => return Err(error),
                Err(WatchError::TooLarge(revision)) => {
                    return Err(CommandError::Compacted(revision + 1));
                }
            }
        }
    }

    /// Waits until there may be events to read, or the caller's permission must be checked.
    pub(crate) async fn changed(&mut self) {
        let (Some(notification), Some(recheck)) = (&mut self.notification, &mut self.recheck)
        else {
            return;
        };
        match select(notification, recheck).await {
            // None of these keys changed before the revision in the notification. The channel
            // closes without a notification when the whole store is dropped.
            Either::Left((notified, _)) => {
                if let Ok(revision) = notified {
                    self.next_revision = self.next_revision.max(revision);
                }
                self.notification = None;
            }
            Either::Right(_) => self.recheck = None,
        }
    }

    /// Returns the next batch of events, which may be empty. Cancel-safe.
    pub(crate) async fn read<M>(&mut self, replica: &Replica<M>) -> Result<Vec<Event>, WatchError>
    where
        M: Machine + AsMut<StoreMachine>,
    {
        if self.notification.is_none() {
            let lag =
                replica.with_log(|log| log.machine.as_mut().epochs.lag_of(self.next_revision));
            replica.write_pacing.report_lag(lag);
        }

        let mut paused = None;
        let mut permit = None;
        loop {
            let step = replica.with_log(|log| self.step(log.machine.as_mut(), &mut paused))?;
            if let Some(events) = step {
                return Ok(events);
            }

            // Stop if the batch has outgrown the memory for a response.
            let PausedScan { scan, .. } = paused.as_mut().expect("an incomplete step pauses");
            if size_of_val(&scan.events[..]) > replica.pacer.max_result_bytes() {
                return self.stop_before_revision(scan);
            }

            // Let other tasks run before the next step.
            let is_large = replica.with_log(|log| will_be_large(scan, &log.machine.as_mut().store));
            Box::pin(replica.pacer.next_turn_to_collect(is_large, &mut permit)).await;
            scan.limit_growth(STEP, replica.pacer.max_result_bytes());
        }
    }

    /// Returns the events before the revision that the scan cannot complete, if there are any.
    fn stop_before_revision(&mut self, scan: &EventScan) -> Result<Vec<Event>, WatchError> {
        let count = scan.events.partition_point(|event| event.revision() < scan.next);
        if count == 0 {
            return Err(WatchError::TooLarge(scan.next));
        }
        self.next_revision = scan.next;
        Ok(scan.events[..count].to_vec())
    }

    /// Scans a limited number of changes. Returns the batch if it is complete, and otherwise leaves
    /// the scan in `paused`.
    fn step(
        &mut self,
        StoreMachine { store, watchers, rechecks, .. }: &mut StoreMachine,
        paused: &mut Option<PausedScan>,
    ) -> Result<Option<Vec<Event>>, CommandError> {
        store.authorize(&self.caller, Requirement::Keys(Access::Read, &self.keys))?;
        if self.recheck.is_none() {
            self.recheck = Some(rechecks.subscribe(&self.caller));
        }

        // A watcher that is still waiting for its notification has nothing to read.
        if self.notification.is_some() {
            return Ok(Some(Vec::new()));
        }

        // Resume the paused scan, or start one. If the store has been replaced, start again.
        let resumable = paused.take().filter(|paused| store.has_hold(&paused.hold));
        let (mut scan, hold) = match resumable {
            Some(PausedScan { scan, hold }) => (scan, Some(hold)),
            None => (store.scan_events(self.next_revision, STEP)?, None),
        };
        let budget = if hold.is_some() { STEP } else { FIRST_STEP };
        let is_complete = scan.step(store, &self.keys, budget);
        if !is_complete {
            *paused = Some(PausedScan { scan, hold: hold.unwrap_or_else(|| store.hold()) });
            return Ok(None);
        }

        // Once the watcher has caught up, ask to be notified of the next change.
        self.next_revision = scan.next;
        if scan.next > store.revision() {
            let (watcher, receiver) = oneshot::channel();
            watchers.wait(&self.keys, watcher, oneshot::Sender::is_closed);
            self.notification = Some(receiver);
        }
        Ok(Some(scan.events))
    }
}

/// Whether a batch is likely to be large. All watchers of a large revision read it at once, so
/// they must wait for memory before they have collected much of it.
fn will_be_large(scan: &EventScan, store: &Store) -> bool {
    let count = scan.events.len();
    count >= FIRST_STEP && count + scan.remaining_changes(store) > STEP + FIRST_STEP
}

#[test]
fn a_snapshot_ends_an_idle_watcher_only_if_it_may_have_missed_events() {
    let put = |machine: &mut StoreMachine, key: &str, count| {
        let call = raftlab_types::KvCall::Put { key: key.to_owned(), value: "x".to_owned() };
        for _ in 0..count {
            machine.execute_call(&Caller::Anonymous, &call);
        }
    };
    for (compacted, expected) in [(5, Ok(1)), (11, Ok(1)), (12, Err(CommandError::Compacted(12)))] {
        let mut machine = StoreMachine::default();
        let mut watcher = Watcher::new(Keys::One("quiet".into()), 2);
        watcher.step(&mut machine, &mut None).expect("nothing is compacted");
        put(&mut machine, "loud", 9);

        // This server has got to revision 10, and the leader to 12.
        let mut restored = StoreMachine::default();
        put(&mut restored, "loud", 10);
        put(&mut restored, "quiet", 1);
        restored.store.execute(&kv_store::Command::Compact(compacted)).expect("it is valid");
        machine.replace_with(restored);

        futures::FutureExt::now_or_never(watcher.changed()).expect("the watcher is woken");
        let events = watcher.step(&mut machine, &mut None);
        assert_eq!(events.map(|events| events.unwrap_or_default().len()), expected);
    }
}

#[test]
fn a_large_revision_is_recognized_after_the_first_step() {
    for (count, is_large) in [(500, false), (2_000, true)] {
        let pairs = (0..count).map(|key| (format!("{key:04}").as_str().into(), "v".into()));
        let mut store = Store::from_pairs(pairs, 2);
        let delete = kv_store::Delete { keys: Keys::all(), previous: false };
        let answer = store.execute(&kv_store::Command::Do(kv_store::Operation::Delete(delete)));
        let from = answer.expect("it is valid").revision;
        let mut scan = store.scan_events(from, STEP).expect("it is available");
        assert!(!scan.step(&store, &Keys::all(), FIRST_STEP));
        assert_eq!(will_be_large(&scan, &store), is_large);
    }
}
