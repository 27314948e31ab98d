//! Rejoining the cluster after a restart. Before a server with data votes, it asks its peers
//! whether it still has all the data from its last run.
//!
//! Unreachable servers cannot object, because a majority must be able to make progress. A disk
//! rollback is therefore detected only if one of the servers that respond has newer information
//! than the disk.
//!
//! Once a rollback has been detected, the reason is persisted in the `outdated` file in the data
//! directory.

use crate::peers::address_book::Stage;
use crate::peers::admission::{Admission, CHECK_TIMEOUT};
use crate::peers::connections::Peers;
use crate::peers::disk_history::{PeerRefusal, RefusalAction};
use futures::future::{join_all, select_ok};
use labrpc::{context, system};
use raft::core::Server;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The timeout for connecting to another server. A server that has not accepted the connection by
/// then is considered down.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(600);
/// The delay between rounds while a peer is still unable to decide.
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl Peers {
    /// Asks all peers, and then either rejoins the cluster or is excluded from it.
    pub(crate) async fn rejoin(self: Rc<Self>) {
        let address_book = &self.admission.address_book;
        let mut logged_reasons = BTreeSet::new();
        while address_book.stage() == Stage::Checking {
            let responses = self.query_peers().await;
            let mut refusals = responses.values().flatten();
            if let Some(refusal) =
                refusals.find(|refusal| refusal.consequence == RefusalAction::AskAgain)
            {
                if logged_reasons.insert(refusal.reason.clone()) {
                    tracing::warn!("waiting to rejoin the cluster: {}", refusal.reason);
                }
                sleep(RETRY_DELAY).await;
                continue;
            }

            // One of the refusals may have excluded this server.
            if address_book.stage() != Stage::Checking {
                return;
            }

            address_book.start_returning();
            // The peers now record this start. If another instance of this server got there first,
            // they refuse this one.
            let exchanges = responses.into_keys().map(|server| self.gossip_with(server));
            join_all(exchanges).await;
            if address_book.stage() == Stage::Returning {
                address_book.become_member();
            }
        }
    }

    /// Asks all peers whether this server may rejoin, and obeys their refusals. Returns those that
    /// responded, each with its refusal, if any.
    async fn query_peers(&self) -> BTreeMap<Server, Option<PeerRefusal>> {
        let Admission { address_book, disks, .. } = &*self.admission;
        let requests = self.members().map(async |(server, peer)| {
            let addresses = address_book.addresses_of(server);
            let attempts = addresses.iter().map(|address| Box::pin(system::connect(address)));
            // A server that is down or runs an earlier version does not object.
            if addresses.is_empty()
                || !matches!(timeout(CONNECT_TIMEOUT, select_ok(attempts)).await, Ok(Ok(_)))
            {
                return None;
            }

            let request = peer.control.may_return(
                context(),
                address_book.me(),
                disks.identity.clone(),
                disks.history.clone(),
            );
            let decision = timeout(CHECK_TIMEOUT, request).await.ok()?.ok()?;
            let Err(refusal) = decision else { return Some((server, None)) };
            let refusal = self.admission.clone().handle_refusal(server, addresses, refusal).await;
            Some((server, Some(refusal)))
        });

        join_all(requests).await.into_iter().flatten().collect()
    }
}
