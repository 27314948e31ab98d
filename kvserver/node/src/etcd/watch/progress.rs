//! Progress notifications, which tell a client the revision from which it can resume its watches.
//!
//! Invariants:
//! - A progress notification names the store's current revision, and goes only to watches that are
//!   exactly there. So it neither overtakes an event nor takes a watch back. Both would be harmful:
//!   etcd's client resumes after that revision, and kube-apiserver labels its lists with it.
//! - A watch that has asked for notifications gets one when it has been idle for the interval, and
//!   whenever the store announces its revision, which it does well before it compacts that far.
//!
//! Choice: only [`Progress`] creates notifications, in the task that sends, and without waiting.
//! Reason: a revision that is determined earlier can be overtaken by events on its way there.
//! Rejected: reporting the slowest watch's revision, which clients apply to the faster ones too.

use super::{GroupState, MAX_QUEUED_RESPONSES, NO_WATCH, Queued, QueuedResponse, Watch};
use crate::etcd::context::ServerContext;
use crate::etcd::messages::WatchResponse;
use crate::etcd::status::Status;
use kv_cluster::protocol::NodeError;
use kv_store::Store;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use tokio::sync::mpsc;

/// The progress notifications that a stream owes its caller.
#[derive(Default)]
pub(super) struct Progress {
    /// The number of unanswered requests.
    pub(super) requests: usize,
    /// The ID of the last watch that has made them wait. It is checked first.
    blocker: i64,
    pub(super) idle_groups: Vec<Rc<GroupState>>,
}

impl Progress {
    /// Returns a notification for the watches that can have one now. It must be sent after all
    /// responses that have been queued so far, and before any later one.
    pub(super) fn take_notification(
        &mut self,
        ctx: &ServerContext,
        watches: &BTreeMap<i64, Watch>,
    ) -> Result<Option<QueuedResponse>, Status> {
        if self.requests == 0 && self.idle_groups.is_empty() {
            return Ok(None);
        }
        let replica = ctx.replica()?;
        let revision = ctx.with_store(Store::revision)?;
        // A group is ahead of the store if it has resumed on a server that lags, for example.
        let is_current = |group: &GroupState| group.continues_at(revision + 1, replica);

        // A group that is behind asks again once it has read on without finding an event.
        let mut ids = Vec::new();
        for idle_group in self.idle_groups.drain(..) {
            if is_current(&idle_group) && idle_group.is_progress_due.take() {
                ids.extend(idle_group.ids());
            }
        }

        // A request waits for all watches. If many have piled up, they share their answers.
        if self.requests > 0 {
            let mut watches = watches.range(self.blocker..).chain(watches.range(..self.blocker));
            let is_blocking = |group: &GroupState| !group.has_ended() && !is_current(group);
            if let Some((id, _)) = watches.find(|(_, watch)| is_blocking(&watch.group.state)) {
                self.blocker = *id;
            } else {
                ids.extend(std::iter::repeat_n(NO_WATCH, self.requests.min(MAX_QUEUED_RESPONSES)));
                self.requests = 0;
            }
        }

        let head = WatchResponse { header: ctx.header(revision), ..WatchResponse::default() };
        Ok((!ids.is_empty()).then(|| QueuedResponse { head, ids, ..Default::default() }))
    }
}

impl GroupState {
    /// Queues the request for a progress notification. Only the first one in the queue counts.
    pub(super) async fn ask_for_progress(self: &Rc<Self>, responses: &mpsc::Sender<Queued>) {
        self.is_progress_due.set(true);
        // If sending fails, the stream is about to end.
        let _ = responses.send(Queued::Idle(self.clone())).await;
    }
}

/// Asks for the watches' progress notifications whenever the store announces its revision.
pub(super) async fn follow_announcements(
    ctx: &ServerContext,
    watches: &RefCell<BTreeMap<i64, Watch>>,
    responses: &mpsc::Sender<Queued>,
) -> Result<(), Status> {
    // Without a store, each request gets its own error.
    let Ok(replica) = ctx.replica() else { return std::future::pending().await };
    let mut announcements = replica.with_log(|log| log.machine.inner.epochs.announcements());
    while announcements.changed().await.is_ok() {
        let mut groups = Vec::new();
        for (id, Watch { group, .. }) in watches.borrow().iter() {
            let is_first_of_group = group.state.ids.borrow().first() == Some(id);
            if group.state.wants_progress && is_first_of_group {
                groups.push(group.state.clone());
            }
        }
        for group in groups {
            group.ask_for_progress(responses).await;
        }
    }
    Err(NodeError::Stopping.into())
}
