//! Watches, which resume on another server after a failure.

use super::error::Error;
use super::worker::{Worker, ask, task_failed};
use crate::protocol::{Events, NodeClient};
use crate::store_client::StoreClient;
use kv_store::{Event, Keys, Revision};
use labrpc::context;
use tokio::sync::{mpsc, oneshot};

/// How many events wait for the caller, besides the rest of one response.
const BUFFERED_EVENTS: usize = 64;

/// The changes to some keys, in order and each once. Dropping it ends the watch.
#[derive(Debug)]
pub struct Watch {
    events: mpsc::Receiver<Event>,
    /// The error that ends the watch, after all its events.
    end: oneshot::Receiver<Error>,
    error: Option<Error>,
    /// Keeps the thread running after the client is dropped.
    _worker: Worker,
}

impl Watch {
    pub(super) async fn start(
        worker: &Worker,
        keys: Keys,
        from: Option<Revision>,
    ) -> Result<Watch, Error> {
        // The first response comes at once, and fixes the revision at which the watch starts.
        let first_keys = keys.clone();
        let poll = async move |node: &NodeClient| {
            node.events(context(), first_keys.clone(), from, 0).await
        };
        let first = worker.read(async move |store| ask(store, poll).await).await?;

        let (sender, events) = mpsc::channel(BUFFERED_EVENTS);
        let end = worker.spawn(async move |store| forward(store, &keys, first, sender).await);
        Ok(Watch { events, end, error: None, _worker: worker.clone() })
    }

    /// Waits for the next change, however long the cluster is unavailable. Cancelling this call
    /// loses no event.
    ///
    /// # Errors
    /// Fails for good if the next revision has been compacted, the login or the permission is lost,
    /// or every server rejects the client.
    pub async fn next(&mut self) -> Result<Event, Error> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        if let Some(event) = self.events.recv().await {
            return Ok(event);
        }
        let error = (&mut self.end).await.unwrap_or_else(|_| task_failed());
        self.error = Some(error.clone());
        Err(error)
    }
}

/// Sends the events of `page` and all later ones, until the store refuses.
async fn forward(
    store: &StoreClient,
    keys: &Keys,
    mut page: Events,
    sender: mpsc::Sender<Event>,
) -> Error {
    loop {
        for event in page.events.drain(..) {
            // This fails only if the watch was dropped, which also cancels this task.
            let _ = sender.send(event).await;
        }
        let from = Some(page.next);
        let poll = async |node: &NodeClient| {
            node.events(context(), keys.clone(), from, store.watch_timeout_ms()).await
        };
        match store.resume(poll).await {
            Ok(Ok(next)) => page = next,
            Ok(Err(error)) => return Error::refused(error),
            Err(error) => return error.into(),
        }
    }
}
