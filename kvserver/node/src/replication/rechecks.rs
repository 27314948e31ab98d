//! Wakes idle watchers after a change to users or roles, so that they check their permission again.
//!
//! A watcher is a client's subscription to changes of keys. It checks its permission before every
//! event in any case, but without events it would stay open long after it has lost the permission.
//!
//! Decision: only the watchers of affected users are woken, a few at a time. Rejected: waking all
//! after every change, which keeps Raft waiting for about 4 µs per watcher.

use kv_store::auth::{Auth, AuthChange, Caller};
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// The name of a user, or `None` for all other callers.
type UserName = Option<String>;

/// The watchers to wake, each as the sender of a channel. Dropping the sender wakes the watcher.
#[derive(Debug, Default)]
pub(crate) struct Rechecks {
    /// The watchers that are not scheduled, by their user.
    by_user: BTreeMap<UserName, Vec<oneshot::Sender<()>>>,
    /// The watchers that are scheduled to be woken.
    due: Vec<oneshot::Sender<()>>,
}

impl Rechecks {
    /// Returns a channel that closes when the caller may have lost a permission.
    pub(crate) fn subscribe(&mut self, caller: &Caller) -> oneshot::Receiver<()> {
        let watchers = self.by_user.entry(caller.name().map(str::to_owned)).or_default();
        // Before the list grows, remove the watchers that have ended. Then leave room for as many
        // again, so that this scan stays rare.
        if watchers.len() == watchers.capacity() {
            watchers.retain(|watcher| !watcher.is_closed());
            watchers.reserve(watchers.len());
        }
        let (watcher, receiver) = oneshot::channel();
        watchers.push(watcher);
        receiver
    }

    /// Returns the callers who may lose a permission if this change is made to `auth`.
    pub(crate) fn affected_by(&self, change: &AuthChange, auth: &Auth) -> Vec<UserName> {
        let names = self.by_user.keys();
        match change {
            // With TLS, a password is enough only while authentication is enabled.
            AuthChange::Enable { .. } | AuthChange::Disable => names.cloned().collect(),
            _ if !auth.enabled => Vec::new(),
            AuthChange::AddUser { .. }
            | AuthChange::AddRole { .. }
            | AuthChange::GrantRole { .. } => Vec::new(),
            AuthChange::DeleteUser { user }
            | AuthChange::SetPassword { user, .. }
            | AuthChange::RevokeRole { user, .. } => vec![Some(user.clone())],
            // A new permission can replace a wider one.
            AuthChange::DeleteRole { role }
            | AuthChange::GrantPermission { role, .. }
            | AuthChange::RevokePermission { role, .. } => {
                let has_role = |name: &&UserName| {
                    let user = name.as_ref().and_then(|name| auth.users.get(name));
                    user.is_some_and(|user| user.roles.contains(role))
                };
                names.filter(has_role).cloned().collect()
            }
        }
    }

    /// Schedules the watchers of these callers to be woken.
    pub(crate) fn schedule(&mut self, names: Vec<UserName>) {
        for name in names {
            if let Some(watchers) = self.by_user.remove(&name) {
                self.due.extend(watchers);
            }
        }
    }

    /// Wakes up to `count` scheduled watchers. Returns whether more are left.
    pub(crate) fn wake(&mut self, count: usize) -> bool {
        // Dropping the senders wakes their watchers.
        self.due.truncate(self.due.len().saturating_sub(count));
        !self.due.is_empty()
    }
}

#[test]
fn a_change_wakes_only_the_watchers_that_it_may_affect_in_steps() {
    use kv_store::auth::User;

    let text = |text: &str| text.to_owned();
    let user = |role| User { password: None, password_revision: 1, roles: [text(role)].into() };
    let users = [(text("ann"), user("a")), (text("bob"), user("b"))].into();
    let auth = Auth { enabled: true, users, ..Auth::default() };
    for (change, expected) in [
        (AuthChange::GrantRole { user: text("ann"), role: text("b") }, [0, 0]),
        (AuthChange::DeleteUser { user: text("eve") }, [0, 0]),
        (AuthChange::RevokeRole { user: text("ann"), role: text("a") }, [10, 0]),
        (AuthChange::DeleteRole { role: text("b") }, [0, 10]),
    ] {
        let mut rechecks = Rechecks::default();
        let mut watchers = ["ann", "bob"].map(|name| {
            let caller = Caller::User { name: text(name), password_revision: None };
            (0..100).map(|_| rechecks.subscribe(&caller)).collect::<Vec<_>>()
        });
        rechecks.schedule(rechecks.affected_by(&change, &auth));
        assert_eq!(rechecks.wake(10), expected != [0, 0]);
        let woken = watchers.each_mut().map(|watchers| {
            let results = watchers.iter_mut().map(oneshot::Receiver::try_recv);
            results.filter(|result| *result == Err(oneshot::error::TryRecvError::Closed)).count()
        });
        assert_eq!(woken, expected, "{change:?}");
    }
}
