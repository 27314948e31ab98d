//! Checks the permissions for each call of a client, and records the call in the audit log.
//!
//! A [`Session`] implements the same RPC traits as the server. Each method authorizes the client,
//! and then passes the call on to the server. A write carries its caller into the log, and the
//! state machine checks its permissions again, in log order.
//!
//! Status and health checks need no permission, because they are needed most when logins cannot be
//! verified.
//!
//! Large futures are boxed, because every call takes the space of the largest one, and is copied
//! several times.

use crate::access::audit::{self, Attempt};
use crate::access::session::{LastRotation, Session, needs_range_permit};
use crate::certificates::rotation::Rotation;
use crate::replication::pacer::{LARGE_RESULT, STEP};
use crate::replication::required_access;
use crate::storage::cluster_files::format_servers;
use kv_cluster::auth::{AuthRequest, AuthResponse, Channel, keys_with_prefix};
use kv_cluster::join::JoinToken;
use kv_cluster::protocol::{
    BackupPart, Check, ClientIdLease, Consistency, Events, NodeError, NodeRpc, NodeStatus,
    OperationResult, Page, Pairs, ReadValue, StoreResult,
};
use kv_cluster::tls::rotation::{RotationRequest, RotationStatus, Step};
use kv_store::auth::{Access, Auth, AuthError, Caller};
use kv_store::{
    Answer, Bytes, Command, CommandError, Keys, LeaseId, Read, Requirement, Revision, Store,
};
use kvclient::protocol::{KvCall, KvOutcome, Refusal as KvRefusal, Request, Response, Status};
use kvclient::remote::Handlers;
use labrpc::schema::{Event, KvKind, Node};
use raft::core::{Index, Server};
use std::pin::pin;
use tarpc::context::Context;

/// The number of assigned client IDs that a session remembers. While authentication is enabled, a
/// client can give back only these for reuse.
const MAX_CLIENT_IDS: usize = 4096;

fn read_access(keys: &Keys) -> Requirement<'_> {
    Requirement::Keys(Access::Read, keys)
}

fn needs_root(action: &str) -> Attempt<'_> {
    Attempt::new(action, Requirement::Root)
}

/// Whether a request to start or finish a rotation repeats an earlier one. `last` is the previous
/// request about the CA in the same session, and `state` is the state of the cluster's rotation.
fn is_repetition(
    request: RotationRequest,
    last: Option<&LastRotation>,
    state: Option<&Rotation>,
) -> bool {
    let Some(state) = state else { return false };
    if request == RotationRequest::Start {
        // A start is repeated if this session has started the same rotation, and the rotation is
        // still at its first step.
        let has_started = last
            .is_some_and(|last| last.request == request && last.certificate == state.certificate);
        return has_started && state.target == Step::TrustsBoth;
    }

    // A finish is repeated if the rotation is past its first step. Switching certificates ends
    // connections, so the repetition may arrive in a new session. A new `kv` command is recognized
    // by asking for the status first.
    let is_new_command = last.is_some_and(|last| last.request == RotationRequest::Status);
    state.target > Step::TrustsBoth && !is_new_command
}

impl Session {
    /// Runs a request that needs the role `root`, and records it in the audit log.
    async fn as_root<T>(
        &self,
        action: &str,
        request: impl Future<Output = Result<T, NodeError>>,
    ) -> Result<T, NodeError> {
        let caller = self.authorize_latest(needs_root(action)).await?;
        self.run_and_record(&caller, action, request).await
    }

