//! The entry of a native client's requests: each is counted and timed here, and then passed to the
//! client's [`Session`], which authorizes it.
//!
//! The matches name every call, so that a new one cannot be forgotten.

use crate::access::session::Session;
use crate::access::usage::Usage;
use kv_cluster::protocol::{NodeRpcRequest, NodeRpcResponse, StoreResult};
use kv_http::metrics::{RequestKind, RequestOutcome};
use kv_store::{Command, Operation};
use kvclient::protocol::{KvCall, KvOutcome, KvRpcRequest, KvRpcResponse, Response};
use tarpc::context::Context;
use tarpc::server::Serve;
use tarpc::{RequestName, ServerError};
use tracing::Instrument;

/// A session's service, as the client's connection sees it.
#[derive(Clone)]
pub(crate) struct Gate<S> {
    session: Session,
    usage: Usage,
    service: S,
}

impl<S> Gate<S> {
    pub(crate) fn new(
        session: Session,
        usage: &Usage,
        serve: impl FnOnce(Session) -> S,
    ) -> Gate<S> {
        Gate { service: serve(session.clone()), session, usage: usage.clone() }
    }
}

impl<S: Serve<Req: HasKind, Resp: HasOutcome>> Serve for Gate<S> {
    type Req = S::Req;
    type Resp = S::Resp;

    async fn serve(self, context: Context, request: S::Req) -> Result<S::Resp, ServerError> {
        let _call = self.usage.begin_call();
        let ticket = request.kind().map(|kind| self.session.begin_request(kind));
        let span = tracing::debug_span!("request", method = request.name());
        let response = self.service.serve(context, request).instrument(span).await;
        if let Some(ticket) = ticket {
            ticket.finish(match &response {
                Ok(response) => response.outcome(&self.session),
                Err(_) => RequestOutcome::Invalid,
            });
        }
        response
    }
}

trait HasKind {
    /// Returns `None` for status checks and other calls that need no permission.
    fn kind(&self) -> Option<RequestKind>;
}

trait HasOutcome {
    fn outcome(&self, session: &Session) -> RequestOutcome;
}

impl HasKind for KvRpcRequest {
    fn kind(&self) -> Option<RequestKind> {
        match self {
            Self::Request { request } => Some(call_kind(&request.call)),
            Self::Forward { .. } | Self::ServerJoin { .. } | Self::Status {} => None,
        }
    }
}

impl HasKind for NodeRpcRequest {
    fn kind(&self) -> Option<RequestKind> {
        Some(match self {
            Self::Operate { call } | Self::OperateReserved { call } => call_kind(call),
            Self::Execute { command } => command_kind(command),
            Self::Read { .. }
            | Self::List { .. }
            | Self::Find { .. }
            | Self::Pairs { .. }
            | Self::PairsAt { .. } => RequestKind::Get,
            Self::Events { .. } => RequestKind::Watch,
            Self::Renew { .. } => RequestKind::Lease,
            Self::Remaining { .. } | Self::Leases {} => RequestKind::LeaseRead,
            Self::Auth { .. } => RequestKind::Auth,
            Self::Snapshot {}
            | Self::Transfer { .. }
            | Self::Join { .. }
            | Self::Leave { .. }
            | Self::MayStop { .. }
            | Self::Bootstrap { .. }
            | Self::Backup { .. }
            | Self::FinalizeUpgrade {}
            | Self::JoinToken { .. }
            | Self::Rotation { .. } => RequestKind::Admin,
            Self::Status {}
            | Self::Checks {}
            | Self::Lease {}
            | Self::GiveBack { .. }
            | Self::EtcdAddress {}
            | Self::KnownCommands {} => return None,
        })
    }
}

fn call_kind(call: &KvCall) -> RequestKind {
    match call {
        KvCall::Get { .. } => RequestKind::Get,
        KvCall::Put { .. } => RequestKind::Put,
        KvCall::Append { .. } => RequestKind::Append,
        KvCall::Cas { .. } => RequestKind::Cas,
        KvCall::Delete { .. } => RequestKind::Delete,
    }
}

