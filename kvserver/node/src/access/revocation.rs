//! Ends streams and waiting calls whose client has lost its access.

use crate::access::audit::Attempt;
use crate::access::session::Session;
use crate::requests::engine::Backend;
use kv_cluster::auth::Channel;
use kv_cluster::protocol::NodeError;
use kv_store::auth::{Auth, Caller};
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::task::Poll;

impl Session {
    /// Runs `work` for as long as the client meets a requirement, and drops it otherwise.
    pub(crate) async fn while_authorized<'a, T, E: From<NodeError>>(
        &self,
        attempt: impl Into<Attempt<'a>> + Copy,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let mut work = pin!(work);
        loop {
            let caller = self.authorize(attempt).await?;
            tokio::select! {
                // The work must not take another step after a change.
                biased;
                () = self.rights_changed(&caller) => {}
                result = &mut work => return result,
            }
        }
    }

    /// Completes when a stream that starts now must end, whatever it is used for: its client is no
    /// longer a member, or has to identify itself in another way, because authentication has been
    /// enabled or disabled. Poll it before the stream.
    pub(crate) async fn identity_lost(&self) {
        // Enabling authentication creates a key, so this also reveals that it was briefly disabled.
        let mode = || self.with_auth(|auth| (auth.enabled, auth.token_key.clone()));
        let initial_mode = mode();
        while !self.is_former_member() && (mode() == initial_mode || self.is_channel_sufficient()) {
            self.rights_changed(&Caller::Anonymous).await;
        }
    }

    /// Whether the client needs no credentials.
    fn is_channel_sufficient(&self) -> bool {
        match &self.client.channel {
            Channel::Server | Channel::ServerCertificate(_) => true,
            Channel::Certificate(name) => {
                self.with_auth(|auth| !auth.enabled || auth.users.contains_key(name)) == Some(true)
            }
            Channel::Plain => !self.is_auth_enabled(),
            Channel::NoCertificate => false,
        }
    }

    /// Completes when the caller may have lost a right.
    async fn rights_changed(&self, caller: &Caller) {
        let Backend::Store(store) = &self.node.router.engine.backend else {
            return pending().await;
        };
        let recheck = store.replica.with_log(|log| log.machine.inner.rechecks.subscribe(caller));
        let mut recheck = pin!(recheck);

        // Idle callers are woken a few at a time, so also compare whenever the task runs.
        let rights = || (self.with_auth(Auth::version), self.is_former_member());
        let initial_rights = rights();
        poll_fn(|context| {
            if rights() != initial_rights {
                return Poll::Ready(());
            }
            recheck.as_mut().poll(context).map(drop)
        })
        .await;
    }
}