    /// Runs a request that starts or finishes the replacement of the certificate authority (CA).
    ///
    /// `kv` repeats the request until all servers have reached the next step. The audit log should
    /// show the operator's command once, so repetitions are not recorded. `last` is the previous
    /// request about the CA in this session.
    async fn rotate(
        &self,
        request: RotationRequest,
        last: Option<LastRotation>,
        rotation: impl Future<Output = Result<RotationStatus, NodeError>>,
    ) -> Result<RotationStatus, NodeError> {
        let is_start = request == RotationRequest::Start;
        let action = if is_start { "trust a new CA" } else { "finish replacing the CA" };
        let caller = self.authorize_latest(needs_root(action)).await?;
        let state = self.node.issuer.latest_rotation().await?;
        let is_repeated = is_repetition(request, last.as_ref(), state.as_ref());

        let audited_action = if is_repeated { None } else { Some(action) };
        let result =
            audit::record_if_cancelled(&self.client, &caller, audited_action, rotation).await;

        // Record a repetition only if it has created another CA, because the new key was lost.
        let has_new_authority = result.as_ref().is_ok_and(|status| {
            state.as_ref().is_none_or(|state| state.certificate != status.certificate)
        });
        if !is_repeated || has_new_authority {
            audit::record(&self.client, &caller, action, &result);
        }
        result
    }

    /// Whether a new server may add itself without the role `root`. Without TLS, it cannot prove
    /// who it is, so an administrator must have named it in advance: with `etcdctl member add`, or
    /// in the member list of a cluster that is being restored.
    fn is_expected(&self, server: Server, address: &str) -> bool {
        let node = &self.node;
        let is_listed = node
            .settings
            .members
            .get(&server)
            .is_some_and(|listed_address| listed_address == address);
        let is_restored =
            is_listed && !node.admission.address_book.initial_members.contains(&server);
        node.admission.tls.is_none()
            && (is_restored || node.members.announcements().added_at(address) == Some(server))
    }

    /// Returns a description of a write if the audit log records writes.
    fn describe_if_audited<T>(&self, describe: impl FnOnce() -> Option<T>) -> Option<T> {
        if self.node.settings.audit { describe() } else { None }
    }

    /// Reports a denial in the same way, whether the server or the store has noticed it.
    pub(super) fn normalize_auth_error<T>(&self, result: StoreResult<T>) -> StoreResult<T> {
        if let Ok(Err(CommandError::Auth(error))) = result {
            Err(self.error_for_client(error))
        } else {
            result
        }
    }
}

impl NodeRpc for Session {
    async fn operate(self, context: Context, call: KvCall) -> Result<OperationResult, NodeError> {
        let key = Keys::One(call.key().into());
        let requirement = Requirement::Keys(required_access(&call), &key);
        if call.is_get() {
            return self
                .guard_read(requirement, Box::pin(self.node().operate(context, call)))
                .await;
        }

        let caller = self.authorize_write(requirement).await?;
        let action = self.describe_if_audited(|| audit::describe_call(&call));
        let call_to_retry = self.has_unused_credentials(&caller).then(|| call.clone());
        let write = Box::pin(self.node.router.operate_as(&caller, call));
        let mut result =
            audit::record_if_cancelled(&self.client, &caller, action.as_deref(), write).await;

        // Turn a failure into a denial. The only other cause of a failure is an empty key.
        let has_failed =
            matches!(result, Ok(OperationResult { outcome: KvOutcome::Failed {}, .. }));
        if has_failed && !key.first().is_empty() {
            // If authentication was enabled meanwhile, try again with the client's credentials.
            if let Some(call) = call_to_retry {
                return Box::pin(self.operate(context, call)).await;
            }
            let denial = self.permits(&caller, requirement).err();
            result = Err(self.error_for_client(denial.unwrap_or(AuthError::PermissionDenied)));
        }

        if let Some(action) = action {
            let outcome = result.as_ref().map(|result| &result.outcome);
            audit::record_outcome(&self.client, &caller, &action, outcome);
        }
        result
    }

    async fn read(
        self,
        context: Context,
        key: String,
        consistency: Consistency,
    ) -> Result<ReadValue, NodeError> {
        let keys = Keys::One(key.as_str().into());
        let read = Box::pin(self.node().read(context, key, consistency));
        self.guard_read(read_access(&keys), read).await
    }

    async fn list(
        self,
        context: Context,
        prefix: String,
        after: Option<String>,
        limit: u32,
        consistency: Consistency,
    ) -> Result<Page, NodeError> {
        let keys = keys_with_prefix(prefix.as_bytes());
        let read = Box::pin(self.node().list(context, prefix, after, limit, consistency));
        self.guard_read(read_access(&keys), read).await
    }

