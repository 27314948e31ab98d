//! The last membership change on this leader, kept so that retried requests can find it.

use raft::core::{ChangeError, Membership};
use std::cell::RefCell;
use tokio::sync::watch;

/// The last membership change on this leader; `None` if there has been none recently.
#[derive(Default)]
pub(crate) struct Changes(pub(crate) RefCell<Option<Change>>);

/// A membership change.
#[derive(Clone)]
pub(crate) struct Change {
    /// The new members.
    pub(crate) wanted: Membership,
    /// The result; `None` while the change is in progress.
    pub(crate) outcome: watch::Receiver<Option<Result<(), ChangeError>>>,
}
