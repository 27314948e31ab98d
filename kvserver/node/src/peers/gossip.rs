//! Spreads the servers' addresses, and the news that a server has been removed.

use crate::peers::address_book::Stage;
use crate::peers::connections::{Peers, RESPONSE_TIMEOUT};
use crate::peers::peer_rpc::{merge_gossip, own_gossip};
use crate::settings::Service;
use futures::future::join_all;
use labrpc::context;
use raft::core::Server;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const GOSSIP_INTERVAL: Duration = Duration::from_secs(2);

impl Peers {
    /// Exchanges server addresses with every other server.
    pub(crate) async fn gossip_to_all(&self) {
        let servers = self.gossip_targets();
        join_all(servers.into_iter().map(|server| self.gossip_with(server))).await;
    }

    /// Returns the servers to exchange addresses with: all known servers, except those whose
    /// address now belongs to a member. Former members are included so that they learn of their
    /// removal.
    fn gossip_targets(&self) -> Vec<Server> {
        let address_book = &self.admission.address_book;
        let members = self.raft.members().all();
        let address_of = |server: &Server| address_book.entry(*server).map(|entry| entry.address);
        let member_addresses: BTreeSet<_> = members.iter().filter_map(address_of).collect();
        let is_reachable = |server: &Server| {
            members.contains(server)
                || address_of(server).is_some_and(|address| !member_addresses.contains(&address))
        };
        address_book.servers().into_iter().filter(is_reachable).collect()
    }

    pub(crate) async fn gossip_with(&self, server: Server) {
        let Ok(peer) = self.get(server) else { return };
        let request =
            peer.internal.gossip(context(), own_gossip(&self.admission.address_book, &self.raft));
        // Ignore the response of a former member, which is contacted only to learn of its removal.
        if let Ok(Ok(peer_gossip)) = timeout(RESPONSE_TIMEOUT, request).await
            && self.admission.is_peer(server)
        {
            merge_gossip(&self.admission, peer_gossip).await;
            if self.lacks_etcd_address(server) {
                self.fetch_etcd_address(server).await;
            }
        }
    }

    /// Whether a server of the store has not reported its address for etcd clients since it last
    /// started. Earlier versions leave it out of their handshake.
    fn lacks_etcd_address(&self, server: Server) -> bool {
        let profiles = &self.admission.profiles;
        let last_start = profiles.get(server).map(|profile| profile.start);
        self.admission.address_book.service == Service::Store
            && profiles.etcd_address(server).map(|address| address.start) != last_start
    }

    /// Spreads server addresses: to all servers at startup, then to one at a time.
    pub(crate) async fn run_gossip(self: Rc<Self>) {
        // Cannot fail, because this service holds the address book.
        let _ = self.admission.address_book.watch().wait_for(|stage| *stage == Stage::Member).await;
        self.gossip_to_all().await;
        loop {
            for server in self.gossip_targets() {
                sleep(GOSSIP_INTERVAL).await;
                self.gossip_with(server).await;
                self.admission.address_book.update_removed(&self.raft);
            }
        }
    }
}