    async fn pairs(
        self,
        context: Context,
        prefix: Bytes,
        after: Option<Bytes>,
        limit: u32,
        consistency: Consistency,
    ) -> Result<Pairs, NodeError> {
        let prefix_keys = keys_with_prefix(&prefix);
        let is_get = limit == 1 && after.is_none() && !prefix.is_empty();
        let read = pin!(self.node().pairs(context, prefix.clone(), after, limit, consistency));
        if !is_get {
            return self.guard_read(read_access(&prefix_keys), read).await;
        }

        // Clients read a single key as the first one with that prefix, so the permission for that
        // key is enough.
        let key = Keys::One(prefix);
        let mut page = self.guard_read(read_access(&key), read).await?;
        if self.is_auth_enabled() {
            // Hide any other key from a caller who may not read the whole prefix.
            let caller = self.authorize(read_access(&key)).await?;
            if self.permits(&caller, read_access(&prefix_keys)).is_err() {
                page.pairs.retain(|pair| key.contains(&pair.key));
                page.more = false;
            }
        }
        Ok(page)
    }

    async fn pairs_at(
        self,
        context: Context,
        prefix: Bytes,
        after: Option<Bytes>,
        revision: Revision,
    ) -> StoreResult<Pairs> {
        let keys = keys_with_prefix(&prefix);
        if self.with_auth(Auth::is_used) == Some(true) {
            // Catch up for the latest permissions. The read itself may not contact the leader.
            self.catch_up().await?;
        }
        let read = Box::pin(self.node().pairs_at(context, prefix, after, revision));
        self.guard_read(read_access(&keys), read).await
    }

    async fn find(
        self,
        context: Context,
        read: Read,
        consistency: Consistency,
    ) -> StoreResult<Answer> {
        // Limit the number of range reads in progress on this connection.
        let is_range = !matches!(read.keys, Keys::One(_));
        let _permit = if is_range { self.range_permits.acquire().await.ok() } else { None };
        let keys = read.keys.clone();
        let read = pin!(self.node().find(context, read, consistency));
        self.guard_read(read_access(&keys), read).await
    }

    async fn execute(self, context: Context, command: Command) -> StoreResult<Answer> {
        // Limit the number of commands with large results in progress on this connection.
        let needs_permit = match &command {
            Command::Do(operation) | Command::DoOverlapping(operation) => {
                needs_range_permit(operation)
            }
            _ => false,
        };
        let permit = if needs_permit { self.range_permits.acquire().await.ok() } else { None };

        // Authorize the command. Like etcd, report an invalid request rather than a denial.
        let authorization = self.authorize_write(Requirement::Command(&command)).await;
        if matches!(command, Command::Auth(_)) {
            return Err(NodeError::Invalid("use the call `auth` to change users".to_owned()));
        }
        if authorization.is_err()
            && let Command::Do(operation) = &command
            && let Err(error) =
                operation.check_within(self.node.settings.request_limits.max_txn_ops)
        {
            return Ok(Err(error));
        }
        let caller = authorization?;

        // Execute the command. It is copied only if the audit log or a second attempt needs it.
        let audited_command = self.describe_if_audited(|| Some(command.clone()));
        let action = audited_command.as_ref().map(audit::describe_command);
        let command_to_retry = self.has_unused_credentials(&caller).then(|| command.clone());
        let is_read = matches!(&command, Command::Do(operation) if operation.only_reads());
        let request = Box::pin(self.node.router.execute_as(&caller, command));
        let result = self.normalize_auth_error(
            audit::record_if_cancelled(&self.client, &caller, action.as_deref(), request).await,
        );

        if is_read && self.has_lost_channel() {
            self.authorize(Requirement::Login).await?;
        }

        // If authentication was enabled meanwhile, try again with the client's credentials.
        if let Err(NodeError::Auth(_)) = result
            && let Some(command) = command_to_retry
        {
            drop(permit);
            return Box::pin(self.execute(context, command)).await;
        }
        if let Some(command) = audited_command {
            audit::record_command(&self.client, &caller, &command, &result);
        }
        result
    }

