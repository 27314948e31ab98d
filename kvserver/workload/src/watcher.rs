//! The checks of one watch, whatever its protocol.

use crate::Environment;
use crate::claim::Claim;
use crate::history::{Violation, failure};
use kv_cluster::StoreClient;
use kv_cluster::protocol::Events;
use kv_store::{CommandError, Event, Keys, Revision};
use labrpc::context;

/// A watch on a prefix, which can resume on any connection.
pub struct Watcher<'a, E> {
    cluster: &'a E,
    /// The prefix of the watched keys.
    pub prefix: &'a str,
    /// The first revision that has not been received.
    pub from: Revision,
}

impl<'a, E: Environment> Watcher<'a, E> {
    /// Starts after the newest revision that a client has seen.
    pub fn new(cluster: &'a E, prefix: &'a str) -> Self {
        Watcher { cluster, prefix, from: cluster.history().floor().revision + 1 }
    }

    /// Checks that a compaction can have ended the watch, and continues at the oldest revision that
    /// the server offers.
    pub fn skip_to(&mut self, oldest: Revision) -> Result<(), Violation> {
        let Watcher { cluster, prefix, from } = *self;
        let at = cluster.note(format!("watch {prefix} from {from}: compacted to {oldest}"));
        let limit = cluster.history().compacted().at_most;
        if oldest <= from || oldest > limit {
            let message = format!(
                "A watch from revision {from} was ended by a compaction to {oldest}; the highest \
                 possible one is to {limit}."
            );
            return Err(failure(message, "It should end only if its revision is compacted.", [at]));
        }
        self.from = oldest;
        Ok(())
    }

    /// Records that these are all events up to and including revision `to`. A progress notification
    /// has none.
    pub fn receive(&mut self, to: Revision, events: Vec<Event>) -> Result<(), Violation> {
        let Watcher { cluster, prefix, from } = *self;
        let reached = from - 1;
        if to == reached && events.is_empty() {
            return Ok(());
        }

        let count = events.len();
        let at =
            cluster.note(format!("watch {prefix}: {count} events in revisions {from} to {to}"));
        if to < reached {
            let message = format!("A watch's progress went back from revision {reached} to {to}.");
            let expected = "It should never decrease, because clients resume from it.";
            return Err(failure(message, expected, [at]));
        }

        let history = cluster.history();
        let compacted = history.compacted().at_most;
        history
            .claim(Claim::Watched { prefix: prefix.to_owned(), from, to, events, compacted }, at);
        self.from = to + 1;
        Ok(())
    }

    /// Asks for events ten times with the server's own protocol, or until a request fails.
    pub async fn poll(&mut self, client: &StoreClient) -> Result<(), Violation> {
        let keys = Keys::with_prefix(self.prefix.as_bytes());
        for _ in 0..10 {
            let from = Some(self.from);
            let within_ms = self.cluster.pick(&[0, 300, 1_000]);
            let response = client
                .ask(async |node| node.events(context(), keys.clone(), from, within_ms).await);
            match response.await {
                Ok(Ok(Events { events, next })) => self.receive(next - 1, events)?,
                Ok(Err(CommandError::Compacted(oldest))) => self.skip_to(oldest)?,
                Ok(Err(_)) | Err(_) => break,
            }
        }
        Ok(())
    }
}
