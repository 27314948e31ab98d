//! The entry point for key/value requests: refuses writes while the disk is nearly full, and passes
//! the rest to the service that this server runs.
//!
//! That service is either the versioned store or the lab service, which students write in lab 3. A
//! cluster keeps its initial service until it [migrates to the
//! store](crate::membership::migration).

use crate::requests::capacity::Capacity;
use crate::requests::store_server::{StoreServer, not_applied};
use crate::storage::data_view::DataView;
use crate::storage::meter::Meter;
use kv_store::auth::Caller;
use kvclient::protocol::{KvCall, Refusal, Request, Response, Status};
use kvclient::remote::Handlers;
use kvserver::KvServer;
use raft::Raft;
use raft::core::{Index, Server};
use raft_wal::Wal;
use std::rc::Rc;

/// The two services that a server can run on Raft.
#[derive(Clone)]
pub(crate) enum Backend {
    /// The versioned store.
    Store(StoreServer),
    /// The service that students write in lab 3.
    Lab(KvServer),
}

/// This server's service, with its metrics and its disk. Clones share the same service.
#[derive(Clone)]
pub(crate) struct Engine {
    pub(crate) backend: Backend,
    pub(crate) meter: Rc<Meter>,
    pub(crate) wal: Wal,
    pub(crate) capacity: Rc<Capacity>,
}

impl Engine {
    pub(crate) fn raft(&self) -> &Raft {
        match &self.backend {
            Backend::Store(server) => server.replica.raft(),
            Backend::Lab(server) => server.raft(),
        }
    }

    /// Whether a quorum confirms that this server is still the leader.
    pub(crate) async fn confirm_leadership(&self) -> bool {
        match &self.backend {
            Backend::Store(server) => server.replica.confirm().await.is_ok(),
            Backend::Lab(server) => server.raft().read().await.is_ok(),
        }
    }

    /// Calls `f` with this server's current data.
    pub(crate) fn with_data<T>(&self, f: impl FnOnce(&dyn DataView) -> T) -> T {
        match &self.backend {
            Backend::Store(server) => server.replica.with_machine(|machine| f(machine.view())),
            Backend::Lab(server) => server.with_machine(|machine, _| f(machine)),
        }
    }

    /// Returns the size of the store; 0 for the lab service, which has no quota.
    pub(crate) fn data_bytes(&self) -> u64 {
        match &self.backend {
            Backend::Store(server) => server.with_store(kv_store::Store::bytes),
            Backend::Lab(_) => 0,
        }
    }

    /// Like [`data_bytes`](Self::data_bytes), with the deletions that do not count for the quota.
    pub(crate) fn total_bytes(&self) -> u64 {
        match &self.backend {
            Backend::Store(server) => server.with_store(kv_store::Store::total_bytes),
            Backend::Lab(_) => 0,
        }
    }

    /// Returns the index of the last applied entry.
    pub(crate) fn applied_index(&self) -> Index {
        let (index, _term) = match &self.backend {
            Backend::Store(server) => server.replica.with_log(|log| log.applied),
            Backend::Lab(server) => server.with_machine(|_, applied| applied),
        };
        index
    }

    /// Refuses a request without processing it.
    pub(crate) fn refuse(
        &self,
        request: &Request,
        forwarded_by: Option<Server>,
        reason: Refusal,
    ) -> Response {
        match &self.backend {
            Backend::Store(server) => server.reject(request, forwarded_by, not_applied(reason)),
            Backend::Lab(server) => server.refuse(request, forwarded_by, reason),
        }
    }

    /// Records the response to a request that its caller is not allowed to make.
    pub(crate) fn deny(&self, request: &Request, response: Response) -> Response {
        match &self.backend {
            Backend::Store(server) => server.reject(request, None, response),
            // The lab service has no users.
            Backend::Lab(_) => response,
        }
    }

    /// Whether the leader's disk has no space for the request. Deletions are accepted, because they
    /// free space.
    pub(super) fn lacks_space(&self, request: &Request) -> bool {
        let needs_space = !matches!(request.call, KvCall::Get { .. } | KvCall::Delete { .. });
        let is_space_low = if self.meter.is_leader.get() {
            self.wal.space().low
        } else {
            self.meter.leader_disk_full.get()
        };
        needs_space && is_space_low
    }

    /// Handles a client's request.
    pub(crate) async fn request_as(&self, caller: &Caller, request: Request) -> Response {
        match &self.backend {
            _ if self.lacks_space(&request) => self.refuse(&request, None, Refusal::Busy),
            Backend::Store(server) => server.request(caller, request).await,
            Backend::Lab(server) => server.request(request).await,
        }
    }
}

impl Handlers for Engine {
    async fn request(&self, request: Request) -> Response {
        self.request_as(&Caller::Server, request).await
    }

    async fn forward(&self, from: Server, request: Request) -> Response {
        match &self.backend {
            _ if self.lacks_space(&request) => self.refuse(&request, Some(from), Refusal::Busy),
            Backend::Store(server) => server.forward(from, request).await,
            Backend::Lab(server) => server.forward(from, request).await,
        }
    }

    fn server_join(&self, server: Server) {
        self.raft().joined(server);
    }

    fn status(&self) -> Status {
        let raft = self.raft();
        let state = self.raft().state();
        Status { joined: raft.has_joined(), coord_term: state.leader_id.map(|_| state.term) }
    }
}
