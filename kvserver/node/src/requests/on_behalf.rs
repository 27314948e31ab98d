//! Writes and watches on behalf of a caller, whose permissions the store checks.

use crate::replication::{WatchError, Watcher};
use crate::requests::message_size::fits_in_message;
use crate::requests::metadata::Metadata;
use crate::requests::operations::operate;
use crate::requests::results::too_many_events;
use crate::requests::router::Router;
use kv_cluster::protocol::{Events, NodeError, OperationResult, StoreResult};
use kv_http::metrics::Counted;
use kv_store::auth::Caller;
use kv_store::{Answer, Command, Event, Keys, Revision, Store};
use kvclient::protocol::KvCall;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The maximum time that a watch request waits for a response. Connection timeouts are longer than
/// this.
const MAX_WATCH_TIME: Duration = Duration::from_secs(5);

impl Router {
    /// Executes a get, put or other operation of the labs' protocol, on either service.
    pub(crate) async fn operate_as(
        &self,
        caller: &Caller,
        call: KvCall,
    ) -> Result<OperationResult, NodeError> {
        if self.is_removed() {
            return Err(NodeError::Removed);
        }
        let Router { host, engine, client_ids, .. } = self;
        let result = operate(engine, host, client_ids, caller, call).await;

        // The service reports a full disk as `Busy`. Tell the client the real reason.
        if result == Err(NodeError::Busy) && Box::pin(self.is_leader_full()).await {
            Err(NodeError::NoSpace)
        } else {
            result
        }
    }

    /// Executes one of the store's commands, provided that all members can decode it.
    pub(crate) async fn execute_as(
        &self,
        caller: &Caller,
        command: Command,
    ) -> StoreResult<Answer> {
        let kinds = self.required_kinds(&command);
        if kinds > Command::KINDS_IN_FIRST_VERSION {
            Box::pin(self.check_supported(kinds)).await?;
        }
        let store = self.store()?;
        let is_compaction = matches!(command, Command::Compact(_));
        let result = store.command(caller, command).await;
        if is_compaction {
            Box::pin(self.free_memory_if_full(store)).await;
        }
        if let Err(NodeError::NoLeader | NodeError::Unknown) = result {
            self.engine.meter.metrics.etcd.proposals_failed.inc();
        }
        result
    }

    /// Changes a replicated value with a server's rights. See [`Metadata::update`].
    pub(crate) async fn update_metadata<V: Metadata, T>(
        &self,
        change: impl Fn(&mut V) -> Result<T, NodeError>,
    ) -> Result<T, NodeError> {
        V::update(
            &self.store()?.replica,
            async |command| self.execute_as(&Caller::Server, command).await,
            change,
        )
        .await
    }

    /// Returns a replicated value as this server has applied it.
    pub(crate) fn metadata<V: Metadata>(&self) -> V {
        self.store().map(|store| V::read(&store.replica)).unwrap_or_default()
    }

    /// Returns the revision at which a watch starts.
    pub(crate) async fn watch_start(&self, from: Option<Revision>) -> Result<Revision, NodeError> {
        if let Some(from) = from {
            return Ok(from);
        }
        // Wait for the latest write in the cluster, not just those that this server knows about.
        Ok(self.caught_up_store().await?.with_store(Store::revision) + 1)
    }

    /// Returns the next events for these keys, or none once the timeout has passed or the client
    /// should learn how far it has got.
    pub(crate) async fn events_as(
        &self,
        caller: Caller,
        keys: Keys,
        from: Option<Revision>,
        timeout_ms: u64,
    ) -> StoreResult<Events> {
        let store = self.store()?;
        if self.engine.meter.has_dropped_out() {
            return Err(NodeError::NoLeader);
        }
        let from = self.watch_start(from).await?;
        let mut watcher = Watcher::new(keys, from).for_caller(caller);
        let metrics = &self.engine.meter.metrics.etcd;
        let _watching = Counted::new(&metrics.watchers, 1);
        let deadline = Instant::now() + Duration::from_millis(timeout_ms).min(MAX_WATCH_TIME);
        let mut announcements =
            store.replica.with_log(|log| log.machine.inner.epochs.announcements());

        // Read until there are events. The deadline does not interrupt a batch, or a huge revision
        // might never be delivered.
        let mut events = watcher.read(&store.replica).await;
        while events.as_ref().is_ok_and(Vec::is_empty) && Instant::now() < deadline {
            tokio::select! {
                biased;
                () = watcher.changed() => {}
                _ = timeout_at(deadline, announcements.changed()) => break,
            }
            events = watcher.read(&store.replica).await;
        }

        let next = watcher.next_revision(&store.replica);
        match events.and_then(|events| fit_into_message(events, next)) {
            Ok(batch) => {
                metrics.events.inc_by(batch.events.len() as u64);
                Ok(Ok(batch))
            }
            Err(WatchError::Store(error)) => Ok(Err(error)),
            Err(WatchError::TooLarge(revision)) => {
                Err(NodeError::Invalid(too_many_events(revision)))
            }
        }
    }
}

/// Shrinks a batch that would exceed the message size limit: first by the previous key/value pairs,
/// and then by its last revision. A single deletion may have removed thousands of large pairs.
fn fit_into_message(mut events: Vec<Event>, mut next: Revision) -> Result<Events, WatchError> {
    const MAX_VALUE_BYTES: usize = 8 << 20;

    let value_bytes: usize = events.iter().map(Event::value_bytes).sum();
    if value_bytes > MAX_VALUE_BYTES || !fits_in_message(&events) {
        for event in &mut events {
            let (Event::Put(_, old) | Event::Delete(_, _, old)) = event;
            *old = None;
        }
    }

    // Only the last revision can be large, because a batch ends after such a revision.
    if !fits_in_message(&events)
        && let Some(last) = events.last()
    {
        next = last.revision();
        events.retain(|event| event.revision() < next);
        if events.is_empty() {
            return Err(WatchError::TooLarge(next));
        }
    }
    Ok(Events { events, next })
}
