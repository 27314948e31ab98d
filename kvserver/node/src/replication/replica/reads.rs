//! Linearizable reads. All reads that are waiting share one request to the leader.
//!
//! A read must see everything that was committed before it arrived. The leader therefore *confirms*
//! with a quorum that it still leads, and returns its position in the log. The read is *released*
//! once this server has executed the log up to that position.
//!
//! Invariant: a read is released only by a request that was sent after the read had arrived.

use super::{Leader, RETRY_DELAY, Replica};
use crate::replication::error::RequestError;
use crate::replication::log::Machine;
use futures::future::{Either, select};
use labrpc::context;
use raft::core::{Server, Term};
use std::pin::pin;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// A waiting read.
pub(super) struct Read {
    deadline: Duration,
    /// Dropping it makes the read fail.
    result_sender: oneshot::Sender<ConfirmedBy>,
}

/// The leader that confirmed a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConfirmedBy {
    ThisServer,
    /// The trace does not show this, because it does not contain the request to the leader.
    AnotherServer,
}

/// The reads that have arrived since the last request was sent.
pub(super) type Queue = mpsc::UnboundedSender<Read>;

impl<M: Machine> Replica<M> {
    /// Waits until this server has executed everything that was committed before this call.
    /// `deadline` is a time on the host's clock. A read that waits behind one with a later deadline
    /// may fail as late as that one.
    ///
    /// # Errors
    /// Returns an error if no leader confirmed its position in time.
    pub async fn catch_up(&self, deadline: Duration) -> Result<(), RequestError> {
        self.wait_for_confirmation(deadline).await.map(drop)
    }

    /// Like [`catch_up`](Self::catch_up). Also returns who confirmed the read; the leader may
    /// change while it waits.
    pub(crate) async fn wait_for_confirmation(
        &self,
        deadline: Duration,
    ) -> Result<ConfirmedBy, RequestError> {
        let (result_sender, receiver) = oneshot::channel();
        // Sending fails if the server has stopped.
        self.reads.send(Read { deadline, result_sender }).map_err(|_| RequestError::NoLeader)?;
        receiver.await.map_err(|_| RequestError::NoLeader)
    }

    /// Releases the waiting reads, one batch after the other.
    pub(super) async fn confirm_reads(self, mut receiver: mpsc::UnboundedReceiver<Read>) {
        let mut batch: Vec<Read> = Vec::new();
        loop {
            // Collect the reads that have arrived, or wait for one.
            while let Ok(read) = receiver.try_recv() {
                batch.push(read);
            }
            let Some(deadline) = batch.iter().map(|read| read.deadline).min() else {
                // The channel stays open, because this task holds the replica.
                if let Some(read) = receiver.recv().await {
                    batch.push(read);
                }
                continue;
            };

            // Ask the leader. Give up if Raft's state changes, because a leader that has been
            // replaced may never respond.
            let interruption =
                select(Box::pin(self.raft().moved()), self.host.sleep_until(deadline));
            if let Either::Left((Some(confirmed_by), _)) =
                select(pin!(self.confirm_batch()), interruption).await
            {
                // Sending fails if the reader has given up.
                for read in batch.drain(..) {
                    let _ = read.result_sender.send(confirmed_by);
                }
            } else {
                // Try again with the reads that still have time.
                let now = self.host.now();
                batch.retain(|read| read.deadline > now && !read.result_sender.is_closed());
            }
        }
    }

    /// Whether a follower's request proves that this server was the leader when the follower's
    /// reads arrived. With three voters, that saves the round of heartbeats.
    ///
    /// Both servers were still in `term` after the reads had arrived. If they form a quorum, no
    /// later term can have had a leader by then. An earlier confirmation shows that this leader
    /// knows what its predecessors have committed.
    pub(super) fn is_confirmed_by(&self, follower: Server, term: Term) -> bool {
        self.is_leader_in(term)
            && self.confirmed_term.get() == Some(term)
            && self.raft().members().is_quorum(&[self.me, follower].into())
    }

    /// Asks the leader once, and waits for the entries that it names. Pauses before it reports a
    /// failure.
    async fn confirm_batch(&self) -> Option<ConfirmedBy> {
        let leader = self.leader();
        let confirmed_by = if matches!(leader, Ok(Leader::ThisServer)) {
            ConfirmedBy::ThisServer
        } else {
            ConfirmedBy::AnotherServer
        };

        let read_index = match leader {
            // On the leader, `confirm` also waits for the entries, so the index to wait for is 0.
            Ok(Leader::ThisServer) => self.confirm().await.map(|()| 0),
            Ok(Leader::Remote(leader)) if self.leader_supports_new_rpcs() => {
                let term = self.raft().state().term;
                self.with_timeout(leader.read_in_term(context(), term)).await.and_then(|read| read)
            }
            Ok(Leader::Remote(leader)) => {
                self.with_timeout(leader.read(context())).await.and_then(|read| read)
            }
            Err(error) => Err(error),
        };

        let Ok(index) = read_index else {
            self.host.sleep_until(self.host.now() + RETRY_DELAY).await;
            return None;
        };
        self.wait_until_executed(index).await;
        Some(confirmed_by)
    }
}