    async fn events(
        self,
        _: Context,
        keys: Keys,
        from: Option<Revision>,
        within_ms: u64,
    ) -> StoreResult<Events> {
        let mut caller = self.authorize(read_access(&keys)).await?;
        let from = Some(Box::pin(self.node.router.watch_start(from)).await?);

        loop {
            let may_retry = self.has_unused_credentials(&caller);
            let events =
                Box::pin(self.node.router.events_as(caller.clone(), keys.clone(), from, within_ms))
                    .await;
            let is_denied = matches!(events, Ok(Err(CommandError::Auth(_))));

            // Authorize the client again if its credentials now count, or if its connection has
            // stopped admitting it during the wait.
            let needs_authorization = (is_denied && may_retry) || self.has_lost_channel();
            if !needs_authorization {
                if let Ok(Err(CommandError::Auth(error))) = events {
                    self.record_denial(&caller, read_access(&keys).into(), error);
                }
                return self.normalize_auth_error(events);
            }
            caller = self.authorize(read_access(&keys)).await?;
        }
    }

    async fn renew(self, context: Context, leases: Vec<LeaseId>) -> Result<Vec<i64>, NodeError> {
        if self.with_auth(Auth::is_used) == Some(true) {
            // Catch up for the latest permissions, because the log never checks a renewal.
            self.catch_up().await?;
        }
        self.authorize(Requirement::Leases(Access::Write, &leases)).await?;
        Box::pin(self.node().renew(context, leases)).await
    }

    async fn remaining(
        self,
        context: Context,
        lease: LeaseId,
    ) -> Result<Option<(i64, i64)>, NodeError> {
        let attempt = Attempt::new("read a lease's TTL", Requirement::Login);
        self.guard_read(attempt, Box::pin(self.node().remaining(context, lease))).await
    }

    async fn leases(self, context: Context) -> Result<Vec<(LeaseId, i64)>, NodeError> {
        // Wait for memory if the list is long.
        let store = self.node.router.store()?;
        let mut permit = None;
        let is_large = store.with_store(Store::lease_count) >= LARGE_RESULT;
        store.replica.pacer.next_turn_to_collect(is_large, &mut permit).await;

        let action = "list leases";
        let attempt = Attempt::new(action, Requirement::Login);
        let leases = self.guard_read(attempt, Box::pin(self.node().leases(context))).await?;

        // Check the permissions in steps, so that other tasks can run in between.
        for batch in leases.chunks(STEP) {
            let ids: Vec<LeaseId> = batch.iter().map(|(id, _)| *id).collect();
            self.authorize(Attempt::new(action, Requirement::Leases(Access::Read, &ids))).await?;
            store.replica.pacer.next_turn().await;
        }
        Ok(leases)
    }

    async fn backup(
        self,
        context: Context,
        next: Option<(u64, u64)>,
    ) -> Result<Option<BackupPart>, NodeError> {
        let action = "back up the store";
        let caller = self.authorize(needs_root(action)).await?;
        let part =
            self.guard_read(needs_root(action), Box::pin(self.node().backup(context, next))).await;

        // Record a backup once, at the request for its first part.
        if next.is_none() {
            audit::record(&self.client, &caller, action, &part);
        }
        part
    }

    async fn snapshot(self, context: Context) -> Result<Index, NodeError> {
        self.authorize(needs_root("take a snapshot")).await?;
        Box::pin(self.node().snapshot(context)).await
    }

    async fn transfer(self, context: Context, to: Option<Server>) -> Result<Server, NodeError> {
        let action = match to {
            Some(server) => format!("transfer leadership to {server}"),
            None => "transfer leadership".to_owned(),
        };
        self.as_root(&action, Box::pin(self.node().transfer(context, to))).await
    }