fn command_kind(command: &Command) -> RequestKind {
    match command {
        Command::Do(operation) | Command::DoOverlapping(operation) => match operation {
            Operation::Read(_) => RequestKind::Get,
            Operation::Put(_) => RequestKind::Put,
            Operation::Delete(_) => RequestKind::Delete,
            Operation::Txn(_) if operation.only_reads() => RequestKind::TxnRead,
            Operation::Txn(_) => RequestKind::Txn,
        },
        Command::Grant { .. } | Command::GrantNegative { .. } | Command::Revoke(_) => {
            RequestKind::Lease
        }
        Command::Compact(_) | Command::SetMetadata { .. } => RequestKind::Admin,
        Command::Auth(_) => RequestKind::Auth,
    }
}

impl HasOutcome for KvRpcResponse {
    fn outcome(&self, session: &Session) -> RequestOutcome {
        match self {
            Self::Request(response) | Self::Forward(response) => response.outcome(session),
            Self::ServerJoin(()) | Self::Status(_) => RequestOutcome::Done,
        }
    }
}

impl HasOutcome for NodeRpcResponse {
    fn outcome(&self, session: &Session) -> RequestOutcome {
        match self {
            Self::OperateReserved(response) => response.outcome(session),
            Self::Operate(Ok(result)) => result.outcome.outcome(session),
            Self::Operate(Err(error)) => error.into(),
            Self::Find(result) | Self::Execute(result) => store_outcome(result),
            Self::PairsAt(result) => store_outcome(result),
            Self::Events(result) => store_outcome(result),
            Self::Read(result) => RequestOutcome::of(result),
            Self::List(result) => RequestOutcome::of(result),
            Self::Pairs(result) => RequestOutcome::of(result),
            Self::Renew(result) => RequestOutcome::of(result),
            Self::Remaining(result) => RequestOutcome::of(result),
            Self::Leases(result) => RequestOutcome::of(result),
            Self::Auth(result) => RequestOutcome::of(result),
            Self::Snapshot(result) => RequestOutcome::of(result),
            Self::Transfer(result) => RequestOutcome::of(result),
            Self::MayStop(result) => RequestOutcome::of(result),
            Self::Backup(result) => RequestOutcome::of(result),
            Self::FinalizeUpgrade(result) => RequestOutcome::of(result),
            Self::JoinToken(result) => RequestOutcome::of(result),
            Self::Rotation(result) => RequestOutcome::of(result),
            Self::Join(result) | Self::Leave(result) | Self::Bootstrap(result) => {
                RequestOutcome::of(result)
            }
            Self::Status(_)
            | Self::Checks(_)
            | Self::Lease(_)
            | Self::GiveBack(())
            | Self::EtcdAddress(_)
            | Self::KnownCommands(_) => RequestOutcome::Done,
        }
    }
}

fn store_outcome<T>(result: &StoreResult<T>) -> RequestOutcome {
    match result {
        Ok(answer) => RequestOutcome::of(answer),
        Err(error) => error.into(),
    }
}

impl HasOutcome for Response {
    fn outcome(&self, session: &Session) -> RequestOutcome {
        match self {
            Response::Done(outcome) => outcome.outcome(session),
            Response::Refused { taken: false, .. } => RequestOutcome::Refused,
            Response::Refused { taken: true, .. } => RequestOutcome::Unknown,
        }
    }
}

impl HasOutcome for KvOutcome {
    fn outcome(&self, session: &Session) -> RequestOutcome {
        match self {
            // The labs' protocol has no error for a denial, and reports it as one of these.
            KvOutcome::Failed {} | KvOutcome::Unknown {}
                if session.is_auth_enabled() || session.has_lost_channel() =>
            {
                RequestOutcome::Denied
            }
            KvOutcome::Failed {} => RequestOutcome::Invalid,
            KvOutcome::Unknown {} => RequestOutcome::Unknown,
            _ => RequestOutcome::Done,
        }
    }
}
