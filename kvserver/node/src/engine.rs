//! The two services that a server can run on Raft: the versioned store, and the lab service, which students write in
//! lab 3.
//!
//! A cluster keeps its initial service until it [migrates to the store](crate::migration).

use crate::store_server::StoreServer;
use crate::text::DataView;
use kvclient::protocol::{Refusal, Request, Response, Status};
use kvclient::remote::Handlers;
use kvserver::KvServer;
use raft::Raft;
use raft::core::{Index, Server};

/// The service that this server runs. Clones share the same service.
#[derive(Clone)]
pub(crate) enum Engine {
    Store(StoreServer),
    Lab(KvServer),
}

impl Engine {
    pub(crate) fn raft(&self) -> &Raft {
        match self {
            Engine::Store(server) => server.replica.raft(),
            Engine::Lab(server) => server.raft(),
        }
    }

    /// Whether a quorum confirms that this server is still the leader.
    pub(crate) async fn confirm_leadership(&self) -> bool {
        match self {
            Engine::Store(server) => server.replica.confirm().await.is_ok(),
            Engine::Lab(server) => server.raft().read().await.is_ok(),
        }
    }

    /// Calls `f` with the current data of this server.
    pub(crate) fn with_data<T>(&self, f: impl FnOnce(&dyn DataView) -> T) -> T {
        match self {
            Engine::Store(server) => server.replica.with_machine(|machine| f(machine.view())),
            Engine::Lab(server) => server.with_machine(|machine, _| f(machine)),
        }
    }

    /// Returns the index of the last executed entry.
    pub(crate) fn applied(&self) -> Index {
        match self {
            Engine::Store(server) => server.replica.with_log(|log| log.applied.0),
            Engine::Lab(server) => server.with_machine(|_, (applied, _)| applied),
        }
    }

    /// Refuses a request without processing it.
    pub(crate) fn refuse(&self, request: &Request, forwarded_by: Option<Server>, why: Refusal) -> Response {
        match self {
            Engine::Store(server) => server.refuse(request, forwarded_by, why),
            Engine::Lab(server) => server.refuse(request, forwarded_by, why),
        }
    }
}

impl Handlers for Engine {
    async fn request(&self, request: Request) -> Response {
        match self {
            Engine::Store(server) => server.request(request).await,
            Engine::Lab(server) => server.request(request).await,
        }
    }

    async fn forward(&self, from: Server, request: Request) -> Response {
        match self {
            Engine::Store(server) => server.forward(from, request).await,
            Engine::Lab(server) => server.forward(from, request).await,
        }
    }

    fn server_join(&self, server: Server) {
        self.raft().joined(server);
    }

    fn status(&self) -> Status {
        let (raft, state) = (self.raft(), self.raft().state());
        Status { joined: raft.has_joined(), coord_term: state.leader_id.map(|_| state.term) }
    }
}