    async fn join(
        self,
        context: Context,
        server: Server,
        address: Option<String>,
        replaces: Option<Server>,
    ) -> Result<(), NodeError> {
        let is_expected = address.as_ref().is_some_and(|address| self.is_expected(server, address));
        let mut action = match replaces {
            None => format!("add server {server}"),
            Some(old) => format!("replace server {old} with {server}"),
        };
        if let Some(address) = &address {
            action += &format!(" at {address}");
        }
        let join = Box::pin(self.node().join(context, server, address, replaces));
        if is_expected && replaces.is_none() {
            let caller = Box::pin(self.identify()).await.unwrap_or(Caller::Anonymous);
            return self.run_and_record(&caller, &action, join).await;
        }

        // A server with a certificate for an unused ID may add itself. Anything else needs `root`.
        let admission = &self.node.admission;
        let is_applicant = match &self.client.channel {
            Channel::ServerCertificate(certificate) => {
                admission.accept_applicant(server, certificate)
            }
            _ => false,
        };
        if !is_applicant {
            return self.as_root(&action, join).await;
        }

        self.run_and_record(&Caller::Server, &action, join).await?;
        admission.forget_applicants(|applicant| applicant == server);
        Ok(())
    }

    async fn leave(self, context: Context, server: Server) -> Result<(), NodeError> {
        let action = format!("remove server {server}");
        self.as_root(&action, Box::pin(self.node().leave(context, server))).await
    }

    async fn may_stop(self, context: Context, server: Server) -> Result<Option<String>, NodeError> {
        self.authorize(needs_root(&format!("ask to stop server {server}"))).await?;
        Box::pin(self.node().may_stop(context, server)).await
    }

    async fn bootstrap(self, context: Context, excluded: Vec<Server>) -> Result<(), NodeError> {
        let mut action = "create the cluster".to_owned();
        if !excluded.is_empty() {
            action += &format!(" without {}", format_servers(&excluded));
        }
        let caller = self.authorize(needs_root(&action)).await?;
        let bootstrap = Box::pin(self.node().bootstrap(context, excluded));
        self.run_and_record(&caller, &action, bootstrap).await
    }

    async fn finalize_upgrade(self, context: Context) -> Result<bool, NodeError> {
        let action = "finalize the upgrade";
        let caller = self.authorize(needs_root(action)).await?;
        let upgrade = Box::pin(self.node().finalize_upgrade(context));
        let result = audit::record_if_cancelled(&self.client, &caller, Some(action), upgrade).await;
        match result {
            Ok(false) | Err(NodeError::UnderWay) => self.record_pending(&caller, action),
            _ => audit::record(&self.client, &caller, action, &result),
        }
        result
    }

    async fn join_token(self, context: Context, seconds: u64) -> Result<JoinToken, NodeError> {
        self.as_root("create a join token", Box::pin(self.node().join_token(context, seconds)))
            .await
    }

    async fn rotation(
        self,
        context: Context,
        request: RotationRequest,
    ) -> Result<RotationStatus, NodeError> {
        let last = self.last_rotation.take();
        let rotation = Box::pin(self.node().rotation(context, request));
        let status = if request == RotationRequest::Status {
            self.authorize(needs_root("check the replacement of the CA")).await?;
            rotation.await?
        } else {
            Box::pin(self.rotate(request, last, rotation)).await?
        };
        self.last_rotation
            .set(Some(LastRotation { request, certificate: status.certificate.clone() }));
        Ok(status)
    }

    async fn auth(self, _: Context, request: AuthRequest) -> Result<AuthResponse, NodeError> {
        Box::pin(self.manage(request)).await
    }

    async fn status(self, context: Context) -> NodeStatus {
        self.node().status(context).await
    }

    async fn checks(self, context: Context) -> Vec<Check> {
        self.node().checks(context).await
    }

    async fn etcd_address(self, context: Context) -> Option<String> {
        self.node().etcd_address(context).await
    }

    async fn known_commands(self, context: Context) -> u32 {
        self.node().known_commands(context).await
    }

