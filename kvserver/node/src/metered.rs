//! Counts a server's responses, and refuses writes when there is no disk space for them.

use crate::engine::Engine;
use crate::meter::Meter;
use kv_metrics::{Kind, RequestOutcome};
use kvclient::protocol::{KvCall, KvOutcome, Refusal, Request, Response, Status};
use kvclient::remote::Handlers;
use raft::core::Server;
use raft_wal::Wal;
use std::ops::Deref;
use std::rc::Rc;
use std::time::Instant;

/// A server whose responses to clients are counted, and which refuses writes while its disk is nearly full.
#[derive(Clone)]
pub(crate) struct MeteredServer {
    pub(crate) server: Engine,
    pub(crate) meter: Rc<Meter>,
    pub(crate) wal: Wal,
}

impl MeteredServer {
    /// Whether the leader's disk has no space for the request. Deletions are accepted, because they free space.
    fn lacks_space(&self, request: &Request) -> bool {
        let needs_room = !matches!(request.call, KvCall::Get { .. } | KvCall::Delete { .. });
        let low =
            if self.meter.is_leader.get() { self.wal.space().low } else { self.meter.leader_disk_full.get() };
        needs_room && low
    }

    /// Executes a store operation and records its metrics. Returns `None` if too many operations are in progress or the
    /// leader's disk is full.
    pub(crate) async fn run_metered(
        &self,
        request: &Request,
        operating: impl Future<Output = Option<Result<KvOutcome, kv_service::RequestError>>>,
    ) -> Option<Result<KvOutcome, kv_service::RequestError>> {
        let (began, kind) = (Instant::now(), Kind::from_call(&request.call));
        let done = if self.lacks_space(request) { None } else { operating.await };
        let answer = match &done {
            Some(Ok(_)) => RequestOutcome::Done,
            Some(Err(kv_service::RequestError::Unknown)) => RequestOutcome::Unknown,
            _ => RequestOutcome::Refused,
        };
        self.meter.metrics.record_request(kind, answer, began.elapsed());
        done
    }
}

impl Deref for MeteredServer {
    type Target = Engine;

    fn deref(&self) -> &Engine {
        &self.server
    }
}

impl Handlers for MeteredServer {
    async fn request(&self, request: Request) -> Response {
        let (began, kind) = (Instant::now(), Kind::from_call(&request.call));
        let response = if self.lacks_space(&request) {
            self.server.refuse(&request, None, Refusal::Busy)
        } else {
            self.server.request(request).await
        };
        let answer = match &response {
            Response::Done(_) => RequestOutcome::Done,
            Response::Refused { taken: false, .. } => RequestOutcome::Refused,
            Response::Refused { taken: true, .. } => RequestOutcome::Unknown,
        };
        self.meter.metrics.record_request(kind, answer, began.elapsed());
        response
    }

    async fn forward(&self, from: Server, request: Request) -> Response {
        if self.lacks_space(&request) {
            return self.server.refuse(&request, Some(from), Refusal::Busy);
        }
        self.server.forward(from, request).await
    }

    fn server_join(&self, server: Server) {
        self.server.server_join(server);
    }

    fn status(&self) -> Status {
        Handlers::status(&self.server)
    }
}
