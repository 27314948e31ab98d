//! Rejoining the cluster after a restart. Before a server with data votes, it asks its peers whether it still has all
//! the data from its last run.
//!
//! Unreachable servers cannot object, because a majority must be able to make progress. A disk rollback is therefore
//! detected only if one of the servers that respond has newer information than the disk.
//!
//! Once a rollback has been detected, the reason is persisted in the `outdated` file in the data directory.

use crate::membership::address_book::{AddressBook, Stage};
use crate::membership::disk_history::{Refusal, RefusalAction};
use crate::network::resolve::resolve;
use crate::requests::node_service::{Components, NodeService};
use futures::future::{join_all, select_ok};
use kvclient::remote::until;
use labrpc::context;
use raft::core::Server;
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The timeout for connecting to another server. A server that has not accepted the connection by then is considered
/// down.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(600);
/// The timeout for a response. Links may be slow, and encryption needs several round trips.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay between rounds while a peer is still unable to decide.
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl NodeService {
    /// Asks all peers, and then either rejoins the cluster or is excluded from it.
    pub(crate) async fn rejoin(self) {
        let Components { host, book, .. } = &*self.0;
        while book.stage() == Stage::Checking {
            let answers = self.ask_peers().await;
            answers
                .iter()
                .filter_map(|(_, refusal)| refusal.as_ref())
                .for_each(|refusal| book.handle_refusal(refusal));
            let must_wait = |refusal: &Refusal| refusal.consequence == RefusalAction::AskAgain;
            if answers.iter().any(|(_, refusal)| refusal.as_ref().is_some_and(must_wait)) {
                host.sleep_until(host.now() + RETRY_DELAY).await;
                continue;
            }
            if book.stage() != Stage::Checking {
                return;
            }
            book.start_returning();
            // The peers now record this start. If another instance of this server got there first, they refuse this
            // one.
            let told = answers
                .into_iter()
                .map(|(other, _)| until(&**host, host.now() + RESPONSE_TIMEOUT, self.gossip_with(other)));
            join_all(told).await;
            if book.stage() == Stage::Returning {
                book.become_member();
            }
        }
    }

    /// Asks all peers whether this server may rejoin. Returns those that responded, each with its refusal, if any.
    async fn ask_peers(&self) -> Vec<(Server, Option<Refusal>)> {
        let Components { host, book, server, disks, .. } = &*self.0;
        let members = server.raft().members().all();
        let others = members.into_iter().filter(|member| *member != book.me());
        let asked = others.map(async |other| {
            let connecting: Vec<_> =
                book.addresses_of(other).into_iter().map(|way| Box::pin(try_connect(way))).collect();
            // A server that is down or runs an earlier version does not object.
            if connecting.is_empty() || select_ok(connecting).await.is_err() {
                return None;
            }
            let control = &self.peer(other).ok()?.control;
            let asked = control.may_return(context(), book.me(), disks.own.clone(), disks.history.clone());
            Some((other, until(&**host, host.now() + RESPONSE_TIMEOUT, asked).await?.ok()?.err()))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }
}

async fn try_connect(way: String) -> io::Result<()> {
    let connecting = async { TcpStream::connect(&*resolve(way).await?).await.map(drop) };
    timeout(CONNECT_TIMEOUT, connecting).await.unwrap_or_else(|late| Err(late.into()))
}

impl AddressBook {
    /// Handles a refusal from another server.
    pub(crate) fn handle_refusal(&self, refusal: &Refusal) {
        match refusal.consequence {
            RefusalAction::None | RefusalAction::AskAgain => {}
            RefusalAction::Duplicate => self.exclude(&refusal.why, false),
            RefusalAction::Outdated => self.exclude(&refusal.why, true),
        }
    }
}