    async fn lease(self, context: Context) -> ClientIdLease {
        let lease = self.node().lease(context).await;
        if self.is_auth_enabled() && self.authorize(Requirement::Login).await.is_ok() {
            let mut client_ids = self.client_ids.borrow_mut();
            if client_ids.len() < MAX_CLIENT_IDS {
                client_ids.insert(lease.client_id);
            }
        }
        lease
    }

    async fn operate_reserved(self, context: Context, call: KvCall) -> Response {
        // The operation ID from the handshake can be used once. Without it, the server refuses.
        let Some(op) = self.reserved_op.take() else {
            return self.node().operate_reserved(context, call).await;
        };

        // Record the request's arrival in the trace, as `KvService` does for other requests. The
        // judge requires this event (rule K3).
        let arrival = Event::KvRecv { kind: KvKind::Request, from: Node::Client(op.client_id), op };
        self.node.router.host.recorder().record(arrival, None, None);
        Box::pin(Handlers::request(&self, Request { op, call })).await
    }

    async fn give_back(self, context: Context, lease: ClientIdLease) {
        // Take back only an ID that this session was given, because another client's ID would get
        // two owners. Without authentication, clients are trusted.
        let is_own_id = self.client_ids.borrow_mut().remove(&lease.client_id);
        if is_own_id || !self.is_auth_enabled() {
            self.node().give_back(context, lease).await;
        }
    }
}

/// The key/value protocol of the labs. It has no error for a denial, so a denied operation simply
/// fails, and the client can ask for the reason with another call.
impl Handlers for Session {
    async fn request(&self, mut request: Request) -> Response {
        let server = &self.node.router.engine;
        let key = Keys::One(request.call.key().into());
        let key_access = Requirement::Keys(required_access(&request.call), &key);

        // A get needs read access now. A write needs only a login here, and its key is checked when
        // it is executed: it may be a retry of a write that was allowed, which only the state
        // machine can tell.
        let is_get = request.call.is_get();
        let requirement = if is_get { key_access } else { Requirement::Login };
        let action = self.describe_if_audited(|| audit::describe_call(&request.call));
        let attempt = Attempt { requirement, action: action.as_deref() };
        let caller = match self.authorize_write(attempt).await {
            Ok(caller) => caller,
            Err(NodeError::NoLeader | NodeError::Removed) => {
                return server.refuse(&request, None, KvRefusal::NoQuorum);
            }
            Err(_) => {
                let outcome = if is_get { KvOutcome::Failed {} } else { KvOutcome::Unknown {} };
                return server.deny(&request, Response::Done(outcome));
            }
        };

        // The log allows everything once authentication is disabled, which may happen before this
        // write is executed. So replace a forbidden write with one that fails unless it is a retry.
        let lacks_certificate = matches!(self.client.channel, Channel::NoCertificate);
        if lacks_certificate && self.permits(&caller, key_access).is_err() {
            request.call = KvCall::Delete { key: String::new() };
        }

        // Execute the request. Record a write that was executed, or may have been (`taken`).
        let request = pin!(server.request_as(&caller, request));
        let response =
            audit::record_if_cancelled(&self.client, &caller, action.as_deref(), request).await;
        match (&response, action) {
            (Response::Done(outcome), Some(action)) => {
                audit::record_outcome(&self.client, &caller, &action, Ok(outcome));
            }
            (Response::Done(KvOutcome::Failed {}), None) => {
                // The permission for a get may have been revoked while it waited.
                if let Err(error) = self.permits(&caller, key_access) {
                    self.record_denial(&caller, key_access.into(), error);
                }
            }
            (Response::Refused { taken: true, .. }, Some(action)) => {
                audit::record_outcome(&self.client, &caller, &action, Err(&NodeError::Unknown));
            }
            _ => {}
        }
        response
    }

    async fn forward(&self, from: Server, request: Request) -> Response {
        self.node.router.engine.forward(from, request).await
    }

    fn server_join(&self, server: Server) {
        self.node.router.engine.server_join(server);
    }

    fn status(&self) -> Status {
        Handlers::status(&self.node.router.engine)
    }
}
