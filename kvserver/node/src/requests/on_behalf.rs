//! Writes and watches on behalf of a caller, whose permissions the store checks.

use crate::replication::Watcher;
use crate::requests::node_service::{CONFIRMATION_TIMEOUT, Components, NodeService};
use crate::requests::operations::operate;
use kv_cluster::protocol::{Events, NodeError, OperationResult, StoreResult};
use kv_store::auth::Caller;
use kv_store::{Answer, Command, Event, Keys, Revision};
use kvclient::protocol::KvCall;
use kvclient::remote::until;
use std::time::Duration;

/// The maximum time that a watch request waits for a response. Connection timeouts are longer than this.
const MAX_WATCH_TIME: Duration = Duration::from_secs(5);

impl NodeService {
    pub(crate) async fn operate_as(
        &self,
        caller: &Caller,
        call: KvCall,
    ) -> Result<OperationResult, NodeError> {
        if self.is_removed() {
            return Err(NodeError::Removed);
        }
        let Components { host, server, client_ids, .. } = &*self.0;
        let done = operate(server, host, client_ids, caller, call).await;
        if done == Err(NodeError::Busy) && Box::pin(self.leader_lacks_space()).await {
            Err(NodeError::NoSpace)
        } else {
            done
        }
    }

    pub(crate) async fn execute_as(&self, caller: &Caller, command: Command) -> StoreResult<Answer> {
        if command.needs() > Command::KINDS_IN_FIRST_VERSION {
            Box::pin(self.check_supported(&command)).await?;
        }
        let result = self.store()?.command(caller, command).await;
        if let Err(NodeError::NoLeader | NodeError::Unknown) = result {
            self.0.server.meter.metrics.etcd.proposals_failed.inc();
        }
        result
    }

    /// Returns the revision at which a watch starts.
    pub(crate) async fn watch_start(&self, from: Option<Revision>) -> Result<Revision, NodeError> {
        if let Some(from) = from {
            return Ok(from);
        }
        // Wait for the latest write in the cluster, not just those that this server knows about.
        let replica = &self.store()?.replica;
        replica.catch_up(self.0.host.now() + CONFIRMATION_TIMEOUT).await.map_err(|_| NodeError::NoLeader)?;
        Ok(replica.with_machine(|machine| machine.store.store.revision()) + 1)
    }

    pub(crate) async fn events_as(
        &self,
        caller: Caller,
        keys: Keys,
        from: Option<Revision>,
        within_ms: u64,
    ) -> StoreResult<Events> {
        let Components { host, .. } = &*self.0;
        let store = self.store()?;
        let from = self.watch_start(from).await?;
        let mut watcher = Watcher::new(keys, from).for_caller(caller);
        let end = host.now() + Duration::from_millis(within_ms).min(MAX_WATCH_TIME);
        let events = until(&**host, end, watcher.events(&store.replica)).await.unwrap_or(Ok(Vec::new()));
        let events = events.map(omit_previous_if_too_large);
        Ok(events.map(|events| Events { events, next: watcher.next_revision(&store.replica) }))
    }
}

/// Omits the previous key/value pairs if the events would exceed the message size limit. A single deletion may have
/// removed thousands of large values.
fn omit_previous_if_too_large(mut events: Vec<Event>) -> Vec<Event> {
    const MAX_BYTES: usize = 8 << 20;
    if events.iter().map(Event::value_bytes).sum::<usize>() > MAX_BYTES {
        for event in &mut events {
            let (Event::Put(_, old) | Event::Delete(_, _, old)) = event;
            *old = None;
        }
    }
    events
}
